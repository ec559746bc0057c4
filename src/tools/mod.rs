//! The programs that drive a running cluster from outside. The programs share only the HTTP client
//! in [`admin`] and the file format of exports.
//!
//! | module | job |
//! |---|---|
//! | [`admin`] | the HTTP client for operators' requests |
//! | `bench` | generates load, and measures its latency |
//! | `export`, `import`, `export_format` | copy all keys to and from a file or a Redis |
//! | [`verify`] | records clients' histories, and checks them for causal consistency |

pub mod admin;
pub(crate) mod bench;
pub(crate) mod export;
mod export_format;
pub(crate) mod import;
pub mod verify;

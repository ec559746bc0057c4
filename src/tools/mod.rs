//! The programs that drive a running cluster from outside. They share only [`admin`] and the format
//! of exports.
//!
//! | module | job |
//! |---|---|
//! | [`admin`] | the HTTP client for operators' requests |
//! | `bench` | generates load, and measures its latency |
//! | `export`, `import`, `export_format` | copy all keys to and from a file or a Redis |
//! | [`verify`] | records clients' histories, and has them checked |

pub mod admin;
pub(crate) mod bench;
pub(crate) mod export;
mod export_format;
pub(crate) mod import;
pub mod verify;

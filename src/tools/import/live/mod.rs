//! Copies the keys of a running Redis or Valkey into the cluster, and never writes to the source
//! (ADR 50).
//!
//! One run is a *pass*. A journal in the cluster lets a later pass tell the import's copies from
//! the keys that clients of causet have written. The pass leaves the clients' keys alone.
//!
//! | module | job |
//! |---|---|
//! | `source` | the server's URL; a connection; its master; its keys in bounded groups |
//! | `tally`, `field_deadlines` | the counts; the hashes that lose the TTLs of their fields |
//! | `options`, `filter` | the user's choices, and the databases and keys that they select |
//! | `record`, `journal` | the owner of a key; the stored records |
//! | `cluster`, `readiness` | a session with the cluster; its fitness |
//! | `dry_run` | [`assess`] reports whether the server's users would work with causet |
//! | `pass` | [`copy`] runs one pass |

mod cluster;
mod dry_run;
mod field_deadlines;
mod filter;
mod journal;
mod options;
mod pass;
mod readiness;
mod record;
mod source;
mod tally;

pub(crate) use self::dry_run::assess;
pub(crate) use self::filter::KeyFilter;
pub(crate) use self::options::{CopyOptions, Deletion};
pub(crate) use self::pass::copy;
pub(crate) use self::source::address::{SourceAddress, SourceCredentials, SourceTls};

//! Copies the keys of a running Redis or Valkey into the cluster, and never writes to the source
//! (ADR 50).
//!
//! One run of the import is called a *pass*, and passes can be repeated. A journal, stored in the
//! cluster, lets a later pass distinguish the import's copies from keys that clients of causet have
//! written. By default, a pass does not overwrite the clients' keys.
//!
//! | module | job |
//! |---|---|
//! | `source` | connects to the source Redis, and reads its keys in bounded groups |
//! | `tally`, `field_deadlines` | count the outcomes, and find hashes with per-field TTLs |
//! | `options`, `filter` | the user's choices, and the databases and keys that they select |
//! | `record`, `journal` | record what the import did to each key, to detect clients' writes |
//! | `cluster`, `readiness` | send requests to the cluster, and check that it can take the keys |
//! | `dry_run` | [`assess`] reports whether the Redis' applications would work with causet |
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

pub(crate) use self::dry_run::{assess, shows_sorted_queue};
pub(crate) use self::filter::KeyFilter;
pub(crate) use self::options::{CopyOptions, Deletion};
pub(crate) use self::pass::copy;
pub(crate) use self::source::address::{SourceAddress, SourceCredentials, SourceTls};

//! Reads that need more than one lookup, because they cover many keys or parts of one large key.
//!
//! Such a read must show a consistent state, and must not hold up the store's thread for long. It
//! either stops when its work budget is spent, or takes a copy-on-write snapshot that can be read
//! later. No read changes a key.
//!
//! - `snapshot_read` reads one shard's part of a batch read or a list (protocol §20). Start here.
//! - `journal` keeps recent writes, including superseded ones. It stands in for the old versions
//!   of a multi-version store, so that a later round of such a read gets only the writes it needs.
//! - `queries` answers the Redis port's queries about one key.
//! - `snapshot` freezes whole slots for exports and index builds, and `export_lines` prints them.

mod export_lines;
pub(super) mod journal;
pub(super) mod queries;
pub(super) mod snapshot;
pub(super) mod snapshot_read;

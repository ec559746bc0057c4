//! Reads that span shards.
//!
//! | module | job |
//! |---|---|
//! | `snapshot` | the rounds of a batch read, a list or a count |
//! | `feed_reader` | polls the feeds at one node |
//! | `watch` | merges one feed of each shard |

mod feed_reader;
pub(super) mod snapshot;
pub(super) mod watch;

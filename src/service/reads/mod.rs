//! Reads that span shards.
//!
//! | module | job |
//! |---|---|
//! | `snapshot` | reads, lists or counts keys, in one or more rounds of requests to the shards |
//! | `feed_reader` | long-polls one node for the updates of feeds (per-shard change streams) |
//! | `watch` | merges one feed from each shard into a client's stream of events |

mod feed_reader;
pub(super) mod snapshot;
pub(super) mod watch;

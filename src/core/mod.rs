//! The protocol as pure state machines: no actors, runtime, I/O, system clock or random source.
//!
//! Time is an argument, either monotonic [`Millis`] or wall-clock milliseconds. Randomness comes
//! from a seeded generator, and effects are returned as data for the actors to perform. No decision
//! depends on the iteration order of a hash map. One seed therefore replays one history, and every
//! rule can be tested without a network.
//!
//! Each module imports only the modules above it in this list:
//!
//! - `collect`: small B-trees from iterators.
//! - [`id`]: addresses, keys, timestamps, writers and write IDs.
//! - [`sharding`]: the mapping from keys to slots, shards and nodes.
//! - [`clock`]: vector clocks, watermarks and wall time.
//! - [`write`](mod@write): versions, values, cells and patches.
//! - [`metadata`]: the writes that a client has observed.
//! - [`request`]: a client's write, its outcome and its refusal.
//! - [`membership`]: the cluster's members, and which of them are up.
//! - [`memory`]: the measures that a node takes near its memory limit.
//! - [`store`]: the current version of each key.
//! - [`roles`]: the keys that are evictable, global or assigned to a site.
//! - [`watch`]: feeds of changed keys, and the cursors that resume them.
//! - [`wire`]: the messages between nodes and their encoding.
//! - [`snapshot`], [`batch`]: reads and writes of many keys, across shards.
//! - [`compat`]: everything that this release does only for nodes of protocol 7.
//! - [`link`]: one connection to a peer.
//! - [`replica`]: the writes that this node has and owes: pushes, repairs and watermarks.
//! - [`gate`]: a client's request, from its admission to its write ID.
//! - [`span`]: the writes that leave a node together.
//! - [`home`]: the node that runs a site's Redis commands.
//! - [`publications`]: the gaps in the messages that Redis clients publish.
//! - [`waiters`]: the order in which blocked Redis commands are woken.

pub mod accounting;
pub mod clock;
pub(crate) mod collect;
pub mod compat;
pub mod crdt;
pub mod gate;
pub mod id;
mod json_pairs;
pub mod link;
pub mod membership;
pub mod metadata;
pub mod redis;
pub mod replica;
pub mod request;
pub mod roles;
pub mod sharding;
pub mod snapshot;
pub mod store;
#[cfg(test)]
pub(crate) mod testing;
pub mod watch;
pub mod wire;
pub mod write;

/// Milliseconds on a monotonic clock that starts at zero when the node starts.
pub type Millis = u64;

//! Maps keys to shards, and shards to the nodes that own them (protocol §9).
//!
//! This is hash partitioning over a fixed number of *slots*, as in Redis Cluster. Unlike in Redis
//! Cluster, a slot's shard is computed from the number of shards alone, so no table of slots is
//! stored or sent.
//!
//! A key's slot never changes. Resharding changes only the shard of some slots and the owners of
//! some shards. Copying the data is the job of the [`replica`](super::replica).
//!
//! - [`placement`] is the place to start. It hashes a key to one of 16,384 slots, and assigns each
//!   slot to a shard. All nodes compute both mappings without communication.
//! - [`slots`] implements sets of slots. A slot is the unit in which data is owned, repaired and
//!   moved.
//! - [`map`] is the shard map, which assigns members to shards.
//! - [`routing`] chooses the owners to which a request is forwarded.

pub mod map;
pub mod placement;
pub mod routing;
pub mod slots;

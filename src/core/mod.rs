//! The protocol, pure: no actors, no runtime, no I/O, no clock, no randomness of its own.
//!
//! Everything here is a function of its arguments. Time comes in as [`Millis`] (monotonic) or as
//! wall-clock milliseconds, randomness as a seeded generator, and effects go out as data that the
//! actors perform. Nothing is decided by the iteration order of a hash map. So one seed replays
//! one history, and every rule can be tested without a network.

pub mod causal_buffer;
pub mod clock;
pub mod cluster;
pub mod envelope;
pub mod everybody;
pub mod holding;
mod host;
pub mod id;
mod interning;
pub mod link;
pub mod losses;
pub mod metadata;
pub mod name;
pub mod outbox;
pub mod parking;
pub mod pauses;
pub mod peer;
pub mod replica;
pub mod saving;
pub mod sharding;
pub mod slots;
pub mod stamp;
pub mod store;
pub mod swim;
#[cfg(test)]
pub(crate) mod testing;
pub mod turns;
pub mod vector_clock;
pub mod view;
pub mod wall_time;
pub mod whole;
pub mod wire;
pub mod write;

/// Milliseconds on a monotonic clock whose zero is the start of the node.
pub type Millis = u64;

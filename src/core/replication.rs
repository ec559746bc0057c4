//! Replication.

pub mod link;
pub mod outbox;
pub mod pauses;
pub mod peer;
pub mod persistence;
pub mod replica;
pub mod stability;

//! The replication protocol: how the owners of a shard come to hold the same writes.
//!
//! [`replica`] is the state machine of one node. It admits client requests, applies pushed writes,
//! repairs missing ones and raises the watermarks, using the peers' reports that [`stability`]
//! collects (protocol §3, §4 and §6).
//!
//! Each [`peer`] has a [`link`], which decides when the connection may be used, and an [`outbox`]
//! of writes to push (protocol §5). [`persistence`] schedules checkpoints, and [`pauses`] detects
//! that the process was suspended.
//!
//! Pushes are best effort and no write waits for them by default. Repairs guarantee convergence.

pub mod link;
pub mod outbox;
pub mod pauses;
pub mod peer;
pub mod persistence;
pub mod replica;
pub mod stability;

//! The replication protocol, which makes all owners of a shard hold the same writes.
//!
//! [`replica`] is the state machine of one node. It checks the dependencies of client requests,
//! applies the writes that peers push, and fetches missing writes. It also raises the watermarks,
//! using the peers' progress reports that [`stability`] collects (protocol §3, §4 and §6).
//!
//! The [`link`] to each peer decides when its connection may be used, by deadlines that follow the
//! [`round_trip`]. A [`session`] is the protocol on one connection, with an [`outbox`] and an
//! [`inbox`] of pushes, and the [`forwards`] in progress; [`cadence`] spaces its heartbeats
//! (protocol §5). [`persistence`] schedules checkpoints, and [`pauses`] detects that the process was
//! suspended. A [`survey`] tells an export which writes it must hold.
//!
//! A push may be lost, and by default a client's write does not wait for it. Replicas still
//! converge, because each one fetches its missing writes in a *repair*.

pub mod cadence;
pub mod forwards;
pub mod inbox;
pub mod link;
pub mod outbox;
pub mod pauses;
pub mod persistence;
pub mod replica;
pub mod round_trip;
pub mod session;
pub mod stability;
pub mod survey;
pub mod turns;

//! The data types that track which writes a client has seen and a replica has applied.
//!
//! A client carries [`metadata`] that names the writes it has observed. Each [`write`](mod@write)
//! stores its client's metadata as its dependencies. A replica records the writes it has applied in
//! a [`vector_clock`], and has one such clock for each [`range_state`] (a part of the key space).
//! Metadata and vector clocks both use the timestamp maps in [`clock`]. A PUT's write has a
//! [`value`], and that of a [`patch`] has a [`cell`] for each part of the value that it changes.
//!
//! A request that depends on a missing write waits in the [`parking`] lot, and a pushed write that
//! arrives before its causes waits in the causal [`buffer`]. A write that the replica has stopped
//! waiting for ([`watermark`]) is reported to the client ([`losses`]). [`wall_time`] guards
//! timestamps and expiry against wrong clocks.
//!
//! The rules that combine these types are in [`replication`](super::replication); see protocol §2,
//! §3 and §7.

pub(super) mod binary_metadata;
pub mod buffer;
pub mod cell;
pub mod clock;
pub mod json_integer;
pub mod losses;
pub mod metadata;
pub mod parking;
pub mod patch;
pub mod range_state;
pub mod value;
pub mod vector_clock;
pub mod waiver;
pub mod wall_time;
pub mod watermark;
pub mod write;

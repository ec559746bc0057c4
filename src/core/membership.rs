//! Tracks which nodes belong to the cluster, and which of them are up (protocol §8 and §11).
//!
//! - [`cluster`] is the replicated state: members, their generations, operators' decisions and the
//!   shard maps. It travels with heartbeats and converges by merging.
//! - [`swim`] is the failure detector, which runs over datagrams.
//! - [`view`] combines the two into this node's view, and handles requests to add, remove or forget
//!   a member and to change the shard map.
//!
//! Being a member and being up are separate on purpose. A member that is down leaves the view
//! within seconds, but it may hold the only copy of a write, so watermarks wait for it until it is
//! forgotten. There is no consensus protocol: any node may decide, and concurrent decisions merge
//! (ADR 3).

pub mod cluster;
pub mod swim;
pub mod view;

//! Tracks which nodes belong to the cluster, and which of them are up (protocol §8 and §11).
//!
//! - [`cluster`] is the replicated state: members, their generations, operators' decisions and the
//!   shard maps. It travels with heartbeats and converges by merging.
//! - [`liveness`] is the evidence that a member is up: the status of links, and peers' reports.
//! - [`view`] combines the two into this node's view, and handles requests to add, remove or forget
//!   a member and to change the shard map.
//!
//! A member that is down is still a member. It leaves the view within seconds, but it may hold the
//! only copy of a write. The other nodes therefore keep waiting for its writes until they *forget*
//! it. There is no consensus protocol: any node may change the membership, and concurrent changes
//! merge (ADR 3).

pub mod cluster;
pub mod liveness;
pub mod view;

//! Tracks which nodes belong to the cluster, and which of them are up (protocol §8 and §11).
//!
//! A failed node is noticed in three steps. The times are the defaults.
//!
//! 1. Every pair of nodes exchanges heartbeats on a [`link`](crate::core::link). The link breaks
//!    when its connection ends, or after 500 ms plus about eight round trips without a byte. This
//!    node then does not *hear* the peer.
//! 2. Each node reports to its peers which members it hears. A member stays up while this node
//!    hears the member, or hears a peer that hears the member. One failed link therefore removes no
//!    node.
//! 3. When that evidence ends, the member is *suspected*. After 1 s more, it is down and leaves the
//!    *view*, this node's list of live nodes. A member that announces its shutdown is down at once.
//!    See `view/links.rs` and `view/peer.rs`.
//!
//! Unlike in SWIM (Das et al., 2002), heartbeats go between all pairs, and reports hold only
//! first-hand knowledge. Stale gossip therefore cannot keep a dead node marked as up.
//!
//! A member that is down is still a member, because it may hold the only copy of a write. The other
//! nodes keep waiting for its writes until they *forget* it. There is no consensus protocol: any
//! node may change the membership, and concurrent changes merge (ADR 3).
//!
//! - [`view`] is the place to start: the state machine that decides which members are up, and
//!   handles requests to add, remove or forget a member and to change the shard map.
//! - [`liveness`] is the evidence that a member is up: the status of links, and peers' reports.
//! - [`cluster`] is the replicated state: members, their generations, operators' decisions and the
//!   shard maps. It travels with heartbeats and converges by merging.
//! - [`regions`] is what a node knows of each member's Redis region.
//! - [`upgrade`] is the check that ends an upgrade from the previous release.

pub mod cluster;
pub mod liveness;
pub mod regions;
pub mod upgrade;
pub mod view;

//! The commands and reports for a cluster's operator.
//!
//! | module | job |
//! |---|---|
//! | [`admin`] | view changes, resharding and their progress |
//! | [`catch_up`] | whether this node has caught up since its start |
//! | [`export`] | snapshots, and surveys of the members' writes |
//! | `probe` | tests the forwarding to every shard |
//! | `status` | builds this node's status report, and gathers the reports of all members |
//! | `capacity` | refuses a reshard that would fill a store, and shrinks the caches for it |
//! | `dismissal` | clears the warnings about lost data at all members |

pub mod admin;
pub(super) mod capacity;
pub mod catch_up;
pub(super) mod dismissal;
pub mod export;
pub(super) mod probe;
pub(super) mod status;

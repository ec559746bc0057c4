//! The health indicators from which a node decides whether it can be a *home*, which is the node
//! that runs the Redis commands of its site (protocol §27).

use crate::core::Millis;
use crate::core::id::timestamp::Timestamp;

/// The facts that decide whether a node is fit to run its site's Redis commands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct ReplicaHealth {
    /// The node's own wall time.
    pub wall_ms: u64,
    /// True once the node has fetched the writes that it lacked at its start.
    pub has_caught_up: bool,
    /// True if the node has peers, but no established, steady connection to any of them.
    pub is_isolated: bool,
    /// The replica's lag: it has all writes that its peers had reported this long ago. `None` means
    /// that the lag is over five seconds.
    pub lag_ms: Option<Millis>,
    /// The time that the checkpoint in progress has taken so far. It is zero while even a healthy
    /// disk could still be writing a checkpoint of that size.
    pub disk_wait_ms: Millis,
    /// True if the disk has no room for a client's value.
    pub is_disk_full: bool,
    /// The timestamp of the node's latest write; zero if the node's current writer identity has
    /// made none.
    pub last_written: Timestamp,
    /// True while a long transaction or script holds back the node's writes.
    pub is_in_long_span: bool,
}

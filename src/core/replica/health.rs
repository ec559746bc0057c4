//! The health indicators from which a node decides whether it can be a *home*, which is the node
//! that runs the Redis commands of its site (protocol §27).

use std::collections::BTreeSet;

use crate::core::Millis;
use crate::core::id::Address;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Generation;

/// The facts that decide whether a node is fit to run its site's Redis commands.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct ReplicaHealth {
    /// The node's present generation.
    pub generation: Generation,
    /// The node's hybrid logical clock, which is not below its wall time.
    pub clock: Timestamp,
    /// The node refuses no write for a timestamp up to this one.
    pub clock_limit: Timestamp,
    /// Every member has the writes up to this timestamp.
    pub stable: Timestamp,
    /// True if the node has its data, and serves clients.
    pub is_serving: bool,
    /// True once the node has fetched the writes that its peers had at its start.
    pub has_caught_up: bool,
    /// False until the node has applied a write to one of its slots, in this run or an earlier one.
    pub has_data: bool,
    /// The members to which the node has a steady link.
    pub steady: BTreeSet<Address>,
    /// The members whose first dial has neither succeeded nor failed.
    pub dialling: BTreeSet<Address>,
    /// The time that the checkpoint in progress has taken so far. It is zero while even a healthy
    /// disk could still be writing a checkpoint of that size.
    pub disk_wait_ms: Millis,
    /// True if the disk has no room for a client's value.
    pub is_disk_full: bool,
    /// True while the disk hangs. The node has then closed its links.
    pub is_disk_hung: bool,
    /// The timestamp of the node's latest write; zero if the node's current writer identity has
    /// made none.
    pub last_written: Timestamp,
    /// True while a long transaction or script holds back the node's writes.
    pub is_in_long_span: bool,
    /// True during the cooldown after a long span, in which the node's peers apply that span.
    pub is_cooling: bool,
    /// True while a newer shard map is pending.
    pub is_resharding: bool,
}

impl Default for ReplicaHealth {
    /// Returns the health of a node whose replica has not started.
    fn default() -> Self {
        Self {
            generation: Generation::UNKNOWN,
            clock: Timestamp::ZERO,
            clock_limit: Timestamp::ZERO,
            stable: Timestamp::ZERO,
            is_serving: false,
            has_caught_up: false,
            has_data: false,
            steady: BTreeSet::new(),
            dialling: BTreeSet::new(),
            disk_wait_ms: 0,
            is_disk_full: false,
            is_disk_hung: false,
            last_written: Timestamp::ZERO,
            is_in_long_span: false,
            is_cooling: false,
            is_resharding: false,
        }
    }
}

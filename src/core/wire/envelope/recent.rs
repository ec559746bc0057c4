//! A bounded record of recently rejected peer messages. The node uses the record to limit how often
//! a rejection is logged, and to report rejections in a metric.

use std::collections::{BTreeMap, BTreeSet};

use super::{Rejection, RejectionReason};
use crate::core::Millis;
use crate::core::collect::CollectTree;

/// A rejection counts as recent for this long after its last occurrence.
pub(super) const REPORTED_MS: Millis = 10_000;
/// A rejection that keeps occurring is logged at this interval.
pub(super) const LOG_EVERY_MS: Millis = 60_000;
/// The maximum number of distinct rejections in the record. While the record is full, the node
/// neither records nor logs new ones.
pub(super) const ENTRIES_MAX: usize = 64;

/// Which way the rejected message went.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Direction {
    /// This node received the message and rejected it.
    Inbound,
    /// This node sent the message, and the receiver rejected it.
    Outbound,
}

/// Describes a rejected message: the other node, the reason, and the name or address that did not
/// match.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RejectedPeer {
    /// The sender of an inbound message, or the address that an outbound one was sent to.
    pub peer: String,
    /// Why the message was rejected.
    pub reason: RejectionReason,
    /// The name or address that did not match. If the clusters differ, this is the other cluster's
    /// name. If the receiver was wrong, this is the address that an inbound message was meant for,
    /// or the address that an outbound message reached.
    pub found: String,
}

impl RejectedPeer {
    fn of(rejection: &Rejection, direction: Direction) -> Self {
        let Rejection {
            sender,
            intended,
            reached,
        } = rejection;
        let reason = rejection.reason();
        let (peer, found) = match (direction, reason) {
            (Direction::Inbound, RejectionReason::Cluster) => (&sender.address, &sender.cluster),
            (Direction::Inbound, RejectionReason::Receiver) => (&sender.address, intended),
            (Direction::Outbound, RejectionReason::Cluster) => (intended, &reached.cluster),
            (Direction::Outbound, RejectionReason::Receiver) => (intended, &reached.address),
        };
        Self {
            peer: peer.clone(),
            reason,
            found: found.clone(),
        }
    }
}

/// The times at which one rejection last occurred and was last logged.
#[derive(Debug, Clone, Copy)]
struct RejectionRecord {
    seen: Millis,
    logged: Millis,
}

impl RejectionRecord {
    fn is_reported(self, now: Millis) -> bool {
        now.saturating_sub(self.seen) < REPORTED_MS
    }
}

/// The messages that this node has recently rejected, and its own messages that peers have recently
/// rejected.
#[derive(Debug, Default)]
pub struct RecentRejections(BTreeMap<RejectedPeer, RejectionRecord>);

impl RecentRejections {
    /// Records a rejection. Returns true if it should be logged.
    pub fn record(&mut self, rejection: &Rejection, direction: Direction, now: Millis) -> bool {
        let peer = RejectedPeer::of(rejection, direction);
        if let Some(last) = self.0.get_mut(&peer) {
            last.seen = now;
            let is_due = now.saturating_sub(last.logged) >= LOG_EVERY_MS;
            if is_due {
                last.logged = now;
            }
            return is_due;
        }
        if self.0.len() >= ENTRIES_MAX {
            self.0.retain(|_, last| last.is_reported(now));
        }
        let has_room = self.0.len() < ENTRIES_MAX;
        if has_room {
            let seen = now;
            let logged = now;
            self.0.insert(peer, RejectionRecord { seen, logged });
        }
        has_room
    }

    /// Returns the rejections that have occurred in the last 10 s.
    pub fn reported(&self, now: Millis) -> BTreeSet<RejectedPeer> {
        let recent = self.0.iter().filter(|(_, last)| last.is_reported(now));
        recent.map(|(peer, _)| peer.clone()).collect_set()
    }
}

//! A bounded record of recent rejections. It limits the rate of log lines and feeds a gauge.

use std::collections::{BTreeMap, BTreeSet};

use super::{Rejection, RejectionReason};
use crate::core::Millis;

/// A rejection counts as recent for this long after its last occurrence.
pub(super) const REPORTED_MS: Millis = 10_000;
/// A rejection that keeps occurring is logged at this interval.
pub(super) const LOG_EVERY_MS: Millis = 60_000;
/// The maximum number of distinct recent rejections. Further ones are neither recorded nor logged.
pub(super) const ENTRIES_MAX: usize = 64;

/// Which way the rejected message went.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Direction {
    /// This node received the message and rejected it.
    Inbound,
    /// This node sent the message, and the receiver rejected it.
    Outbound,
}

/// A rejected message as this node records it: the other node, the reason, and the mismatch.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RejectedPeer {
    /// The sender of an inbound message, or the address that an outbound one was sent to.
    pub peer: String,
    /// Why the message was rejected.
    pub reason: RejectionReason,
    /// The name or address that did not match. For a cluster mismatch, the other cluster's name.
    /// Otherwise the address that an inbound message was meant for, or that an outbound one
    /// reached.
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

#[derive(Debug, Clone, Copy)]
struct Occurrence {
    seen: Millis,
    logged: Millis,
}

impl Occurrence {
    fn is_reported(self, now: Millis) -> bool {
        now.saturating_sub(self.seen) < REPORTED_MS
    }
}

/// The rejections that a node has recently made or received.
#[derive(Debug, Default)]
pub struct RecentRejections(BTreeMap<RejectedPeer, Occurrence>);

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
            let (seen, logged) = (now, now);
            self.0.insert(peer, Occurrence { seen, logged });
        }
        has_room
    }

    /// The rejections of the last 10 s.
    pub fn reported(&self, now: Millis) -> BTreeSet<RejectedPeer> {
        let recent = self.0.iter().filter(|(_, last)| last.is_reported(now));
        recent.map(|(peer, _)| peer.clone()).collect()
    }
}

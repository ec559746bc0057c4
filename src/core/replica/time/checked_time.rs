//! The two times by which a node removes expired values (protocol §15, ADR 45).
//!
//! The *checked time* cannot be advanced by wrong clocks at a minority of the members. While a
//! majority is reachable, the checked time is the slowest of their clocks. Otherwise it advances
//! with the monotonic clock. Members that are away still count towards the cluster's size, so that
//! one side of a partition cannot become a majority by forgetting the other side.
//!
//! If a node starts and cannot reach a majority, its checked time is outdated or zero. The node
//! then uses the *presumed time*, which counts on from the wall time at the start. That time may be
//! wrong, so a value is removed only if the node has been running for longer than the value's whole
//! TTL.

use crate::core::Millis;
use crate::core::replica::peers::Peers;
use crate::core::replica::peers::stability::PeerReports;

/// A wall time that advances with the monotonic clock.
#[derive(Debug, Clone, Copy)]
struct Reading {
    ms: u64,
    taken_at: Millis,
}

impl Reading {
    fn at(self, now: Millis) -> u64 {
        self.ms + (now - self.taken_at)
    }
}

/// The two wall times up to which a node removes expired values. The *checked* time was confirmed
/// by a majority of the members' clocks. The *presumed* time is the node's own estimate, for use
/// while no majority is reachable.
#[derive(Debug, Default)]
pub(crate) struct CheckedTime {
    /// The time that a majority of the members' clocks has confirmed; `None` until that first
    /// happens.
    checked: Option<Reading>,
    /// The node's estimate of the time; `None` until the node has a wall time. Later jumps of the
    /// node's wall clock do not move the estimate.
    presumed: Option<Reading>,
}

impl CheckedTime {
    /// Sets the confirmed time to `ms`. Zero means that no time has been confirmed.
    pub(super) fn set(&mut self, ms: u64, now: Millis) {
        self.checked = (ms > 0).then_some(Reading { ms, taken_at: now });
    }

    /// Returns the time that the members' clocks had confirmed at the latest [`Self::advance`], or
    /// zero.
    pub(crate) fn latest_ms(&self) -> u64 {
        self.checked.map_or(0, |it| it.ms)
    }

    /// Returns the node's estimate of the wall time, which is never below the confirmed time.
    pub(super) fn presumed_ms(&self, now: Millis) -> u64 {
        let readings = self.presumed.into_iter().chain(self.checked);
        readings.map(|it| it.at(now)).max().unwrap_or(0)
    }

    /// Returns an extra upper limit for the closed timestamp: the node's estimate of the time. The
    /// limit applies only if the cluster has stopped waiting for some members and no majority is
    /// reachable. A member that is merely down needs no such limit, because its last report already
    /// holds the closed timestamp back.
    pub(crate) fn closable_ms(&self, peers: &Peers, now: Millis) -> Option<u64> {
        (has_away_members(peers) && !has_majority(peers, now)).then(|| self.presumed_ms(now))
    }

    /// Updates the confirmed time and the estimated (presumed) time from the reachable peers'
    /// clocks.
    pub(crate) fn advance(&mut self, peers: &Peers, now: Millis, wall_ms: u64) {
        // Add each report's age to the reported wall time. A peer counts as reachable for a while
        // after its last report, so the results would otherwise lag by that age for a whole outage.
        let slowest = |own_ms, clock_of: fn(&PeerReports) -> u64| {
            let aged = |peer: &PeerReports| clock_of(peer).saturating_add(now - peer.received_at);
            peers.reachable(now).map(aged).fold(own_ms, u64::min)
        };
        let ms = if has_majority(peers, now) {
            self.set(slowest(wall_ms, |it| it.latest.report.wall_ms), now);
            self.latest_ms()
        } else {
            let checked_ms = self.checked.map_or(0, |it| it.at(now));
            self.set(checked_ms.max(passed_by_all_ms(peers, wall_ms)), now);
            // Use the slowest reachable clock. A peer with a slow clock gives its keys early
            // timestamps, so those keys may be younger than they seem.
            let own_ms = self.presumed.map_or(wall_ms, |it| it.at(now));
            slowest(own_ms, |it| it.latest.raw_wall_ms)
        };
        self.presumed = Some(Reading { ms, taken_at: now });
    }
}

/// Returns a time that the clocks of all members have passed, even if their reports are old.
fn passed_by_all_ms(peers: &Peers, wall_ms: u64) -> u64 {
    let is_known = peers.have_all_reported() && !has_away_members(peers);
    if is_known {
        peers.slowest_clock_ms(wall_ms)
    } else {
        0
    }
}

fn has_away_members(peers: &Peers) -> bool {
    peers.cluster().away_members().next().is_some()
}

fn has_majority(peers: &Peers, now: Millis) -> bool {
    let cluster = peers.cluster();
    let voters = cluster.members().count() + cluster.away_members().count();
    2 * (peers.reachable(now).count() + 1) > voters
}

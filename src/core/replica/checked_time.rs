//! The *checked time*: a wall time that no wrong clock of a minority can move (protocol §15).
//!
//! While a majority of the members is reachable, it is the slowest of their clocks. Without one, it
//! advances with the monotonic clock. Members that are away count towards the size of the cluster,
//! or a group would become a majority by forgetting the others.
//!
//! A restart leaves the checked time behind by the time for which the node was down. While members
//! are away, that lag would delay all garbage collection, so the time recovers at double speed.

use super::peers::Peers;
use super::stability::PeerReports;
use crate::core::Millis;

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

    fn at_double_speed(self, now: Millis) -> u64 {
        self.ms + 2 * (now - self.taken_at)
    }
}

#[derive(Debug, Default)]
pub(super) struct CheckedTime {
    /// `None` until other members have checked a time.
    latest: Option<Reading>,
    /// The first wall time of this run. Later jumps of the clock do not affect it.
    start: Option<Reading>,
}

impl CheckedTime {
    /// Continues from `ms`. Zero stands for no checked time.
    pub(super) fn set(&mut self, ms: u64, now: Millis) {
        self.latest = (ms > 0).then_some(Reading { ms, taken_at: now });
    }

    /// Returns the result of the latest [`Self::advance`], or zero.
    pub(super) fn latest_ms(&self) -> u64 {
        self.latest.map_or(0, |it| it.ms)
    }

    /// Returns the limit for the closed timestamp, if the members' clocks are no sufficient one. A
    /// member that is only down limits it by its last report.
    pub(super) fn closable_ms(&self, peers: &Peers, now: Millis) -> Option<u64> {
        (has_away_members(peers) && !has_majority(peers, now)).then(|| self.ms_at(now))
    }

    /// Brings the time up to date, and returns it. All members have passed `agreed_ms`.
    pub(super) fn advance(
        &mut self,
        peers: &Peers,
        agreed_ms: u64,
        now: Millis,
        wall_ms: u64,
    ) -> u64 {
        let start = *self.start.get_or_insert(Reading {
            ms: wall_ms,
            taken_at: now,
        });
        let ms = if has_majority(peers, now) {
            // A peer counts as reachable for some time after its last report. That lag must not
            // enter the checked time, where it would last for a whole outage.
            let aged = |peer: &PeerReports| {
                let age_ms = now - peer.received_at;
                peer.latest.report.wall_ms.saturating_add(age_ms)
            };
            peers.reachable(now).map(aged).fold(wall_ms, u64::min)
        } else {
            let recovered_ms = self.recovered_ms(peers, start, now, wall_ms);
            self.ms_at(now).max(agreed_ms).max(recovered_ms)
        };
        self.set(ms, now);
        ms
    }

    /// Returns the time to which a lagging node may move, or zero unless members are away.
    fn recovered_ms(&self, peers: &Peers, start: Reading, now: Millis, wall_ms: u64) -> u64 {
        if !has_away_members(peers) {
            return 0;
        }
        // A node that has never had a checked time trusts its start, or it would collect nothing.
        let doubled_ms = self.latest.map_or(u64::MAX, |it| it.at_double_speed(now));
        let reports = peers.reachable(now).map(|it| &it.latest.report);
        let closed = reports.map(|it| it.closed_timestamp.ms());
        let target_ms = closed.fold(doubled_ms.min(start.at(now)), u64::max);
        target_ms.min(peers.slowest_reachable_clock_ms(wall_ms, now))
    }

    fn ms_at(&self, now: Millis) -> u64 {
        self.latest.map_or(0, |it| it.at(now))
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

//! The two times by which a node removes expired values (protocol §15, ADR 45).
//!
//! No wrong clock of a minority can move the *checked time*. While a majority of the members is
//! reachable, it is the slowest of their clocks. Without one, it advances with the monotonic clock.
//! Members that are away count towards the size of the cluster, or a group would become a majority
//! by forgetting the others.
//!
//! A start without a majority leaves the checked time behind, or at zero. The *presumed time* then
//! continues from the wall time of that start. It may be wrong, so it justifies only the removal of
//! a value whose whole time to live has passed since the start.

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

/// The checked time and the presumed time, which limit the removal of expired values.
#[derive(Debug, Default)]
pub(crate) struct CheckedTime {
    /// `None` until other members have checked a time.
    checked: Option<Reading>,
    /// `None` until the node has a wall time. Later jumps of its clock have no effect.
    presumed: Option<Reading>,
}

impl CheckedTime {
    /// Continues from `ms`. Zero stands for no checked time.
    pub(super) fn set(&mut self, ms: u64, now: Millis) {
        self.checked = (ms > 0).then_some(Reading { ms, taken_at: now });
    }

    /// Returns the checked time as of the latest [`Self::advance`], or zero.
    pub(crate) fn latest_ms(&self) -> u64 {
        self.checked.map_or(0, |it| it.ms)
    }

    /// Returns the presumed time, which is at least the checked time.
    pub(super) fn presumed_ms(&self, now: Millis) -> u64 {
        let readings = self.presumed.into_iter().chain(self.checked);
        readings.map(|it| it.at(now)).max().unwrap_or(0)
    }

    /// Returns the presumed time as an extra limit for the closed timestamp, if members are away
    /// and no majority is reachable. A member that is merely down needs no such limit, because its
    /// last report already holds the closed timestamp back.
    pub(crate) fn closable_ms(&self, peers: &Peers, now: Millis) -> Option<u64> {
        (has_away_members(peers) && !has_majority(peers, now)).then(|| self.presumed_ms(now))
    }

    /// Brings the checked time and the presumed time up to date.
    pub(crate) fn advance(&mut self, peers: &Peers, now: Millis, wall_ms: u64) {
        // A peer counts as reachable for some time after its last report. The report's age is added
        // to its clock, or both times would lag by that age for a whole outage.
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
            // The keys of a peer whose clock is slower may be younger than they seem.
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

//! The replica's clocks: the wall time that it trusts, its hybrid logical clock, and the time by
//! which values expire (protocol §15).
//!
//! Invariant: the hybrid logical clock never decreases, and has reached every timestamp that the
//! replica has applied or issued.
//!
//! A node first hides an expired value and later removes it. Hiding is reversible, so the node
//! decides by its own time. Removal is permanent, so the node also checks the other members'
//! clocks. A minority of members with wrong clocks therefore cannot cause a removal.
//!
//! The hybrid logical clock follows Kulkarni et al. (2014). Its physical part is the wall time that
//! the members' clocks support (`core::clock::wall_time`), which may differ from the local clock.
//!
//! Start at `Timekeeper`. `checked_time` decides up to which time expired values may be removed,
//! and `time_pins` holds that time back while a transaction runs.

mod checked_time;
pub(super) mod time_pins;

use self::checked_time::CheckedTime;
use self::time_pins::{TimePin, TimePins};
use super::peers::Peers;
use crate::core::Millis;
use crate::core::clock::wall_time::{ClockVote, TimeSupport, WallTime};
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Member;
use crate::core::membership::cluster::ClusterState;
use crate::core::metadata::Metadata;
use crate::core::store::PresumedExpiry;
use crate::core::wire::Heartbeat;
use crate::core::write::Write;

/// The wall time and the hybrid logical clock of a replica.
#[derive(Debug)]
pub(super) struct Timekeeper {
    vote: ClockVote,
    /// The result of the latest reading of the wall time; zero and pending before the first.
    last_wall: WallTime,
    /// The latest reading of the hybrid logical clock.
    hlc: Timestamp,
    /// The latest timestamp of any applied write, ignoring timestamps implausibly far ahead of the
    /// wall time. `hlc` cannot supply this value once a write from the far future has raised `hlc`.
    plausible_write: Timestamp,
    /// The limit for `plausible_write`, from the latest reading of the wall time.
    plausible_upto: Timestamp,
    checked: CheckedTime,
    pins: TimePins,
    /// As of the latest tick, the store may remove the expired values with a deadline up to this
    /// time.
    removable_upto: Timestamp,
    started_at: Millis,
    max_drift_ms: u64,
}

impl Timekeeper {
    pub(super) fn new(max_drift_ms: u64, members: usize, now: Millis) -> Self {
        Self {
            vote: ClockVote::new(max_drift_ms, members, now),
            last_wall: WallTime {
                ms: 0,
                raw_ms: 0,
                lead_ms: 0,
                support: TimeSupport::Pending,
            },
            hlc: Timestamp::ZERO,
            plausible_write: Timestamp::ZERO,
            plausible_upto: Timestamp::ZERO,
            checked: CheckedTime::default(),
            pins: TimePins::default(),
            removable_upto: Timestamp::ZERO,
            started_at: now,
            max_drift_ms,
        }
    }

    pub(super) fn max_drift_ms(&self) -> u64 {
        self.max_drift_ms
    }

    /// Restores the state that a checkpoint has saved, after a restart.
    pub(super) fn resume(&mut self, hlc: Timestamp, checked_ms: u64, now: Millis) {
        self.hlc = hlc;
        self.vote.record_timestamp(hlc.ms());
        self.checked.set(checked_ms, now);
    }

    /// Updates the set of members whose clocks this node compares to choose its wall time.
    pub(super) fn update_voters(&mut self, cluster: &ClusterState, now: Millis) {
        let mut members: Vec<Member> = cluster.members().chain(cluster.away_members()).collect();
        members.sort_unstable();
        self.vote.set_members(&members, now);
    }

    pub(super) fn record_heartbeat(&mut self, heartbeat: &Heartbeat, now: Millis) {
        self.vote
            .record(heartbeat.from.member, heartbeat.raw_wall_ms, now);
        // Later local writes must be above the peer's closed timestamp, even if this node's wall
        // clock is slow, or the peer would drop those writes when they are pushed.
        self.hlc = self.hlc.max(heartbeat.report.closed_timestamp);
    }

    /// Moves the hybrid logical clock up to the timestamps of a peer's writes.
    pub(super) fn observe(&mut self, writes: &[Write]) {
        let before_ms = self.hlc.ms();
        for write in writes {
            self.record_write(write.id().timestamp);
        }
        if self.hlc.ms() > before_ms {
            self.vote.record_timestamp(self.hlc.ms());
        }
    }

    fn record_write(&mut self, timestamp: Timestamp) {
        self.hlc = self.hlc.max(timestamp);
        if timestamp <= self.plausible_upto {
            self.plausible_write = self.plausible_write.max(timestamp);
        }
    }

    /// Returns a new timestamp, which is larger than `seen`.
    pub(super) fn next_timestamp(&mut self, seen: Timestamp, wall_ms: u64) -> Timestamp {
        self.record_write(self.hlc.tick(seen, wall_ms));
        self.hlc
    }

    pub(super) fn wall_time(&mut self, raw_ms: u64, now: Millis) -> WallTime {
        let wall = self.vote.read(raw_ms, now);
        self.plausible_upto = Timestamp::from_ms(wall.ms.saturating_add(2 * self.max_drift_ms));
        self.last_wall = wall;
        wall
    }

    pub(super) fn last_wall(&self) -> WallTime {
        self.last_wall
    }

    /// Returns the lead of the hybrid logical clock over `wall_ms`, if the lead exceeds the allowed
    /// drift. Such timestamps stem from a clock that was wrong, and make values expire early.
    pub(super) fn excessive_lead_ms(&self, wall_ms: u64) -> Option<u64> {
        let lead_ms = self.hlc.ms().saturating_sub(wall_ms);
        (lead_ms > self.max_drift_ms).then_some(lead_ms)
    }

    pub(super) fn vote(&self) -> &ClockVote {
        &self.vote
    }

    pub(super) fn hlc(&self) -> Timestamp {
        self.hlc
    }

    /// Returns the latest wall time that other members' clocks have confirmed, or zero.
    pub(super) fn checked_ms(&self) -> u64 {
        self.checked.latest_ms()
    }

    pub(super) fn pin(&mut self, time: Timestamp, now: Millis) -> TimePin {
        self.pins.add(time, self.last_wall.lead_ms, now)
    }

    /// Returns the wall time that this node reports to its peers: `wall`, or the earliest time that
    /// a running transaction has pinned.
    pub(super) fn held_ms(&self, wall: WallTime) -> u64 {
        self.pins.hold(wall.ms)
    }

    /// Returns the time at which to evaluate a request that asks for its transaction's fixed time
    /// `as_of`. `present` is the time that the request would otherwise get. The result is later
    /// than `as_of` only if this replica has already closed a later timestamp or removed later
    /// values.
    pub(super) fn pinned_time(
        &self,
        as_of: Timestamp,
        present: Timestamp,
        closed: Timestamp,
    ) -> Timestamp {
        let earliest = closed.max(self.removable_upto).min(present);
        let latest = Timestamp::from_ms(present.ms().saturating_add(self.max_drift_ms));
        as_of.min(latest).max(earliest)
    }

    /// Returns the wall time up to which the closed timestamp may advance.
    pub(super) fn closable(&self, peers: &Peers, now: Millis, wall: WallTime) -> WallTime {
        let limit_ms = self.checked.closable_ms(peers, now).unwrap_or(u64::MAX);
        WallTime {
            ms: self.held_ms(wall).min(limit_ms),
            ..wall
        }
    }

    /// Returns the maximum of the present time, the timestamps of the applied writes, and the
    /// timestamps in `seen`.
    ///
    /// If a majority confirms `wall`, this function ignores timestamps more than twice
    /// `max_drift_ms` ahead of `wall`. Any two majorities overlap, so such a timestamp must come
    /// from a wrong clock.
    pub(super) fn latest_plausible(&self, seen: [Timestamp; 2], wall: WallTime) -> Timestamp {
        let limit = self.time_limit(wall);
        let seen = seen.into_iter().chain([self.hlc, self.plausible_write]);
        let plausible = seen.filter(|timestamp| *timestamp <= limit);
        plausible.fold(Timestamp::from_ms(wall.present_ms()), Timestamp::max)
    }

    /// Returns the latest timestamp that a correct clock can have produced.
    pub(super) fn time_limit(&self, wall: WallTime) -> Timestamp {
        match wall.support {
            TimeSupport::Majority => {
                Timestamp::from_ms(wall.ms.saturating_add(2 * self.max_drift_ms))
            }
            TimeSupport::OwnClock | TimeSupport::Pending => Timestamp::MAX,
        }
    }

    /// Returns how many milliseconds the client's timestamp is ahead of the wall clock. Returns 0
    /// if this replica's hybrid logical clock has already reached that timestamp (ADR 10).
    pub(super) fn skew_ms(&self, metadata: &Metadata, wall_ms: u64) -> u64 {
        if metadata.timestamp <= self.hlc {
            return 0;
        }
        metadata.timestamp.ms().saturating_sub(wall_ms)
    }

    /// Returns the time up to which this node may remove all expired values. If that time lags
    /// because no majority has confirmed the present time, the function also returns a rule for
    /// removing some values with later deadlines. Neither result is later than the wall clock of
    /// any reachable member.
    pub(super) fn expired_upto(
        &mut self,
        peers: &Peers,
        now: Millis,
        wall: WallTime,
    ) -> (Timestamp, Option<PresumedExpiry>) {
        self.pins.prune(now);
        if wall.support == TimeSupport::Pending {
            return (Timestamp::ZERO, None);
        }
        self.checked.advance(peers, now, wall.ms);
        let slowest_ms = peers.slowest_reachable_clock_ms(self.held_ms(wall), now);
        let checked = Timestamp::from_ms(self.checked.latest_ms().min(slowest_ms));
        self.removable_upto = Timestamp::from_ms(self.checked.presumed_ms(now).min(slowest_ms));
        let presumed = PresumedExpiry {
            upto: self.removable_upto,
            ttl_max_ms: now - self.started_at,
        };
        (checked, (presumed.upto > checked).then_some(presumed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::replica::tests::bootstrapped;
    use crate::core::testing::{heartbeat, wall, write_after};

    #[test]
    fn a_new_timestamp_is_above_all_observed_ones_whatever_the_wall_clock_shows() {
        let mut time = Timekeeper::new(100, 1, 0);
        time.observe(&[write_after(2, 900, &[]), write_after(3, 5, &[])]);
        let first = time.next_timestamp(Timestamp::ZERO, 10);
        assert!(first > Timestamp::from_ms(900));
        assert!(time.next_timestamp(Timestamp::ZERO, 10) > first);
    }

    #[test]
    fn time_runs_on_from_a_stored_or_received_timestamp_within_the_drift() {
        let raises: [fn(&mut Timekeeper, u64); 2] = [
            |time, ms| time.resume(Timestamp::from_ms(ms), 0, 0),
            |time, ms| time.observe(&[write_after(2, ms, &[])]),
        ];
        for raise in raises {
            for (ms, expected) in [(11_000, 11_990), (500, 2_000), (62_000, 2_000)] {
                let mut time = Timekeeper::new(60_000, 1, 0);
                raise(&mut time, ms);
                time.wall_time(1_000, 0);
                assert_eq!(time.wall_time(2_000, 1_000).present_ms(), expected);
            }
        }
    }

    #[test]
    fn a_timestamp_far_ahead_of_a_majority_does_not_set_the_time() {
        let time = Timekeeper::new(100, 1, 0);
        let seen = [210, 211].map(Timestamp::from_ms);
        assert_eq!(time.latest_plausible(seen, wall(10)), seen[0]);
        let alone = WallTime {
            support: TimeSupport::OwnClock,
            ..wall(10)
        };
        assert_eq!(time.latest_plausible(seen, alone), seen[1]);
    }

    #[test]
    fn a_write_from_the_far_future_does_not_mask_a_plausible_one() {
        let mut time = Timekeeper::new(100, 1, 0);
        time.wall_time(10, 0);
        time.observe(&[write_after(2, 900, &[]), write_after(3, 150, &[])]);
        assert_eq!(
            time.latest_plausible([Timestamp::ZERO; 2], wall(10)).ms(),
            150
        );
    }

    #[test]
    fn a_node_without_a_majority_removes_values_only_as_its_checked_time_advances() {
        let mut peers = bootstrapped(1, &[2, 3]).peers;
        peers.record_heartbeat(heartbeat(&bootstrapped(2, &[1, 3]), 1_000), true, 0);
        let mut time = Timekeeper::new(100, 3, 0);
        let mut expired_ms = |now, wall_ms| time.expired_upto(&peers, now, wall(wall_ms)).0.ms();
        assert_eq!(expired_ms(0, 9_000), 1_000);
        assert_eq!(expired_ms(50, 9_050), 1_050);
    }
}

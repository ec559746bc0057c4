//! Decides which wall time a node uses, by comparing the clocks of all members (protocol §15).
//!
//! A node normally uses its own clock. A majority of members can overrule that clock: if they agree
//! on a time that differs by more than the allowed drift, the node uses their median. Without such
//! a majority, the node trusts its own clock even if it is wrong. A node that runs alone therefore
//! always follows its own clock, even when that clock jumps, as it does after a laptop has slept.
//!
//! The node stores each peer's clock as an offset from its own monotonic clock, so an old reading
//! stays usable. When its wall clock jumps, the node discards these readings, because all clocks
//! may have jumped together. After a start or a jump, the time is *pending* until new heartbeats
//! confirm or overrule it, for at most 500 ms.
//!
//! A clock that is ahead by less than the allowed drift is not overruled, and its timestamps would
//! move the other nodes' time in jumps. Every node therefore adds that clock's *lead* to the time
//! of its own requests. When the clock is corrected, the lead shrinks slowly. A timestamp from the
//! future counts as a reading of such a clock, so time keeps its rate after a restart too.

use std::collections::BTreeMap;

use crate::core::Millis;
use crate::core::id::writer::Member;

/// The longest time that a node waits for peers to check its wall clock after a start or a clock
/// jump. Client requests wait meanwhile.
pub const PENDING_MAX_MS: Millis = 500;

/// How long a peer's heartbeats must keep showing an earlier time before the node believes that the
/// peer's clock was set back. A single delayed heartbeat would look the same.
const SET_BACK_AFTER_MS: Millis = 1_000;

/// How long a node keeps using the last clock reading of a peer that has gone silent. After an
/// hour, the monotonic clocks of the two nodes may have drifted apart.
const SAMPLE_MAX_AGE_MS: Millis = 3_600_000;

/// A smaller lead is ignored, because it cannot be told from the errors of its measurement.
const LEAD_MIN_MS: u64 = 50;

/// A lead that no clock has any more shrinks by one millisecond in this many.
const SLEW_PERIOD_MS: Millis = 100;

/// Whether other members' clocks confirm a [`WallTime`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeSupport {
    /// The node has just started or its clock has jumped, and peers have not checked the clock yet.
    /// The node must not do anything irreversible based on this time.
    Pending,
    /// No majority agrees on any time, so the node trusts its own clock.
    OwnClock,
    /// More than half of all members agree with this time.
    Majority,
}

/// The wall time that a node uses, after comparing its clock with those of the other members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WallTime {
    /// Milliseconds since the Unix epoch.
    pub ms: u64,
    /// The reading of the node's own wall clock. It differs from `ms` while a majority of members
    /// overrules the node's clock, and just after that clock has jumped.
    pub raw_ms: u64,
    /// How far the fastest tolerated clock is ahead of `ms`.
    pub lead_ms: u64,
    /// Whether other members confirm `ms`.
    pub support: TimeSupport,
}

impl WallTime {
    /// Returns the time for requests and new timestamps, which is about the same at all members.
    /// Nothing irreversible may go by it, because one wrong clock can advance it.
    pub fn present_ms(self) -> u64 {
        self.ms + self.lead_ms
    }

    /// Returns how many milliseconds the local clock is ahead of the time that a majority of
    /// members agrees on. The result is negative if the local clock is behind. It is 0 unless the
    /// majority has overruled the local clock.
    pub fn overruled_by_ms(self) -> i64 {
        match self.support {
            TimeSupport::Majority => offset(self.raw_ms, self.ms),
            TimeSupport::Pending | TimeSupport::OwnClock => 0,
        }
    }
}

/// The latest measurement of one peer's wall clock.
#[derive(Debug, Clone, Copy)]
struct Sample {
    /// The peer's wall clock minus this node's monotonic clock, in milliseconds.
    offset: i64,
    received_at: Millis,
    /// The time at which the peer's heartbeats began to show a much earlier time than `offset`
    /// predicts. `None` if the heartbeats show no such time.
    behind_since: Option<Millis>,
}

/// The result of comparing this node's wall clock with the clocks of the other members.
#[derive(Debug, Clone, Copy)]
enum ClockVerdict {
    NoMajority,
    Confirmed,
    /// A majority disagrees with this node's clock. Holds the majority's median time, as an offset
    /// from the monotonic clock.
    Overruled(i64),
}

/// Compares this node's wall clock with those of the other members.
#[derive(Debug)]
pub struct ClockVote {
    max_drift_ms: u64,
    members: usize,
    samples: BTreeMap<Member, Sample>,
    /// The cached result of comparing the clocks, or `None` if it must be computed again.
    verdict: Option<ClockVerdict>,
    /// Two values from the last call of `read`: the local wall clock, and the wall time that the
    /// call returned. Both are offsets from the monotonic clock.
    last: Option<(i64, i64)>,
    /// The offset of the fastest tolerated clock, and the time of that reading. It is the one that
    /// is still furthest ahead after slewing. `None` before the first.
    fastest: Option<(i64, Millis)>,
    /// A timestamp, in milliseconds, that the next call of `read` takes for a clock's reading.
    reached_ms: Option<u64>,
    /// The deadline for peers to check the local clock after a start or a jump, or `None` if no
    /// check is pending.
    pending_until: Option<Millis>,
}

impl ClockVote {
    /// Creates the clock comparison for a cluster of `members` nodes, including this one. The wall
    /// time starts as pending, which means that peers have not confirmed it yet.
    pub fn new(max_drift_ms: u64, members: usize, now: Millis) -> Self {
        Self {
            max_drift_ms,
            members,
            samples: BTreeMap::new(),
            verdict: None,
            last: None,
            fastest: None,
            reached_ms: None,
            pending_until: Some(now + PENDING_MAX_MS),
        }
    }

    /// Records the wall clock reading `raw_ms` that a peer sent in a heartbeat.
    pub fn record(&mut self, peer: Member, raw_ms: u64, now: Millis) {
        let fresh = Sample {
            offset: offset(raw_ms, now),
            received_at: now,
            behind_since: None,
        };
        let sample = self.samples.entry(peer).or_insert(fresh);
        let is_behind =
            sample.offset.saturating_sub(fresh.offset) > SET_BACK_AFTER_MS.cast_signed();
        if !is_behind || now - *sample.behind_since.get_or_insert(now) >= SET_BACK_AFTER_MS {
            *sample = fresh;
        }
        self.verdict = None;
    }

    /// Records that the hybrid logical clock has moved up to a stored or received timestamp.
    pub fn record_timestamp(&mut self, ms: u64) {
        self.reached_ms = Some(ms);
    }

    /// Sets the members whose clocks are compared. `members` is sorted and includes this node.
    /// Discards the clock readings that are too old or that came from other nodes.
    pub fn set_members(&mut self, members: &[Member], now: Millis) {
        debug_assert!(members.is_sorted());
        self.members = members.len();
        self.samples.retain(|peer, sample| {
            members.binary_search(peer).is_ok() && now - sample.received_at < SAMPLE_MAX_AGE_MS
        });
        self.verdict = None;
    }

    /// Returns the wall time to use, given the local wall clock `raw_ms`.
    pub fn read(&mut self, raw_ms: u64, now: Millis) -> WallTime {
        let own = offset(raw_ms, now);
        let (own_before, in_use_before) = self.last.unwrap_or((own, own));
        if own.abs_diff(own_before) > self.max_drift_ms.max(PENDING_MAX_MS) {
            self.samples.clear();
            self.verdict = None;
            self.pending_until = Some(now + PENDING_MAX_MS);
        }
        let verdict = self.verdict.unwrap_or_else(|| self.vote(own));
        let awaits_peers = self.samples.len() + 1 < self.members;
        let is_pending = awaits_peers && self.pending_until.is_some_and(|until| now < until);
        let (in_use, support) = match verdict {
            ClockVerdict::Confirmed => (own, TimeSupport::Majority),
            ClockVerdict::Overruled(median) => (median, TimeSupport::Majority),
            ClockVerdict::NoMajority if is_pending => (in_use_before, TimeSupport::Pending),
            ClockVerdict::NoMajority => (own, TimeSupport::OwnClock),
        };
        self.pending_until = self
            .pending_until
            .filter(|_| support == TimeSupport::Pending);
        let has_news = self.verdict.replace(verdict).is_none();
        self.last = Some((own, in_use));
        WallTime {
            ms: now.saturating_add_signed(in_use),
            raw_ms,
            lead_ms: self.follow_fastest(in_use, has_news, now),
            support,
        }
    }

    /// Returns the lead over the offset `in_use`. The peers' clocks are looked at again if there
    /// are new samples.
    fn follow_fastest(&mut self, in_use: i64, has_news: bool, now: Millis) -> u64 {
        let limit = in_use.saturating_add_unsigned(self.max_drift_ms);
        let slewed = self.fastest.map(|(offset, since)| {
            offset.saturating_sub_unsigned(now.saturating_sub(since) / SLEW_PERIOD_MS)
        });
        let slewed = slewed.filter(|it| *it <= limit);
        let reached = self.reached_ms.take().map(|it| offset(it, now));
        let mut current = reached
            .filter(|it| *it <= limit)
            .unwrap_or(in_use)
            .max(in_use);
        if has_news {
            let peers = self.samples.values().map(|it| it.offset);
            current = peers.filter(|it| *it <= limit).fold(current, i64::max);
        }
        let fastest = slewed.filter(|it| *it > current).unwrap_or_else(|| {
            self.fastest = Some((current, now));
            current
        });
        let lead_ms = fastest.abs_diff(in_use);
        if lead_ms < LEAD_MIN_MS { 0 } else { lead_ms }
    }

    /// Returns how far this node's time is behind the fastest clock of all. Slow links can only
    /// lower the result.
    pub fn lag_ms(&self) -> u64 {
        self.last.map_or(0, |(own, in_use)| {
            let peers = self.samples.values().map(|it| it.offset);
            peers.fold(own.max(in_use), i64::max).abs_diff(in_use)
        })
    }

    /// Estimates the wall time at `now` without reading the wall clock. Adds the elapsed monotonic
    /// time to the result of the last call of `read`.
    pub fn extrapolated_ms(&self, now: Millis) -> u64 {
        let in_use = self.last.map_or(0, |(_, in_use)| in_use);
        now.saturating_add_signed(in_use)
    }

    /// Returns the time at which the node stops waiting for peers to check its wall clock. The node
    /// waits after a start or a clock jump. Returns `None` if the node is not waiting.
    pub fn pending_until(&self) -> Option<Millis> {
        self.pending_until
    }

    fn vote(&self, own: i64) -> ClockVerdict {
        let peers = self.samples.values().map(|sample| sample.offset);
        let mut offsets: Vec<i64> = peers.chain([own]).collect();
        offsets.sort_unstable();
        let size = self.members / 2 + 1;
        let agrees = |group: &&[i64]| group[0].abs_diff(group[size - 1]) <= self.max_drift_ms;
        let medians = offsets.windows(size).filter(agrees);
        let nearest = medians
            .map(|group| group[(size - 1) / 2])
            .min_by_key(|median| median.abs_diff(own));
        match nearest {
            None => ClockVerdict::NoMajority,
            Some(median) if median.abs_diff(own) <= self.max_drift_ms => ClockVerdict::Confirmed,
            Some(median) => ClockVerdict::Overruled(median),
        }
    }
}

fn offset(of: u64, from: u64) -> i64 {
    let signed = |ms| i64::try_from(ms).unwrap_or(i64::MAX);
    signed(of) - signed(from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::member;

    const DRIFT_MS: u64 = 60_000;
    const DAY_MS: u64 = 86_400_000;
    /// The true wall time when the monotonic clock reads zero.
    const EPOCH_MS: u64 = 100 * DAY_MS;

    /// Records one heartbeat each from members 2, 3 and so on. `clocks` lists the wall clock of
    /// each member at monotonic time zero.
    fn record_peers(vote: &mut ClockVote, clocks: &[u64], now: Millis) {
        for (n, clock) in (2..).zip(clocks) {
            vote.record(member(n), clock + now, now);
        }
    }

    /// Asks `vote` which wall time a node should use at monotonic time `now`. Returns that time and
    /// how well the other members' clocks support it. Both the node's clock `own` and the returned
    /// time are given as of monotonic time zero, so tests can compare them with constants.
    fn read(vote: &mut ClockVote, own: u64, now: Millis) -> (u64, TimeSupport) {
        let wall = vote.read(own + now, now);
        (wall.ms - now, wall.support)
    }

    /// Returns the `ClockVote` of a node whose wall clock agrees with those of its two peers.
    fn confirmed() -> ClockVote {
        let mut vote = ClockVote::new(DRIFT_MS, 3, 0);
        record_peers(&mut vote, &[EPOCH_MS, EPOCH_MS], 0);
        assert_eq!(
            read(&mut vote, EPOCH_MS, 0),
            (EPOCH_MS, TimeSupport::Majority)
        );
        vote
    }

    #[test]
    fn a_single_node_follows_its_clock_without_waiting() {
        let mut vote = ClockVote::new(DRIFT_MS, 1, 0);
        for own in [EPOCH_MS, EPOCH_MS + DAY_MS] {
            assert_eq!(read(&mut vote, own, 0), (own, TimeSupport::Majority));
        }
    }

    #[test]
    fn a_majority_overrules_a_clock_that_jumps_in_either_direction() {
        for own in [EPOCH_MS + DAY_MS, EPOCH_MS - DAY_MS] {
            let mut vote = confirmed();
            assert_eq!(read(&mut vote, own, 10), (EPOCH_MS, TimeSupport::Pending));
            record_peers(&mut vote, &[EPOCH_MS], 20);
            assert_eq!(read(&mut vote, own, 20), (EPOCH_MS, TimeSupport::Pending));
            record_peers(&mut vote, &[EPOCH_MS, EPOCH_MS + 7], 30);
            assert_eq!(read(&mut vote, own, 30), (EPOCH_MS, TimeSupport::Majority));
            let ahead_ms = vote.read(own + 30, 30).overruled_by_ms();
            assert_eq!(ahead_ms.unsigned_abs(), DAY_MS);
        }
    }

    #[test]
    fn a_minority_and_a_small_difference_overrule_nothing() {
        for peers in [[EPOCH_MS, EPOCH_MS + DAY_MS], [EPOCH_MS + DRIFT_MS; 2]] {
            let mut vote = confirmed();
            record_peers(&mut vote, &peers, 10);
            assert_eq!(
                read(&mut vote, EPOCH_MS, 10),
                (EPOCH_MS, TimeSupport::Majority)
            );
        }
    }

    #[test]
    fn a_tolerated_lead_is_followed_at_once_and_given_up_slowly() {
        let mut vote = confirmed();
        let mut lead_after = |ahead_ms, now| {
            record_peers(&mut vote, &[EPOCH_MS, EPOCH_MS + ahead_ms], now);
            vote.read(EPOCH_MS + now, now).lead_ms
        };
        assert_eq!(lead_after(LEAD_MIN_MS - 1, 10), 0);
        assert_eq!(lead_after(10_000, 1_000), 10_000);
        assert_eq!(lead_after(10_000, 9_000), 10_000);
        lead_after(0, 10_000);
        assert_eq!(lead_after(0, 110_000), 9_000);
        assert_eq!(lead_after(DAY_MS, 2_000_000), 0);
    }

    #[test]
    fn the_present_does_not_go_back_with_the_own_clock() {
        let mut vote = ClockVote::new(DRIFT_MS, 1, 0);
        vote.read(EPOCH_MS, 0);
        let wall = vote.read(EPOCH_MS - 9_000, 1_000);
        assert_eq!(wall.present_ms(), EPOCH_MS + 990);
    }

    #[test]
    fn clocks_that_jump_together_are_trusted() {
        let mut vote = confirmed();
        let later = EPOCH_MS + DAY_MS;
        assert_eq!(read(&mut vote, later, 10).1, TimeSupport::Pending);
        record_peers(&mut vote, &[later], 20);
        assert_eq!(read(&mut vote, later, 20), (later, TimeSupport::Majority));
    }

    #[test]
    fn without_heartbeats_the_local_clock_is_trusted_after_half_a_second() {
        let mut vote = ClockVote::new(DRIFT_MS, 3, 0);
        assert_eq!(read(&mut vote, EPOCH_MS, 499).1, TimeSupport::Pending);
        assert_eq!(vote.pending_until(), Some(500));
        assert_eq!(
            read(&mut vote, EPOCH_MS, 500),
            (EPOCH_MS, TimeSupport::OwnClock)
        );
        assert_eq!(vote.pending_until(), None);
    }

    #[test]
    fn delayed_heartbeats_do_not_set_the_time_back_but_corrected_clocks_do() {
        let mut vote = confirmed();
        let earlier = EPOCH_MS - 2 * DRIFT_MS;
        record_peers(&mut vote, &[earlier; 2], 200_000);
        assert_eq!(read(&mut vote, EPOCH_MS, 200_000).0, EPOCH_MS);
        record_peers(&mut vote, &[earlier; 2], 201_000);
        assert_eq!(read(&mut vote, EPOCH_MS, 201_000).0, earlier);
    }

    #[test]
    fn a_node_that_is_not_a_member_has_no_vote() {
        let mut vote = confirmed();
        record_peers(&mut vote, &[EPOCH_MS + DAY_MS; 2], 10);
        vote.set_members(&[1, 2].map(member), 10);
        assert_eq!(
            read(&mut vote, EPOCH_MS, 10),
            (EPOCH_MS, TimeSupport::OwnClock)
        );
    }
}

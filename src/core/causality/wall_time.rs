//! Decides which wall time a node uses, by a vote among the members' clocks (protocol §15).
//!
//! A node uses its own clock, unless more than half of all members agree on a time that is more
//! than the allowed drift away; then it uses their median. Without such a majority the node trusts
//! its clock even if it is wrong, so a single node, or a laptop that has slept, follows its clock.
//!
//! Peers' clocks are kept as offsets from this node's monotonic clock, so a sample stays usable as
//! it ages. After a start or a jump of the local clock no sample is trusted, because all clocks may
//! have jumped together. The time is then *pending* until fresh heartbeats decide, or for 500 ms.

use std::collections::BTreeMap;

use crate::core::Millis;
use crate::core::id::writer::Member;

/// The longest time that a node waits for peers to check its wall clock after a start or a clock
/// jump. Client requests wait meanwhile.
pub const PENDING_MAX_MS: Millis = 500;

/// A delayed heartbeat looks like a clock that was set back. A peer's clock therefore counts as set
/// back only after all its heartbeats have shown the earlier time for this long.
const SET_BACK_AFTER_MS: Millis = 1_000;

/// How long the last clock reading from a silent peer counts in the vote on the wall time. Beyond
/// an hour, the monotonic clocks may have drifted apart.
const SAMPLE_MAX_AGE_MS: Millis = 3_600_000;

/// Whether other members' clocks confirm a [`WallTime`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeSupport {
    /// The node has just started or its clock has jumped. No irreversible step may use this time.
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
    /// The node's own clock. It differs from `ms` while a majority of members disagrees with it, or
    /// just after it has jumped.
    pub raw_ms: u64,
    /// Whether other members confirm `ms`.
    pub support: TimeSupport,
}

impl WallTime {
    /// Returns the milliseconds by which the local clock is ahead of a majority that overrules it.
    /// The result is negative if the clock is behind, and 0 if it is not overruled.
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
    /// Since when the peer's heartbeats have shown a much earlier time than `offset` predicts.
    behind_since: Option<Millis>,
}

/// The outcome of a vote.
#[derive(Debug, Clone, Copy)]
enum Verdict {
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
    /// The cached result of the vote, or `None` if it has to be computed again.
    verdict: Option<Verdict>,
    /// The local wall clock and the wall time in use at the last reading, both as offsets from the
    /// monotonic clock.
    last: Option<(i64, i64)>,
    /// The deadline for peers to check the local clock after a start or a jump, or `None` if no
    /// check is pending.
    pending_until: Option<Millis>,
}

impl ClockVote {
    /// Creates a vote on the wall time among `members` nodes, including this one. The time starts
    /// as pending: not yet checked against the peers.
    pub fn new(max_drift_ms: u64, members: usize, now: Millis) -> Self {
        Self {
            max_drift_ms,
            members,
            samples: BTreeMap::new(),
            verdict: None,
            last: None,
            pending_until: Some(now + PENDING_MAX_MS),
        }
    }

    /// Records the raw wall clock from a peer's heartbeat.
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

    /// Sets the voters, which include this node, and drops old samples and those of non-members.
    pub fn set_members(&mut self, members: &[Member], now: Millis) {
        self.members = members.len();
        self.samples.retain(|peer, sample| {
            members.contains(peer) && now - sample.received_at < SAMPLE_MAX_AGE_MS
        });
        self.verdict = None;
    }

    /// Returns the wall time to use, given the local wall clock `raw_ms`.
    pub fn read(&mut self, raw_ms: u64, now: Millis) -> WallTime {
        let own = offset(raw_ms, now);
        let (own_before, in_use_before) = self.last.unwrap_or((own, own));
        if own.abs_diff(own_before) > self.max_drift_ms.max(PENDING_MAX_MS) {
            self.samples.clear();
            (self.verdict, self.pending_until) = (None, Some(now + PENDING_MAX_MS));
        }
        let verdict = self.verdict.unwrap_or_else(|| self.vote(own));
        let awaits_peers = self.samples.len() + 1 < self.members;
        let is_pending = awaits_peers && self.pending_until.is_some_and(|until| now < until);
        let (in_use, support) = match verdict {
            Verdict::Confirmed => (own, TimeSupport::Majority),
            Verdict::Overruled(median) => (median, TimeSupport::Majority),
            Verdict::NoMajority if is_pending => (in_use_before, TimeSupport::Pending),
            Verdict::NoMajority => (own, TimeSupport::OwnClock),
        };
        self.pending_until = self
            .pending_until
            .filter(|_| support == TimeSupport::Pending);
        (self.verdict, self.last) = (Some(verdict), Some((own, in_use)));
        WallTime {
            ms: now.saturating_add_signed(in_use),
            raw_ms,
            support,
        }
    }

    /// Returns the wall time of the last reading plus the monotonic time that has passed until
    /// `now`.
    pub fn extrapolated_ms(&self, now: Millis) -> u64 {
        let in_use = self.last.map_or(0, |(_, in_use)| in_use);
        now.saturating_add_signed(in_use)
    }

    /// If the time is pending (not yet checked against the peers after a start or a clock jump),
    /// returns the deadline for that check.
    pub fn pending_until(&self) -> Option<Millis> {
        self.pending_until
    }

    fn vote(&self, own: i64) -> Verdict {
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
            None => Verdict::NoMajority,
            Some(median) if median.abs_diff(own) <= self.max_drift_ms => Verdict::Confirmed,
            Some(median) => Verdict::Overruled(median),
        }
    }
}

fn offset(of: u64, from: u64) -> i64 {
    let signed = |ms| i64::try_from(ms).unwrap_or(i64::MAX);
    signed(of) - signed(from)
}

#[cfg(test)]
mod tests;

//! Decides whether the link to a peer is stable enough to carry data (protocol §5, ADR 9).
//!
//! A link is *broken* after [`LinkRules::break_ms`] without a response, and then carries only
//! heartbeats. Once the peer responds again, the link is *settling* for a time that depends on the
//! length of the outage. After that it is *steady* and carries writes again. The wait keeps a link
//! that fails often from starting many repairs.
//!
//! Each end applies the rule independently. A receiver refuses batches on a link that it does not
//! consider steady, because the kernel may deliver queued bytes after a partition heals. Only
//! responses to this node's own calls keep a link alive, so a paused process finds its links broken
//! when it resumes.
//!
//! [`Link::had_long_outage_since`] decides whether a slow response is still usable.

use crate::core::Millis;
use crate::core::id::writer::Generation;

/// The durations that govern a [`Link`], in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkRules {
    /// A link is broken after this long without a response.
    pub break_ms: u64,
    /// After an outage of at least this length, a link waits the full `settle_ms` before it carries
    /// writes again. After a shorter outage, it waits twice the length of the outage.
    pub outage_long_ms: u64,
    /// The maximum time that a link waits after one outage before it carries writes again.
    pub settle_ms: u64,
    /// The longest time that short outages can keep repairs off a link. It counts from the first
    /// response after an outage. Each outage of at least `outage_long_ms` restarts the count.
    pub settle_at_most_ms: u64,
}

/// The state of a link, which determines the messages that it may carry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkState {
    /// The peer has never responded, or not recently. The link carries only heartbeats.
    Broken,
    /// The peer is responding again after an outage, but the link must wait before it carries
    /// writes. It carries heartbeats, and also repairs once [`LinkRules::settle_at_most_ms`] has
    /// passed.
    Settling,
    /// The link carries heartbeats, pushes and repairs.
    Steady,
}

/// How a response from the peer has changed the state of the link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkChange {
    /// The link was not broken, so the response only keeps it alive.
    None,
    /// This is the first response from the peer's current generation (run). The link may carry
    /// writes at once.
    Fresh,
    /// This is the first response after an outage of this many milliseconds. The link starts
    /// settling: it waits before it carries writes again.
    Recovered(Millis),
}

/// This node's assessment of its link to one peer.
#[derive(Debug)]
pub struct Link {
    rules: LinkRules,
    peer_generation: Generation,
    /// The time of the last response from the peer's current generation (run).
    last_response: Option<Millis>,
    last_response_of_any_generation: Option<Millis>,
    /// When the waiting period after the latest outage ends, and the link may carry writes again.
    steady_from: Millis,
    /// When the link began to recover: the time of the first response after an outage. Further
    /// short outages during the recovery leave this time unchanged. A long outage resets it.
    settling_since: Option<Millis>,
    /// The end of the latest outage of at least `outage_long_ms`.
    long_outage_until: Option<Millis>,
}

impl Link {
    /// Returns a link that counts as broken until the peer first responds.
    pub fn new(rules: LinkRules) -> Self {
        Self {
            rules,
            peer_generation: Generation::UNKNOWN,
            last_response: None,
            last_response_of_any_generation: None,
            steady_from: 0,
            settling_since: None,
            long_outage_until: None,
        }
    }

    /// Records that the peer, in this generation (run), has responded to a call.
    pub fn record_response(&mut self, now: Millis, generation: Generation) -> LinkChange {
        let is_fresh = self.record_generation(generation);
        let last = self.last_response.replace(now);
        self.last_response_of_any_generation = Some(now);
        let Some(last) = last.filter(|_| !is_fresh) else {
            self.steady_from = now;
            return LinkChange::Fresh;
        };
        let outage = now - last;
        if outage < self.rules.break_ms {
            if now >= self.steady_from {
                self.settling_since = None;
            }
            return LinkChange::None;
        }
        // A short outage must not shorten the settling period of an earlier long one.
        self.steady_from = self.steady_from.max(now + self.settle_time(outage));
        // A long outage restarts the `settle_at_most_ms` period, so that full settling follows it.
        if outage >= self.rules.outage_long_ms {
            self.settling_since = Some(now);
            self.long_outage_until = Some(now);
        }
        self.settling_since.get_or_insert(now);
        LinkChange::Recovered(outage)
    }

    /// Records the peer's generation (the ID of its run). Returns true if it is later than the
    /// known one, and then resets the link. The link counts as broken until the peer responds, and
    /// carries writes immediately after that.
    pub fn record_generation(&mut self, generation: Generation) -> bool {
        let is_new = generation > self.peer_generation;
        if is_new {
            self.peer_generation = generation;
            self.last_response = None;
            self.settling_since = None;
            self.long_outage_until = None;
        }
        is_new
    }

    fn settle_time(&self, outage: Millis) -> Millis {
        if outage >= self.rules.outage_long_ms {
            self.rules.settle_ms
        } else {
            (2 * outage).min(self.rules.settle_ms)
        }
    }

    /// Returns the state of the link at `now`.
    pub fn state(&self, now: Millis) -> LinkState {
        if self.is_silent(now) {
            LinkState::Broken
        } else if now < self.steady_from {
            LinkState::Settling
        } else {
            LinkState::Steady
        }
    }

    /// True if a repair may use the link: it is steady (healthy and carrying writes), or has been
    /// recovering from outages for `settle_at_most_ms`.
    pub fn may_repair(&self, now: Millis) -> bool {
        let is_overdue = |since: Millis| now - since >= self.rules.settle_at_most_ms;
        match self.state(now) {
            LinkState::Steady => true,
            LinkState::Settling => self.settling_since.is_some_and(is_overdue),
            LinkState::Broken => false,
        }
    }

    /// True if an outage of at least `outage_long_ms` has ended since `sent_at`, or is in progress.
    /// The caller must then discard the response to a request that it sent at `sent_at`. The kernel
    /// may have held that response during a partition, and the link must not carry data so soon
    /// after one.
    ///
    /// A shorter outage breaks the link but leaves the response usable. The peer may only have been
    /// too busy with the request to answer heartbeats.
    pub fn had_long_outage_since(&self, sent_at: Millis, now: Millis) -> bool {
        let is_long = |last: Millis| now - last >= self.rules.outage_long_ms;
        let has_ended = self.long_outage_until.is_some_and(|until| until > sent_at);
        has_ended || self.last_response.is_none_or(is_long)
    }

    /// True if the peer has responded within `break_ms`, even if it has restarted since. A peer
    /// that has just restarted therefore still receives forwarded requests.
    pub fn is_reachable(&self, now: Millis) -> bool {
        let last = self.last_response_of_any_generation;
        last.is_some_and(|last| now - last < self.rules.break_ms)
    }

    /// Returns whether the peer is reachable, or `None` if that is not known yet. It is unknown
    /// during this node's first `break_ms`, until the peer responds. The node must still try to
    /// forward client requests to the peer in that time.
    pub fn reachability(&self, now: Millis) -> Option<bool> {
        let is_known = self.last_response_of_any_generation.is_some() || now >= self.rules.break_ms;
        is_known.then(|| self.is_reachable(now))
    }

    /// Returns the peer's latest known generation (the ID of its run).
    pub fn peer_generation(&self) -> Generation {
        self.peer_generation
    }

    fn is_silent(&self, now: Millis) -> bool {
        self.last_response
            .is_none_or(|last| now - last >= self.rules.break_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RULES: LinkRules = LinkRules {
        break_ms: 500,
        outage_long_ms: 1_000,
        settle_ms: 2_500,
        settle_at_most_ms: 5_000,
    };

    fn generation(ms: u64) -> Generation {
        Generation::new(ms, 0)
    }

    /// Returns a link whose peer has responded every 250 ms up to `now`.
    fn steady_until(now: Millis) -> Link {
        let mut link = Link::new(RULES);
        for at in (0..=now).step_by(250) {
            link.record_response(at, generation(1));
        }
        link
    }

    #[test]
    fn the_first_response_makes_a_link_steady_at_once() {
        let mut link = Link::new(RULES);
        assert_eq!(link.state(0), LinkState::Broken);
        assert_eq!(link.record_response(40, generation(1)), LinkChange::Fresh);
        assert_eq!(link.state(40), LinkState::Steady);
    }

    #[test]
    fn a_new_generation_is_reachable_but_must_respond_before_data_flows() {
        let mut link = steady_until(1_000);
        link.record_generation(generation(2));
        assert_eq!(link.state(1_100), LinkState::Broken);
        assert!(link.is_reachable(1_100) && !link.is_reachable(1_500));
        assert_eq!(
            link.record_response(1_600, generation(2)),
            LinkChange::Fresh
        );
        assert!(link.is_reachable(1_600));
    }

    #[test]
    fn half_a_second_of_silence_breaks_a_link() {
        let link = steady_until(1_000);
        assert_eq!(link.state(1_499), LinkState::Steady);
        assert_eq!(link.state(1_500), LinkState::Broken);
    }

    #[test]
    fn after_a_long_outage_no_data_flows_for_two_and_a_half_seconds() {
        let mut link = steady_until(1_000);
        assert_eq!(
            link.record_response(2_200, generation(1)),
            LinkChange::Recovered(1_200)
        );
        for at in (2_450..4_700).step_by(250) {
            link.record_response(at, generation(1));
            assert_eq!(link.state(at), LinkState::Settling, "{at}");
            assert!(!link.may_repair(at), "{at}");
        }
        link.record_response(4_700, generation(1));
        assert_eq!(link.state(4_700), LinkState::Steady);
    }

    #[test]
    fn after_a_short_outage_a_link_settles_for_twice_its_length() {
        let mut link = steady_until(1_000);
        assert_eq!(
            link.record_response(1_600, generation(1)),
            LinkChange::Recovered(600)
        );
        for at in [1_850, 2_100, 2_350, 2_600] {
            assert_eq!(link.state(at), LinkState::Settling);
            link.record_response(at, generation(1));
        }
        assert_eq!(link.state(2_800), LinkState::Steady);
    }

    #[test]
    fn a_flapping_link_allows_repairs_five_seconds_after_its_first_response() {
        let mut link = steady_until(1_000);
        let mut at = 2_000;
        while at < 7_000 {
            link.record_response(at, generation(1));
            assert!(!link.may_repair(at), "{at}");
            at += 600;
        }
        link.record_response(at, generation(1));
        assert_eq!(link.state(at), LinkState::Settling);
        assert!(link.may_repair(at));
    }

    #[test]
    fn a_slow_response_is_usable_after_a_short_outage_but_not_after_a_long_one() {
        let sent_at = 1_100;
        let mut link = steady_until(1_000);
        assert!(
            !link.had_long_outage_since(sent_at, 1_999),
            "silent for 999 ms"
        );
        assert!(
            link.had_long_outage_since(sent_at, 2_000),
            "silent for 1,000 ms"
        );
        link.record_response(1_900, generation(1));
        assert_eq!(link.state(1_900), LinkState::Settling);
        assert!(
            !link.had_long_outage_since(sent_at, 1_900),
            "out for 900 ms"
        );
        link.record_response(2_900, generation(1));
        assert!(
            link.had_long_outage_since(sent_at, 2_900),
            "out for 1,000 ms"
        );
        assert!(
            !link.had_long_outage_since(2_900, 2_900),
            "sent after the outage"
        );
    }

    #[test]
    fn a_link_without_a_response_counts_as_a_long_outage() {
        assert!(Link::new(RULES).had_long_outage_since(0, 0));
        let mut link = steady_until(1_000);
        link.record_generation(generation(9));
        assert!(
            link.had_long_outage_since(900, 1_000),
            "the new generation has not responded"
        );
    }

    #[test]
    fn a_second_long_outage_restarts_the_full_settling_period() {
        let mut link = steady_until(1_000);
        link.record_response(3_000, generation(1));
        let mut at = 9_000;
        link.record_response(at, generation(1));
        while at < 11_500 {
            assert!(!link.may_repair(at), "{at}");
            at += 250;
            link.record_response(at, generation(1));
        }
        assert_eq!(link.state(at), LinkState::Steady);
    }

    #[test]
    fn the_first_response_of_a_new_generation_makes_a_link_steady_at_once() {
        let mut link = steady_until(1_000);
        assert!(
            link.record_generation(generation(9)),
            "the peer's heartbeat names a later generation"
        );
        assert_eq!(
            link.record_response(9_000, generation(9)),
            LinkChange::Fresh
        );
        assert_eq!(link.state(9_000), LinkState::Steady);
        assert!(
            !link.record_generation(generation(1)),
            "an earlier generation is ignored"
        );
    }
}

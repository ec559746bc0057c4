//! The *link* to one peer: a persistent connection that carries heartbeats and new writes, and
//! whose silence is the first sign that the peer has failed (protocol §5, ADR 9 and ADR 18).
//!
//! [`Link`] is a heartbeat failure detector whose timeout adapts to the round-trip time. A link is
//! *broken* while it has no connection, or once no byte has arrived for [`Link::silence_ms`]: by
//! default 500 ms plus about eight round trips. When the peer is heard again, the link is
//! *settling* for a time that depends on the length of the outage. After that it is *steady* and
//! carries writes again. This flap damping keeps a link that fails often from starting many
//! repairs.
//!
//! A broken link alone does not mark the peer as down. The link's actor (`actors::peer_link`)
//! passes [`Link::status`] to [`membership`](crate::core::membership), which keeps the peer up for
//! as long as other nodes report that they hear it.
//!
//! Each end judges the link independently. The state is computed from the time of the last byte,
//! and no timer changes it, so a paused process finds its links broken when it resumes.
//!
//! Start with [`Link::state`], and then read [`session`], the protocol on one connection.
//!
//! - [`outbox`], [`inbox`]: a session's queues of outgoing and incoming pushes (batches of new
//!   writes).
//! - [`forwards`]: the client requests that a session has forwarded or received.
//! - [`cadence`]: how often each peer gets a heartbeat.
//! - [`round_trip`]: the estimate of the round-trip time, from which timeouts are derived.
//! - [`role`]: whether the peer is a member. Only a member's pushes are accepted.

pub mod cadence;
pub mod forwards;
pub mod inbox;
pub mod outbox;
pub mod role;
pub mod round_trip;
pub mod session;

use crate::core::Millis;
use crate::core::id::writer::Generation;
use crate::core::link::round_trip::RoundTrip;
use crate::core::membership::liveness::{Contact, LinkStatus};

/// How long a link without a connection reports that it is still connecting ([`Contact::Pending`])
/// or that the peer has shut down ([`Contact::Left`]). After this time the link reports
/// [`Contact::Absent`].
const TRANSITION_MAX_MS: Millis = 3_000;

/// Limits how long HTTP responses from the peer can keep a silent link alive. The responses count
/// as signs of life for this long after the last byte on the link's own connection. After this
/// time, that connection counts as dead, because a network path with a longer delay could not
/// complete a handshake.
const CALLS_ONLY_MAX_MS: Millis = 5_000;

/// An HTTP response from the peer counts as a sign of life if it has at least this many bytes.
/// Smaller responses do not count, because they cannot delay the link's heartbeats.
pub const BULK_RESPONSE_BYTES: usize = 8 << 10;

/// The timeouts of a [`Link`] on a fast network, in milliseconds. A long round trip or a reduced
/// heartbeat rate extends `break_ms` and `outage_long_ms`, both by the same amount.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkRules {
    /// A link is broken after this long without a byte from the peer.
    pub break_ms: u64,
    /// After an outage of at least this length, a link waits the full `settle_ms` before it carries
    /// writes again. After a shorter outage, it waits twice the length of the outage.
    pub outage_long_ms: u64,
    /// The maximum time that a link waits after one outage before it carries writes again.
    pub settle_ms: u64,
    /// The longest time for which repeated short outages can prevent repairs over a link. The time
    /// counts from the end of the first outage. Each outage of at least `outage_long_ms` restarts
    /// the count.
    pub settle_at_most_ms: u64,
}

/// The state of a link, which determines the messages that it may carry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkState {
    /// The link has no connection, or the peer has been silent for too long.
    Broken,
    /// The peer is heard again after an outage, but the link must wait before it carries writes.
    /// The link carries heartbeats, and also repairs once [`LinkRules::settle_at_most_ms`] has
    /// passed.
    Settling,
    /// The link carries heartbeats, pushes and repairs.
    Steady,
}

/// How a new connection has changed the state of the link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkChange {
    /// The connection has replaced another one so quickly that there was no outage.
    Replaced,
    /// This is the first connection to the peer's current generation (run). The link carries writes
    /// at once.
    Fresh,
    /// The connection ends an outage of this many milliseconds. The link waits for a while before
    /// it carries writes again.
    Recovered(Millis),
}

/// The failure detector for one peer: tracks whether the connection to the peer is alive, and
/// whether that connection may carry writes.
#[derive(Debug)]
pub struct Link {
    rules: LinkRules,
    peer_generation: Generation,
    /// The protocol version of the latest connection.
    version: Option<u8>,
    /// Why the link has no connection, and since when; `None` while the link has a connection.
    absence: Option<(Contact, Millis)>,
    /// When the last byte from the peer arrived; `None` if the peer was never heard.
    last_heard: Option<Millis>,
    /// When the last byte arrived on the link's own connection.
    connection_heard: Millis,
    /// The peer sends a heartbeat once in this many heartbeat intervals.
    stride: u64,
    round_trip: RoundTrip,
    /// When the waiting period after the latest outage ends, and the link may carry writes again.
    steady_from: Millis,
    /// When the link began to recover. Further short outages during the recovery leave this time
    /// unchanged. A long outage resets it.
    settling_since: Option<Millis>,
    /// The end of the latest long outage.
    long_outage_until: Option<Millis>,
}

impl Link {
    /// Returns a link that is created at `now`, and has no connection yet.
    pub fn new(rules: LinkRules, now: Millis) -> Self {
        Self {
            rules,
            peer_generation: Generation::UNKNOWN,
            version: None,
            absence: Some((Contact::Pending, now)),
            last_heard: None,
            connection_heard: now,
            stride: 1,
            round_trip: RoundTrip::default(),
            steady_from: 0,
            settling_since: None,
            long_outage_until: None,
        }
    }

    /// Records a completed handshake with this generation of the peer, and the round trip that the
    /// handshake measured.
    pub fn record_connection(
        &mut self,
        generation: Generation,
        round_trip_us: u64,
        now: Millis,
    ) -> LinkChange {
        let change = match self.last_heard {
            Some(last) if generation == self.peer_generation => self.end_outage(now - last, now),
            _ => {
                self.steady_from = now;
                self.settling_since = None;
                self.long_outage_until = None;
                LinkChange::Fresh
            }
        };
        self.peer_generation = generation;
        self.absence = None;
        self.last_heard = Some(now);
        self.connection_heard = now;
        // The new connection may take another path, so the old samples no longer apply.
        self.round_trip = RoundTrip::default();
        self.round_trip.record(round_trip_us);
        change
    }

    fn end_outage(&mut self, outage: Millis, now: Millis) -> LinkChange {
        if outage < self.silence_ms() {
            return LinkChange::Replaced;
        }
        let mut settle_ms = self.rules.settle_ms;
        if outage >= self.outage_long_ms() {
            // Restart the `settle_at_most_ms` limit. Otherwise repairs could start before the full
            // waiting period after this outage has ended.
            self.settling_since = Some(now);
            self.long_outage_until = Some(now);
        } else {
            settle_ms = settle_ms.min(2 * outage);
        }
        // A short outage must not shorten the waiting period that an earlier long outage began.
        self.steady_from = self.steady_from.max(now + settle_ms);
        self.settling_since.get_or_insert(now);
        LinkChange::Recovered(outage)
    }

    /// Records that the link has lost its connection, or has failed to connect. If the peer has
    /// just announced its shutdown, the link keeps that reason and ignores `reason`.
    pub fn record_absence(&mut self, reason: Contact, now: Millis) {
        debug_assert!(!reason.is_heard(), "an absent peer is not heard");
        if self.contact(now) != Contact::Left {
            self.absence = Some((reason, now));
        }
    }

    /// Records that bytes arrived on the link's connection at the time `at`. If the link was
    /// already broken at that time, the link stays broken, because only a new connection ends an
    /// outage.
    pub fn record_bytes(&mut self, at: Millis) {
        self.connection_heard = at;
        self.record_sign_of_life(at);
    }

    /// Records that bytes of a large HTTP response from the peer arrived at the time `at`. The
    /// bytes count as a sign of life, because such a response can delay the peer's heartbeats in a
    /// network queue. The bytes count only for a limited time, so that a dead link connection is
    /// still detected.
    pub fn record_call_bytes(&mut self, at: Millis) {
        if at <= self.connection_heard + CALLS_ONLY_MAX_MS {
            self.record_sign_of_life(at);
        }
    }

    fn record_sign_of_life(&mut self, at: Millis) {
        if self.last_heard.is_some_and(|last| last < at) && !self.is_silent(at) {
            self.last_heard = Some(at);
            self.settling_since = self.settling_since.filter(|_| at < self.steady_from);
        }
    }

    /// Records what a heartbeat shows: the peer's generation, the `stride` (the number of intervals
    /// between the peer's heartbeats), and the measured round trip.
    pub fn record_heartbeat(&mut self, generation: Generation, stride: u8, sample_us: Option<u64>) {
        self.peer_generation = generation;
        self.stride = u64::from(stride);
        if let Some(sample_us) = sample_us {
            self.round_trip.record(sample_us);
        }
    }

    /// Records the protocol version that the latest handshake has negotiated.
    pub fn record_version(&mut self, version: u8) {
        self.version = Some(version);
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

    /// Returns the state and the timing of the link, as the other actors need them.
    pub fn status(&self, now: Millis) -> LinkStatus {
        let contact = self.contact(now);
        LinkStatus {
            contact,
            version: self.version.filter(|_| contact.is_heard()),
            round_trip_ms: self.round_trip.median_us() / 1_000,
            silence_ms: self.last_heard.map_or(0, |_| self.silence_ms()),
        }
    }

    fn contact(&self, now: Millis) -> Contact {
        match (self.state(now), self.absence) {
            (LinkState::Steady, _) => Contact::Steady,
            (LinkState::Settling, _) => Contact::Settling,
            (_, Some((reason, _))) if reason.is_mismatch() => reason,
            (_, Some((reason, since))) if now - since < TRANSITION_MAX_MS => reason,
            (LinkState::Broken, _) => Contact::Absent,
        }
    }

    /// Returns the estimates of the round trip.
    pub fn round_trip(&self) -> &RoundTrip {
        &self.round_trip
    }

    /// Returns how long the peer may be silent before the link breaks.
    pub fn silence_ms(&self) -> u64 {
        self.rules.break_ms * self.stride + self.round_trip.allowance_ms()
    }

    fn outage_long_ms(&self) -> u64 {
        self.rules.outage_long_ms + self.silence_ms() - self.rules.break_ms
    }

    /// True if a repair (fetching missing writes) may use the link. The link must be steady, or
    /// must have been recovering from outages for at least `settle_at_most_ms`.
    pub fn may_repair(&self, now: Millis) -> bool {
        let is_overdue = |since: Millis| now - since >= self.rules.settle_at_most_ms;
        match self.state(now) {
            LinkState::Steady => true,
            LinkState::Settling => self.settling_since.is_some_and(is_overdue),
            LinkState::Broken => false,
        }
    }

    /// True if a long outage has ended since `sent_at`, or is in progress. The response to an HTTP
    /// request sent at `sent_at` must then not be used. The kernel may have buffered the response
    /// during a partition, and the link must not carry data so soon after a partition.
    ///
    /// A shorter outage breaks the link but leaves the response usable. The peer may only have been
    /// too busy with the request to send heartbeats.
    pub fn had_long_outage_since(&self, sent_at: Millis, now: Millis) -> bool {
        let is_long = |last: Millis| now - last >= self.outage_long_ms();
        let has_ended = self.long_outage_until.is_some_and(|until| until > sent_at);
        has_ended || self.last_heard.is_none_or(is_long)
    }

    fn is_silent(&self, now: Millis) -> bool {
        let is_overdue = |last: Millis| now - last >= self.silence_ms();
        self.absence.is_some() || self.last_heard.is_none_or(is_overdue)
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

    /// Connects to the peer's first generation, over a fast network.
    fn connect(link: &mut Link, now: Millis) -> LinkChange {
        link.record_connection(generation(1), 0, now)
    }

    /// Returns a link whose peer has been heard every 250 ms up to `now`.
    fn steady_until(now: Millis) -> Link {
        let mut link = Link::new(RULES, 0);
        connect(&mut link, 0);
        (0..=now).step_by(250).for_each(|at| link.record_bytes(at));
        link
    }

    #[test]
    fn the_first_connection_makes_a_link_steady_at_once() {
        let mut link = Link::new(RULES, 0);
        assert_eq!(link.state(0), LinkState::Broken);
        assert_eq!(connect(&mut link, 40), LinkChange::Fresh);
        assert_eq!(link.state(40), LinkState::Steady);
    }

    #[test]
    fn half_a_second_of_silence_breaks_a_link_and_later_bytes_do_not_mend_it() {
        let mut link = steady_until(1_000);
        assert_eq!(link.state(1_499), LinkState::Steady);
        assert_eq!(link.state(1_500), LinkState::Broken);
        link.record_bytes(1_500);
        assert_eq!(link.status(1_500).contact, Contact::Absent);
    }

    #[test]
    fn distance_and_sparse_heartbeats_lengthen_the_deadline() {
        let mut link = Link::new(RULES, 0);
        link.record_connection(generation(1), 600_000, 0);
        assert_eq!(link.silence_ms(), 500 + 8 * 600);
        link.record_heartbeat(generation(1), 4, Some(100_000));
        let status = link.status(0);
        assert_eq!((status.round_trip_ms, status.silence_ms), (100, 2_800));
        assert!(!link.had_long_outage_since(0, 3_299) && link.had_long_outage_since(0, 3_300));
    }

    #[test]
    fn a_connection_that_is_replaced_quickly_causes_no_settling() {
        let mut link = steady_until(1_000);
        link.record_absence(Contact::Absent, 1_100);
        assert_eq!(link.state(1_100), LinkState::Broken);
        assert_eq!(connect(&mut link, 1_200), LinkChange::Replaced);
        assert_eq!(link.state(1_200), LinkState::Steady);
    }

    #[test]
    fn after_a_long_outage_no_data_flows_for_two_and_a_half_seconds() {
        let mut link = steady_until(1_000);
        assert_eq!(connect(&mut link, 2_200), LinkChange::Recovered(1_200));
        for at in (2_450..4_700).step_by(250) {
            link.record_bytes(at);
            assert_eq!(link.state(at), LinkState::Settling, "{at}");
            assert!(!link.may_repair(at), "{at}");
        }
        assert_eq!(link.state(4_700), LinkState::Steady);
    }

    #[test]
    fn after_a_short_outage_a_link_settles_for_twice_its_length() {
        let mut link = steady_until(1_000);
        assert_eq!(connect(&mut link, 1_600), LinkChange::Recovered(600));
        for at in [1_850, 2_100, 2_350, 2_600] {
            assert_eq!(link.state(at), LinkState::Settling);
            link.record_bytes(at);
        }
        assert_eq!(link.state(2_800), LinkState::Steady);
    }

    #[test]
    fn a_slow_response_is_usable_after_a_short_outage_but_not_after_a_long_one() {
        let sent_at = 1_100;
        let mut link = steady_until(1_000);
        assert!(!link.had_long_outage_since(sent_at, 1_999));
        assert!(link.had_long_outage_since(sent_at, 2_000));
        connect(&mut link, 1_900);
        assert!(!link.had_long_outage_since(sent_at, 1_900));
        connect(&mut link, 2_900);
        assert!(link.had_long_outage_since(sent_at, 2_900));
        assert!(!link.had_long_outage_since(2_900, 2_900), "sent afterwards");
        assert!(Link::new(RULES, 0).had_long_outage_since(0, 0));
    }

    #[test]
    fn a_second_long_outage_restarts_the_full_settling_period() {
        let mut link = steady_until(1_000);
        connect(&mut link, 3_000);
        connect(&mut link, 9_000);
        for at in (9_000..11_500).step_by(250) {
            link.record_bytes(at);
            assert!(!link.may_repair(at), "{at}");
        }
        assert_eq!(link.state(11_500), LinkState::Steady);
    }

    #[test]
    fn a_connection_to_a_new_generation_is_steady_at_once() {
        let mut link = steady_until(1_000);
        let change = link.record_connection(generation(9), 0, 9_000);
        assert_eq!(change, LinkChange::Fresh);
        assert_eq!(link.state(9_000), LinkState::Steady);
    }

    #[test]
    fn pending_and_left_end_after_three_seconds_but_incompatible_stays() {
        let contacts = |link: &Link| [2_999, 3_000].map(|at| link.status(at).contact);
        let mut link = Link::new(RULES, 0);
        assert_eq!(contacts(&link), [Contact::Pending, Contact::Absent]);
        link.record_absence(Contact::Incompatible, 0);
        assert_eq!(contacts(&link), [Contact::Incompatible; 2]);
        link.record_absence(Contact::Left, 0);
        link.record_absence(Contact::Absent, 250);
        assert_eq!(contacts(&link), [Contact::Left, Contact::Absent]);
    }

    #[test]
    fn responses_to_calls_keep_a_silent_connection_alive_for_five_seconds() {
        let mut link = steady_until(1_000);
        let mut receive_calls = |times: std::ops::RangeInclusive<Millis>, bytes_at| {
            for at in times.clone().step_by(250) {
                link.record_call_bytes(at);
                if Some(at) == bytes_at {
                    link.record_bytes(at);
                }
            }
            link.state(*times.end())
        };
        assert_eq!(receive_calls(1_250..=6_000, Some(6_000)), LinkState::Steady);
        assert_eq!(receive_calls(6_250..=11_250, None), LinkState::Steady);
        assert_eq!(receive_calls(11_500..=11_500, None), LinkState::Broken);
    }
}

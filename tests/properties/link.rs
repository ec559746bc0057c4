//! Checks [`Link`] against a naive model of protocol §5. A link carries data only if the peer has
//! responded recently. After each outage, the link also pauses for a settling period. A restart of
//! the peer cancels that pause.

use causet::core::Millis;
use causet::core::id::writer::Generation;
use causet::core::link::{Link, LinkRules, LinkState};
use proptest::collection::vec;
use proptest::prelude::*;

fn generation(n: u64) -> Generation {
    Generation::new(1_000 + n, 0)
}

const RULES: LinkRules = LinkRules {
    break_ms: 500,
    outage_long_ms: 1_000,
    settle_ms: 2_500,
    settle_at_most_ms: 5_000,
};

#[derive(Debug, Clone, Copy)]
enum PeerEvent {
    /// The peer is heard, on a new connection if the link is broken.
    Response,
    /// The peer has restarted and has a new connection.
    ResponseAfterRestart,
}

/// Generates a list of events, each paired with the delay since the previous event. Most delays are
/// about a heartbeat interval or less. The others are close to the length of an outage, or longer.
fn any_history() -> impl Strategy<Value = Vec<(Millis, PeerEvent)>> {
    let gap = prop_oneof![
        4 => 1_u64..300,
        2 => 490_u64..510,
        1 => 500_u64..1_000,
        1 => 990_u64..1_010,
        1 => 1_000_u64..8_000,
    ];
    let event = prop_oneof![
        12 => Just(PeerEvent::Response),
        1 => Just(PeerEvent::ResponseAfterRestart),
    ];
    vec((gap, event), 1..40)
}

/// The times at which the peer has responded since its last restart.
#[derive(Debug, Default)]
struct Responses(Vec<Millis>);

impl Responses {
    fn outages(&self) -> impl Iterator<Item = (Millis, Millis)> {
        let gaps = self.0.windows(2).map(|pair| (pair[0], pair[1]));
        gaps.filter(|(last, first)| first - last >= RULES.break_ms)
    }

    fn expected(&self, now: Millis) -> LinkState {
        let settles_until = |(last, first): (Millis, Millis)| {
            let outage = first - last;
            let long = outage >= RULES.outage_long_ms;
            first + if long { RULES.settle_ms } else { 2 * outage }
        };
        let silent = self
            .0
            .last()
            .is_none_or(|last| now - last >= RULES.break_ms);
        if silent {
            LinkState::Broken
        } else if self.outages().map(settles_until).any(|until| now < until) {
            LinkState::Settling
        } else {
            LinkState::Steady
        }
    }

    /// True if a long outage has ended since `sent_at`, or is in progress.
    fn had_long_outage_since(&self, sent_at: Millis, now: Millis) -> bool {
        let is_long = |last: Millis, next: Millis| next - last >= RULES.outage_long_ms;
        let mut ended = self.outages().filter(|(_, first)| *first > sent_at);
        ended.any(|(last, first)| is_long(last, first))
            || self.0.last().is_none_or(|last| is_long(*last, now))
    }

    /// True if at least `settle_at_most_ms` have passed since the end of some outage.
    fn has_settled_too_long(&self, now: Millis) -> bool {
        let mut recoveries = self.outages().map(|(_, first)| first);
        recoveries.any(|first| now - first >= RULES.settle_at_most_ms)
    }
}

proptest! {
    #![proptest_config(crate::seeded())]

    #[test]
    fn the_state_of_a_link_matches_the_model(history in any_history()) {
        let mut link = Link::new(RULES, 0);
        let mut responses = Responses::default();
        let mut now = 0;
        let mut generations = 0;
        for (gap, event) in history {
            for at in [now, now + gap / 2, now + gap - 1, now + gap] {
                let state = link.state(at);
                prop_assert_eq!(state, responses.expected(at), "at {} after {:?}", at, &responses);
                let may_repair = link.may_repair(at);
                for sent_at in [0, at / 2, at.saturating_sub(700), at] {
                    let expected = responses.had_long_outage_since(sent_at, at);
                    let actual = link.had_long_outage_since(sent_at, at);
                    prop_assert_eq!(actual, expected, "sent at {}", sent_at);
                }
                match state {
                    LinkState::Steady => prop_assert!(may_repair),
                    LinkState::Settling => {
                        prop_assert!(!may_repair || responses.has_settled_too_long(at));
                    }
                    LinkState::Broken => prop_assert!(!may_repair),
                }
            }
            now += gap;
            match event {
                PeerEvent::Response => {
                    if link.state(now) == LinkState::Broken {
                        link.record_connection(generation(generations), 0, now);
                    }
                    link.record_bytes(now);
                    responses.0.push(now);
                }
                PeerEvent::ResponseAfterRestart => {
                    generations += 1;
                    link.record_connection(generation(generations), 0, now);
                    responses.0 = vec![now];
                }
            }
        }
    }

    /// The link allows repairs five seconds after the peer recovers from its first outage. Further
    /// short outages do not extend this wait. A long outage restarts it.
    #[test]
    fn a_flapping_link_allows_repairs_after_five_seconds(gaps in vec(500_u64..1_030, 1..30)) {
        let mut link = Link::new(RULES, 0);
        link.record_connection(generation(0), 0, 0);
        let mut now = 0;
        let mut first = None;
        for gap in gaps {
            now += gap;
            link.record_connection(generation(0), 0, now);
            if gap >= RULES.outage_long_ms {
                first = Some(now);
            }
            let first = *first.get_or_insert(now);
            prop_assert_eq!(link.may_repair(now), now - first >= RULES.settle_at_most_ms);
        }
    }
}

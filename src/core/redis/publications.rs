//! Uses sequence numbers to detect whether a node has missed pub/sub messages (protocol §28).

use std::collections::BTreeMap;

use crate::core::Millis;
use crate::core::id::{Address, Zone};
use crate::core::wire::relay::Publication;

/// How long a publishing peer must be unreachable before its last messages count as possibly
/// missed. The delay is needed because the links to a site do not all return at once.
const LOSS_MS: Millis = 3_000;

/// The latest pub/sub message from one peer: the peer's run ID, and the message's sequence number.
#[derive(Debug)]
struct LastPublication {
    site: Zone,
    run: u64,
    number: u64,
    presence: Presence,
}

/// Whether a peer that has published messages is still within reach.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Presence {
    Expected,
    GoneSince(Millis),
    /// The peer has been gone for too long, and its possibly missed messages have been reported as
    /// a gap.
    Lost,
}

/// Tracks the sequence number of each peer's latest pub/sub message, to detect missed messages.
#[derive(Debug, Default)]
pub struct PublicationCounts(BTreeMap<Address, LastPublication>);

impl PublicationCounts {
    /// Records the header of a pub/sub message from `peer`. Returns true if earlier messages from
    /// that peer may have been missed.
    pub fn follows_gap(&mut self, peer: Address, head: &Publication) -> bool {
        let earlier = head.number.saturating_sub(head.channel.is_some().into());
        let position = LastPublication {
            site: head.site.clone(),
            run: head.run,
            number: head.number,
            presence: Presence::Expected,
        };
        match self.0.insert(peer, position) {
            Some(known) if known.run == head.run => known.number != earlier,
            // The peer has restarted without a planned stop. The peer's previous run may have
            // published more messages than this node received.
            Some(known) if known.number > 0 && known.presence != Presence::Lost => true,
            _ => earlier > 0,
        }
    }

    /// Returns true if a peer that has published messages has now been unreachable for `LOSS_MS`.
    /// Reports each such peer once. The peer's last messages count as missed, because the peer may
    /// never return to report its final sequence number.
    pub fn detect_loss(&mut self, is_gone: impl Fn(Address, &Zone) -> bool, now: Millis) -> bool {
        let mut is_loss = false;
        for (peer, known) in self.0.iter_mut().filter(|(_, it)| it.number > 0) {
            known.presence = match known.presence {
                Presence::Lost => Presence::Lost,
                _ if !is_gone(*peer, &known.site) => Presence::Expected,
                Presence::Expected => Presence::GoneSince(now),
                Presence::GoneSince(since) if now < since + LOSS_MS => known.presence,
                Presence::GoneSince(_) => {
                    is_loss = true;
                    Presence::Lost
                }
            };
        }
        is_loss
    }

    /// Records that `peer` has stopped as planned, after it has sent all its messages.
    pub fn end_run(&mut self, peer: Address) {
        self.0.remove(&peer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::metadata::Metadata;
    use crate::core::testing::member;

    fn head(run: u64, number: u64, is_message: bool) -> Publication {
        Publication {
            site: "east".parse().unwrap(),
            run,
            number,
            metadata: Metadata::default(),
            channel: is_message.then(|| "news".into()),
        }
    }

    #[test]
    fn a_publisher_that_stays_away_is_one_gap() {
        let [publisher, silent] = [2, 3].map(|it| member(it).address());
        let mut counts = PublicationCounts::default();
        counts.follows_gap(publisher, &head(7, 1, true));
        counts.follows_gap(silent, &head(8, 0, false));
        let steps = [
            (true, false),
            (false, false),
            (true, false),
            (true, true),
            (true, false),
        ];
        for (step, (is_gone, is_loss)) in (0..).zip(steps) {
            let found = counts.detect_loss(|peer, _| is_gone || peer == silent, step * LOSS_MS);
            assert_eq!(found, is_loss, "{step}");
        }
        assert!(!counts.follows_gap(publisher, &head(9, 0, false)));
    }

    #[test]
    fn a_skipped_number_and_a_crash_are_gaps_but_a_reconnection_and_a_planned_restart_are_not() {
        let peer = member(2).address();
        let mut counts = PublicationCounts::default();
        for (head, is_gap) in [
            (head(6, 0, false), false),
            (head(7, 0, false), false),
            (head(7, 1, true), false),
            (head(7, 1, false), false),
            (head(7, 3, true), true),
            (head(7, 4, false), true),
            (head(8, 0, false), true),
        ] {
            assert_eq!(counts.follows_gap(peer, &head), is_gap, "{head:?}");
        }
        counts.end_run(peer);
        assert!(!counts.follows_gap(peer, &head(9, 0, false)));
    }
}

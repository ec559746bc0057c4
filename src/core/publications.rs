//! Tells from their numbers whether a node has missed published messages (protocol §28).

use std::collections::BTreeMap;

use crate::core::id::Address;
use crate::core::wire::relay::Publication;

/// The run and the number of each peer's latest message.
#[derive(Debug, Default)]
pub struct PublicationCounts(BTreeMap<Address, (u64, u64)>);

impl PublicationCounts {
    /// Records a head from `peer`. Returns true if earlier messages may be missing.
    pub fn follows_gap(&mut self, peer: Address, head: &Publication) -> bool {
        let earlier = head.number.saturating_sub(head.channel.is_some().into());
        let known = self.0.insert(peer, (head.run, head.number));
        // If a run that was publishing has crashed, its last messages are unknown.
        known.filter(|it| it.1 > 0).unwrap_or((head.run, 0)) != (head.run, earlier)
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

    #[test]
    fn a_skipped_number_and_a_crash_are_gaps_but_a_reconnection_and_a_planned_restart_are_not() {
        let peer = member(2).address();
        let head = |run, number, is_message: bool| Publication {
            site: "east".parse().unwrap(),
            run,
            number,
            metadata: Metadata::default(),
            channel: is_message.then(|| "news".into()),
        };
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

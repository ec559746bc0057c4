//! How many replicas have a write, for clients that want more than one to have it.

use super::Replica;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Member, WriteId, Writer};
use crate::core::sharding::placement::slot_of;

impl Replica {
    /// Up to where it has all of a stream, as far as it keeps what that is about.
    pub fn applied_upto(&mut self, stream: Writer) -> Timestamp {
        let group = self.slots_of(stream.range);
        let concerned = self
            .range_states
            .iter()
            .filter(|it| it.slots.intersects(&group));
        let upto = concerned.map(|range_state| range_state.coverage.clock.get(&stream));
        upto.min().unwrap_or_default()
    }

    /// Another one has all of a stream of this one up to there.
    pub fn record_push_ack(&mut self, by: Member, stream: Writer, upto: Timestamp) {
        self.push_acks.insert(by, (stream, upto));
    }

    /// How many have this write, which was made here, and how many are to have it; this one included.
    pub fn count_copies(&self, key: &Key, name: &WriteId) -> (usize, usize) {
        let slot = slot_of(key);
        let others = self.cluster.members().filter(|it| *it != self.own);
        let owners = others.filter(|it| self.cluster.slots_of(*it).contains(slot));
        let has = |member: &Member| {
            let copied = self.push_acks.get(member);
            let was_pushed = copied
                .is_some_and(|(stream, upto)| *stream == name.writer && *upto >= name.timestamp);
            let heard = self.stability.peer(*member, &self.cluster);
            was_pushed
                || heard.is_some_and(|heard| {
                    let mut range_states = heard.latest.report.range_states.iter();
                    range_states.any(|it| it.slots.contains(slot) && it.coverage.clock.covers(name))
                })
        };
        let (mut have, mut all) = (1, 1);
        for owner in owners {
            have += usize::from(has(&owner));
            all += 1;
        }
        (have, all)
    }
}

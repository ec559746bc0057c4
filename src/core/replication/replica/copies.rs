//! How many replicas have a write, for clients that want more than one to have it.

use super::Replica;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Member, Name, Stream};
use crate::core::sharding::placement::slot_of;

impl Replica {
    /// Up to where it has all of a stream, as far as it keeps what that is about.
    pub fn has_of(&mut self, stream: Stream) -> Timestamp {
        let group = self.slots_of(stream.group);
        let concerned = self.range_states.iter().filter(|it| it.slots.meets(&group));
        let upto = concerned.map(|range_state| range_state.covered.clock.get(&stream));
        upto.min().unwrap_or_default()
    }

    /// Another one has all of a stream of this one up to there.
    pub fn note_copy(&mut self, by: Member, stream: Stream, upto: Timestamp) {
        self.copied.insert(by, (stream, upto));
    }

    /// How many have this write, which was made here, and how many are to have it; this one included.
    pub fn copies(&self, key: &Key, name: &Name) -> (usize, usize) {
        let slot = slot_of(key);
        let others = self.cluster.members().filter(|it| *it != self.own);
        let owners = others.filter(|it| self.cluster.slots_of(*it).has(slot));
        let has = |member: &Member| {
            let copied = self.copied.get(member);
            let was_pushed = copied
                .is_some_and(|(stream, upto)| *stream == name.stream && *upto >= name.timestamp);
            let heard = self.everybody.heard(*member, &self.cluster);
            was_pushed
                || heard.is_some_and(|heard| {
                    let mut range_states = heard.latest.report.range_states.iter();
                    range_states.any(|it| it.slots.has(slot) && it.covered.clock.covers(name))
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

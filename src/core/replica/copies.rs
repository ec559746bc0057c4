//! How many replicas have a write, for clients that want more than one to have it.

use super::Replica;
use crate::core::id::Key;
use crate::core::name::{Member, Name, Stream};
use crate::core::sharding::placement::slot_of;
use crate::core::stamp::Stamp;

impl Replica {
    /// Up to where it has all of a stream, as far as it keeps what that is about.
    pub fn has_of(&mut self, stream: Stream) -> Stamp {
        let group = self.slots_of(stream.group);
        let concerned = self.holdings.iter().filter(|it| it.slots.meets(&group));
        let upto = concerned.map(|holding| holding.covered.clock.get(&stream));
        upto.min().unwrap_or_default()
    }

    /// Another one has all of a stream of this one up to there.
    pub fn note_copy(&mut self, by: Member, stream: Stream, upto: Stamp) {
        self.copied.insert(by, (stream, upto));
    }

    /// How many have this write, which was made here, and how many are to have it; this one included.
    pub fn copies(&self, key: &Key, name: &Name) -> (usize, usize) {
        let slot = slot_of(key);
        let others = self.cluster.members().filter(|it| *it != self.own);
        let keepers = others.filter(|it| self.cluster.slots_of(*it).has(slot));
        let has = |member: &Member| {
            let copied = self.copied.get(member);
            let was_pushed =
                copied.is_some_and(|(stream, upto)| *stream == name.stream && *upto >= name.stamp);
            let heard = self.everybody.heard(*member, &self.cluster);
            was_pushed
                || heard.is_some_and(|heard| {
                    let mut holdings = heard.latest.report.holdings.iter();
                    holdings.any(|it| it.slots.has(slot) && it.covered.clock.covers(name))
                })
        };
        let (mut have, mut all) = (1, 1);
        for keeper in keepers {
            have += usize::from(has(&keeper));
            all += 1;
        }
        (have, all)
    }
}

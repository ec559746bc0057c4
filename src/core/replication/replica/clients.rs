//! What clients ask for: whether their metadata is met here, and the writes that they make.

use std::sync::Arc;

use super::Replica;
use crate::core::causality::clock::Watermark;
use crate::core::causality::losses::Lost;
use crate::core::causality::metadata::Metadata;
use crate::core::causality::parking::Awaited;
use crate::core::causality::range_state::RangeState;
use crate::core::causality::write::{Content, Past, Version, Write};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Group, Name, Stream};
use crate::core::sharding::placement::{Slot, slot_of};

/// Why a request cannot be answered here and now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Unready {
    /// This replica has nothing of the key, or is not the one to write it.
    Moved,
    /// It has not seen this.
    Unmet(Past),
}

/// A request whose metadata is met, and what is to become of these.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Admitted {
    /// Everybody has everything up to there.
    pub stable: Arc<Watermark>,
    /// What the client has named and is lost.
    pub lost: Lost,
    /// Whether everything is lost that the client had seen up to its base.
    pub base_is_lost: bool,
    /// The time by which the client is told what has expired.
    pub now: Timestamp,
}

impl Admitted {
    /// Whether the client is to be told of losses.
    pub fn tells_of_losses(&self) -> bool {
        self.base_is_lost || !self.lost.is_empty()
    }

    /// What a write that the client makes depends on, of what it `sent`. Who reads the write has not seen what is lost.
    #[must_use]
    pub fn past_of_a_write(&self, sent: Metadata) -> Metadata {
        if self.tells_of_losses() {
            self.settle(sent, None)
        } else {
            sent
        }
    }

    /// What the client gets, after what it `sent` and has read or made by this.
    #[must_use]
    pub fn settle(&self, sent: Metadata, seen: Option<&Version>) -> Metadata {
        let mut metadata = sent;
        if self.base_is_lost {
            // Once that is beyond what is lost, the client is told no more.
            let past = Arc::make_mut(&mut metadata.past);
            past.base = past.base.max(self.stable.highest());
        }
        if let Some(version) = seen {
            metadata.observe(version);
            let gone = version
                .gone()
                .filter(|_| version.value_at(self.now).is_none());
            metadata.timestamp = metadata.timestamp.max(gone.unwrap_or_default());
        }
        let is_lost = |stream: &Stream, timestamp| {
            let lost = self.lost.get(stream);
            lost.is_some_and(|(_, upto)| timestamp <= *upto)
        };
        metadata.settle(&self.stable, is_lost);
        metadata
    }
}

/// What a request is about.
#[derive(Debug, Clone, Copy)]
pub enum Subject<'a> {
    /// This key.
    Key(&'a Key),
    /// All keys that are kept here.
    All,
    /// No key: what holds for any that is kept here will do.
    Any,
}

impl Replica {
    /// Whether a request can be answered, with this metadata.
    ///
    /// # Errors
    /// [`Unready`] says what is in the way.
    pub fn admit(&self, subject: Subject, metadata: &Metadata) -> Result<Admitted, Unready> {
        let mut admitted = Admitted {
            stable: self.stable.clone(),
            ..Admitted::default()
        };
        let mut is_kept = matches!(subject, Subject::Any);
        for (range_state, slot) in self.concerned(subject) {
            is_kept = true;
            let missing = self.missing(range_state, slot, &metadata.past);
            if missing != Past::default() {
                return Err(Unready::Unmet(missing));
            }
            admitted.base_is_lost |= range_state.history.has_lost(metadata.past.base);
            let has = &range_state.covered.clock;
            let concerned = metadata.past.clock.iter();
            for (stream, timestamp) in
                concerned.filter(|it| self.concerns(it.0.group, range_state, slot))
            {
                // The write is not awaited, so it is lost unless the clock covers it.
                let last = has.get(&stream);
                if timestamp > last.max(range_state.history.untracked_upto) {
                    admitted.lost.insert(stream, (last, timestamp));
                }
            }
        }
        is_kept.then_some(admitted).ok_or(Unready::Moved)
    }

    /// Where there is what a request is about, and in which slot of it, if it is in one.
    fn concerned(&self, subject: Subject) -> impl Iterator<Item = (&RangeState, Option<Slot>)> {
        let slot = match subject {
            Subject::Key(key) => Some(slot_of(key)),
            Subject::Any => self.range_states.slots().next(0),
            Subject::All => None,
        };
        let one = slot.and_then(|slot| {
            let range_state = self
                .range_states
                .of(slot)
                .or_else(|| self.handoff_copies.of(slot));
            range_state.map(|range_state| (range_state, Some(slot)))
        });
        let is_all = matches!(subject, Subject::All);
        let all = self.range_states.iter().filter(move |_| is_all);
        one.into_iter()
            .chain(all.map(|range_state| (range_state, None)))
    }

    /// Whether a group has this slot, or any of those that are held there.
    fn concerns(&self, group: Group, range_state: &RangeState, slot: Option<Slot>) -> bool {
        match (slot, self.stream) {
            (Some(slot), _) => group.has(slot),
            (None, Some(own)) if own.group == group => true,
            (None, Some(own)) if own.group.is_beside(group) => false,
            (None, _) => range_state.slots.iter().any(|slot| group.has(slot)),
        }
    }

    /// What of `past` concerns this and is not covered.
    fn missing(&self, range_state: &RangeState, slot: Option<Slot>, past: &Past) -> Past {
        let is_missing = |(stream, timestamp): &(Stream, Timestamp)| {
            let name = Name {
                timestamp: *timestamp,
                stream: *stream,
            };
            self.concerns(stream.group, range_state, slot) && !self.has(range_state, &name)
        };
        Past {
            base: if past.base > range_state.covered.watermark.highest() {
                past.base
            } else {
                Timestamp::ZERO
            },
            clock: past.clock.iter().filter(is_missing).collect(),
        }
    }

    /// Whether this write is there, or nobody can have it any more of whom others know: its writer is not waited for, and all floors have passed it.
    fn has(&self, range_state: &RangeState, name: &Name) -> bool {
        let is_past = || {
            let watermark = &range_state.covered.watermark;
            let mut members = self.cluster.members();
            !self.cluster.has(name.stream.member)
                && members.all(|member| watermark.get(&member) >= name.timestamp)
        };
        !range_state.covered.awaits(name) || is_past()
    }

    /// Whether what a request waits for has come.
    pub fn has_come(&self, subject: Subject, (stream, timestamp): &Awaited) -> bool {
        self.concerned(subject)
            .all(|(range_state, _)| match *stream {
                None => range_state.covered.watermark.highest() >= *timestamp,
                Some(stream) => {
                    let name = Name {
                        timestamp: *timestamp,
                        stream,
                    };
                    self.has(range_state, &name)
                }
            })
    }

    /// Another one if this key may have been written to since.
    pub fn turn(&self, key: &Key) -> (u32, u32) {
        self.turns.of(slot_of(key))
    }

    /// By how many milliseconds the client's stamp is ahead of the wall clock, unless this replica has reached it.
    pub fn skew(&self, metadata: &Metadata, wall_ms: u64) -> u64 {
        if metadata.timestamp <= self.time {
            return 0;
        }
        metadata.timestamp.ms().saturating_sub(wall_ms)
    }

    /// Makes a write; `None` if this replica does not keep the key. Returns it with the stamp of the one before it in its stream.
    pub fn write(
        &mut self,
        key: Key,
        content: Content,
        metadata: &Metadata,
        wall_ms: u64,
    ) -> Option<(Write, Timestamp)> {
        let slot = slot_of(&key);
        let stream = self.stream().filter(|stream| stream.group.has(slot))?;
        let watermarks = self
            .range_states
            .iter()
            .map(|it| it.covered.watermark.highest());
        let seen = watermarks.fold(metadata.timestamp.max(self.promise), Timestamp::max);
        self.time = self.time.tick(seen, wall_ms);
        let name = Name {
            timestamp: self.time,
            stream,
        };
        let after = std::mem::replace(&mut self.written, name.timestamp);
        let group = self.slots_of(stream.group);
        for range_state in self.range_states.iter_mut() {
            if range_state.slots.meets(&group) {
                range_state.covered.clock.raise(stream, name.timestamp);
            }
        }
        self.turns.note(slot);
        let version = Version {
            name,
            past: metadata.past.clone(),
            content,
        };
        let version = Arc::new(version);
        Some((Write { key, version }, after))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::causality::write::Value;
    use crate::core::membership::cluster::Cluster;
    use crate::core::sharding::map::ShardMap;
    use crate::core::testing::{RULES, member, stream, wall, write_after};

    #[test]
    fn who_has_seen_that_a_key_has_expired_sees_so_by_a_clock_that_is_behind() {
        let (own, generation) = (member(1), stream(1).since);
        let cluster = Cluster::new(own, generation, &[], ShardMap::implicit());
        let replica = Replica::new(own, generation, Arc::new(cluster), RULES, 0);
        let mut version = Version::clone(&write_after(1, 5, &[]).version);
        version.content = Content::Expiring(Value::new("1").unwrap(), Timestamp::at(20));

        let fast = Admitted {
            now: replica.time_for(&Metadata::default(), wall(30)),
            ..Admitted::default()
        };
        assert_eq!(version.value_at(fast.now), None);
        let told = fast.settle(Metadata::default(), Some(&version));
        assert_eq!(version.value_at(replica.time_for(&told, wall(10))), None);
        let nothing = Metadata::default();
        assert!(
            version
                .value_at(replica.time_for(&nothing, wall(10)))
                .is_some()
        );
    }
}

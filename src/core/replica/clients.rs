//! What clients ask for: whether their metadata is met here, and the writes that they make.

use std::sync::Arc;

use super::Replica;
use crate::core::clock::Floor;
use crate::core::holding::Holding;
use crate::core::id::Key;
use crate::core::losses::Lost;
use crate::core::metadata::Metadata;
use crate::core::name::{Group, Name, Stream};
use crate::core::parking::Awaited;
use crate::core::sharding::placement::{Slot, slot_of};
use crate::core::stamp::Stamp;
use crate::core::write::{Content, Past, Version, Write};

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
    pub stable: Arc<Floor>,
    /// What the client has named and is lost.
    pub lost: Lost,
    /// Whether everything is lost that the client had seen up to its base.
    pub base_is_lost: bool,
    /// The time by which the client is told what has expired.
    pub now: Stamp,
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
            metadata.stamp = metadata.stamp.max(gone.unwrap_or_default());
        }
        let is_lost = |stream: &Stream, stamp| {
            let lost = self.lost.get(stream);
            lost.is_some_and(|(_, upto)| stamp <= *upto)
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
        for (holding, slot) in self.concerned(subject) {
            is_kept = true;
            let missing = self.missing(holding, slot, &metadata.past);
            if missing != Past::default() {
                return Err(Unready::Unmet(missing));
            }
            admitted.base_is_lost |= holding.history.has_lost(metadata.past.base);
            let has = &holding.covered.clock;
            let concerned = metadata.past.clock.iter();
            for (stream, stamp) in concerned.filter(|it| self.concerns(it.0.group, holding, slot)) {
                // The write is not awaited, so it is lost unless the clock covers it.
                let last = has.get(&stream);
                if stamp > last.max(holding.history.untracked_upto) {
                    admitted.lost.insert(stream, (last, stamp));
                }
            }
        }
        is_kept.then_some(admitted).ok_or(Unready::Moved)
    }

    /// Where there is what a request is about, and in which slot of it, if it is in one.
    fn concerned(&self, subject: Subject) -> impl Iterator<Item = (&Holding, Option<Slot>)> {
        let slot = match subject {
            Subject::Key(key) => Some(slot_of(key)),
            Subject::Any => self.holdings.slots().next(0),
            Subject::All => None,
        };
        let one = slot.and_then(|slot| {
            let holding = self.holdings.of(slot).or_else(|| self.leftovers.of(slot));
            holding.map(|holding| (holding, Some(slot)))
        });
        let is_all = matches!(subject, Subject::All);
        let all = self.holdings.iter().filter(move |_| is_all);
        one.into_iter().chain(all.map(|holding| (holding, None)))
    }

    /// Whether a group has this slot, or any of those that are held there.
    fn concerns(&self, group: Group, holding: &Holding, slot: Option<Slot>) -> bool {
        match (slot, self.stream) {
            (Some(slot), _) => group.has(slot),
            (None, Some(own)) if own.group == group => true,
            (None, Some(own)) if own.group.is_beside(group) => false,
            (None, _) => holding.slots.iter().any(|slot| group.has(slot)),
        }
    }

    /// What of `past` concerns this and is not covered.
    fn missing(&self, holding: &Holding, slot: Option<Slot>, past: &Past) -> Past {
        let is_missing = |(stream, stamp): &(Stream, Stamp)| {
            let name = Name {
                stamp: *stamp,
                stream: *stream,
            };
            self.concerns(stream.group, holding, slot) && !self.has(holding, &name)
        };
        Past {
            base: if past.base > holding.covered.floor.highest() {
                past.base
            } else {
                Stamp::ZERO
            },
            clock: past.clock.iter().filter(is_missing).collect(),
        }
    }

    /// Whether this write is there, or nobody can have it any more of whom others know: its writer is not waited for, and all floors have passed it.
    fn has(&self, holding: &Holding, name: &Name) -> bool {
        let is_past = || {
            let floor = &holding.covered.floor;
            let mut members = self.cluster.members();
            !self.cluster.has(name.stream.member)
                && members.all(|member| floor.get(&member) >= name.stamp)
        };
        !holding.covered.awaits(name) || is_past()
    }

    /// Whether what a request waits for has come.
    pub fn has_come(&self, subject: Subject, (stream, stamp): &Awaited) -> bool {
        self.concerned(subject).all(|(holding, _)| match *stream {
            None => holding.covered.floor.highest() >= *stamp,
            Some(stream) => {
                let name = Name {
                    stamp: *stamp,
                    stream,
                };
                self.has(holding, &name)
            }
        })
    }

    /// Another one if this key may have been written to since.
    pub fn turn(&self, key: &Key) -> (u32, u32) {
        self.turns.of(slot_of(key))
    }

    /// By how many milliseconds the client's stamp is ahead of the wall clock, unless this replica has reached it.
    pub fn skew(&self, metadata: &Metadata, wall_ms: u64) -> u64 {
        if metadata.stamp <= self.time {
            return 0;
        }
        metadata.stamp.ms().saturating_sub(wall_ms)
    }

    /// Makes a write; `None` if this replica does not keep the key. Returns it with the stamp of the one before it in its stream.
    pub fn write(
        &mut self,
        key: Key,
        content: Content,
        metadata: &Metadata,
        wall_ms: u64,
    ) -> Option<(Write, Stamp)> {
        let slot = slot_of(&key);
        let stream = self.stream().filter(|stream| stream.group.has(slot))?;
        let floors = self.holdings.iter().map(|it| it.covered.floor.highest());
        let seen = floors.fold(metadata.stamp.max(self.promise), Stamp::max);
        self.time = self.time.tick(seen, wall_ms);
        let name = Name {
            stamp: self.time,
            stream,
        };
        let after = std::mem::replace(&mut self.written, name.stamp);
        let group = self.slots_of(stream.group);
        for holding in self.holdings.iter_mut() {
            if holding.slots.meets(&group) {
                holding.covered.clock.raise(stream, name.stamp);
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
    use crate::core::cluster::Cluster;
    use crate::core::sharding::map::ShardMap;
    use crate::core::testing::{RULES, member, stream, wall, write_after};
    use crate::core::write::Value;

    #[test]
    fn who_has_seen_that_a_key_has_expired_sees_so_by_a_clock_that_is_behind() {
        let (own, life) = (member(1), stream(1).since);
        let cluster = Cluster::new(own, life, &[], ShardMap::implicit());
        let replica = Replica::new(own, life, Arc::new(cluster), RULES, 0);
        let mut version = Version::clone(&write_after(1, 5, &[]).version);
        version.content = Content::Expiring(Value::new("1").unwrap(), Stamp::at(20));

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

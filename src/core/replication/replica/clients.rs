//! What clients ask for: whether their metadata is met here, and the writes that they make.

use std::sync::Arc;

use super::Replica;
use crate::core::causality::clock::Watermark;
use crate::core::causality::losses::LostWrites;
use crate::core::causality::metadata::Metadata;
use crate::core::causality::parking::AwaitedWrite;
use crate::core::causality::range_state::RangeState;
use crate::core::causality::write::{Content, Dependencies, Version, Write};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{ShardRange, WriteId, Writer};
use crate::core::sharding::placement::{Slot, slot_of};

/// Why a request cannot be answered here and now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AdmitError {
    /// This replica has nothing of the key, or is not the one to write it.
    NotOwner,
    /// It has not seen this.
    Unmet(Dependencies),
}

/// A request whose metadata is met, and what is to become of these.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Admission {
    /// Everybody has everything up to there.
    pub stable: Arc<Watermark>,
    /// What the client has named and is lost.
    pub lost: LostWrites,
    /// Whether everything is lost that the client had seen up to its base.
    pub base_is_lost: bool,
    /// The time by which the client is told what has expired.
    pub now: Timestamp,
}

impl Admission {
    /// Whether the client is to be told of losses.
    pub fn has_losses(&self) -> bool {
        self.base_is_lost || !self.lost.is_empty()
    }

    /// What a write that the client makes depends on, of what it `sent`. Who reads the write has not seen what is lost.
    #[must_use]
    pub fn without_losses(&self, sent: Metadata) -> Metadata {
        if self.has_losses() {
            self.response_metadata(sent, None)
        } else {
            sent
        }
    }

    /// What the client gets, after what it `sent` and has read or made by this.
    #[must_use]
    pub fn response_metadata(&self, sent: Metadata, seen: Option<&Version>) -> Metadata {
        let mut metadata = sent;
        if self.base_is_lost {
            // Once that is beyond what is lost, the client is told no more.
            let past = Arc::make_mut(&mut metadata.deps);
            past.base = past.base.max(self.stable.highest());
        }
        if let Some(version) = seen {
            metadata.observe(version);
            let gone = version
                .absent_from()
                .filter(|_| version.value_at(self.now).is_none());
            metadata.timestamp = metadata.timestamp.max(gone.unwrap_or_default());
        }
        let is_lost = |stream: &Writer, timestamp| {
            let lost = self.lost.get(stream);
            lost.is_some_and(|(_, upto)| timestamp <= *upto)
        };
        metadata.prune(&self.stable, is_lost);
        metadata
    }
}

/// What a request is about.
#[derive(Debug, Clone, Copy)]
pub enum RequestScope<'a> {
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
    pub fn admit(
        &self,
        subject: RequestScope,
        metadata: &Metadata,
    ) -> Result<Admission, AdmitError> {
        let mut admitted = Admission {
            stable: self.stable.clone(),
            ..Admission::default()
        };
        let mut is_kept = matches!(subject, RequestScope::Any);
        for (range_state, slot) in self.states_in_scope(subject) {
            is_kept = true;
            let missing = self.missing_deps(range_state, slot, &metadata.deps);
            if missing != Dependencies::default() {
                return Err(AdmitError::Unmet(missing));
            }
            admitted.base_is_lost |= range_state.history.is_base_lost(metadata.deps.base);
            let has = &range_state.coverage.clock;
            let concerned = metadata.deps.clock.iter();
            for (stream, timestamp) in
                concerned.filter(|it| self.range_overlaps(it.0.range, range_state, slot))
            {
                // The write is not awaited, so it is lost unless the clock covers it.
                let last = has.get(&stream);
                if timestamp > last.max(range_state.history.untracked_upto) {
                    admitted.lost.insert(stream, (last, timestamp));
                }
            }
        }
        is_kept.then_some(admitted).ok_or(AdmitError::NotOwner)
    }

    /// Where there is what a request is about, and in which slot of it, if it is in one.
    fn states_in_scope(
        &self,
        subject: RequestScope,
    ) -> impl Iterator<Item = (&RangeState, Option<Slot>)> {
        let slot = match subject {
            RequestScope::Key(key) => Some(slot_of(key)),
            RequestScope::Any => self.range_states.slots().first_from(0),
            RequestScope::All => None,
        };
        let one = slot.and_then(|slot| {
            let range_state = self
                .range_states
                .get(slot)
                .or_else(|| self.handoff_copies.get(slot));
            range_state.map(|range_state| (range_state, Some(slot)))
        });
        let is_all = matches!(subject, RequestScope::All);
        let all = self.range_states.iter().filter(move |_| is_all);
        one.into_iter()
            .chain(all.map(|range_state| (range_state, None)))
    }

    /// Whether a group has this slot, or any of those that are held there.
    fn range_overlaps(
        &self,
        group: ShardRange,
        range_state: &RangeState,
        slot: Option<Slot>,
    ) -> bool {
        match (slot, self.writer) {
            (Some(slot), _) => group.contains(slot),
            (None, Some(own)) if own.range == group => true,
            (None, Some(own)) if own.range.is_sibling_of(group) => false,
            (None, _) => range_state.slots.iter().any(|slot| group.contains(slot)),
        }
    }

    /// What of `past` concerns this and is not covered.
    fn missing_deps(
        &self,
        range_state: &RangeState,
        slot: Option<Slot>,
        past: &Dependencies,
    ) -> Dependencies {
        let is_missing = |(stream, timestamp): &(Writer, Timestamp)| {
            let name = WriteId {
                timestamp: *timestamp,
                writer: *stream,
            };
            self.range_overlaps(stream.range, range_state, slot)
                && !self.is_write_met(range_state, &name)
        };
        Dependencies {
            base: if past.base > range_state.coverage.watermark.highest() {
                past.base
            } else {
                Timestamp::ZERO
            },
            clock: past.clock.iter().filter(is_missing).collect(),
        }
    }

    /// Whether this write is there, or nobody can have it any more of whom others know: its writer is not waited for, and all floors have passed it.
    fn is_write_met(&self, range_state: &RangeState, name: &WriteId) -> bool {
        let is_past = || {
            let watermark = &range_state.coverage.watermark;
            let mut members = self.cluster.members();
            !self.cluster.is_member(name.writer.member)
                && members.all(|member| watermark.get(&member) >= name.timestamp)
        };
        !range_state.coverage.awaits(name) || is_past()
    }

    /// Whether what a request waits for has come.
    pub fn is_met(&self, subject: RequestScope, (stream, timestamp): &AwaitedWrite) -> bool {
        self.states_in_scope(subject)
            .all(|(range_state, _)| match *stream {
                None => range_state.coverage.watermark.highest() >= *timestamp,
                Some(stream) => {
                    let name = WriteId {
                        timestamp: *timestamp,
                        writer: stream,
                    };
                    self.is_write_met(range_state, &name)
                }
            })
    }

    /// Another one if this key may have been written to since.
    pub fn write_counter(&self, key: &Key) -> (u32, u32) {
        self.slot_counters.get(slot_of(key))
    }

    /// By how many milliseconds the client's stamp is ahead of the wall clock, unless this replica has reached it.
    pub fn skew_ms(&self, metadata: &Metadata, wall_ms: u64) -> u64 {
        if metadata.timestamp <= self.hlc {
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
        let stream = self.writer().filter(|stream| stream.range.contains(slot))?;
        let watermarks = self
            .range_states
            .iter()
            .map(|it| it.coverage.watermark.highest());
        let seen = watermarks.fold(
            metadata.timestamp.max(self.closed_timestamp),
            Timestamp::max,
        );
        self.hlc = self.hlc.tick(seen, wall_ms);
        let name = WriteId {
            timestamp: self.hlc,
            writer: stream,
        };
        let after = std::mem::replace(&mut self.last_written, name.timestamp);
        let group = self.slots_of(stream.range);
        for range_state in self.range_states.iter_mut() {
            if range_state.slots.intersects(&group) {
                range_state.coverage.clock.raise(stream, name.timestamp);
            }
        }
        self.slot_counters.increment(slot);
        let version = Version {
            id: name,
            deps: metadata.deps.clone(),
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
    use crate::core::membership::cluster::ClusterState;
    use crate::core::sharding::map::ShardMap;
    use crate::core::testing::{CONFIG, member, wall, write_after, writer};

    #[test]
    fn who_has_seen_that_a_key_has_expired_sees_so_by_a_clock_that_is_behind() {
        let (own, generation) = (member(1), writer(1).generation);
        let cluster = ClusterState::new(own, generation, &[], ShardMap::unsharded());
        let replica = Replica::new(own, generation, Arc::new(cluster), CONFIG, 0);
        let mut version = Version::clone(&write_after(1, 5, &[]).version);
        version.content = Content::Expiring(Value::new("1").unwrap(), Timestamp::from_ms(20));

        let fast = Admission {
            now: replica.time_for(&Metadata::default(), wall(30)),
            ..Admission::default()
        };
        assert_eq!(version.value_at(fast.now), None);
        let told = fast.response_metadata(Metadata::default(), Some(&version));
        assert_eq!(version.value_at(replica.time_for(&told, wall(10))), None);
        let nothing = Metadata::default();
        assert!(
            version
                .value_at(replica.time_for(&nothing, wall(10)))
                .is_some()
        );
    }
}

//! Checks the dependencies of client requests, and creates their writes.
//!
//! The replica *admits* (serves) a request unless it is still waiting for one of the request's
//! dependencies in the requested slots (protocol §2). If the replica lacks a dependency but has
//! stopped waiting for it, the response reports that dependency as lost (protocol §7).
//!
//! An entry of the metadata stands for all writes of its writer up to its timestamp, in any slot.
//! A loss must not free the client from those of them that have survived.

use std::sync::Arc;

use super::Replica;
use crate::core::causality::losses::LostWrites;
use crate::core::causality::metadata::Metadata;
use crate::core::causality::parking::AwaitedWrite;
use crate::core::causality::range_state::RangeState;
use crate::core::causality::watermark::Watermark;
use crate::core::causality::write::{Content, Dependencies, Version, Write};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{ShardRange, WriteId, Writer};
use crate::core::sharding::placement::{Slot, slot_of};
use crate::core::store::OpenTotals;
use crate::core::wire::forward::LossReport;

/// The reason why a replica cannot serve a request now. Nothing was applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AdmitError {
    /// The replica does not hold the requested slots.
    NotOwner,
    /// The replica has not yet applied these dependencies of the request.
    Unmet(Dependencies),
}

/// The result of a successful check of a request's dependencies. It holds the information needed to
/// build the response's metadata.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Admission {
    /// The stable watermark. All owners have the writes at or below it, so the response's metadata
    /// need not list those writes.
    pub stable: Arc<Watermark>,
    /// The writes in the request's metadata that are lost: the replica lacks them and no longer
    /// waits for them.
    pub lost: LostWrites,
    /// True if the client's dependencies up to its `base` timestamp are lost. This happens when the
    /// slots started again without data after the client received its metadata.
    pub base_is_lost: bool,
    /// Tombstones up to this timestamp may have been collected. A client that finds a key without
    /// any version depends on them.
    pub gc_horizon: Timestamp,
    /// The time that decides whether a value has expired for this request. [`Replica::admit`]
    /// leaves it at zero. The caller sets it to the result of [`Replica::time_for`].
    pub now: Timestamp,
}

impl Admission {
    /// True if the response has to report lost writes.
    pub fn has_losses(&self) -> bool {
        self.base_is_lost || !self.lost.is_empty()
    }

    /// Returns the lost writes to report to a client whose request had the metadata `sent`.
    pub fn loss_report(&self, sent: &Metadata) -> LossReport {
        LossReport {
            writes: self.lost.clone(),
            base: self.base_is_lost.then_some(sent.deps.base),
        }
    }

    /// Removes the lost writes from a request's metadata. Otherwise the request's own write would
    /// depend on them, and so would every client that reads it.
    #[must_use]
    pub fn without_losses(&self, sent: Metadata) -> Metadata {
        if self.has_losses() {
            self.response_metadata(sent, None)
        } else {
            sent
        }
    }

    /// Returns the metadata for the response. Starts from the request's metadata `sent`, and adds
    /// `seen`, the version that the request read or wrote. Leaves out writes that are lost or that
    /// all owners already have.
    #[must_use]
    pub fn response_metadata(&self, sent: Metadata, seen: Option<&Version>) -> Metadata {
        let mut metadata = sent;
        if self.base_is_lost {
            // Move the base past the lost writes, so that the loss is reported only once.
            let deps = Arc::make_mut(&mut metadata.deps);
            deps.base = deps.base.max(self.stable.highest());
        }
        if let Some(version) = seen {
            metadata.observe(version);
            metadata.timestamp = metadata.timestamp.max(version.changed_at(self.now));
        }
        let is_lost = |writer: &Writer, timestamp| {
            let lost = self.lost.get(writer);
            lost.is_some_and(|(_, upto)| timestamp <= *upto)
        };
        metadata.prune(&self.stable, is_lost);
        metadata
    }
}

/// The keys that a request accesses, which determine the dependencies to check.
#[derive(Debug, Clone, Copy)]
pub enum RequestScope<'a> {
    /// A single key.
    Key(&'a Key),
    /// All keys that this replica owns, as in a list request.
    All,
    /// No particular key. The metadata is checked against the replica's first slot, if it has any.
    Any,
}

impl Replica {
    /// Checks whether the replica can serve a request with this metadata, and which of the
    /// request's dependencies are lost.
    ///
    /// # Errors
    /// Returns [`AdmitError`] if the replica is still waiting for a dependency, or does not hold
    /// the requested slots.
    pub fn admit(&self, scope: RequestScope, metadata: &Metadata) -> Result<Admission, AdmitError> {
        let mut admission = Admission {
            stable: self.stable.clone(),
            ..Admission::default()
        };
        let mut is_held = matches!(scope, RequestScope::Any);
        for (range_state, slot) in self.states_in_scope(scope) {
            is_held = true;
            let missing = self.missing_deps(range_state, slot, &metadata.deps);
            if missing != Dependencies::default() {
                return Err(AdmitError::Unmet(missing));
            }
            admission.gc_horizon = admission.gc_horizon.max(range_state.gc_horizon.highest());
            admission.base_is_lost |= range_state.history.is_base_lost(metadata.deps.base);
            let applied = &range_state.coverage.clock;
            let entries = metadata.deps.clock.iter();
            for (writer, timestamp) in
                entries.filter(|it| self.range_overlaps(it.0.range, range_state, slot))
            {
                // The write is not awaited, so it is lost unless the clock covers it.
                let last = applied.get(&writer);
                if timestamp > last.max(range_state.history.untracked_upto) {
                    admission.lost.insert(writer, (last, timestamp));
                }
            }
        }
        is_held.then_some(admission).ok_or(AdmitError::NotOwner)
    }

    /// Returns the writes that all owned slots have: their least clock, and their least watermark
    /// as the `base`. It omits the writers that have ended and whose writes all members have.
    pub fn coverage(&self) -> Dependencies {
        let states = || (self.states_in_scope(RequestScope::All)).map(|(it, _)| &it.coverage);
        let writers = states().flat_map(|it| it.clock.recent().iter());
        let least = |(writer, _)| Some((writer, states().map(|it| it.clock.get(&writer)).min()?));
        let base = states().map(|it| it.watermark.highest()).min();
        Dependencies {
            base: base.unwrap_or_default(),
            clock: writers.filter_map(least).collect(),
        }
    }

    /// Returns the replication states of the slots that a request accesses. Each state is paired
    /// with `Some(slot)` if the request accesses only that slot, and with `None` if it accesses all
    /// slots.
    fn states_in_scope(
        &self,
        scope: RequestScope,
    ) -> impl Iterator<Item = (&RangeState, Option<Slot>)> {
        let slot = match scope {
            RequestScope::Key(key) => Some(slot_of(key)),
            RequestScope::Any => self.owned_slots().first_from(0),
            RequestScope::All => None,
        };
        let one = slot.and_then(|slot| {
            let range_state = self
                .range_states
                .get(slot)
                .or_else(|| self.handoff_copies.get(slot));
            range_state.map(|range_state| (range_state, Some(slot)))
        });
        // No request reads the copy for a pending map.
        let owned = matches!(scope, RequestScope::All).then(|| self.owned_slots());
        let is_read =
            move |it: &&RangeState| owned.as_ref().is_some_and(|own| it.slots.intersects(own));
        let all = self.range_states.iter().filter(is_read);
        one.into_iter()
            .chain(all.map(|range_state| (range_state, None)))
    }

    /// True if `range` contains `slot`. If `slot` is `None`, true if `range` contains any slot of
    /// `range_state`.
    fn range_overlaps(
        &self,
        range: ShardRange,
        range_state: &RangeState,
        slot: Option<Slot>,
    ) -> bool {
        match (slot, self.writer) {
            (Some(slot), _) => range.contains(slot),
            (None, Some(own)) if own.range == range => true,
            (None, Some(own)) if own.range.is_sibling_of(range) => false,
            (None, _) => range_state.slots.iter().any(|slot| range.contains(slot)),
        }
    }

    /// Returns the dependencies in the accessed slots for which this replica is still waiting.
    fn missing_deps(
        &self,
        range_state: &RangeState,
        slot: Option<Slot>,
        deps: &Dependencies,
    ) -> Dependencies {
        let is_missing = |(writer, timestamp): &(Writer, Timestamp)| {
            let id = WriteId {
                timestamp: *timestamp,
                writer: *writer,
            };
            self.range_overlaps(writer.range, range_state, slot)
                && !self.is_write_met(range_state, &id)
        };
        Dependencies {
            base: if deps.base > range_state.coverage.watermark.highest() {
                deps.base
            } else {
                Timestamp::ZERO
            },
            clock: deps.clock.iter().filter(is_missing).collect(),
        }
    }

    /// True if a request need not wait for this write: the replica has applied it, or has stopped
    /// waiting for it and may remove its entry from the client's metadata.
    ///
    /// The entry may go only once all owners have the writes that it stands for and that have
    /// survived. The GC horizon proves that.
    fn is_write_met(&self, range_state: &RangeState, id: &WriteId) -> bool {
        let applied = range_state.coverage.clock.get(&id.writer);
        if id.timestamp <= applied {
            return true;
        }
        let all_owners_have = |timestamp| {
            let survivor = WriteId { timestamp, ..*id };
            self.has_passed(&range_state.gc_horizon, &survivor)
        };
        self.has_passed(&range_state.coverage.watermark, id)
            && (id.timestamp <= range_state.history.untracked_upto
                || all_owners_have(id.timestamp)
                || all_owners_have(applied) && self.is_lost_in_all_slots(id, applied))
    }

    /// True if this replica holds all slots of the write's shard range, and none of them has or
    /// awaits a write of its writer after `applied` and up to `id`.
    fn is_lost_in_all_slots(&self, id: &WriteId, applied: Timestamp) -> bool {
        let holds_range = |own: Writer| [id.writer.range, ShardRange::ALL].contains(&own.range);
        self.writer.is_some_and(holds_range)
            && self.range_states.iter().all(|it| {
                it.coverage.clock.get(&id.writer) <= applied
                    && self.has_passed(&it.coverage.watermark, id)
            })
    }

    /// True if `watermark` has reached the write. For a write from a node that is not a member, it
    /// suffices that the entries of all members have.
    pub(super) fn has_passed(&self, watermark: &Watermark, id: &WriteId) -> bool {
        let has_reached = |member| watermark.get(&member) >= id.timestamp;
        has_reached(id.writer.member)
            || !self.cluster.is_member(id.writer.member) && self.cluster.members().all(has_reached)
    }

    /// True if a request can stop waiting for this dependency. If `writer` is set, the dependency
    /// is one write. Otherwise it is met once the replica's watermark reaches `timestamp`.
    pub fn is_met(&self, scope: RequestScope, (writer, timestamp): &AwaitedWrite) -> bool {
        self.states_in_scope(scope)
            .all(|(range_state, _)| match *writer {
                None => range_state.coverage.watermark.highest() >= *timestamp,
                Some(writer) => {
                    let id = WriteId {
                        timestamp: *timestamp,
                        writer,
                    };
                    self.is_write_met(range_state, &id)
                }
            })
    }

    /// Returns a counter that changes whenever this key's slot may have been written.
    pub fn write_counter(&self, key: &Key) -> (u32, u32) {
        self.slot_counters.get(slot_of(key))
    }

    /// Returns the totals that this replica's increments continue, or `None` if it owns no shard.
    pub fn open_totals(&self) -> Option<OpenTotals> {
        Some(OpenTotals {
            writer: self.writer?,
            ended_upto: self.totals_ended,
        })
    }

    /// Returns how many milliseconds the client's timestamp is ahead of the wall clock. Returns 0
    /// if this replica's hybrid logical clock has already reached that timestamp (ADR 10).
    pub fn skew_ms(&self, metadata: &Metadata, wall_ms: u64) -> u64 {
        if metadata.timestamp <= self.hlc {
            return 0;
        }
        metadata.timestamp.ms().saturating_sub(wall_ms)
    }

    /// Creates a write and records it in the vector clocks. The caller must pass the write to the
    /// store.
    ///
    /// Returns the new write and the timestamp of the same writer's previous write. Returns `None`
    /// if the key is outside this node's shard range.
    pub fn write(
        &mut self,
        key: Key,
        content: Content,
        metadata: &Metadata,
        wall_ms: u64,
    ) -> Option<(Write, Timestamp)> {
        self.write_with(key, |_| content, metadata, wall_ms)
    }

    /// Like [`Replica::write`], for a content that includes the new write ID.
    pub fn write_with(
        &mut self,
        key: Key,
        content: impl FnOnce(WriteId) -> Content,
        metadata: &Metadata,
        wall_ms: u64,
    ) -> Option<(Write, Timestamp)> {
        let slot = slot_of(&key);
        let writer = self.writer().filter(|writer| writer.range.contains(slot))?;
        let watermarks = self
            .range_states
            .iter()
            .map(|it| it.coverage.watermark.highest());
        let seen = watermarks.fold(
            metadata.timestamp.max(self.closed_timestamp),
            Timestamp::max,
        );
        self.hlc = self.hlc.tick(seen, wall_ms);
        let id = WriteId {
            timestamp: self.hlc,
            writer,
        };
        let previous = std::mem::replace(&mut self.last_written, id.timestamp);
        let range_slots = self.slots_of(writer.range);
        for range_state in self.range_states.iter_mut() {
            if range_state.slots.intersects(&range_slots) {
                range_state.coverage.clock.raise(writer, id.timestamp);
            }
        }
        self.slot_counters.increment(slot);
        let version = Version {
            id,
            deps: metadata.deps.clone(),
            content: content(id),
        };
        let version = Arc::new(version);
        Some((Write { key, version }, previous))
    }
}

#[cfg(test)]
mod tests;

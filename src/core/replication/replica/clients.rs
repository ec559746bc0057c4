//! Client requests: checks their metadata against the range states, and creates their writes.
//!
//! A request is *admitted* if none of its dependencies in the requested slots is still awaited
//! (protocol §2). A dependency that is neither awaited nor applied is reported as lost.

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

/// The reason why a replica cannot serve a request now. Nothing was applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AdmitError {
    /// The replica does not hold the requested slots.
    NotOwner,
    /// The replica has not yet applied these dependencies of the request.
    Unmet(Dependencies),
}

/// The result of a request's successful dependency check, with everything needed to build the
/// response's metadata.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Admission {
    /// The stable watermark. All owners have the writes at or below it, so the response's metadata
    /// omits their entries.
    pub stable: Arc<Watermark>,
    /// The writes in the request's metadata that are lost: the replica lacks them and no longer
    /// waits for them.
    pub lost: LostWrites,
    /// True if the writes up to the metadata's `base` timestamp are lost, because the slots started
    /// empty after the client got that metadata.
    pub base_is_lost: bool,
    /// The time against which the request checks expiry. [`Replica::admit`] leaves it at zero for
    /// the caller to set from [`Replica::time_for`].
    pub now: Timestamp,
}

impl Admission {
    /// True if the response has to report lost writes.
    pub fn has_losses(&self) -> bool {
        self.base_is_lost || !self.lost.is_empty()
    }

    /// Removes the lost writes from a request's metadata, so that a write made with it does not
    /// pass them on to its readers as dependencies.
    #[must_use]
    pub fn without_losses(&self, sent: Metadata) -> Metadata {
        if self.has_losses() {
            self.response_metadata(sent, None)
        } else {
            sent
        }
    }

    /// Returns the metadata for the response: the request's metadata `sent` plus the version `seen`
    /// that was read or written. It omits the writes that are lost or that all owners already have.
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
            let absent_from = version
                .absent_from()
                .filter(|_| version.value_at(self.now).is_none());
            metadata.timestamp = metadata.timestamp.max(absent_from.unwrap_or_default());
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
    /// Returns [`AdmitError`] if a dependency is still awaited or the slots are not held here.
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

    /// Returns the replication state of the slots that a request accesses. If the request accesses
    /// only one slot, that slot is returned with the state.
    fn states_in_scope(
        &self,
        scope: RequestScope,
    ) -> impl Iterator<Item = (&RangeState, Option<Slot>)> {
        let slot = match scope {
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
        let is_all = matches!(scope, RequestScope::All);
        let all = self.range_states.iter().filter(move |_| is_all);
        one.into_iter()
            .chain(all.map(|range_state| (range_state, None)))
    }

    /// True if `range` contains `slot` or, without a slot, any slot of `range_state`.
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

    /// Returns the dependencies that affect the accessed slots and are still awaited.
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

    /// True if a request need not wait for this write, because the write was applied or the
    /// watermark has passed it. If its writer is not a member, the watermark entries of all members
    /// must have passed it.
    fn is_write_met(&self, range_state: &RangeState, id: &WriteId) -> bool {
        let has_watermark_passed = || {
            let watermark = &range_state.coverage.watermark;
            let mut members = self.cluster.members();
            !self.cluster.is_member(id.writer.member)
                && members.all(|member| watermark.get(&member) >= id.timestamp)
        };
        !range_state.coverage.awaits(id) || has_watermark_passed()
    }

    /// True if a waiting request can stop waiting for this dependency: a write or, without a
    /// writer, the watermark reaching the timestamp.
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

    /// Returns the milliseconds by which the client's timestamp is ahead of the wall clock, or 0 if
    /// this replica's HLC has already reached the timestamp (ADR 10).
    pub fn skew_ms(&self, metadata: &Metadata, wall_ms: u64) -> u64 {
        if metadata.timestamp <= self.hlc {
            return 0;
        }
        metadata.timestamp.ms().saturating_sub(wall_ms)
    }

    /// Creates a write and records it in the vector clocks; the caller must pass the write to the
    /// store. Returns the write and the timestamp of the writer's previous write, or `None` if the
    /// key is outside this node's shard range.
    pub fn write(
        &mut self,
        key: Key,
        content: Content,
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
            content,
        };
        let version = Arc::new(version);
        Some((Write { key, version }, previous))
    }
}

#[cfg(test)]
mod tests;

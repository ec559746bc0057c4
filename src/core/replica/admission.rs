//! Checks the dependencies of client requests.
//!
//! The replica *admits* (serves) a request unless it is still waiting for one of the request's
//! dependencies in the requested slots (protocol §2). If the replica lacks a dependency but has
//! stopped waiting for it, the response reports that dependency as lost (protocol §7).
//!
//! A client's metadata holds a vector clock. Each entry stands for all writes of one writer up to a
//! timestamp, in any slot. If only some of those writes are lost, the client must still see the
//! others.
//!
//! An entry is normally removed from the metadata once it is stable, and a single timestamp,
//! `base`, replaces it. After that, a loss of the entry's writes cannot be reported. A stable entry
//! is therefore kept (it is *in doubt*) if some replica may yet turn out to lack its write.
//!
//! Checking a client's own dependencies gives the session guarantees of Terry et al. (1994).
//!
//! Start at `DependencyCheck::admit`. `short_wait` decides whether a request waits briefly for a
//! missing write. `availability` and `backlogs` find the dependencies that a request may skip,
//! because their writers are down or the owners are far behind. `watching` checks a watch's cursor.

pub(super) mod availability;
pub(super) mod backlogs;
pub(super) mod short_wait;
pub(super) mod watching;

use std::sync::Arc;

use super::delivery::held_slots::HeldSlots;
use super::delivery::writer::LocalWriter;
use super::peers::Peers;
use crate::core::clock::Clock;
use crate::core::clock::losses::LostWrites;
use crate::core::clock::range_state::RangeState;
use crate::core::clock::watermark::Watermark;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, ShardRange, WriteId, Writer};
use crate::core::membership::cluster::NodeIdentity;
use crate::core::metadata::Metadata;
use crate::core::sharding::placement::{Slot, slot_of};
use crate::core::wire::forward::LossReport;
use crate::core::write::{Dependencies, Version};

/// The maximum number of stable entries that are kept in a client's metadata so that a loss of
/// their writes can still be reported. The newest entries are kept. With this limit, the metadata
/// fits into a cookie.
const DOUBTS_MAX: usize = 16;
/// A stable entry whose write may yet prove lost stays in a client's metadata for at most ten days,
/// the lifetime of a cookie.
const DOUBT_MAX_MS: u64 = 10 * 86_400_000;

/// The event that a parked request waits for. If the first field names a writer, the request waits
/// for that writer's write with this timestamp. If the field is `None`, the request waits until the
/// replica's watermark reaches the timestamp.
pub type AwaitedWrite = (Option<Writer>, Timestamp);

/// The reason why a replica cannot serve a request now. Nothing was applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AdmitError {
    /// The replica does not hold the requested slots.
    NotOwner,
    /// The replica has not yet applied these dependencies of the request.
    Unmet(Dependencies),
}

/// The result of a successful check of a request's dependencies. The result holds the information
/// needed to build the response's metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Admission {
    /// The stable watermark. All owners have the writes at or below it, so the response's metadata
    /// need not list those writes.
    pub stable: Arc<Watermark>,
    /// The part of `stable` that also holds for absent members: those that the cluster has stopped
    /// waiting for, but that may return.
    pub shared: Arc<Watermark>,
    /// The stable entries that must stay in the client's metadata, so that a loss can still be
    /// reported. There are two kinds: writes of ended writers that this replica cannot confirm, and
    /// placeholders that mark a shard which has lost data up to the client's `base` timestamp.
    pub unchecked: Clock,
    /// The writes in the request's metadata that are lost: the replica lacks them and no longer
    /// waits for them.
    pub lost: LostWrites,
    /// True if the client's dependencies up to its `base` timestamp are lost. This happens when the
    /// slots started again without data after the client received its metadata.
    pub base_is_lost: bool,
    /// Tombstones up to this timestamp may have been collected. A client that finds a key without
    /// any version depends on those tombstones.
    pub gc_horizon: Timestamp,
    /// The time that decides whether a value has expired for this request. The check
    /// leaves it at zero, and the gate sets it.
    pub now: Timestamp,
}

impl Default for Admission {
    fn default() -> Self {
        let stable = Arc::<Watermark>::default();
        Self {
            shared: stable.clone(),
            stable,
            unchecked: Clock::default(),
            lost: LostWrites::new(),
            base_is_lost: false,
            gc_horizon: Timestamp::ZERO,
            now: Timestamp::ZERO,
        }
    }
}

impl Admission {
    /// True if the response has to report lost writes.
    pub fn has_losses(&self) -> bool {
        self.base_is_lost || !self.lost.is_empty()
    }

    /// Returns the lost writes to report to a client whose request had the metadata `sent`.
    pub fn loss_report(&self, sent: &Metadata) -> LossReport {
        let mut report = LossReport {
            writes: LostWrites::new(),
            base: self.base_is_lost.then_some(sent.deps.base),
        };
        for (writer, (after, upto)) in &self.lost {
            if writer.generation == Generation::OF_BASE {
                report.base = report.base.max(Some(*upto));
            } else {
                report.writes.insert(*writer, (*after, *upto));
            }
        }
        report
    }

    /// Removes the lost writes from a request's metadata. Otherwise the request's own write would
    /// depend on the lost writes, and so would every client that reads the new write.
    #[must_use]
    pub fn without_losses(&self, sent: Metadata) -> Metadata {
        if self.has_losses() {
            self.response_metadata(sent, None)
        } else {
            sent
        }
    }

    /// Returns the metadata for the response. Starts from the request's metadata `sent`, and adds
    /// `seen`, which is the version that the request read or wrote. Leaves out writes that are lost
    /// or that all owners already have.
    #[must_use]
    pub fn response_metadata(&self, sent: Metadata, seen: Option<&Version>) -> Metadata {
        let mut metadata = sent;
        if self.base_is_lost {
            // Move the base past the lost writes, so that the loss is reported only once.
            let deps = Arc::make_mut(&mut metadata.deps);
            deps.base = deps.base.max(self.stable.highest());
        }
        if !self.unchecked.is_empty() {
            Arc::make_mut(&mut metadata.deps)
                .clock
                .merge(&self.unchecked);
            metadata.timestamp = metadata.timestamp.max(self.unchecked.highest());
        }
        if let Some(version) = seen {
            metadata.observe(version);
            metadata.timestamp = metadata.timestamp.max(version.changed_at(self.now));
        }
        let is_lost = |writer: &Writer, timestamp| {
            let lost = self.lost.get(writer);
            lost.is_some_and(|(_, upto)| timestamp <= *upto)
        };
        let kept_after = self.doubts_kept_after(&metadata.deps.clock);
        metadata.prune(&self.stable, |writer, timestamp| {
            let is_kept = || timestamp > kept_after && self.is_in_doubt(writer, timestamp);
            self.is_stable(writer, timestamp) && !is_kept() || is_lost(writer, timestamp)
        });
        metadata
    }

    fn is_stable(&self, writer: &Writer, timestamp: Timestamp) -> bool {
        timestamp <= self.stable.get(&writer.member)
    }

    fn is_in_doubt(&self, writer: &Writer, timestamp: Timestamp) -> bool {
        timestamp > self.shared.get(&writer.member) || self.unchecked.get(writer) > Timestamp::ZERO
    }

    /// Returns the cutoff for the entries of `clock` that are stable but may yet prove lost. Only
    /// those after the cutoff stay, which bounds their number and their age.
    fn doubts_kept_after(&self, clock: &Clock) -> Timestamp {
        if self.unchecked.is_empty() && Arc::ptr_eq(&self.shared, &self.stable) {
            return Timestamp::MAX;
        }
        let stable = clock.iter().filter(|(it, at)| self.is_stable(it, *at));
        let doubted = stable.filter(|(it, at)| self.is_in_doubt(it, *at));
        let mut timestamps: Vec<Timestamp> = doubted.map(|(_, at)| at).collect();
        timestamps.sort_unstable();
        let by_count = timestamps.into_iter().nth_back(DOUBTS_MAX);
        let by_age = Timestamp::from_ms(self.stable.highest().ms().saturating_sub(DOUBT_MAX_MS));
        by_age.max(by_count.unwrap_or_default())
    }
}

/// The keys that a request accesses, which determine the dependencies to check.
#[derive(Debug, Clone, Copy)]
pub enum RequestScope<'a> {
    /// A single key.
    Key(&'a Key),
    /// All keys that this replica owns, as in a list request.
    All,
    /// No particular key. The metadata is checked against the replica's first slot, if the replica
    /// has slots.
    Any,
}

/// The parts of a replica that decide whether a dependency is met.
pub(super) struct DependencyCheck<'a> {
    pub(super) peers: &'a Peers,
    pub(super) slots: &'a HeldSlots,
    pub(super) writer: &'a LocalWriter,
    pub(super) stable: &'a Arc<Watermark>,
    pub(super) shared: &'a Arc<Watermark>,
}

impl<'a> DependencyCheck<'a> {
    /// Checks whether the replica can serve a request with this metadata, and which of the
    /// request's dependencies are lost.
    ///
    /// # Errors
    /// Returns [`AdmitError`] if the replica is still waiting for a dependency, or does not hold
    /// the requested slots.
    pub(super) fn admit(
        &self,
        scope: RequestScope,
        metadata: &Metadata,
    ) -> Result<Admission, AdmitError> {
        let mut admission = Admission {
            stable: self.stable.clone(),
            shared: self.shared.clone(),
            unchecked: self.unchecked(&metadata.deps.clock),
            lost: LostWrites::new(),
            base_is_lost: false,
            gc_horizon: Timestamp::ZERO,
            now: Timestamp::ZERO,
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
                // The replica no longer waits for this write, so the write is lost unless the
                // vector clock covers it.
                let last = applied.get(&writer);
                if timestamp > last.max(range_state.history.untracked_upto) {
                    admission.lost.insert(writer, (last, timestamp));
                }
            }
        }
        if !admission.base_is_lost && metadata.deps.base > Timestamp::ZERO {
            self.add_placeholders(metadata.deps.base, &mut admission.unchecked);
        }
        is_held.then_some(admission).ok_or(AdmitError::NotOwner)
    }

    /// Adds a placeholder entry to `entries` for each shard that has lost its writes up to the
    /// client's `base` timestamp. The response may raise `base`, which would otherwise hide that
    /// loss. A placeholder names a writer that does not exist, so the shard's owners will report
    /// the entry as lost.
    fn add_placeholders(&self, base: Timestamp, entries: &mut Clock) {
        for range in self.peers.emptied_since(base) {
            let writer = Writer {
                range,
                member: self.peers.own(),
                generation: Generation::OF_BASE,
            };
            entries.raise(writer, base);
        }
    }

    /// Returns the entries of `clock` that are stable but may be lost: their writer has ended, and
    /// some slot of this replica lacks the write. The stable watermark proves survival only for the
    /// writes of nodes that have not restarted or left.
    fn unchecked(&self, clock: &Clock) -> Clock {
        let mut unchecked = Clock::default();
        for (writer, timestamp) in clock.iter() {
            let run = NodeIdentity {
                member: writer.member,
                generation: writer.generation,
            };
            let applied = |it: &RangeState| {
                it.coverage
                    .clock
                    .get(&writer)
                    .max(it.history.untracked_upto)
            };
            if timestamp <= self.stable.highest()
                && self.peers.cluster().has_ended(run)
                && self.slots.assigned().iter().map(applied).min() < Some(timestamp)
            {
                unchecked.raise(writer, timestamp);
            }
        }
        unchecked
    }

    /// Returns the writes that all owned slots have: the pointwise minimum of their vector clocks,
    /// and their lowest watermark as the `base`. The result omits the writers that have ended and
    /// whose writes all members have.
    pub(super) fn coverage(&self) -> Dependencies {
        let states = || (self.states_in_scope(RequestScope::All)).map(|(it, _)| &it.coverage);
        let writers = states().flat_map(|it| it.clock.recent().iter());
        let least = |(writer, _)| Some((writer, states().map(|it| it.clock.get(&writer)).min()?));
        let base = states().map(|it| it.watermark.highest()).min();
        Dependencies {
            base: base.unwrap_or_default(),
            clock: writers.filter_map(least).collect(),
        }
    }

    /// True if no copied slot of the active or the pending map awaits any of `writes`.
    pub(super) fn has_in_copied_slots(&self, writes: &Dependencies) -> bool {
        let mut copied = self.slots.assigned().iter().filter(|it| it.bootstrapped);
        copied.all(|it| {
            let is_met = |id: WriteId| {
                self.is_write_met(it, &id) || !it.slots.intersects_range(id.writer.range)
            };
            writes.base <= it.coverage.watermark.highest() && writes.clock.write_ids().all(is_met)
        })
    }

    /// Returns the replication states of the slots that a request accesses. Each state is paired
    /// with `Some(slot)` if the request accesses only that slot, and with `None` if the request
    /// accesses all slots.
    fn states_in_scope(
        &self,
        scope: RequestScope,
    ) -> impl Iterator<Item = (&'a RangeState, Option<Slot>)> + use<'a> {
        let slot = match scope {
            RequestScope::Key(key) => Some(slot_of(key)),
            RequestScope::Any => self.peers.owned_slots().first_from(0),
            RequestScope::All => None,
        };
        let one = slot.and_then(|slot| {
            let range_state = self
                .slots
                .assigned()
                .get(slot)
                .or_else(|| self.slots.handoff().get(slot));
            range_state.map(|range_state| (range_state, Some(slot)))
        });
        // Slots that only a pending shard map assigns to this node are skipped: no request reads
        // them.
        let owned = matches!(scope, RequestScope::All).then(|| self.peers.owned_slots());
        let is_read =
            move |it: &&RangeState| owned.as_ref().is_some_and(|own| it.slots.intersects(own));
        let all = self.slots.assigned().iter().filter(is_read);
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
        match (slot, self.writer.current()) {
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
    /// waiting for it and may remove the write's entry from the client's metadata.
    ///
    /// A metadata entry stands for all earlier writes of its writer too. The entry may therefore be
    /// removed only once all owners have every one of those writes that is not lost. This holds
    /// once the GC horizon has passed those writes.
    fn is_write_met(&self, range_state: &RangeState, id: &WriteId) -> bool {
        let applied = range_state.coverage.clock.get(&id.writer);
        if id.timestamp <= applied {
            return true;
        }
        let all_owners_have = |timestamp| {
            let survivor = WriteId { timestamp, ..*id };
            self.peers.has_passed(&range_state.gc_horizon, &survivor)
        };
        self.peers.has_passed(&range_state.coverage.watermark, id)
            && (id.timestamp <= range_state.history.untracked_upto
                || all_owners_have(id.timestamp)
                || all_owners_have(applied) && self.is_lost_in_all_slots(id, applied))
    }

    /// True if all writes of `id`'s writer after `applied` and up to `id` are known to be lost.
    /// This replica must hold the writer's whole shard range, and no slot may have or await such a
    /// write.
    fn is_lost_in_all_slots(&self, id: &WriteId, applied: Timestamp) -> bool {
        let holds_range = |own: Writer| [id.writer.range, ShardRange::ALL].contains(&own.range);
        self.writer.current().is_some_and(holds_range)
            && self.slots.assigned().iter().all(|it| {
                it.coverage.clock.get(&id.writer) <= applied
                    && self.peers.has_passed(&it.coverage.watermark, id)
            })
    }

    /// True if a request can stop waiting for this dependency. If `writer` is set, the dependency
    /// is one write. Otherwise it is met once the replica's watermark reaches `timestamp`.
    pub(super) fn is_met(&self, scope: RequestScope, (writer, timestamp): &AwaitedWrite) -> bool {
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
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::membership::cluster::ClusterState;
    use crate::core::replica::Replica;
    use crate::core::replica::tests::bootstrapped;
    use crate::core::sharding::map::ShardMap;
    use crate::core::sharding::slots::SlotSet;
    use crate::core::testing::{
        CONFIG, batch, heartbeat, member, replica, wall, write_after, write_id, writer,
    };
    use crate::core::write::{Content, Value, Write};

    #[test]
    fn a_client_that_saw_a_key_expire_does_not_see_it_at_a_slower_clock() {
        let own = member(1);
        let generation = writer(1).generation;
        let cluster = ClusterState::new(own, generation, &[], ShardMap::unsharded());
        let replica = Replica::new(own, generation, Arc::new(cluster), CONFIG, 0);
        let mut version = Version::clone(&write_after(1, 5, &[]).version);
        version.content = Content::Expiring(Value::new("1").unwrap(), Timestamp::from_ms(20));

        let fast = Admission {
            now: replica.time_for(&Metadata::default(), wall(30)),
            ..Admission::default()
        };
        assert_eq!(version.value_at(fast.now), None);
        let response = fast.response_metadata(Metadata::default(), Some(&version));
        assert_eq!(
            version.value_at(replica.time_for(&response, wall(10))),
            None
        );
        let empty = Metadata::default();
        assert!(
            version
                .value_at(replica.time_for(&empty, wall(10)))
                .is_some()
        );
    }

    fn put(replica: &mut Replica, metadata: &Metadata, wall_ms: u64) -> (Write, Timestamp) {
        let written = replica.write(Key::placeholder(), Content::Tombstone, metadata, wall_ms);
        written.unwrap()
    }

    /// Returns the metadata of a client that has observed these writes.
    fn observing(writes: &[WriteId]) -> Metadata {
        let deps = write_after(9, 9, writes).version.deps.clone();
        Metadata {
            timestamp: deps.latest(),
            deps,
            read_token: 0,
            ..Metadata::default()
        }
    }

    #[test]
    fn a_write_is_later_than_all_that_its_client_has_seen_whatever_the_wall_clock_shows() {
        let mut replica = replica(1, &[2]);
        let seen = write_id(2, 9_000);
        let (first, before_first) = put(&mut replica, &observing(&[seen]), 10);
        assert!(first.id() > seen && before_first == Timestamp::ZERO);
        assert_eq!(first.version.deps, observing(&[seen]).deps);
        let (second, before_second) = put(&mut replica, &Metadata::default(), 5);
        assert!(second.id() > first.id() && before_second == first.id().timestamp);
    }

    #[test]
    fn a_write_is_above_the_closed_timestamps_even_if_the_wall_clock_is_behind() {
        let mut closer = replica(1, &[2]);
        let mut slow = replica(2, &[1]);
        closer.tick(0, wall(500));
        slow.receive_heartbeat(heartbeat(&closer, 500), 0);
        for replica in [&mut closer, &mut slow] {
            let (write, _) = put(replica, &Metadata::default(), 10);
            assert!(write.id().timestamp > Timestamp::from_ms(500));
        }
    }

    #[test]
    fn only_the_dependencies_that_are_not_applied_are_reported_as_missing() {
        let mut replica = replica(1, &[2]);
        replica.deliver(batch(0, vec![write_after(2, 5, &[])]));
        let unknown_writer = write_id(7, 1);
        let admission = replica.admit(
            RequestScope::Any,
            &observing(&[write_id(2, 5), unknown_writer]),
        );
        let missing = Dependencies::clone(&observing(&[unknown_writer]).deps);
        assert_eq!(admission, Err(AdmitError::Unmet(missing)));
        let is_met = |ms| {
            replica.is_met(
                RequestScope::Any,
                &(Some(writer(2)), Timestamp::from_ms(ms)),
            )
        };
        assert!(is_met(5) && !is_met(6));
    }

    #[test]
    fn a_dependency_in_another_shard_range_is_not_checked_and_passes_through() {
        let replica = replica(1, &[2]);
        let key = Key::placeholder();
        for range in ["0/2", "1/2"] {
            let mut dependency = write_id(2, 5);
            dependency.writer.range = range.parse().unwrap();
            let metadata = observing(&[dependency]);
            let response = replica.admit(RequestScope::Key(&key), &metadata);
            let response =
                response.map(|admission| admission.response_metadata(metadata.clone(), None));
            let is_checked = dependency.writer.range.contains(slot_of(&key));
            assert_eq!(response.ok(), (!is_checked).then(|| metadata.clone()));
            assert!(replica.admit(RequestScope::All, &metadata).is_err());
        }
    }

    #[test]
    fn a_request_waits_until_the_watermark_reaches_its_base() {
        let mut replica = bootstrapped(1, &[]);
        let mut metadata = Metadata::default();
        Arc::make_mut(&mut metadata.deps).base = Timestamp::from_ms(50);
        for (now, is_met) in [(49, false), (50, true)] {
            replica.tick(now, wall(now));
            assert_eq!(replica.admit(RequestScope::Any, &metadata).is_ok(), is_met);
            assert_eq!(
                replica.is_met(RequestScope::Any, &(None, metadata.deps.base)),
                is_met
            );
        }
    }

    #[test]
    fn a_lost_dependency_is_reported_once_and_is_not_passed_on_by_a_write() {
        let mut replica = bootstrapped(1, &[]);
        let lost = write_id(2, 30);
        let metadata = observing(&[lost]);
        replica.tick(20, wall(20));
        assert!(replica.admit(RequestScope::Any, &metadata).is_err());
        replica.tick(40, wall(40));
        let admission = replica.admit(RequestScope::Any, &metadata).unwrap();
        assert_eq!(
            admission.lost[&lost.writer],
            (Timestamp::ZERO, lost.timestamp)
        );
        assert!(
            admission
                .without_losses(metadata.clone())
                .deps
                .clock
                .is_empty()
        );
        let response = admission.response_metadata(metadata, None);
        assert!(
            !replica
                .admit(RequestScope::Any, &response)
                .unwrap()
                .has_losses()
        );
    }

    /// Makes both replicas tick at `ms` and exchange heartbeats. The first round raises the
    /// watermark of `replica`. The second raises its GC horizon, unless `peer` lacks a write.
    fn exchange_progress(replica: &mut Replica, peer: &mut Replica, ms: u64) {
        peer.tick(ms, wall(ms));
        replica.receive_heartbeat(heartbeat(peer, ms), ms);
        replica.tick(ms, wall(ms));
        peer.receive_heartbeat(heartbeat(replica, ms), ms);
    }

    /// Returns two replicas that got their first watermarks at 10 ms.
    fn started_pair() -> (Replica, Replica) {
        let mut replica = bootstrapped(1, &[2]);
        let mut peer = bootstrapped(2, &[1]);
        for _ in 0..2 {
            exchange_progress(&mut replica, &mut peer, 10);
        }
        (replica, peer)
    }

    #[test]
    fn a_write_is_not_lost_before_all_owners_have_the_writes_that_precede_it() {
        let (mut replica, mut behind) = started_pair();
        let survivor = write_after(3, 20, &[]);
        let sent = observing(&[write_id(3, 30)]);
        replica.deliver(batch(0, vec![survivor]));
        for _ in 0..3 {
            exchange_progress(&mut replica, &mut behind, 40);
            assert!(replica.admit(RequestScope::Any, &sent).is_err());
        }
        let repaired = replica.range_states().iter().next().unwrap();
        behind.slots.assigned_mut().merge(repaired);
        exchange_progress(&mut replica, &mut behind, 40);
        let admission = replica.admit(RequestScope::Any, &sent).unwrap();
        assert!(admission.has_losses());
        let response = admission.response_metadata(sent, None);
        assert!(response.deps.clock.is_empty());
    }

    #[test]
    fn a_write_that_survives_in_other_slots_is_not_lost_before_all_owners_have_it() {
        let (mut replica, mut behind) = started_pair();
        let id = write_id(3, 30);
        let key = Key::placeholder();
        // A repair had reached all other slots when its source died.
        let mut copied = replica.range_states().iter().next().unwrap().clone();
        let unreached = SlotSet::between(slot_of(&key), slot_of(&key));
        copied.slots = copied.slots.difference(&unreached);
        copied.coverage.clock.raise(id.writer, id.timestamp);
        replica.slots.assigned_mut().merge(&copied);
        let scope = RequestScope::Key(&key);
        let sent = observing(&[id]);
        for _ in 0..3 {
            exchange_progress(&mut replica, &mut behind, 40);
            assert!(replica.admit(scope, &sent).is_err());
            assert!(!replica.is_met(scope, &(Some(id.writer), id.timestamp)));
        }
        behind.slots.assigned_mut().merge(&copied);
        exchange_progress(&mut replica, &mut behind, 40);
        assert!(replica.admit(scope, &sent).unwrap().has_losses());
    }

    #[test]
    fn a_write_whose_range_reaches_into_another_shard_is_lost_only_at_the_gc_horizon() {
        let nodes = [1, 2, 3, 4];
        let map = ShardMap::initial(nodes.map(member), 2).unwrap();
        let mut cluster = ClusterState::new(member(1), writer(1).generation, &[], map);
        for n in nodes {
            cluster.record_generation(member(n), writer(n).generation);
        }
        let mut replicas = nodes.map(|n| {
            let cluster = Arc::new(cluster.clone());
            let mut replica = Replica::new(member(n), writer(n).generation, cluster, CONFIG, 0);
            assert_eq!(replica.next_repair(CONFIG.bootstrap_ms), None);
            replica.tick(10, wall(10));
            replica
        });
        let before_reshard = write_id(9, 30);
        let mut in_own_range = write_id(9, 30);
        in_own_range.writer.range = replicas[0].writer().unwrap().range;
        // The second round raises the watermarks to 40 ms, and the third the GC horizons.
        for expected in [[false, false], [true, false], [true, true]] {
            let heartbeats = replicas.each_ref().map(|it| heartbeat(it, 40));
            for replica in &mut replicas {
                let own = replica.identity().member;
                for heartbeat in heartbeats.iter().filter(|it| it.from.member != own) {
                    replica.receive_heartbeat(heartbeat.clone(), 40);
                }
                replica.tick(40, wall(40));
            }
            let is_lost = |id| {
                let admission = replicas[0].admit(RequestScope::Any, &observing(&[id]));
                admission.is_ok_and(|it| it.has_losses())
            };
            assert_eq!([in_own_range, before_reshard].map(is_lost), expected);
        }
    }

    #[test]
    fn a_timestamp_that_the_replica_has_reached_is_not_skewed() {
        let mut replica = replica(1, &[2]);
        let metadata = observing(&[write_id(2, 900)]);
        assert_eq!(replica.skew_ms(&metadata, 100), 800);
        replica.deliver(batch(0, vec![write_after(2, 900, &[])]));
        assert_eq!(replica.skew_ms(&metadata, 100), 0);
    }

    #[test]
    fn a_renewed_replica_keeps_its_writes_and_continues_as_a_new_writer() {
        let mut replica = replica(1, &[]);
        let (old, _) = put(&mut replica, &Metadata::default(), 50);
        replica.renew(writer(1).generation.successor(0, 0));
        assert!(
            replica
                .admit(RequestScope::Any, &observing(&[old.id()]))
                .is_ok()
        );
        let (new, previous) = put(&mut replica, &Metadata::default(), 5);
        assert!(new.id().writer != old.id().writer && new.id().timestamp > old.id().timestamp);
        assert_eq!(previous, Timestamp::ZERO);
    }
}

//! Takes admitted writes to their write IDs, and passes the writes of peers on to the store.
//!
//! A plain PUT gets its ID at once, and so does a DEL of the Redis port. Every other write depends
//! on its key's state, so the store checks it first (ADR 8). The check is repeated if the key has
//! changed meanwhile, and that of a patch also if the node has another writer or level by then.
//!
//! Invariant: at the moment when the store applies a checked write, a new check would lead to the
//! same write, apart from what other replicas' patches have added. This holds because all writes
//! reach the store through this module, which records them in the open checks.

use std::sync::Arc;

use super::checks::{Interference, OpenChecks};
use super::effect::{Commit, Effects, GateEffect, PendingWrite, WriteCheck};
use super::node_state::NodeState;
use super::patch_queues::PatchQueues;
use super::request::{ClientOutcome, ReplyChannel};
use super::room::{RoomReport, SpaceReservations};
use crate::core::accounting::databases::is_redis_key;
use crate::core::accounting::weights::put_weight_max;
use crate::core::clock::wall_time::WallTime;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Member, WriteId};
use crate::core::metadata::{GroupRole, Metadata};
use crate::core::replica::RequestScope;
use crate::core::request::{Change, ClientRefusal, ClientWrite, KeyOutcome, KeyResult};
use crate::core::roles::KeyRoles;
use crate::core::store::{RepairPage, WritePlan};
use crate::core::wire::Level;
use crate::core::write::plan::PatchPlan;
use crate::core::write::{Content, PushedWrite, Write};

/// The most patches that wait for their turn. Further ones are refused.
const WAITING_MAX: usize = 16_384;

/// The writes between their admission and their write ID.
#[derive(Debug)]
pub(super) struct WritePipeline<C> {
    checks: OpenChecks,
    patch_queues: PatchQueues<Box<PendingWrite<C>>>,
    room: SpaceReservations,
    max_drift_ms: u64,
}

/// The surroundings of one event's work.
pub(super) struct WriteContext<'a, 'n, C> {
    pub(super) node: &'a mut NodeState<'n>,
    pub(super) effects: &'a mut Effects<C>,
    pub(super) wall: WallTime,
}

impl<C> WriteContext<'_, '_, C> {
    fn request_checkpoint(&mut self) {
        if self.node.replica.mark_written() {
            self.effects.push(GateEffect::RequestCheckpoint);
        }
    }
}

impl<C: ReplyChannel> WritePipeline<C> {
    pub(super) fn new(max_drift_ms: u64, roles: KeyRoles) -> Self {
        Self {
            checks: OpenChecks::default(),
            patch_queues: PatchQueues::default(),
            room: SpaceReservations::new(roles),
            max_drift_ms,
        }
    }

    /// Makes an admitted write, begins its check, or queues it behind the patches of its key.
    pub(super) fn start(
        &mut self,
        pending: PendingWrite<C>,
        context: &mut WriteContext<'_, '_, C>,
    ) {
        if pending.write.needs_strings() {
            let level = if pending.write.needs_shares() {
                Level::Shares
            } else {
                Level::Strings
            };
            context.node.replica.adopt_level(level);
        }
        if pending.metadata.role != GroupRole::Trial
            && !self.needs_check(&pending.write, context.node)
        {
            return self.commit(pending, &mut WritePlan::default(), context);
        }
        if !takes_turns(&pending.write) {
            return self.check_next(Some(Box::new(pending)), context);
        }
        if self.patch_queues.waiting() >= WAITING_MAX {
            return context
                .effects
                .refuse(pending.reply, ClientRefusal::Overloaded);
        }
        let level = if pending.write.options.needs_incarnations() {
            Level::Incarnations
        } else {
            Level::Mergeable
        };
        if let Err(blockers) = context.node.replica.raise_level_for_write(level) {
            let blockers = blockers.into_iter().map(Member::address).collect();
            return context
                .effects
                .refuse(pending.reply, ClientRefusal::LevelBlocked(blockers));
        }
        let key = pending.write.key.clone();
        let first = self.patch_queues.join(&key, Box::new(pending));
        self.check_next(first, context);
    }

    fn needs_check(&self, write: &ClientWrite, node: &NodeState<'_>) -> bool {
        // A flush sends many such DELETEs, and the store can tell their outcomes as it applies them.
        if write.is_forced_delete() && is_redis_key(&write.key) {
            return !node.replica.has_tombstone_room();
        }
        write.needs_check()
            // Without room, only a check can tell whether a PUT fits in place of the key's value.
            || self.room.is_exhausted(&write.key)
            // A cache entry depends on the version that it replaces.
            || self.room.roles().is_cache_entry(&write.key) && node.replica.level() >= Level::Strings
    }

    /// Makes or answers a checked write, or repeats its check if that is outdated.
    pub(super) fn finish_check(
        &mut self,
        check: WriteCheck<C>,
        verdict: Result<WritePlan, KeyResult>,
        context: &mut WriteContext<'_, '_, C>,
    ) {
        let interference = self.checks.end(&check.pending.write.key, check.stamp);
        let is_valid = verdict
            .as_ref()
            .is_ok_and(|plan| is_still_valid(&check, plan, interference, context));
        let pending = check.pending;
        let next = match (verdict, readmission_refusal(&pending, context.node)) {
            _ if pending.reply.channel.is_closed() => self.end_turn(&pending.write),
            (_, Some(refusal)) => {
                let next = self.end_turn(&pending.write);
                context.effects.refuse(pending.reply, refusal);
                next
            }
            // The result was true at the time of the check, and nothing builds on it.
            (Err(result), None) => {
                let next = self.end_turn(&pending.write);
                context
                    .effects
                    .push(GateEffect::Respond(pending.reply, result.into()));
                next
            }
            (Ok(_), None) if !is_valid => Some(pending),
            (Ok(plan), None) => self.commit_with_followers(pending, plan, check.followers, context),
        };
        self.check_next(next, context);
    }

    /// Deletes those of `keys` that the node owns, by writes without dependencies.
    ///
    /// Each tombstone is that of an expiry. The tombstones of clients' DELETEs, which stay for a
    /// member that is away, therefore never have to make way for it.
    pub(super) fn evict(&mut self, keys: Vec<Key>, context: &mut WriteContext<'_, '_, C>) {
        let replica = &mut *context.node.replica;
        let metadata = Metadata::default();
        let wall_ms = replica.timestamp_ms(context.wall.ms, Timestamp::ZERO);
        let mut evictions = Vec::new();
        for key in keys {
            let tombstone = |id: WriteId| Content::Expired(id.timestamp);
            if replica.admit(RequestScope::Key(&key), &metadata).is_ok()
                && let Some((write, previous_timestamp)) =
                    replica.write_with(key, tombstone, &metadata, wall_ms)
            {
                self.checks.record(std::slice::from_ref(&write));
                evictions.push(PushedWrite::alone(write, previous_timestamp));
            }
        }
        context.effects.push(GateEffect::Evicted(evictions));
        context.request_checkpoint();
    }

    /// Passes the writes of peers on to the store.
    pub(super) fn apply_writes(&mut self, writes: Vec<Write>, effects: &mut Effects<C>) {
        if !writes.is_empty() {
            self.checks.record(&writes);
            effects.push(GateEffect::ApplyWrites(writes));
        }
    }

    /// Passes a page of a repair on to the store.
    pub(super) fn apply_page(&mut self, page: RepairPage, effects: &mut Effects<C>) {
        self.checks.record_page();
        effects.push(GateEffect::ApplyPage(page));
    }

    pub(super) fn update_room(&mut self, report: RoomReport) {
        self.room.update(report);
    }

    pub(super) fn room(&self) -> &SpaceReservations {
        &self.room
    }

    /// Returns the number of patches whose turn has not begun.
    pub(super) fn waiting(&self) -> usize {
        self.patch_queues.waiting()
    }

    /// Has the store check `next`. Passes its turn on while the node has no writer.
    fn check_next(
        &mut self,
        mut next: Option<Box<PendingWrite<C>>>,
        context: &mut WriteContext<'_, '_, C>,
    ) {
        let replica = &*context.node.replica;
        while let Some(mut pending) = next {
            if let Some(patch_context) = replica.patch_context(context.node.now) {
                pending.reply.admitted.now = replica.time_for(&pending.metadata, context.wall);
                let key = &pending.write.key;
                return context.effects.push(GateEffect::Check(WriteCheck {
                    context: patch_context,
                    stamp: self.checks.begin(key),
                    followers: self.patch_queues.followers(key),
                    pending,
                }));
            }
            next = self.end_turn(&pending.write);
            context.effects.refuse(pending.reply, ClientRefusal::Moved);
        }
    }

    /// Ends the turn of `write`, if it has one. Returns the patch whose turn begins.
    fn end_turn(&mut self, write: &ClientWrite) -> Option<Box<PendingWrite<C>>> {
        takes_turns(write).then(|| self.patch_queues.pass(&write.key))?
    }

    /// Makes a checked write, and then as many of its `followers` as its plan serves. Returns the
    /// patch whose turn is next.
    fn commit_with_followers(
        &mut self,
        mut pending: Box<PendingWrite<C>>,
        mut plan: WritePlan,
        mut followers: usize,
        context: &mut WriteContext<'_, '_, C>,
    ) -> Option<Box<PendingWrite<C>>> {
        let options = pending.write.options;
        loop {
            let next = self.end_turn(&pending.write);
            self.commit(*pending, &mut plan, context);
            pending = next?;
            let now = context
                .node
                .replica
                .time_for(&pending.metadata, context.wall);
            let write = &pending.write;
            let patch = write.change.as_patch();
            if followers == 0
                || write.options != options
                || options.expire.is_some()
                || write.if_unchanged.is_some()
                || !patch.is_some_and(|it| plan.patch.also_serves(it, now))
                || pending.reply.channel.is_closed()
                || readmission_refusal(&pending, context.node).is_some()
            {
                return Some(pending);
            }
            pending.reply.admitted.now = now;
            followers -= 1;
        }
    }

    /// Returns the refusal for a write that may add `bytes`, unless the store has room for it.
    fn room_refusal(
        &mut self,
        key: &Key,
        role: GroupRole,
        bytes: u64,
        plan: &WritePlan,
    ) -> Option<ClientRefusal> {
        let in_all = bytes.saturating_add(plan.room_afterwards.unwrap_or(0));
        if plan.fits_in_place || role.may_use_reserve() && self.room.fits_in_group(key, in_all) {
            None
        } else if plan.room_afterwards.is_some() {
            self.room.refusal_of_all(in_all)
        } else if plan.may_use_reserve {
            self.room
                .admit_touch(if role == GroupRole::Trial { 0 } else { bytes })
        } else {
            self.room.refusal(key, bytes)
        }
    }

    /// Assigns a write ID to a client's write, and advances `plan` past that write.
    fn commit(
        &mut self,
        pending: PendingWrite<C>,
        plan: &mut WritePlan,
        context: &mut WriteContext<'_, '_, C>,
    ) {
        let PendingWrite {
            mut write,
            metadata,
            reply,
        } = pending;
        let wall = context.wall;
        let ahead_ms = context.node.replica.skew_ms(&metadata, wall.ms);
        if ahead_ms > self.max_drift_ms {
            return context
                .effects
                .refuse(reply, ClientRefusal::ClockSkew { ahead_ms });
        }
        let mut deadline = write.ttl_ms.map(|ttl_ms| {
            let now = context.node.replica.time_for(&metadata, wall);
            Timestamp::from_ms(now.ms().saturating_add(ttl_ms))
        });
        if let Some(change) = plan.chosen.take() {
            write.change = change;
            deadline = plan.patch.deadline;
        }
        let reserved_bytes = room_for(&write, &metadata, plan, context.node);
        let is_in_span = metadata.is_in_span && metadata.role == GroupRole::InSpan;
        let refusal = self
            .room_refusal(&write.key, metadata.role, reserved_bytes, plan)
            .filter(|_| !(is_in_span && context.node.replica.use_span_credit(reserved_bytes)));
        if let Some(refusal) =
            refusal.or_else(|| claim_disk_for_copy(&plan.patch, metadata.role, context.node))
        {
            return context.effects.refuse(reply, refusal);
        }
        if metadata.role == GroupRole::Trial {
            return context.effects.push(GateEffect::Respond(
                reply,
                trial_outcome(reserved_bytes, plan),
            ));
        }
        let replica = &mut *context.node.replica;
        let with_causes = with_causes_of(&plan.patch, &metadata);
        let patch = write.change.as_patch().cloned();
        let content_for = |id| match (write.change, deadline) {
            (Change::Put(value), None) => Content::Value(value),
            (Change::Put(value), Some(deadline)) => Content::Expiring(value, deadline),
            (Change::Delete, _) => Content::Tombstone,
            (
                Change::Patch(_)
                | Change::Touch
                | Change::Save(_)
                | Change::Edit(_)
                | Change::Copy(_),
                _,
            ) => Content::Patch(plan.patch.changes(patch.as_deref(), id)),
        };
        let observed = with_causes.as_ref().unwrap_or(&metadata);
        let wall_ms = replica.timestamp_ms(wall.ms, reply.now());
        let written = replica.write_with(write.key, content_for, observed, wall_ms);
        if let Some(patch) = patch.as_ref().filter(|_| written.is_some()) {
            plan.patch.advance(patch);
        }
        let Some((write, previous_timestamp)) = written else {
            return context.effects.refuse(reply, ClientRefusal::Moved);
        };
        if metadata.is_in_span && patch.is_some() && reserved_bytes == 0 {
            replica.credit_span(write.weight());
        }
        self.checks.record(std::slice::from_ref(&write));
        context.effects.push(GateEffect::Commit(Commit {
            pushed: PushedWrite::alone(write, previous_timestamp),
            outcome: plan.outcome.take(),
            reserved_bytes,
            reply,
            sent: metadata,
            patch,
        }));
        self.room.reserve(reserved_bytes);
        context.request_checkpoint();
    }
}

fn trial_outcome(reserved_bytes: u64, plan: &WritePlan) -> ClientOutcome {
    let added = if plan.fits_in_place {
        0
    } else {
        reserved_bytes.saturating_add(plan.room_afterwards.unwrap_or(0))
    };
    ClientOutcome::Key(
        KeyOutcome::Edited(added.try_into().unwrap_or(u32::MAX)),
        None,
    )
}

/// True if a new check would lead to the same write as `plan`.
fn is_still_valid<C>(
    check: &WriteCheck<C>,
    plan: &WritePlan,
    interference: Interference,
    context: &WriteContext<'_, '_, C>,
) -> bool {
    let PendingWrite {
        write,
        metadata,
        reply,
    } = &*check.pending;
    let replica = &*context.node.replica;
    let has_same_key = match interference {
        Interference::None => true,
        // A write with the turn has met only the patches of other replicas, and merges with them.
        Interference::Patch => {
            takes_turns(write)
                && write.if_unchanged.is_none()
                && plan.chosen != Some(Change::Delete)
        }
        Interference::Version => false,
    };
    // Only a patch builds on the level, and on the totals of the node's writer.
    let has_same_context = !takes_turns(write)
        || replica
            .patch_context(context.node.now)
            .is_some_and(|it| it.continues(check.context));
    // After a correction of the clock, the deadline would count from a time later than the write.
    has_same_key
        && has_same_context
        && reply.admitted.now <= replica.time_for(metadata, context.wall)
}

/// Returns the most that a write adds to the store. Removing what exists needs no room. Neither
/// does a forced DELETE while the budget for tombstones lasts, so a full store takes revocations.
fn room_for(write: &ClientWrite, metadata: &Metadata, plan: &WritePlan, node: &NodeState) -> u64 {
    let entries = metadata.deps.clock.len() + plan.patch.causes.len();
    let bytes = match &write.change {
        Change::Put(value) => put_weight_max(&write.key, value, entries),
        Change::Delete if node.replica.has_tombstone_room() => 0,
        _ if plan.added_bytes == 0 => 0,
        _ => plan.added_bytes + entries * Write::DEPENDENCY_WEIGHT,
    };
    bytes as u64
}

/// Claims room on the disk for the value that a touch logs. Returns the refusal if there is none.
fn claim_disk_for_copy(
    plan: &PatchPlan,
    role: GroupRole,
    node: &mut NodeState<'_>,
) -> Option<ClientRefusal> {
    let copy = plan
        .ttl_overrides
        .iter()
        .find_map(|(_, copy)| copy.as_ref())?;
    let sizes = std::iter::once(copy.size());
    let has_room = node.replica.claim_room(sizes, role);
    (!has_room).then_some(ClientRefusal::StoreFull)
}

/// Returns `metadata` with the writes and the time that a patch must follow, if it lacks any.
fn with_causes_of(plan: &PatchPlan, metadata: &Metadata) -> Option<Metadata> {
    if plan.causes.is_empty() && plan.after <= metadata.timestamp && plan.base <= metadata.deps.base
    {
        return None;
    }
    let mut extended = metadata.clone();
    extended.timestamp = extended.timestamp.max(plan.after).max(plan.base);
    extended.raise_base(plan.base);
    for cause in &plan.causes {
        (Arc::make_mut(&mut extended.deps).clock).raise(cause.writer, cause.timestamp);
    }
    Some(extended)
}

/// True if a write waits for the earlier patches of its key. Any other is checked at once.
fn takes_turns(write: &ClientWrite) -> bool {
    write.change.writes_cells()
}

/// Returns a refusal if the node or its shard map has changed since the write was admitted.
fn readmission_refusal<C>(
    pending: &PendingWrite<C>,
    node: &NodeState<'_>,
) -> Option<ClientRefusal> {
    let scope = RequestScope::Key(&pending.write.key);
    let admit = || node.replica.admit(scope, &pending.metadata);
    node.status_refusal()
        .or_else(|| admit().err().map(ClientRefusal::from))
}

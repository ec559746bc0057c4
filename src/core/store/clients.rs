//! The store's part in a request for one key: the read, the check of a write, and the write.

use std::borrow::Cow;
use std::sync::Arc;

use super::ApplyOutcome;
use super::keyspace::Keyspace;
use super::layout::activity::cache_locks::CACHE_LOCK_BYTES_MAX;
use super::layout::contents::Contents;
use super::layout::patched_key::PatchedKey;
use super::layout::table::{KeyHash, Row};
use super::repair::conflicts::is_cache_entry;
use crate::core::accounting::weights;
use crate::core::crdt::{
    CheckedAddition, Detail, KeyCells, KeyView, PatchContext, PatchQuery, Planner, Save, SaveKind,
};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::metadata::token_at;
use crate::core::request::{
    Addition, Change, ClientRefusal, ClientWrite, CopyStep, Edit, KeyOutcome, KeyResult, RedisType,
};
use crate::core::write::patch::{Patch, PatchError, WHOLE_BYTES_MAX};
use crate::core::write::plan::PatchPlan;
use crate::core::write::{Value, Version, Write};

/// The facts about a key on which a checked write builds.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct WritePlan {
    /// The incarnation, the deadline and the total that a patch continues.
    pub patch: PatchPlan,
    /// The outcome of a patch or a DELETE. The check decides it, as it decides whether the
    /// `ttl` applies: another replica's patch may arrive before the write.
    pub outcome: Option<KeyOutcome>,
    /// The most bytes that a patch or a DELETE adds to the store. Zero if it only removes what
    /// exists.
    pub added_bytes: usize,
    /// True if the key does not grow, apart from its dependencies. A full store takes such a write.
    pub fits_in_place: bool,
    /// True if no value grows, as in a touch. A full store takes such a write from its reserve.
    pub may_use_reserve: bool,
    /// At the start of a copy, the bytes by which the following writes enlarge the key.
    pub room_afterwards: Option<u64>,
    /// The change that an edit or a copy becomes, or the PUT that a save becomes. A PUT has the
    /// deadline of `patch`.
    pub chosen: Option<Change>,
}

/// Answers a GET at the time `now`.
pub(super) fn read_key(
    contents: &Contents,
    key: &Key,
    now: Timestamp,
) -> Result<KeyResult, ClientRefusal> {
    let state = contents.read_value(key, now).map(Arc::new);
    let outcome = match &state {
        Some(state) if contents.is_summary(key, state, now) => {
            return Err(ClientRefusal::ValuesTooLarge(WHOLE_BYTES_MAX));
        }
        Some(state) if state.value_at(now).is_some() => KeyOutcome::Found,
        _ => KeyOutcome::Absent,
    };
    Ok(KeyResult { outcome, state })
}

/// Checks a write against the state of its key at `now`.
///
/// # Errors
/// The result for the client, if the write must not be made.
pub(super) fn check_write(
    contents: &Contents,
    write: &ClientWrite,
    context: PatchContext,
    now: Timestamp,
) -> Result<WritePlan, KeyResult> {
    let key = &write.key;
    let failure = |outcome, detail| KeyResult {
        outcome,
        state: contents.read(key, now, detail).map(Arc::new),
    };
    let token = || token_at(key, contents.read(key, now, Detail::Outline).as_ref(), now);
    if write
        .if_unchanged
        .is_some_and(|expected| expected != token())
    {
        // Only HTTP shows the value, whose merge may take long.
        let detail = Detail::with_values(!write.needs_strings());
        return Err(failure(KeyOutcome::Conflict, detail));
    }
    update_cache_locks(contents, write, now);
    let options = write.options;
    let exists = || contents.has_value(key, now);
    let patch = write.change.as_patch().map(Arc::as_ref);
    let query = PatchQuery {
        patch,
        ttl_ms: write.ttl_ms,
        options,
        now,
        context,
    };
    match &write.change {
        Change::Put(value) => Ok(plan_put(contents, key, value, context)),
        Change::Save(_) | Change::Edit(_) if options.if_exists && !exists() => {
            Err(failure(KeyOutcome::Absent, Detail::Outline))
        }
        Change::Save(value) => Ok(plan_save(contents, key, value, query)),
        Change::Edit(edit) => {
            // The edit may end one of several incarnations, which a touch behind it would not extend.
            let with_one_incarnation = |plan: WritePlan| match plan.patch.ttl_overrides.len() {
                2.. if options.expire.is_some() => {
                    Err(failure(KeyOutcome::Conflict, Detail::Outline))
                }
                _ => Ok(plan),
            };
            if let Edit::Add(addition) = &**edit {
                let plan = plan_addition(contents, key, addition, query);
                let plan = plan.map_err(|it| failure(KeyOutcome::Rejected(it), Detail::Outline))?;
                return with_one_incarnation(plan);
            }
            let view = contents.view_of(key, contents.cells_or_none(key), now);
            let resolved = KeyView::resolve(view.as_ref(), key, edit, now);
            let resolved = resolved.map_err(|it| failure(it, Detail::Outline))?;
            let mut chosen = if resolved.leaves_empty_version {
                ClientWrite::delete(key.clone())
            } else {
                resolved.patch
            };
            chosen.options.expire = chosen.options.expire.or(options.expire);
            let plan = with_one_incarnation(check_write(contents, &chosen, context, now)?)?;
            Ok(WritePlan {
                outcome: Some(KeyOutcome::Edited(resolved.count)),
                // A move frees as much as it adds, and a stream's mark is smaller than an entry.
                fits_in_place: plan.fits_in_place
                    || edit.needs_no_room() && chosen.change.patches_elements(),
                chosen: Some(chosen.change),
                ..plan
            })
        }
        Change::Copy(step) => plan_copy(contents, key, step, query),
        Change::Delete if options.force => Ok(plan_forced_delete(contents, key, now)),
        Change::Delete if exists() => Ok(WritePlan {
            outcome: Some(KeyOutcome::Deleted),
            ..WritePlan::default()
        }),
        Change::Delete => Err(failure(KeyOutcome::Absent, Detail::Outline)),
        Change::Patch(_) | Change::Touch => {
            let cells = contents.cells_or_none(key);
            let is_absent = cells.live_until() <= now;
            if is_absent && (options.if_exists || patch.is_none()) {
                return Err(failure(KeyOutcome::Absent, Detail::Outline));
            }
            let rejection = |error| failure(KeyOutcome::Rejected(error), Detail::Outline);
            contents
                .meter
                .count_keys(patch.map_or(1, Patch::cell_count));
            let planner = Planner::new(key, &cells, query);
            let plan = planner.plan().map_err(rejection)?;
            let is_created = is_absent && patch.is_some_and(|it| !it.only_removes());
            Ok(plan_cells(&planner, plan, is_created))
        }
    }
}

/// Records a write whose condition holds, if it begins or ends a [cache lock](super::layout::activity::cache_locks).
fn update_cache_locks(contents: &Contents, write: &ClientWrite, now: Timestamp) {
    let Some(recent_use) = &contents.recent_use else {
        return;
    };
    let key = &write.key;
    let mut cache_locks = recent_use.cache_locks.borrow_mut();
    if matches!(write.change, Change::Delete) {
        cache_locks.remove(KeyHash::of(key).short());
    } else if write.if_unchanged.is_some()
        && is_cache_entry(key, &contents.ledger.evictable)
        && write.weight() as u64 <= CACHE_LOCK_BYTES_MAX
        && !contents.has_value(key, now)
    {
        cache_locks.insert(key);
    }
}

fn plan_cells(planner: &Planner, plan: (PatchPlan, usize), is_created: bool) -> WritePlan {
    let (patch, added_bytes) = plan;
    WritePlan {
        fits_in_place: planner.fits_in_place(&patch),
        may_use_reserve: planner.keeps_size(&patch),
        patch,
        added_bytes,
        outcome: Some(KeyOutcome::Patched { is_created }),
        room_afterwards: None,
        chosen: None,
    }
}

fn plan_addition(
    contents: &Contents,
    key: &Key,
    addition: &Addition,
    mut query: PatchQuery,
) -> Result<WritePlan, PatchError> {
    let cells = contents.cells_or_none(key);
    let view = contents.view_of(key, Cow::Borrowed(&cells), query.now);
    let checked = CheckedAddition::of(addition, view.as_ref(), &cells, query.now)?;
    // A hash may be a session, of which no part must outlast a concurrent logout.
    query.options.if_exists = view.is_some() && addition.kind == RedisType::Hash;
    contents.meter.count_keys(1);
    let planner = Planner::new(key, &cells, query);
    Ok(WritePlan {
        outcome: Some(KeyOutcome::Added(checked.result)),
        ..plan_cells(&planner, planner.plan_addition(checked), false)
    })
}

fn plan_save(contents: &Contents, key: &Key, value: &Value, query: PatchQuery) -> WritePlan {
    let cells = contents.cells_or_none(key);
    let planner = Planner::new(key, &cells, query);
    let deadline = planner.deadline();
    let value = value.with_box(deadline.is_some());
    let is_live_session = || {
        query.context.has_shares
            && contents.sessions.contains(key)
            && query.now < cells.live_until()
    };
    // In a cache, a SET of the old bytes must not lose against a concurrent change.
    let kind = if contents.ledger.evictable.contains(key) && !is_live_session() {
        SaveKind::Put
    } else {
        Save::over(&cells, query.now).kind(&value, deadline)
    };
    match kind {
        SaveKind::Touch => plan_cells(&planner, planner.plan_touch(), false),
        SaveKind::Cell => plan_cells(
            &planner,
            planner.plan_string(value),
            cells.live_until() <= query.now,
        ),
        SaveKind::Put => {
            let mut plan = plan_put(contents, key, &value, query.context);
            plan.patch.deadline = deadline;
            plan.chosen = Some(Change::Put(value));
            plan
        }
    }
}

fn plan_copy(
    contents: &Contents,
    key: &Key,
    step: &CopyStep,
    query: PatchQuery,
) -> Result<WritePlan, KeyResult> {
    match step {
        CopyStep::Begin { value, total_bytes } => {
            let mut plan = plan_put(contents, key, value, query.context);
            plan.patch.deadline = Planner::new(key, &KeyCells::default(), query).deadline();
            plan.chosen = Some(Change::Put(value.clone()));
            plan.fits_in_place = false;
            // A cache counts as free room, but must keep the source beside its copy.
            plan.room_afterwards = Some(if contents.ledger.evictable.contains(key) {
                total_bytes.saturating_mul(2)
            } else {
                total_bytes.saturating_sub(contents.bytes_of(key))
            });
            Ok(plan)
        }
        CopyStep::Clear { total_bytes } => {
            let is_at_risk =
                contents.has_value(key, query.now) && !contents.ledger.evictable.contains(key);
            Ok(WritePlan {
                chosen: Some(Change::Delete),
                room_afterwards: is_at_risk
                    .then(|| total_bytes.saturating_sub(contents.bytes_of(key))),
                ..plan_forced_delete(contents, key, query.now)
            })
        }
        CopyStep::Continue { version, patch } => {
            let current = contents.version_id(key).map(|it| it.timestamp);
            if current != Some(*version) {
                return Err(KeyResult {
                    outcome: if current > Some(*version) {
                        KeyOutcome::Absent
                    } else {
                        KeyOutcome::Conflict
                    },
                    state: contents.read(key, query.now, Detail::Outline).map(Arc::new),
                });
            }
            let mut write = ClientWrite::patch(key.clone(), patch.clone());
            write.options.if_exists = true;
            let mut plan = check_write(contents, &write, query.context, query.now)?;
            plan.chosen = Some(write.change);
            Ok(plan)
        }
    }
}

fn plan_put(contents: &Contents, key: &Key, value: &Value, context: PatchContext) -> WritePlan {
    let old = contents.row(key);
    let mut patch = PatchPlan::default();
    // The other owners can then tell whether the entry was written concurrently with theirs.
    if context.has_strings && is_cache_entry(key, &contents.ledger.evictable) {
        match old.map(Row::id) {
            Some(id) if id.writer == context.writer => {}
            Some(id) if id.timestamp > context.gc_horizon => patch.causes.push(id),
            _ => patch.base = context.gc_horizon,
        }
    }
    contents.meter.count_keys(1);
    let record = old.map_or(0, |old| weights::record(key, old.value()));
    let cells = contents
        .patched(key)
        .map_or(0, |it| it.summary(Timestamp::ZERO).bytes);
    WritePlan {
        fits_in_place: weights::record(key, Some(value)) as u64 <= record as u64 + cells,
        patch,
        ..WritePlan::default()
    }
}

fn plan_forced_delete(contents: &Contents, key: &Key, now: Timestamp) -> WritePlan {
    let is_known = contents.patched(key).is_some() || contents.version(key).is_some();
    WritePlan {
        outcome: Some(if contents.has_value(key, now) {
            KeyOutcome::Deleted
        } else {
            KeyOutcome::DeletedAbsent
        }),
        added_bytes: if is_known {
            0
        } else {
            weights::tombstone_max(key)
        },
        ..WritePlan::default()
    }
}

/// Applies a write that a client has made at this replica. Unless its check has `decided` the
/// outcome, that depends on whether the key had a value at `now`.
pub(super) fn apply_local(
    keyspace: &mut Keyspace,
    write: Write,
    decided: Option<KeyOutcome>,
    now: Timestamp,
) -> KeyResult {
    if write.is_patch() {
        return KeyResult {
            outcome: decided.unwrap_or(KeyOutcome::Patched { is_created: false }),
            state: Some(Arc::new(apply_local_patch(keyspace, write, now))),
        };
    }
    let version = write.version.clone();
    let applied = keyspace.apply(write);
    debug_assert!(
        applied != ApplyOutcome::Superseded,
        "a local write is later than every applied write"
    );
    let was_live =
        matches!(applied, ApplyOutcome::Stored { previous_until } if now < previous_until);
    let outcome = match (version.content.value().is_some(), was_live) {
        (true, true) => KeyOutcome::Replaced,
        (true, false) => KeyOutcome::Created,
        (false, true) => KeyOutcome::Deleted,
        (false, false) => KeyOutcome::DeletedAbsent,
    };
    KeyResult {
        outcome: decided.unwrap_or(outcome),
        state: Some(version),
    }
}

/// Applies a patch that a client has made at this replica. Returns the key's
/// [outline](Detail::Outline) afterwards.
fn apply_local_patch(keyspace: &mut Keyspace, write: Write, now: Timestamp) -> Version {
    let key = write.key.clone();
    let id = write.id();
    keyspace.apply(write);
    let contents = keyspace.contents();
    let patched = contents.patched(&key);
    if let Some(state) = patched.and_then(|it| contents.read_lone_string(it, now)) {
        return state;
    }
    let cells = patched.map_or_else(|| contents.cells_or_none(&key), PatchedKey::cells);
    contents.merged(&key, &cells, id, now, Detail::Outline)
}

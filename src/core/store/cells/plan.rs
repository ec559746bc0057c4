//! Decides whether a key takes a patch, and on which life, deadline and total the patch builds.

use std::borrow::Cow;

use super::KeyCells;
use super::parts::Parts;
use super::read::Lead;
use super::stored::{NameRef, StoredCell};
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Writer;
use crate::core::request::{Expire, WriteOptions};
use crate::core::store::weights;
use crate::core::write::cell::{CellContent, CellName, ValueType};
use crate::core::write::life::{Basis, Life, LifeTag};
use crate::core::write::patch::{KEY_BYTES_MAX, Patch, PatchError};
use crate::core::write::plan::{Fold, PatchPlan, PlannedLife, RunningTotal};
use crate::core::write::{Value, Write};

/// Below level 3, a patch that would grow a key with its tombstones beyond this size is refused. A
/// node of protocol 8 takes no larger page in a repair.
const UNTAGGED_KEY_BYTES_MAX: usize = 2 * KEY_BYTES_MAX;

/// The state of a replica, as far as its patches depend on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PatchContext {
    /// The replica's writer. No other may overwrite its totals.
    pub writer: Writer,
    /// Another replica may have erased the totals that began at or below this timestamp.
    pub totals_ended_upto: Timestamp,
    /// While an owner is silent, a total takes increments for only this many milliseconds.
    pub window_ms: Option<u64>,
    /// All owners have the writes up to this timestamp.
    pub gc_horizon: Timestamp,
    /// True from level 3 on.
    pub has_lives: bool,
}

impl PatchContext {
    /// Returns the context of a writer at level 2 that has had no fault, and has no GC horizon yet.
    pub fn of(writer: Writer) -> Self {
        Self {
            writer,
            totals_ended_upto: Timestamp::ZERO,
            window_ms: None,
            gc_horizon: Timestamp::ZERO,
            has_lives: false,
        }
    }

    /// True if a plan that was made in `earlier` is still right. A later window or horizon only
    /// affects later plans.
    pub fn continues(self, earlier: Self) -> bool {
        let key = |it: Self| (it.writer, it.totals_ended_upto, it.has_lives);
        key(self) == key(earlier)
    }
}

/// A patch or a touch, and the circumstances in which a replica would write it.
#[derive(Debug, Clone, Copy)]
pub struct PatchQuery<'a> {
    /// The client's patch; `None` for a touch alone.
    pub patch: Option<&'a Patch>,
    /// The time to live if the patch creates the key, in milliseconds.
    pub ttl_ms: Option<u64>,
    /// The other options of the request.
    pub options: WriteOptions,
    /// The time of the request.
    pub now: Timestamp,
    /// The state of the replica.
    pub context: PatchContext,
}

impl KeyCells {
    /// Returns the plan, and the most that its write adds to the store or takes on its way there.
    /// If the request requires the key, the key must exist.
    pub(in crate::core::store) fn plan(
        &self,
        query: PatchQuery,
    ) -> Result<(PatchPlan, usize), PatchError> {
        let PatchQuery { now, options, .. } = query;
        let lead = self.lead(now);
        let after = |ms: u64| Timestamp::from_ms(now.ms().saturating_add(ms));
        let mut plan = PatchPlan {
            deadline: match (options.expire, lead) {
                (Some(Expire::After(ms)), _) => Some(after(ms)),
                (Some(Expire::Never), _) => None,
                (None, Some(lead)) => Some(lead.until).filter(|it| *it < Timestamp::MAX),
                (None, None) => query.ttl_ms.map(after),
            },
            ..PatchPlan::default()
        };
        if query.context.has_lives {
            self.plan_life(query, lead, &mut plan);
        }
        let mut room = room_for_leases(&plan);
        if let Some(patch) = query.patch {
            let parts = (self.parts.as_deref())
                .map_or_else(|| Cow::Owned(Parts::over(&self.lives)), Cow::Borrowed);
            if lead.is_some_and(|lead| lead.value_type(&parts) != patch.value_type()) {
                return Err(PatchError::WrongType);
            }
            self.plan_patch(patch, query, &parts, &mut plan)?;
            room += self.room_for(patch, &parts);
        }
        let key = usize::from(room > 0 && self.len() == 0) * weights::KEY_CELLS;
        Ok((plan, room + key))
    }

    /// True if the write of `plan` only replaces cells, each with one that is no larger.
    pub(in crate::core::store) fn fits_in_place(
        &self,
        patch: Option<&Patch>,
        plan: &PatchPlan,
    ) -> bool {
        let replaces = |(name, content): (CellName, CellContent)| {
            self.parts.as_ref().is_some_and(|parts| {
                parts.cells().get((&name).into()).is_some_and(|old| {
                    let needs_template =
                        old.is_member() && !parts.is_small() && old.deadline() != plan.deadline;
                    content.bytes() <= old.content().bytes() && !needs_template
                })
            })
        };
        let mut leases = plan.leases.iter();
        leases.all(|(life, _)| self.lives.lease(*life).is_some())
            && match patch {
                None => true,
                Some(Patch::Increment { .. }) => {
                    plan.repeated_amount.is_some() || plan.total.is_some()
                }
                Some(patch) => patch.parts().all(replaces),
            }
    }

    fn plan_life(&self, query: PatchQuery, lead: Option<Lead>, plan: &mut PatchPlan) {
        let PatchQuery { now, options, .. } = query;
        let leases = self.lives.leases().iter().map(|lease| lease.id);
        let causes = leases.chain(self.lives.version_id());
        // Every write follows the earlier ones of its writer.
        let others = causes.filter(|id| id.writer != query.context.writer);
        plan.causes = (others.filter(|id| id.timestamp > query.context.gc_horizon)).collect();
        let term = self.lives.term();
        if term.live_until() <= now && term.deadline < Timestamp::MAX {
            plan.after = term.deadline;
        }
        let Some(lead) = lead else {
            plan.life = PlannedLife::New;
            return;
        };
        let basis = match (options.if_exists, lead.cell_type) {
            (false, _) => Basis::Nothing,
            (true, None) => Basis::Version,
            (true, Some(_)) => self.basis_among_cells(lead.life, now),
        };
        let life = lead.life;
        plan.life = PlannedLife::Joined(LifeTag { life, basis });
        if options.expire.is_some() {
            plan.leases = self.live_lives(now);
        }
    }

    /// Returns the lives with a live part, in order. That of a live version has its value.
    fn live_lives(&self, now: Timestamp) -> Vec<(Life, Option<Value>)> {
        let version = self.lives.version_life().zip(self.live_version(now));
        let groups = self.groups().iter();
        let groups = groups.filter(|it| now < it.live_until() && !it.key.follows_version);
        let mut lives: Vec<_> = groups.map(|group| (group.key.life, None)).collect();
        lives.retain(|(life, _)| version.is_none_or(|it| it.0 != *life));
        lives.extend(version.map(|(life, value)| (life, Some(value.clone()))));
        lives.dedup_by_key(|(life, _)| *life);
        lives
    }

    /// Returns the basis of an `if-exists` patch that has found no version, but cells of `life`.
    fn basis_among_cells(&self, life: Life, now: Timestamp) -> Basis {
        let found = self.parts.as_ref().and_then(|parts| {
            let is_live = parts.is_live_at(now, &self.lives);
            let mut cells = parts.effective_cells();
            cells.find(|cell| cell.life() == life && is_live(cell))
        });
        found.map_or(Basis::Nothing, |cell| match cell.tag() {
            Some(tag) if tag.basis != Basis::Nothing => tag.basis.clone(),
            _ => Basis::Patch(Box::new(cell.first_id())),
        })
    }

    fn plan_patch(
        &self,
        patch: &Patch,
        query: PatchQuery,
        parts: &Parts,
        plan: &mut PatchPlan,
    ) -> Result<(), PatchError> {
        let now = query.now;
        let is_live = parts.is_live_at(now, &self.lives);
        let (added, freed) = match patch {
            Patch::Increment { amount, id } => {
                let counter = self.sum(parts, now);
                if let Some(id) = id {
                    let repeated = parts.cells().get(NameRef::Increment(id.as_bytes()));
                    plan.repeated_amount =
                        repeated.filter(|it| is_live(it)).map(StoredCell::amount);
                } else {
                    self.plan_total(query, parts, counter, plan);
                }
                if plan.repeated_amount.is_none() {
                    check_range(counter, *amount)?;
                }
                let is_new = plan.repeated_amount.is_none() && plan.total.is_none();
                (usize::from(is_new) * patch.bytes(), 0)
            }
            Patch::Fields(_) | Patch::Members(_) => self.growth(patch, parts, now),
        };
        let is_full = self.visible_bytes(parts, now) + added > KEY_BYTES_MAX + freed
            || !query.context.has_lives
                && self.version_bytes() + parts.bytes() + added > UNTAGGED_KEY_BYTES_MAX + freed;
        if added > freed && is_full {
            return Err(PatchError::KeyFull);
        }
        Ok(())
    }

    /// Chooses the total that an increment without an ID continues, and those that it folds.
    fn plan_total(&self, query: PatchQuery, parts: &Parts, counter: i128, plan: &mut PatchPlan) {
        let PatchQuery { context, now, .. } = query;
        let totals = self.open_totals(query, parts, plan);
        let Some(newest) = totals.first() else {
            return;
        };
        if let (PlannedLife::Joined(tag), Some(own)) = (&mut plan.life, newest.tag()) {
            tag.basis.clone_from(&own.basis);
        }
        let mut latest = (newest.first_id(), newest.amount());
        // No version can come between totals that began at or below the horizon.
        let unstable = totals.partition_point(|it| it.first_id().timestamp > context.gc_horizon);
        if let [later @ .., earliest] = &totals[unstable..]
            && !later.is_empty()
        {
            let amounts = later.iter().map(|total| total.amount());
            let fold = Fold {
                into: earliest.first_id(),
                amount: amounts.fold(earliest.amount(), i128::saturating_add),
                removed: later.iter().map(|total| total.first_id()).collect(),
            };
            if unstable == 0 {
                latest = (fold.into, fold.amount);
            }
            plan.fold = Some(Box::new(fold));
        }
        // A reset that the replica lacks would erase this increment with an older total.
        let window_start = |ms| Timestamp::from_ms(now.ms().saturating_sub(ms));
        let closed_upto = (context.window_ms.map(window_start).unwrap_or_default())
            .max(query.options.waived_upto);
        let (first, amount) = latest;
        if first.timestamp > closed_upto {
            let next_end = self.ends().filter(|end| now < *end).min();
            plan.total = Some(RunningTotal {
                first,
                amount,
                counter,
                valid: now..next_end.unwrap_or(now),
            });
        }
    }

    /// Returns the writer's live totals that the cells of `plan` may replace, the latest first.
    fn open_totals<'a>(
        &self,
        query: PatchQuery,
        parts: &'a Parts,
        plan: &PatchPlan,
    ) -> Vec<&'a StoredCell> {
        let context = query.context;
        let is_live = parts.is_live_at(query.now, &self.lives);
        let is_open = |cell: &&StoredCell| matches!(cell.name(), NameRef::Total(it) if it.timestamp > context.totals_ended_upto);
        let is_bound = |tag: &LifeTag| tag.basis != Basis::Nothing;
        let has_life = |total: &StoredCell| match (&plan.life, total.tag()) {
            (PlannedLife::Untagged, None) => total.deadline() == plan.deadline,
            (PlannedLife::Joined(new), Some(old)) => {
                new.life == old.life && is_bound(new) == is_bound(old)
            }
            _ => false,
        };
        // Totals sort last, and by their first write.
        let totals = parts.cells().iter().rev().take_while(is_open);
        let own = totals.filter(|it| it.id().writer == context.writer && has_life(it));
        let mut own: Vec<_> = own.filter(|it| is_live(it)).collect();
        let tag = own.first().copied().and_then(StoredCell::tag);
        own.retain(|total| total.tag() == tag);
        own
    }

    /// Returns the bytes of the parts that a reader at `now` may see.
    fn visible_bytes(&self, parts: &Parts, now: Timestamp) -> usize {
        let version = self.live_version(now).map_or(0, Value::size);
        let live = parts.groups().iter().filter(|it| now < it.live_until());
        version.saturating_sub(parts.hidden().bytes) + live.map(|it| it.sums.bytes).sum::<usize>()
    }

    /// Returns the visible bytes that a patch of fields or members adds, and those that it frees.
    fn growth(&self, patch: &Patch, parts: &Parts, now: Timestamp) -> (usize, usize) {
        let is_live = parts.is_live_at(now, &self.lives);
        let has_version = self.live_version(now).is_some();
        let mut added = 0;
        let mut freed = 0;
        for (name, content) in patch.parts() {
            if content != CellContent::Removed {
                added += name.bytes() + content.bytes();
            }
            freed += match parts.cells().get((&name).into()) {
                Some(cell) => usize::from(is_live(cell)) * cell.bytes(),
                None if has_version => parts.base().part((&name).into()).map_or(0, |it| it.bytes),
                None => 0,
            };
        }
        (added, freed)
    }

    /// Returns the room for `patch`. That is zero if it only removes fields or members of which
    /// the key has a trace.
    fn room_for(&self, patch: &Patch, parts: &Parts) -> usize {
        let is_known = |(name, _): (CellName, CellContent)| {
            let name = NameRef::from(&name);
            parts.cells().get(name).is_some() || parts.base().part(name).is_some()
        };
        if patch.only_removes() && patch.parts().all(is_known) {
            return 0;
        }
        let cells = patch.cell_count() * (Write::CELL_WEIGHT + weights::CELL_ENTRY);
        let outgrows_packing =
            parts.is_small() && !parts.stays_small(patch.cell_count(), patch.bytes());
        let first = if self.parts.is_none() || outgrows_packing {
            parts.weight()
        } else {
            0
        };
        // The patch may be its writer's first, and add groups, and templates for members and their
        // tombstones.
        let shared = 2 * (weights::CLOCK + weights::CLOCK_ENTRY + weights::GROUP + weights::CELL);
        first + cells + patch.bytes() + shared
    }
}

/// Returns the room for the leases of `plan`. A copy shares the version's value.
fn room_for_leases(plan: &PatchPlan) -> usize {
    let clock = weights::CLOCK + plan.causes.len() * weights::CLOCK_ENTRY;
    plan.leases.len() * (weights::LEASE + clock)
}

impl Lead {
    /// Returns the type of the key's value.
    pub(super) fn value_type(self, parts: &Parts) -> ValueType {
        self.cell_type.unwrap_or(parts.base().value_type)
    }
}

/// Checks that the counter stays within 64 bits. If concurrent increments have taken it beyond
/// them, it may only move back.
fn check_range(before: i128, amount: i64) -> Result<(), PatchError> {
    let after = before.saturating_add(amount.into());
    let is_allowed = i64::try_from(after).is_ok() || after.unsigned_abs() <= before.unsigned_abs();
    is_allowed.then_some(()).ok_or(PatchError::Overflow)
}

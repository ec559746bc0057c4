//! Decides whether a key takes a patch, and on which life, deadline and total the patch builds.

use std::borrow::Cow;

use super::KeyCells;
use super::counter::Counter;
use super::live::LiveParts;
use super::lives::Lives;
use super::parts::Parts;
use super::query::PatchQuery;
use super::read::Lead;
use super::stored::NameRef;
use crate::core::id::timestamp::Timestamp;
use crate::core::request::Expire;
use crate::core::store::weights;
use crate::core::write::cell::{CellContent, CellName};
use crate::core::write::life::{Basis, Life, LifeTag};
use crate::core::write::patch::{KEY_BYTES_MAX, Patch, PatchError};
use crate::core::write::plan::{PatchPlan, PlannedLife};
use crate::core::write::{Value, Write};

/// Below level 3, a patch that would grow a key with its tombstones beyond this size is refused. A
/// node of protocol 8 takes no larger page in a repair.
const UNTAGGED_KEY_BYTES_MAX: usize = 2 * KEY_BYTES_MAX;

/// The check of one patch or touch against its key.
#[derive(Debug, Clone, Copy)]
pub(in crate::core::store) struct Planner<'a> {
    cells: &'a KeyCells,
    lives: &'a Lives,
    query: PatchQuery<'a>,
}

impl<'a> Planner<'a> {
    pub(in crate::core::store) fn new(cells: &'a KeyCells, query: PatchQuery<'a>) -> Self {
        Self {
            cells,
            lives: &cells.lives,
            query,
        }
    }

    /// Returns the plan, and the most that its write adds to the store or takes on its way there.
    /// If the request requires the key, the key must exist.
    pub(in crate::core::store) fn plan(&self) -> Result<(PatchPlan, usize), PatchError> {
        let query = self.query;
        let PatchQuery { now, options, .. } = query;
        let lead = self.cells.lead(now);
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
            self.plan_life(lead, &mut plan);
        }
        let mut room = room_for_leases(&plan);
        if let Some(patch) = query.patch {
            let parts = (self.cells.parts.as_deref())
                .map_or_else(|| Cow::Owned(Parts::over(self.lives)), Cow::Borrowed);
            if lead.is_some_and(|lead| lead.value_type(&parts) != patch.value_type()) {
                return Err(PatchError::WrongType);
            }
            self.plan_patch(patch, LiveParts::at(now, &parts, self.lives), &mut plan)?;
            room += self.room_for(patch, &parts);
        }
        let key = usize::from(room > 0 && self.cells.len() == 0) * weights::KEY_CELLS;
        Ok((plan, room + key))
    }

    /// True if the write of `plan` only replaces cells, each with one that is no larger.
    pub(in crate::core::store) fn fits_in_place(&self, plan: &PatchPlan) -> bool {
        let replaces = |(name, content): (CellName, CellContent)| {
            self.cells.parts.as_ref().is_some_and(|parts| {
                parts.cells().get((&name).into()).is_some_and(|old| {
                    let needs_template =
                        old.is_member() && !parts.is_small() && old.deadline() != plan.deadline;
                    content.bytes() <= old.content().bytes() && !needs_template
                })
            })
        };
        let mut leases = plan.leases.iter();
        leases.all(|(life, _)| self.lives.lease(*life).is_some())
            && match self.query.patch {
                None => true,
                Some(Patch::Increment { .. }) => {
                    plan.repeated_amount.is_some() || plan.total.is_some()
                }
                Some(patch) => patch.parts().all(replaces),
            }
    }

    fn plan_life(&self, lead: Option<Lead>, plan: &mut PatchPlan) {
        let query = self.query;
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
        let version = self.lives.version_life().zip(self.lives.value_at(now));
        let groups = self.cells.groups().iter();
        let groups = groups.filter(|it| now < it.live_until() && !it.key.follows_version);
        let mut lives: Vec<_> = groups.map(|group| (group.key.life, None)).collect();
        lives.retain(|(life, _)| version.is_none_or(|it| it.0 != *life));
        lives.extend(version.map(|(life, value)| (life, Some(value.clone()))));
        lives.dedup_by_key(|(life, _)| *life);
        lives
    }

    /// Returns the basis of an `if-exists` patch that has found no version, but cells of `life`.
    fn basis_among_cells(&self, life: Life, now: Timestamp) -> Basis {
        let live = self.cells.live_parts(now);
        let found = live.and_then(|it| it.cells().find(|cell| cell.life() == life));
        found.map_or(Basis::Nothing, |cell| match cell.tag() {
            Some(tag) if tag.basis != Basis::Nothing => tag.basis.clone(),
            _ => Basis::Patch(Box::new(cell.first_id())),
        })
    }

    fn plan_patch(
        &self,
        patch: &Patch,
        live: LiveParts,
        plan: &mut PatchPlan,
    ) -> Result<(), PatchError> {
        let (added, freed) = match patch {
            Patch::Increment { amount, id } => {
                Counter(live).plan(*amount, id.as_deref(), self.query, plan)?;
                let is_new = plan.repeated_amount.is_none() && plan.total.is_none();
                (usize::from(is_new) * patch.bytes(), 0)
            }
            Patch::Fields(_) | Patch::Members(_) => growth(patch, live),
        };
        let is_full = live.bytes() + added > KEY_BYTES_MAX + freed
            || !self.query.context.has_lives
                && self.cells.merge_bytes() + added > UNTAGGED_KEY_BYTES_MAX + freed;
        if added > freed && is_full {
            return Err(PatchError::KeyFull);
        }
        Ok(())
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
        let first = if self.cells.parts.is_none() || outgrows_packing {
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

/// Returns the visible bytes that a patch of fields or members adds, and those that it frees.
fn growth(patch: &Patch, live: LiveParts) -> (usize, usize) {
    let parts = live.parts;
    let has_version = live.version().is_some();
    let mut added = 0;
    let mut freed = 0;
    for (name, content) in patch.parts() {
        if content != CellContent::Removed {
            added += name.bytes() + content.bytes();
        }
        freed += match parts.cells().get((&name).into()) {
            Some(cell) => usize::from(live.includes(cell)) * cell.bytes(),
            None if has_version => parts.base().part((&name).into()).map_or(0, |it| it.bytes),
            None => 0,
        };
    }
    (added, freed)
}

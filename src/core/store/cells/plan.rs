//! Decides whether a key takes a patch, and on which cell and deadline the patch builds.

use super::{KeyCells, NameRef, StoredCell};
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Writer;
use crate::core::store::weights;
use crate::core::write::Write;
use crate::core::write::cell::{CellContent, CellName};
use crate::core::write::patch::{KEY_BYTES_MAX, Patch, PatchError, PatchPlan, RunningTotal};

/// Selects the totals that a replica may continue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenTotals {
    /// The replica's writer. No other may overwrite its totals.
    pub writer: Writer,
    /// Another replica may have erased the totals that began at or below this timestamp.
    pub ended_upto: Timestamp,
}

/// A patch, and the circumstances in which a replica would write it.
#[derive(Debug, Clone, Copy)]
pub struct PatchQuery<'a> {
    /// The client's patch.
    pub patch: &'a Patch,
    /// The time to live if the patch creates the key, in milliseconds.
    pub ttl_ms: Option<u64>,
    /// The time of the request.
    pub now: Timestamp,
    /// The totals that an increment may continue.
    pub totals: OpenTotals,
}

impl KeyCells {
    pub(in crate::core::store) fn plan(&self, query: PatchQuery) -> Result<PatchPlan, PatchError> {
        let PatchQuery { patch, now, .. } = query;
        let deadline = match self.lead(now) {
            Some((found, _)) if found != patch.value_type() => return Err(PatchError::WrongType),
            Some((_, until)) => Some(until).filter(|it| *it < Timestamp::MAX),
            None => (query.ttl_ms).map(|ms| Timestamp::from_ms(now.ms().saturating_add(ms))),
        };
        let mut plan = PatchPlan {
            deadline,
            total: None,
        };
        let (added, freed) = match patch {
            Patch::Increment { amount, id } => {
                let repeated = (id.clone()).and_then(|id| self.get(&CellName::Increment(id)));
                self.check_range(*amount, repeated, now)?;
                let total = || self.open_total(query, deadline);
                plan.total = id.is_none().then(total).flatten();
                let is_new = repeated.is_none() && plan.total.is_none();
                (usize::from(is_new) * patch.bytes(), 0)
            }
            Patch::Fields(_) | Patch::Members(_) => self.growth(patch),
        };
        if added > freed && self.base.bytes() + self.bytes + added - freed > KEY_BYTES_MAX {
            return Err(PatchError::KeyFull);
        }
        Ok(plan)
    }

    /// Returns the most that `patch` adds to the store, or takes on its way there. That is zero if
    /// it only removes fields or members of which the key has a trace.
    pub(in crate::core::store) fn room_for(&self, patch: &Patch) -> usize {
        let is_known = |(name, _): (CellName, CellContent)| {
            self.get(&name).is_some() || self.base.hash_of_part((&name).into()).is_some()
        };
        if patch.only_removes() && patch.parts().all(is_known) {
            return 0;
        }
        let cells = patch.cell_count() * (Write::CELL_WEIGHT + weights::CELL_ENTRY);
        let key = usize::from(self.len() == 0) * (weights::PATCHED_KEY + self.base.weight());
        // The patch may be its writer's first, and add templates for members and their tombstones.
        key + cells + patch.bytes() + weights::CLOCK_ENTRY + 2 * weights::CELL
    }

    /// Checks that the counter stays within 64 bits. If concurrent increments have taken it beyond
    /// them, it may only move back. `repeated` is the cell that the increment replaces.
    fn check_range(
        &self,
        amount: i64,
        repeated: Option<&StoredCell>,
        now: Timestamp,
    ) -> Result<(), PatchError> {
        let counted = repeated.filter(|cell| now < cell.live_until());
        let before = self.sum(now);
        let others = before.saturating_sub(counted.map_or(0, StoredCell::amount));
        let after = others.saturating_add(amount.into());
        let is_allowed =
            i64::try_from(after).is_ok() || after.unsigned_abs() <= before.unsigned_abs();
        is_allowed.then_some(()).ok_or(PatchError::Overflow)
    }

    fn open_total(&self, query: PatchQuery, deadline: Option<Timestamp>) -> Option<RunningTotal> {
        let open = query.totals;
        let now = query.now;
        // Totals sort last, and by their first write.
        let totals = self.iter().rev().take_while(
            |cell| matches!(cell.name(), NameRef::Total(first) if first.timestamp > open.ended_upto),
        );
        let mut own = totals.filter(|cell| cell.id().writer == open.writer);
        let cell = own.find(|cell| cell.deadline() == deadline && !cell.is_tombstone())?;
        Some(RunningTotal {
            first: cell.first_id(),
            amount: cell.amount(),
            counter: self.sum(now),
            valid: now..self.ends().filter(|end| now < *end).min().unwrap_or(now),
        })
    }

    /// Returns the bytes that a patch of fields or members adds, and those that it frees. The
    /// removal of a part of the version counts as free, so that a full key can shrink.
    fn growth(&self, patch: &Patch) -> (usize, usize) {
        let mut added = 0;
        let mut freed = 0;
        for (name, content) in patch.parts() {
            if content != CellContent::Removed || self.base.hash_of_part((&name).into()).is_none() {
                added += name.bytes() + content.bytes();
                freed += self.get(&name).map_or(0, StoredCell::bytes);
            }
        }
        (added, freed)
    }
}

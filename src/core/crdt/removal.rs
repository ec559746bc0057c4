//! Plans an *observed remove*: the removal of those parts of a key that this replica has (ADR 71).
//!
//! A DELETE erases all older cells, including those that are still on their way. A client that
//! collects counts or elements, or invalidates a cache tag, must remove only what it has read. Each
//! live cell therefore gets a tombstone or a reset of its own. So does the key's version: a
//! `Rewrite` cell without a value ends that version, and erases no cell.

use super::parts::LiveParts;
use super::stored::StoredCell;
use super::{KeyCells, PatchContext};
use crate::core::id::timestamp::Timestamp;
use crate::core::write::cell::{CellName, NameRef};
use crate::core::write::patch::{KEY_BYTES_MAX, PARTS_MAX};
use crate::core::write::plan::{PatchPlan, PlannedShare};
use crate::core::write::share::Share;

impl KeyCells {
    /// Makes `plan` remove the key's version, and as many live cells as fit into one patch. Returns
    /// true if no cell remains.
    pub(super) fn plan_observed_remove(
        &self,
        context: PatchContext,
        now: Timestamp,
        plan: &mut PatchPlan,
    ) -> bool {
        let incarnations = &self.incarnations;
        let version = incarnations.value_at(now).and(incarnations.version_id());
        plan.ended.extend(version.map(CellName::Rewrite));
        let mut bytes = 0;
        let cells = self.live_parts(now).into_iter().flat_map(LiveParts::cells);
        for (count, cell) in cells.enumerate() {
            if count == PARTS_MAX || bytes > KEY_BYTES_MAX / 2 {
                return false;
            }
            bytes += cell.bytes() - cell.json().len();
            remove_cell(cell, context, plan);
        }
        true
    }
}

/// Makes `plan` remove a live cell. The increments that this replica has not received survive.
pub(super) fn remove_cell(cell: &StoredCell, context: PatchContext, plan: &mut PatchPlan) {
    match cell.share() {
        None if !matches!(cell.name(), NameRef::Total(_)) => plan.ended.push(cell.to_name()),
        Some(share) if !context.is_upgraded => {
            let ended = Share {
                amount: None,
                ..share
            };
            (plan.shares).push(PlannedShare::Continue(cell.to_name(), ended));
        }
        _ => {
            // A reader of the reset depends on the increment, so each replica must have that first.
            let seen = cell.increment_id();
            plan.after = plan.after.max(seen.timestamp);
            if seen.writer != context.writer && seen.timestamp > context.gc_horizon {
                match plan.causes.iter_mut().find(|it| it.writer == seen.writer) {
                    Some(cause) => *cause = seen.max(*cause),
                    None => plan.causes.push(seen),
                }
            }
            plan.resets.push(cell.to_cell());
        }
    }
}

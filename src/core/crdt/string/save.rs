//! Chooses the write that a Redis SET becomes (ADR 46).
//!
//! A web framework saves its session with a SET on every page view. If that SET were written as a
//! PUT, it would undo a concurrent logout (a DELETE), and erase the session that another site has
//! stored under the key.

use crate::core::accounting::weights;
use crate::core::crdt::stored::StoredCell;
use crate::core::crdt::{KeyCells, PatchContext};
use crate::core::id::timestamp::Timestamp;
use crate::core::write::Value;
use crate::core::write::boxes::is_box_name;
use crate::core::write::cell::{CellName, NameRef, ValueType};
use crate::core::write::plan::{PatchPlan, PlannedString};

/// The kind of write that a Redis SET becomes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SaveKind {
    Put,
    Touch,
    /// A `String` cell, or a `Rewrite` cell that replaces the value of the key's last PUT.
    Cell,
}

/// Decides how a save (a Redis SET) is written, given the state of the key at `now`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Save<'a> {
    cells: &'a KeyCells,
    now: Timestamp,
}

impl<'a> Save<'a> {
    pub(crate) fn over(cells: &'a KeyCells, now: Timestamp) -> Self {
        Self { cells, now }
    }

    /// Chooses the kind of write for a SET of `value`. `deadline` is the key's deadline after the
    /// SET.
    pub(crate) fn kind(
        self,
        value: &Value,
        deadline: Option<Timestamp>,
        context: PatchContext,
    ) -> SaveKind {
        let lead = self.cells.lead(self.now);
        // If the key has no deadline before or after the SET, a plain last-writer-wins PUT
        // suffices. Other replicas may still see a deadline that this one has just removed.
        let may_have_deadline = lead.is_some_and(|lead| {
            let ttl_override = self.cells.incarnations.ttl_override(lead.incarnation);
            lead.until < Timestamp::MAX
                || ttl_override.is_some_and(|it| {
                    it.id.writer == context.writer && it.id.timestamp > context.gc_horizon
                })
        });
        if deadline.is_none() && !may_have_deadline {
            return SaveKind::Put;
        }
        let takes_string = self.takes_string();
        let value_type = lead
            .zip(self.cells.parts.as_ref())
            .map(|(it, parts)| it.value_type(parts));
        if (takes_string || value_type == Some(ValueType::Counter))
            && self
                .cells
                .value_at(self.now)
                .is_some_and(|(old, _)| old.is_same_string(value))
        {
            SaveKind::Touch
        } else if takes_string && (value.is_raw() || context.is_upgraded && lead.is_some()) {
            // An integer that creates its key is left to a PUT, because it is likely a counter.
            SaveKind::Cell
        } else {
            SaveKind::Put
        }
    }

    /// True if a string cell can replace the key's value. False if the key has fields, members or
    /// increments, which only a PUT or DELETE erases.
    fn takes_string(self) -> bool {
        let is_boxed =
            |it: &StoredCell| matches!(it.name(), NameRef::Field(label, _) if is_box_name(label));
        match self.old_value() {
            Some(_) if self.cells.incarnations.leader().is_some() => self
                .cells
                .live_parts(self.now)
                .is_none_or(|it| !it.has_increments()),
            Some(version) => version.is_string() && self.parts().all(is_boxed),
            None => self.cells.lead(self.now).is_none() && self.parts().all(is_boxed),
        }
    }

    /// Completes `plan` for a SET that is written as a string cell ([`SaveKind::Cell`]). Returns
    /// the most bytes that the write adds to the store.
    pub(crate) fn plan(self, value: Value, plan: &mut PatchPlan) -> usize {
        let incarnations = &self.cells.incarnations;
        let leader = incarnations.leader().map(|it| it.cell.name.clone());
        let name = self
            .old_value()
            .and(leader.or(incarnations.version_id().map(CellName::Rewrite)));
        let others = incarnations
            .rivals(self.now)
            .filter(|it| Some(*it) != name.as_ref());
        plan.ended = others.cloned().collect();
        if let Some(CellName::Rewrite(_)) = name {
            let boxed = self.parts().take_while(|it| is_box_name(it.name().label()));
            plan.ended.extend(boxed.map(StoredCell::to_name));
        }
        for (_, copy) in &mut plan.ttl_overrides {
            *copy = None;
        }
        let structure = match self.old_value().and(incarnations.leader()) {
            Some(_) => weights::SEPARATE_TOUCH,
            None => weights::KEY_CELLS + 2 * weights::CELL,
        };
        let room = structure + self.growth(&value);
        plan.string = Some(Box::new(PlannedString { name, value }));
        room
    }

    /// Returns the bytes by which `value` exceeds the value that it replaces.
    pub(crate) fn growth(self, value: &Value) -> usize {
        let freed = self
            .old_value()
            .map_or(0, |old| match self.cells.incarnations.leader() {
                Some(_) => weights::allocation(old.size()),
                None => weights::allocation(self.cells.merge_bytes()),
            });
        weights::allocation(value.size()).saturating_sub(freed)
    }

    fn old_value(self) -> Option<&'a Value> {
        self.cells.incarnations.value_at(self.now)
    }

    /// Returns the key's parts that are not tombstones, including expired ones.
    fn parts(self) -> impl Iterator<Item = &'a StoredCell> {
        let cells = self.cells.parts.iter().flat_map(|it| it.effective_cells());
        cells.filter(|it| !it.is_tombstone())
    }
}

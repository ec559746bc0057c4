//! The cells that a patch or a touch writes, given the state of its key (protocol §22).
//!
//! The store makes a plan when it checks a request. The request gets its write ID afterwards, and
//! the plan and that ID together determine the cells.

use std::ops::Range;
use std::sync::Arc;

use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::write::cell::reset::ResetCount;
use crate::core::write::cell::{Cell, CellChange, CellContent, CellName};
use crate::core::write::decimal::Decimal;
use crate::core::write::incarnation::{Basis, Incarnation, IncarnationTag};
use crate::core::write::patch::Patch;
use crate::core::write::score::has_marker;
use crate::core::write::share::{Share, ShareAuthor, ShareName};
use crate::core::write::value::Value;

/// The decisions about a patch or a touch that depend on the key's state. Together with the write
/// ID, these decisions determine the cells that are written.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PatchPlan {
    /// The key's deadline after the write, which the new cells copy.
    pub deadline: Option<Timestamp>,
    /// The incarnation of the new cells.
    pub incarnation: PlannedIncarnation,
    /// The incarnations that get a TTL override with the new deadline. The incarnation of the key's
    /// version is paired with a copy of the version's value.
    pub ttl_overrides: Vec<(Incarnation, Option<Value>)>,
    /// True if the incarnation that the patch begins gets a TTL override too.
    pub ttl_overrides_new_incarnation: bool,
    /// The writer's running total to which an increment without an ID adds. `None` begins a new
    /// total.
    pub total: Option<RunningTotal>,
    /// The writer's old totals that this write combines into one. Every replica has these totals.
    pub fold: Option<Box<Fold>>,
    /// If the increment is a retry, the amount that is already stored under its ID. The retry
    /// writes the same amount again, and so counts once.
    pub repeated_amount: Option<i128>,
    /// The write IDs on which the write depends: those of the key's version, TTL overrides and
    /// strings. IDs that are stable or from the same writer are left out.
    pub causes: Vec<WriteId>,
    /// The deadline of the key's last PUT or Redis string if that value has expired, and otherwise
    /// zero. The write must get a later timestamp, or the new cells would expire with that value.
    pub after: Timestamp,
    /// The base timestamp for the write's dependencies: the write implicitly depends on the stable
    /// writes up to this time.
    pub base: Timestamp,
    /// The string cell of a Redis SET. If this field is set, any patch is ignored.
    pub string: Option<Box<PlannedString>>,
    /// The cells that the write turns into tombstones, such as the strings or field copies of other
    /// incarnations.
    pub ended: Vec<CellName>,
    /// The changes to shares (per-writer totals): the share to which an increment adds, or the
    /// shares that a patch removes.
    pub shares: Vec<PlannedShare>,
    /// The totals and shares whose increments the write removes, as far as it has seen them.
    pub resets: Vec<Arc<Cell>>,
    /// True if the names of the patch's fields, or of its `$initial` increment, include their
    /// incarnation. Each incarnation then has its own copy.
    pub is_named_by_incarnation: bool,
}

/// The string cell that a save (a Redis SET) writes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedString {
    /// The cell to overwrite. `None` if the SET begins an incarnation, whose cell is named after
    /// the new write ID.
    pub name: Option<CellName>,
    /// The new value.
    pub value: Value,
}

/// The planned change of one share, which is one writer's running total for a field or number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PlannedShare {
    /// Begins a share for the field with this label, or for the key's own number if the label is
    /// `None`. The share belongs to the plan's incarnation.
    Begin(Option<Arc<str>>, ShareAuthor, Decimal),
    /// Overwrites an existing share with a new amount or with the share's tombstone.
    Continue(CellName, Share),
}

/// The incarnation to which the cells of a patch belong.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum PlannedIncarnation {
    /// The key is absent, and the patch begins an incarnation.
    #[default]
    New,
    /// The cells join an existing incarnation, and get this tag.
    Joined(IncarnationTag),
}

/// A writer's running total in a counter, to which that writer may add further increments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunningTotal {
    /// The first increment, which names the cell.
    pub first: WriteId,
    /// The amount of this total, including any older totals that the same write combines into this
    /// total.
    pub amount: i128,
    /// The value of the whole counter.
    pub counter: i128,
    /// The period in which further increments can reuse the plan without a new check in the store.
    /// The period begins when the store checks the key, and ends when any part of the key expires.
    pub valid: Range<Timestamp>,
}

/// A compaction that combines several counter totals of one writer into one. Each total is named by
/// its first increment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fold {
    /// The earliest total, which remains.
    pub into: WriteId,
    /// The sum of all the folded totals, including `into`.
    pub amount: i128,
    /// The other totals, which become tombstones.
    pub removed: Vec<WriteId>,
}

impl PatchPlan {
    /// Returns the cell changes for the request, given its write ID `id`. `patch` is `None` if the
    /// request only moves the deadline.
    pub fn changes(&self, patch: Option<&Patch>, id: WriteId) -> Arc<[CellChange]> {
        let cells = CellFactory { plan: self, id };
        let ttl_override = |(incarnation, copy): &(Incarnation, Option<Value>)| {
            CellChange::Set(cells.make(
                CellName::TtlOverride(*incarnation),
                CellContent::TtlOverride(copy.clone()),
            ))
        };
        let of_new_incarnation = self
            .ttl_overrides_new_incarnation
            .then(|| (Incarnation::begun_by(id), None));
        let ttl_overrides = self
            .ttl_overrides
            .iter()
            .chain(&of_new_incarnation)
            .map(ttl_override);
        let end = |name: &CellName| cells.change(name.clone(), CellContent::Removed);
        let shares = self.shares.iter().map(|it| cells.share(it));
        let reset = |seen: &Arc<Cell>| CellChange::Continue(ResetCount::removing(seen, id).into());
        let others = ttl_overrides
            .chain(self.ended.iter().map(end))
            .chain(shares)
            .chain(self.resets.iter().map(reset));
        if let Some(string) = &self.string {
            let name = string.name.clone().unwrap_or(CellName::String(id));
            let saved = cells.change(name, CellContent::Field(string.value.clone()));
            return std::iter::once(saved).chain(others).collect();
        }
        match patch {
            None => others.collect(),
            Some(Patch::Increment { amount, id: label }) => {
                let increment = cells.increment((*amount).into(), label.as_ref());
                others.chain(cells.folded()).chain([increment]).collect()
            }
            Some(patch) => {
                let part = |(name, content)| cells.change(cells.name_of(name), content);
                others.chain(patch.parts().map(part)).collect()
            }
        }
    }

    /// Returns the cell name under which `part` is written, which may include the incarnation that
    /// the patch joins. If the patch begins an incarnation, `part` is returned unchanged.
    pub fn name_of(&self, part: CellName) -> CellName {
        match &self.incarnation {
            PlannedIncarnation::Joined(tag) => self.name_in(tag.incarnation, part),
            PlannedIncarnation::New => part,
        }
    }

    fn name_in(&self, incarnation: Incarnation, part: CellName) -> CellName {
        match part {
            // The members of a sorted set need no copy for each incarnation. Only the cells of an
            // `if-exists` patch can be hidden by an earlier DELETE, and ZADD never sets
            // `if-exists`.
            CellName::Field(label)
                if self.is_named_by_incarnation && !has_marker(label.as_bytes()) =>
            {
                CellName::FieldOf(label, incarnation)
            }
            CellName::Increment(_) if self.is_named_by_incarnation => {
                CellName::InitialOf(incarnation)
            }
            other => other,
        }
    }

    /// Updates the plan after `patch` was written according to this plan, so that a further
    /// increment can reuse the plan.
    pub fn advance(&mut self, patch: &Patch) {
        self.ttl_overrides.clear();
        self.fold = None;
        if let (Some(total), Patch::Increment { amount, .. }) = (&mut self.total, patch) {
            total.amount = total.amount.saturating_add((*amount).into());
            total.counter = total.counter.saturating_add((*amount).into());
        }
    }

    /// True if the increment `patch` can reuse this plan at `now`, without another check in the
    /// store. The caller must ensure that only this plan's patches have changed the key, and that
    /// all of them have the same options.
    pub fn also_serves(&self, patch: &Patch, now: Timestamp) -> bool {
        let (Some(total), Patch::Increment { amount, id: None }) = (&self.total, patch) else {
            return false;
        };
        let counter = total.counter.saturating_add((*amount).into());
        total.valid.contains(&now) && i64::try_from(counter).is_ok()
    }
}

/// Makes the cells of one write.
struct CellFactory<'a> {
    plan: &'a PatchPlan,
    id: WriteId,
}

impl CellFactory<'_> {
    fn name_of(&self, part: CellName) -> CellName {
        match self.plan.incarnation {
            PlannedIncarnation::New => self.plan.name_in(Incarnation::begun_by(self.id), part),
            PlannedIncarnation::Joined(_) => self.plan.name_of(part),
        }
    }

    /// Returns a `Set` of the cell, or a `Continue` if an earlier write has begun the cell.
    fn change(&self, name: CellName, content: CellContent) -> CellChange {
        CellChange::storing(self.make(name, content), |id| *id != self.id)
    }

    fn make(&self, name: CellName, content: CellContent) -> Arc<Cell> {
        let mut cell = Cell {
            name,
            id: self.id,
            deadline: None,
            content,
            tag: None,
        };
        if !cell.is_tombstone() {
            cell.deadline = self.plan.deadline;
            cell.tag = cell.name.is_part().then(|| self.tag());
        }
        Arc::new(cell)
    }

    fn tag(&self) -> IncarnationTag {
        match &self.plan.incarnation {
            PlannedIncarnation::New => IncarnationTag {
                incarnation: Incarnation::begun_by(self.id),
                basis: Basis::Nothing,
            },
            PlannedIncarnation::Joined(tag) => tag.clone(),
        }
    }

    fn share(&self, planned: &PlannedShare) -> CellChange {
        let (name, share) = match planned.clone() {
            PlannedShare::Begin(label, author, amount) => {
                let incarnation = self.tag().incarnation;
                let share = Share {
                    first: self.id,
                    amount: Some(amount),
                };
                (
                    CellName::Share(
                        label,
                        ShareName {
                            incarnation,
                            author,
                        },
                    ),
                    share,
                )
            }
            PlannedShare::Continue(name, share) => (name, share),
        };
        self.change(name, CellContent::Share(share.into()))
    }

    fn increment(&self, amount: i128, label: Option<&Arc<str>>) -> CellChange {
        if let Some(total) = &self.plan.total {
            let sum = CellContent::Amount(total.amount.saturating_add(amount));
            return CellChange::Continue(self.make(CellName::Total(total.first), sum));
        }
        let name = (label.cloned()).map_or(CellName::Total(self.id), CellName::Increment);
        let amount = self.plan.repeated_amount.unwrap_or(amount);
        CellChange::Set(self.make(self.name_of(name), CellContent::Amount(amount)))
    }

    /// Returns the changes that combine the writer's old totals into one. The combined total is
    /// left out if the increment itself writes that total.
    fn folded(&self) -> Vec<CellChange> {
        let Some(fold) = &self.plan.fold else {
            return Vec::new();
        };
        let is_continued = (self.plan.total.as_ref()).is_some_and(|it| it.first == fold.into);
        let sum = (!is_continued).then_some((fold.into, CellContent::Amount(fold.amount)));
        let removed = fold.removed.iter().map(|it| (*it, CellContent::Removed));
        let total =
            |(first, content)| CellChange::Continue(self.make(CellName::Total(first), content));
        removed.chain(sum).map(total).collect()
    }
}

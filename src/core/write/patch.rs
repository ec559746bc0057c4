//! A client's patch, and the cells that it writes (protocol §22).

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::json_pairs::{Name, Pairs};
use crate::core::write::cell::{Cell, CellChange, CellContent, CellName, ValueType};
use crate::core::write::value::Value;

/// A patch that would grow a key beyond this many bytes is refused, because a repair sends a slot
/// in one page.
pub const KEY_BYTES_MAX: usize = 8 << 20;

/// A change to a part of a key's value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Patch {
    /// Adds to a counter.
    Increment {
        /// The number to add.
        amount: i64,
        /// Increments with the same ID count once.
        id: Option<Arc<str>>,
    },
    /// Sets top-level fields of an object. `None` removes the field.
    Fields(Vec<(Arc<str>, Option<Value>)>),
    /// Changes a set. True adds the member, and false removes it.
    Members(Vec<(Arc<str>, bool)>),
}

/// The reason why a key does not take a patch. Nothing was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PatchError {
    /// The key's value has another type than the patch needs.
    WrongType,
    /// The counter would leave the range of 64 bits.
    Overflow,
    /// The key would grow beyond [`KEY_BYTES_MAX`].
    KeyFull,
}

/// The facts about a key that a replica needs to write a patch.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PatchPlan {
    /// The key's deadline, which the new cells copy.
    pub deadline: Option<Timestamp>,
    /// The writer's total that an increment without an ID continues.
    pub total: Option<RunningTotal>,
}

/// A total that its writer may continue, and the counter to which it belongs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunningTotal {
    /// The first increment, which names the cell.
    pub first: WriteId,
    /// The amount of the cell.
    pub amount: i128,
    /// The value of the whole counter.
    pub counter: i128,
    /// The times from the check up to the next deadline of any part of the key.
    pub valid: Range<Timestamp>,
}

impl PatchPlan {
    /// Updates the plan after `patch` was written under it.
    pub fn advance(&mut self, patch: &Patch) {
        if let (Some(total), Patch::Increment { amount, .. }) = (&mut self.total, patch) {
            total.amount = total.amount.saturating_add((*amount).into());
            total.counter = total.counter.saturating_add((*amount).into());
        }
    }

    /// True if a check of `patch` at `now` would accept it and continue this plan's total, given
    /// that nothing but the patches of this plan has changed the key. A condition needs its own
    /// check.
    pub fn also_serves(&self, patch: &Patch, if_unchanged: Option<u64>, now: Timestamp) -> bool {
        let (Some(total), Patch::Increment { amount, id: None }, None) =
            (&self.total, patch, if_unchanged)
        else {
            return false;
        };
        let counter = total.counter.saturating_add((*amount).into());
        total.valid.contains(&now) && i64::try_from(counter).is_ok()
    }
}

impl Patch {
    /// Returns the type of the values to which the patch applies.
    pub fn value_type(&self) -> ValueType {
        match self {
            Self::Increment { .. } => ValueType::Counter,
            Self::Fields(_) => ValueType::Object,
            Self::Members(_) => ValueType::Set,
        }
    }

    /// True for the only kind of patch whose response has the key's value.
    pub fn is_increment(&self) -> bool {
        matches!(self, Self::Increment { .. })
    }

    /// True if the patch only removes fields or members. Like a DELETE, it then needs no room.
    pub fn only_removes(&self) -> bool {
        match self {
            Self::Increment { .. } => false,
            Self::Fields(fields) => fields.iter().all(|(_, value)| value.is_none()),
            Self::Members(members) => members.iter().all(|(_, is_added)| !is_added),
        }
    }

    /// Returns the name and content of each field or member. An increment has none.
    pub fn parts(&self) -> impl Iterator<Item = (CellName, CellContent)> {
        let (fields, members) = match self {
            Self::Increment { .. } => (&[][..], &[][..]),
            Self::Fields(fields) => (&fields[..], &[][..]),
            Self::Members(members) => (&[][..], &members[..]),
        };
        let fields = fields.iter().map(|(name, value)| {
            let content = value.clone().map(CellContent::Field);
            (CellName::Field(name.clone()), content)
        });
        let members = members.iter().map(|(name, is_added)| {
            let content = is_added.then_some(CellContent::Member);
            (CellName::Member(name.clone()), content)
        });
        (fields.chain(members)).map(|(name, it)| (name, it.unwrap_or(CellContent::Removed)))
    }

    /// Estimates the size of the patch's cells, in bytes.
    pub fn bytes(&self) -> usize {
        const INCREMENT_BYTES: usize = 128;
        match self {
            Self::Increment { id, .. } => INCREMENT_BYTES + id.as_deref().map_or(0, str::len),
            _ => self
                .parts()
                .map(|(name, it)| name.bytes() + it.bytes())
                .sum(),
        }
    }

    /// Returns the number of cells that the patch writes.
    pub fn cell_count(&self) -> usize {
        match self {
            Self::Increment { .. } => 1,
            Self::Fields(fields) => fields.len(),
            Self::Members(members) => members.len(),
        }
    }

    /// Returns the cells that the patch writes under the write ID `id`.
    pub fn changes(&self, plan: &PatchPlan, id: WriteId) -> Arc<[CellChange]> {
        let cell = |name, content| {
            let deadline = plan.deadline.filter(|_| content != CellContent::Removed);
            Arc::new(Cell {
                name,
                id,
                deadline,
                content,
            })
        };
        let Self::Increment { amount, id: label } = self else {
            let parts = self.parts();
            return (parts.map(|(name, content)| CellChange::Set(cell(name, content)))).collect();
        };
        let amount = i128::from(*amount);
        let change = if let Some(total) = &plan.total {
            let sum = CellContent::Amount(total.amount.saturating_add(amount));
            CellChange::Continue(cell(CellName::Total(total.first), sum))
        } else {
            let name = (label.clone()).map_or(CellName::Total(id), CellName::Increment);
            CellChange::Set(cell(name, CellContent::Amount(amount)))
        };
        Arc::new([change])
    }
}

/// Splits a JSON object into its fields, in order and with any repeated names. Returns `None` for
/// another value, or if a name is not valid Unicode.
pub fn object_fields(json: &str) -> Option<Vec<(Cow<'_, str>, &RawValue)>> {
    let json = Some(json).filter(|it| it.starts_with('{'))?;
    let Pairs(pairs) = serde_json::from_str(json).ok()?;
    Some((pairs.into_iter().map(|(Name(name), value)| (name, value))).collect())
}

/// Returns the strings of a JSON array. Returns `None` for another value, or if an item is not a
/// string of valid Unicode.
pub fn array_strings(json: &str) -> Option<Vec<Cow<'_, str>>> {
    let names: Vec<Name<'_>> = serde_json::from_str(json).ok()?;
    Some(names.into_iter().map(|Name(name)| name).collect())
}

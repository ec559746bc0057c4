//! Samples of patches, and of the cells that they write.

use std::sync::Arc;

use causet::core::write::cell::{Cell, CellChange, CellContent, CellName};
use causet::core::write::patch::{Patch, PatchError};
use causet::core::write::{Content, Version, Write};

use crate::samples::{self, at, key, value, write_id};

/// A counter beyond the range of 64 bits.
pub(crate) const LARGE_AMOUNT: i128 = -(1 << 70) - 5;

pub(crate) const ERRORS: [PatchError; 3] = [
    PatchError::WrongType,
    PatchError::Overflow,
    PatchError::KeyFull,
];

pub(crate) fn patches() -> impl Iterator<Item = Arc<Patch>> {
    let patches = [
        Patch::Increment {
            amount: -(1 << 40),
            id: Some("order-17".into()),
        },
        Patch::Increment {
            amount: 3,
            id: None,
        },
        Patch::Fields(vec![("name".into(), Some(value())), ("âge".into(), None)]),
        Patch::Members(vec![("red".into(), true), ("grün".into(), false)]),
    ];
    patches.into_iter().map(Arc::new)
}

fn cell(name: CellName, content: CellContent) -> Arc<Cell> {
    Arc::new(Cell {
        tag: None,
        name,
        id: write_id(14),
        deadline: (content != CellContent::Removed).then(|| at(60_001)),
        content,
    })
}

/// Returns a write with fields, members, an increment and a total, and every kind of change.
pub(crate) fn write_with_cells() -> Write {
    let set = |name, content| CellChange::Set(cell(name, content));
    let total = CellName::Total(write_id(15));
    let changes = [
        set(CellName::Field("name".into()), CellContent::Field(value())),
        set(CellName::Field("âge".into()), CellContent::Removed),
        set(CellName::Member("red".into()), CellContent::Member),
        set(CellName::Member("grün".into()), CellContent::Expired),
        set(
            CellName::Increment("order-17".into()),
            CellContent::Amount(3),
        ),
        CellChange::Continue(cell(total, CellContent::Amount(LARGE_AMOUNT))),
        CellChange::Keep(CellName::Field("kept".into()), write_id(16)),
    ];
    Write {
        key: key(),
        version: Arc::new(Version {
            id: write_id(14),
            deps: Arc::new(samples::dependencies()),
            content: Content::Patch(changes.into()),
        }),
    }
}

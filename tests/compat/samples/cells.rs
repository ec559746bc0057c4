//! Samples of writes with tagged cells, TTL overrides, strings and large values.

use std::sync::Arc;

use causet::core::write::cell::{Cell, CellChange, CellContent, CellName};
use causet::core::write::incarnation::{Basis, Incarnation, IncarnationTag};
use causet::core::write::{Content, Value, Version, Write};

use crate::samples::{self, at, key, value, write_id};

pub(crate) fn write_with_incarnations() -> Write {
    let incarnation = Incarnation::begun_by(write_id(132));
    let cell = |name, content, basis: Option<Basis>| {
        Arc::new(Cell {
            name,
            id: write_id(133),
            deadline: Some(at(60_007)),
            content,
            tag: basis.map(|basis| IncarnationTag { incarnation, basis }),
        })
    };
    let ttl_override = |incarnation, content| {
        CellChange::Set(cell(CellName::TtlOverride(incarnation), content, None))
    };
    let member = |basis| {
        cell(
            CellName::Member("red".into()),
            CellContent::Member,
            Some(basis),
        )
    };
    let total = CellName::Total(write_id(134));
    let changes = [
        ttl_override(incarnation, CellContent::TtlOverride(Some(value()))),
        ttl_override(
            Incarnation::ending_at(Some(at(60_006))),
            CellContent::TtlOverride(None),
        ),
        ttl_override(Incarnation::ending_at(None), CellContent::Expired),
        CellChange::Set(member(Basis::Nothing)),
        CellChange::Set(member(Basis::Patch(Box::new(write_id(135))))),
        CellChange::Continue(cell(total, CellContent::Amount(9), Some(Basis::Version))),
    ];
    Write {
        key: key(),
        version: Arc::new(Version {
            id: write_id(133),
            deps: Arc::new(samples::dependencies()),
            content: Content::Patch(changes.into()),
        }),
    }
}

/// Returns a PUT and a patch with a large value each.
pub(crate) fn large_writes() -> [Write; 2] {
    let large = Value::new(&format!("[{}0]", "1234,".repeat(410))).unwrap();
    let field = |(name, value): (&str, Value)| {
        CellChange::Set(Arc::new(Cell {
            name: CellName::Field(name.into()),
            id: write_id(133),
            deadline: None,
            content: CellContent::Field(value),
            tag: None,
        }))
    };
    let changes = [("a", value()), ("b", large.clone())].map(field).into();
    [Content::Value(large), Content::Patch(changes)].map(|content| {
        let mut write = write_with_incarnations();
        Arc::make_mut(&mut write.version).content = content;
        write
    })
}

/// Returns a string, a rewrite, and a field and an initial value that name their incarnation.
pub(crate) fn write_with_strings() -> Write {
    let incarnation = Incarnation::begun_by(write_id(151));
    let string = CellContent::Field(Value::of_string(b"user", true));
    let cells = [
        (CellName::String(write_id(152)), string.clone()),
        (CellName::Rewrite(write_id(153)), string),
        (
            CellName::FieldOf("f".into(), incarnation),
            CellContent::Removed,
        ),
        (CellName::InitialOf(incarnation), CellContent::Amount(11)),
    ];
    let id = write_id(154);
    let change = |(name, content)| {
        CellChange::Set(Arc::new(Cell {
            name,
            id,
            deadline: Some(at(60_012)),
            content,
            tag: None,
        }))
    };
    let version = Arc::new(Version {
        id,
        deps: Arc::new(samples::dependencies()),
        content: Content::Patch(cells.map(change).into()),
    });
    Write {
        key: key(),
        version,
    }
}

//! Objects: the fields of the key's version, overridden by the cells with the same names.
//!
//! As a CRDT, an object is a map of last-writer-wins registers, one for each field.
//!
//! A Redis hash that has no live PUT keeps a separate copy of a field for each incarnation. With a
//! single copy, a concurrent write to the deleted hash could overwrite the same field of the
//! recreated hash.

use super::collection::json_text::{close, push_string};
use super::parts::LiveParts;
use super::{PatchContext, removal};
use crate::core::write::Value;
use crate::core::write::patch::{Patch, object_fields};
use crate::core::write::plan::PatchPlan;
use std::borrow::Cow;

/// The live parts of a key, read as a JSON object.
#[derive(Debug, Clone, Copy)]
pub(super) struct Object<'a>(pub(super) LiveParts<'a>);

impl Object<'_> {
    /// Makes `plan` remove all other live cells of the fields that `patch` writes: the fields'
    /// copies in other incarnations, and the fields' per-writer increments (shares).
    pub(super) fn end_other_copies(
        self,
        patch: &Patch,
        context: PatchContext,
        plan: &mut PatchPlan,
    ) {
        for (name, _) in patch.parts() {
            let written = plan.name_of(name);
            let copies = self.0.copies_of(written.label().as_bytes());
            for other in copies.filter(|it| it.name() != (&written).into() && self.0.includes(it)) {
                removal::remove_cell(other, context, plan);
            }
        }
    }

    /// Returns the object's JSON text: the fields of the last PUT in their original order, followed
    /// by the added fields, sorted by name.
    pub(super) fn merge(self) -> String {
        let version = self.0.version().map_or("", Value::json);
        let original = object_fields(version).unwrap_or_default();
        let name = |index: &usize| &*original[*index].0;
        let mut by_name: Vec<usize> = (0..original.len()).collect();
        by_name.sort_unstable_by_key(|index| (name(index), *index));
        // If the JSON repeats a name, the field keeps its first position and its last value.
        let mut values = vec![None; original.len()];
        for repeats in by_name.chunk_by(|a, b| name(a) == name(b)) {
            values[repeats[0]] = repeats
                .last()
                .map(|last| original[*last].1.get().as_bytes());
        }
        let mut merged: Vec<_> = values.iter().map(|it| it.map(Cow::Borrowed)).collect();
        let mut added = Vec::new();
        for (label, state) in self.0.fields() {
            let first = by_name.get(by_name.partition_point(|index| name(index) < label));
            match first.filter(|index| name(index) == label) {
                Some(index) => {
                    merged[*index] = state.over(|| values[*index]).json(label.as_bytes());
                }
                None => added.extend(state.json(label.as_bytes()).map(|value| (label, value))),
            }
        }
        let kept = original.iter().zip(merged);
        let kept = kept.filter_map(|((name, _), value)| Some((&**name, value?)));
        let mut json = b"{".to_vec();
        for (name, value) in kept.chain(added) {
            push_string(&mut json, name);
            json.push(b':');
            json.extend_from_slice(&value);
        }
        close(json, b'}')
    }
}

//! Objects: the fields of the version, each of which a cell with its name overrides.

use super::json_text::{close, push_string};
use super::live::LiveParts;
use crate::core::write::Value;
use crate::core::write::cell::{CellContent, ValueType};
use crate::core::write::patch::object_fields;

#[derive(Debug, Clone, Copy)]
pub(super) struct Object<'a>(pub(super) LiveParts<'a>);

impl Object<'_> {
    /// Returns the fields of the version in their order, followed by the other fields by name.
    pub(super) fn merge(self) -> String {
        let version = self.0.version().map_or("", Value::json);
        let original = object_fields(version).unwrap_or_default();
        let name = |index: &usize| &*original[*index].0;
        let mut by_name: Vec<usize> = (0..original.len()).collect();
        by_name.sort_unstable_by_key(|index| (name(index), *index));
        // A name that repeats has its first place and its last value.
        let mut values = vec![None; original.len()];
        for repeats in by_name.chunk_by(|a, b| name(a) == name(b)) {
            values[repeats[0]] = repeats.last().map(|last| original[*last].1.get());
        }
        let mut added = Vec::new();
        for cell in self.0.overrides(ValueType::Object) {
            let value = match cell.content() {
                CellContent::Field(value) if self.0.includes(cell) => Some(value.json()),
                _ => None,
            };
            let label = cell.label();
            let first = by_name.get(by_name.partition_point(|index| name(index) < label));
            match first.filter(|index| name(index) == label) {
                Some(index) => values[*index] = value,
                None => added.extend(value.map(|value| (label, value))),
            }
        }
        let kept = original.iter().zip(values);
        let kept = kept.filter_map(|((name, _), value)| Some((&**name, value?)));
        let mut json = b"{".to_vec();
        for (name, value) in kept.chain(added) {
            push_string(&mut json, name);
            json.push(b':');
            json.extend_from_slice(value.as_bytes());
        }
        close(json, b'}')
    }
}

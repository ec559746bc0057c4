//! Parses the `list` and `stream` patches, with which `causet import` restores Redis lists and
//! streams.
//!
//! A list element is identified by its index, and a stream entry by its ID and content. Applying
//! the same patch twice therefore changes nothing.

use std::sync::Arc;

use serde_json::value::RawValue;

use crate::core::write::Value;
use crate::core::write::boxes::{self, JsonForm};
use crate::core::write::element::{ElementKind, StreamId, imported_label};
use crate::core::write::patch::{PARTS_MAX, Patch, part_tokens};
use crate::http::json;

/// Converts the JSON text of a list element, or of a name or value in a stream entry, to the
/// canonical form in which it is stored. Commands that search for an element compare this form.
fn stored_form(json: &str) -> Value {
    JsonForm::of_content(&boxes::decode(json)).to_value()
}

pub(super) fn list(json: &RawValue) -> Result<Patch, String> {
    let pairs = json::pairs(json, PARTS_MAX).map_err(|defect| format!("list: {defect}"))?;
    let elements = pairs.iter().map(|(name, json)| {
        let index = name
            .parse()
            .map_err(|_| format!("list: {} is no index from 0 on", json::quoted(name)))?;
        Ok((imported_label(index), Some(stored_form(json.get()))))
    });
    patch_of(ElementKind::List, elements.collect::<Result<_, String>>()?)
}

pub(super) fn stream(json: &RawValue) -> Result<Patch, String> {
    let pairs = json::pairs(json, PARTS_MAX).map_err(|defect| format!("stream: {defect}"))?;
    let entries = pairs.iter().map(|(name, json)| {
        let invalid = |defect| format!("stream: {} {defect}", json::quoted(name));
        let id = StreamId::parse(name.as_bytes(), 0)
            .ok_or_else(|| invalid("is no ID such as 1700000000000-0"))?;
        if json.get() == "null" {
            return Ok((id.mark_label(), Some(Value::from_trusted("0"))));
        }
        let fields: Vec<_> = part_tokens(json.get())
            .map(|(item, _)| stored_form(item))
            .collect();
        if !json.get().starts_with('[') || fields.is_empty() || fields.len() % 2 == 1 {
            return Err(invalid(
                "needs an array of names, each followed by its value; or null",
            ));
        }
        let texts: Vec<_> = fields.iter().map(Value::json).collect();
        let entry = format!("[{}]", texts.join(","));
        Ok((id.imported_label(&entry), Some(Value::from_trusted(&entry))))
    });
    patch_of(ElementKind::Stream, entries.collect::<Result<_, String>>()?)
}

fn patch_of(
    kind: ElementKind,
    mut elements: Vec<(Arc<str>, Option<Value>)>,
) -> Result<Patch, String> {
    elements.sort_by(|one, other| one.0.cmp(&other.0));
    if elements.array_windows().any(|[one, next]| one.0 == next.0) {
        return Err("an index or an entry repeats".to_owned());
    }
    Ok(Patch::Elements(kind, elements))
}

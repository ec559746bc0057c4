//! Sets: the members of the key's version, overridden by the cells with the same names.
//!
//! As a CRDT, this is a last-writer-wins element set, and not an observed-remove set: of a
//! concurrent addition and removal of one member, the later write ID wins.

use super::collection::json_text::{close, push_string};
use super::parts::LiveParts;
use crate::core::write::Value;
use crate::core::write::cell::ValueType;
use crate::core::write::patch::array_strings;

/// The live parts of a key, read as a set.
#[derive(Debug, Clone, Copy)]
pub(super) struct Set<'a>(pub(super) LiveParts<'a>);

impl Set<'_> {
    /// Returns the set as a JSON array, with its distinct members in byte order.
    pub(super) fn merge(self) -> String {
        let version = self.0.version().map_or("", Value::json);
        let mut original = array_strings(version).unwrap_or_default();
        original.sort_unstable();
        original.dedup();
        let mut original = original.iter().map(|member| &**member).peekable();
        let mut json = b"[".to_vec();
        for cell in self.0.overrides(ValueType::Set) {
            let label = cell.label();
            while let Some(member) = original.next_if(|member| *member < label) {
                push_string(&mut json, member);
            }
            original.next_if_eq(&label);
            if self.0.includes(cell) {
                push_string(&mut json, label);
            }
        }
        for member in original {
            push_string(&mut json, member);
        }
        close(json, b']')
    }
}

//! All winners of one moment, for whoever takes long to read them.

use std::fmt::Write;
use std::sync::Arc;

use super::{Shelf, Store};
use crate::core::slots::Slots;

/// See the module. What changes meanwhile is kept twice.
#[derive(Debug)]
pub struct Snapshot(pub(super) Vec<Arc<Shelf>>);

impl Store {
    /// What is here now.
    pub fn snapshot(&self) -> Snapshot {
        Snapshot(self.shelves.clone())
    }

    /// The same of these slots.
    pub fn snapshot_of(&self, slots: &Slots) -> Snapshot {
        let shelves = slots.iter().map(|slot| &self.shelves[usize::from(slot)]);
        Snapshot(shelves.cloned().collect())
    }
}

impl Snapshot {
    /// How many keys exist.
    pub fn keys(&self) -> u64 {
        self.0.iter().map(|shelf| shelf.summary.keys).sum()
    }

    /// A line of JSON for each key, in pieces: all but the last have `bytes` or more, and none is empty.
    pub fn lines(self, bytes: usize) -> impl Iterator<Item = String> {
        let mut shelves = self.0.into_iter();
        std::iter::from_fn(move || {
            let mut lines = String::new();
            while lines.len() < bytes
                && let Some(shelf) = shelves.next()
            {
                push_lines(&mut lines, &shelf);
            }
            (!lines.is_empty()).then_some(lines)
        })
    }
}

fn push_lines(lines: &mut String, shelf: &Shelf) {
    for (key, version) in &shelf.winners {
        let Some(value) = version.content.value() else {
            continue;
        };
        let key = serde_json::Value::from(key.as_str());
        // JSON has line breaks only between its tokens.
        let value = value.json().replace(['\n', '\r'], " ");
        let expires = version.gone().map_or_else(String::new, |gone| {
            let ms = gone.ms();
            format!(r#","expires":{}.{:03}"#, ms / 1_000, ms % 1_000)
        });
        // Writing to a string cannot fail.
        let _ = writeln!(lines, r#"{{"key":{key},"value":{value}{expires}}}"#);
    }
}

//! All winners of one moment, for whoever takes long to read them.

use std::fmt::Write;
use std::sync::Arc;

use super::{SlotData, Store};
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::slots::SlotSet;

/// See the module. What changes meanwhile is kept twice.
#[derive(Debug)]
pub struct StoreSnapshot {
    pub(super) slots: Vec<Arc<SlotData>>,
    /// Values whose deadline is at most this time are left out.
    now: Timestamp,
    /// The number of those values.
    hidden: u64,
}

impl Store {
    /// Returns a snapshot of all slots, including expired values that are not removed yet.
    pub fn snapshot(&self) -> StoreSnapshot {
        self.snapshot_of(&SlotSet::all(), Timestamp::ZERO)
    }

    /// Returns a snapshot of the values in these slots that have not expired by `now`.
    pub fn snapshot_of(&self, slots: &SlotSet, now: Timestamp) -> StoreSnapshot {
        let shelves = slots.iter().map(|slot| &self.slots[usize::from(slot)]);
        StoreSnapshot {
            slots: shelves.cloned().collect(),
            now,
            hidden: self.hidden_count(slots, now),
        }
    }
}

impl StoreSnapshot {
    /// How many keys exist.
    pub fn keys(&self) -> u64 {
        let keys = self.slots.iter().map(|shelf| shelf.summary.keys);
        keys.sum::<u64>() - self.hidden
    }

    /// A line of JSON for each key, in pieces: all but the last have `bytes` or more, and none is empty.
    pub fn lines(self, bytes: usize) -> impl Iterator<Item = String> {
        let (mut shelves, now) = (self.slots.into_iter(), self.now);
        std::iter::from_fn(move || {
            let mut lines = String::new();
            while lines.len() < bytes
                && let Some(shelf) = shelves.next()
            {
                push_lines(&mut lines, &shelf, now);
            }
            (!lines.is_empty()).then_some(lines)
        })
    }
}

fn push_lines(lines: &mut String, shelf: &SlotData, now: Timestamp) {
    for (key, version) in &shelf.versions {
        let Some(value) = version.value_at(now) else {
            continue;
        };
        let key = serde_json::Value::from(key.as_str());
        // JSON has line breaks only between its tokens.
        let value = value.json().replace(['\n', '\r'], " ");
        let expires = version.absent_from().map_or_else(String::new, |gone| {
            let ms = gone.ms();
            format!(r#","expires":{}.{:03}"#, ms / 1_000, ms % 1_000)
        });
        // Writing to a string cannot fail.
        let _ = writeln!(lines, r#"{{"key":{key},"value":{value}{expires}}}"#);
    }
}

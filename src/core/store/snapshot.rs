//! Point-in-time snapshots of the store, for slow readers such as exports and index builds.

use std::fmt::Write;
use std::sync::Arc;

use super::{Detail, SlotData, Store};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::slots::SlotSet;
use crate::core::write::{Dependencies, Value};

/// The contents of some slots at one moment. A snapshot shares its data with the store. The store
/// copies a shared slot before modifying it.
#[derive(Debug)]
pub struct StoreSnapshot {
    pub(super) slots: Vec<Arc<SlotData>>,
    /// The snapshot omits values whose expiry deadline is at or before this time.
    now: Timestamp,
    /// The number of values that are left out because they have expired.
    hidden: u64,
}

impl Store {
    /// Returns a snapshot of all slots, including expired values that are not removed yet.
    pub fn snapshot(&self) -> StoreSnapshot {
        self.snapshot_of(&SlotSet::all(), Timestamp::ZERO)
    }

    /// Returns a snapshot of the values in these slots that have not expired by `now`.
    pub fn snapshot_of(&self, slots: &SlotSet, now: Timestamp) -> StoreSnapshot {
        let slot_data = slots.iter().map(|slot| &self.slots[usize::from(slot)]);
        StoreSnapshot {
            slots: slot_data.cloned().collect(),
            now,
            hidden: self.hidden_count(slots, now),
        }
    }
}

impl StoreSnapshot {
    /// Returns the number of keys that have an unexpired value.
    pub fn keys(&self) -> u64 {
        let keys = self.slots.iter().map(|data| data.summary.keys);
        keys.sum::<u64>() - self.hidden
    }

    /// Returns the dependencies of all versions, apart from those that every owner has.
    pub fn dependencies(&self) -> Dependencies {
        let mut all = Dependencies::default();
        for deps in self.slots.iter().flat_map(|data| data.versions.unpruned()) {
            all.merge(&deps.restore());
        }
        for cells in self.slots.iter().flat_map(|data| data.cells.values()) {
            all.clock.merge(&cells.deps().clock);
        }
        all
    }

    /// Returns one line of JSON for each key with a value, grouped into chunks. No chunk is empty,
    /// and all but the last have at least `bytes` bytes.
    pub fn lines(self, bytes: usize) -> impl Iterator<Item = String> {
        let mut slot_data = self.slots.into_iter();
        let now = self.now;
        std::iter::from_fn(move || {
            let mut lines = String::new();
            while lines.len() < bytes
                && let Some(data) = slot_data.next()
            {
                push_lines(&mut lines, &data, now);
            }
            (!lines.is_empty()).then_some(lines)
        })
    }
}

fn push_lines(lines: &mut String, data: &SlotData, now: Timestamp) {
    for record in data.versions.sorted_records() {
        let until = record.deadline().unwrap_or(Timestamp::MAX);
        let is_plain = !data.cells.contains_key(&record.key);
        if let Some(value) = record.value().filter(|_| is_plain && now < until) {
            push_line(lines, &record.key, value, until);
        }
    }
    for (key, cells) in &data.cells {
        if let Some((value_type, until)) = cells.lead(now) {
            let value = cells.value(value_type, now, Detail::Value);
            push_line(lines, key, &value, until);
        }
    }
}

fn push_line(lines: &mut String, key: &Key, value: &Value, until: Timestamp) {
    let key = serde_json::Value::from(key.as_str());
    // In valid JSON a raw line break is whitespace between tokens, so a space can replace it.
    let value = value.json().replace(['\n', '\r'], " ");
    let deadline_ms = (until < Timestamp::MAX).then(|| until.ms());
    let expires = deadline_ms.map_or_else(String::new, |ms| {
        format!(r#","expires":{}.{:03}"#, ms / 1_000, ms % 1_000)
    });
    // Writing to a string cannot fail.
    let _ = writeln!(lines, r#"{{"key":{key},"value":{value}{expires}}}"#);
}

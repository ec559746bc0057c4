//! A watcher's copy of its keys since the last reset, and the checks of each change to it.
//!
//! The metadata of an event identifies its version. For a value, the timestamp and the read token
//! are those of the write. For an absent key, the timestamp may be a deadline or a watermark, so it
//! only bounds the write's. The write itself is known unless it has been pruned as stable.
//!
//! A key with cells has no single version, and can return to an earlier token. Its oracle
//! judges the order of its events.

use std::collections::{BTreeMap, BTreeSet};

use causet::core::id::Key;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::WriteId;
use causet::core::metadata::{Metadata, read_token};
use causet::core::watch::{KeyChange, KeyState, WatchQuery};
use causet::core::write::Value;

use crate::ledger::may_have_cells;
use crate::violation::Violation;

/// The read token of a present key's version, and its value if the watch asks for values.
type MirroredKey = (u64, Option<Value>);

#[derive(Debug, Default)]
pub(super) struct Mirror {
    present: BTreeMap<Key, MirroredKey>,
    /// For each key, a timestamp that the latest reported version is known to have reached.
    reached: BTreeMap<Key, Timestamp>,
    /// The read tokens of the versions that were reported as replaced, deleted or expired.
    ended: BTreeSet<u64>,
}

impl Mirror {
    /// Applies a change. Fails if its key lacks the prefix, or goes backwards.
    pub(super) fn apply(&mut self, change: KeyChange, query: &WatchQuery) -> Result<(), Violation> {
        let KeyChange {
            key,
            state,
            metadata,
        } = change;
        let describe = |why: &str| format!("{key:?} {state:?} {}, {why}", metadata.to_json());
        if !key.as_str().starts_with(&query.prefix) {
            let text = describe("which lacks the prefix");
            return Err(Violation::new("watched key outside the prefix", text));
        }
        if may_have_cells(&key) {
            match state {
                KeyState::Present(value) => self.present.insert(key, (metadata.read_token, value)),
                KeyState::Absent => self.present.remove(&key),
            };
            return Ok(());
        }
        let (earliest, latest) = timestamp_bounds(&state, &metadata);
        let reached = self.reached.entry(key.clone()).or_default();
        let token = metadata.read_token;
        if latest < *reached {
            let text = describe(&format!("after a version of {reached}"));
            return Err(Violation::new("watched key went backwards", text));
        }
        if self.ended.contains(&token) {
            let text = describe("after the end of that version");
            return Err(Violation::new("watched key went backwards", text));
        }
        *reached = earliest.max(*reached);
        let previous = if let KeyState::Present(value) = state {
            self.present.insert(key, (token, value))
        } else {
            let write = own_write(&metadata);
            (self.ended).extend(write.map(|id| read_token(&key, Some(id))));
            self.present.remove(&key)
        };
        let replaced = previous.map(|(token, _)| token).filter(|it| *it != token);
        self.ended.extend(replaced);
        Ok(())
    }

    /// Describes one key of `query` in which the copy differs from `store`, which maps the present
    /// keys to their read tokens and values.
    pub(super) fn difference(
        &self,
        store: &BTreeMap<Key, (u64, Value)>,
        query: &WatchQuery,
    ) -> Option<String> {
        let expected = |key: &Key| {
            let (token, value) = store.get(key)?;
            Some((*token, query.values.then(|| value.clone())))
        };
        let keys = store.keys().chain(self.present.keys());
        let mut watched = keys.filter(|key| key.as_str().starts_with(&query.prefix));
        let key = watched.find(|key| self.present.get(*key) != expected(key).as_ref())?;
        let copied = self.present.get(key);
        let stored = store.get(key);
        Some(format!("{key:?} is {copied:?}; the store has {stored:?}"))
    }
}

/// Returns the least and the greatest timestamp that the version of an event can have.
fn timestamp_bounds(state: &KeyState, metadata: &Metadata) -> (Timestamp, Timestamp) {
    match state {
        KeyState::Present(_) => (metadata.timestamp, metadata.timestamp),
        KeyState::Absent => (
            metadata.deps.clock.highest(),
            metadata.deps.latest().min(metadata.timestamp),
        ),
    }
}

/// Returns the write of an event, if the metadata still names it. A write is later than its
/// dependencies, and pruning it raises `base` above them.
fn own_write(metadata: &Metadata) -> Option<WriteId> {
    let (writer, timestamp) = metadata.deps.clock.iter().max_by_key(|entry| entry.1)?;
    (timestamp > metadata.deps.base).then_some(WriteId { timestamp, writer })
}

//! The journal: the writes that a replica has applied lately, including superseded ones.
//!
//! The store has one version of each key. A snapshot that reads a shard again would get newer
//! versions, with newer causes in other shards, and might never end. With the journal, it gets only
//! the writes that it depends on (protocol §20).
//!
//! The journal runs only while snapshots need further rounds, and holds no state of any one read.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use super::part::{PageBudget, PartReader, Versions};
use crate::core::Millis;
use crate::core::causality::watermark::Watermark;
use crate::core::causality::write::{Dependencies, Write};
use crate::core::id::Key;
use crate::core::id::writer::Writer;
use crate::core::sharding::placement::slot_of;

/// Beyond this weight the oldest writes go, and a read from before them gets current versions.
const JOURNAL_MAX_BYTES: usize = 16 << 20;
/// The journal ends this long after its last use.
const IDLE_MAX_MS: Millis = 5_000;

/// A moment in the journal of one run of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalPosition {
    /// The replica's writer. Any other has a different journal.
    pub writer: Writer,
    index: u64,
}

/// The place of an earlier part, which a repeated request wants to update.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resume {
    /// The moment at which the part was read.
    pub position: JournalPosition,
    /// The [end](Versions::end) of the part.
    pub end: Option<Key>,
}

/// A bounded queue of applied writes.
#[derive(Debug, Default)]
pub struct Journal {
    writes: VecDeque<Write>,
    /// The index of the first write. A position before it is invalid.
    start: u64,
    bytes: usize,
    /// The time of the last use, while the journal runs.
    used_at: Option<Millis>,
    now: Millis,
}

impl Journal {
    /// Starts the journal, or keeps it running.
    pub fn keep_running(&mut self) {
        self.used_at = Some(self.now);
    }

    /// Passes on the time, and ends a journal that is idle.
    pub fn advance(&mut self, now: Millis) {
        self.now = now;
        if self.used_at.take_if(|at| now > *at + IDLE_MAX_MS).is_some() {
            self.invalidate();
        }
    }

    /// Appends a write if the journal runs.
    pub(super) fn record(&mut self, write: &Write) {
        if self.used_at.is_none() {
            return;
        }
        self.bytes += write.weight();
        self.writes.push_back(write.clone());
        while self.bytes > JOURNAL_MAX_BYTES
            && let Some(oldest) = self.writes.pop_front()
        {
            self.bytes -= oldest.weight();
            self.start += 1;
        }
    }

    /// Invalidates all positions. A repair needs this, because it skips superseded writes.
    pub(super) fn invalidate(&mut self) {
        self.start = self.end() + 1;
        (self.writes, self.bytes) = (VecDeque::new(), 0);
    }

    /// Returns the present position, if the journal runs.
    pub fn position(&self, writer: Writer) -> Option<JournalPosition> {
        let index = self.end();
        self.used_at.map(|_| JournalPosition { writer, index })
    }

    /// Returns the total weight of the writes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    fn end(&self) -> u64 {
        self.start + self.writes.len() as u64
    }

    /// Returns for each selected key the newest write since `resume` that `cut` covers. Returns
    /// `None` if the position is invalid, or if those writes exceed a page.
    pub fn changes(
        &self,
        (resume, writer): (&Resume, Writer),
        cut: &Dependencies,
        reader: PartReader<'_>,
    ) -> Option<Versions> {
        let position = Some(resume.position).filter(|it| it.writer == writer)?;
        let skipped = usize::try_from(position.index.checked_sub(self.start)?).ok()?;
        let is_wanted = |write: &&Write| {
            write.id().timestamp <= cut.clock.get(&write.id().writer).max(cut.base)
                && reader.selection.contains(&write.key, resume.end.as_ref())
                && reader.range.contains(slot_of(&write.key))
        };
        let mut newest: BTreeMap<&Key, &Write> = BTreeMap::new();
        for write in self.writes.iter().skip(skipped).filter(is_wanted) {
            let known = newest.entry(&write.key).or_insert(write);
            if write.id() > known.id() {
                *known = write;
            }
        }
        // A change must keep its ID even if it is stable, to replace the entry of the earlier part.
        let stable = &Watermark::default();
        let reader = PartReader { stable, ..reader };
        let (mut changes, mut budget) = (Versions::default(), PageBudget::new(usize::MAX));
        for write in newest.into_values() {
            if budget.is_spent() {
                return None;
            }
            reader.add(&mut changes, &write.key, &write.version);
            budget.spend(changes.entries.last());
        }
        Some(changes)
    }
}

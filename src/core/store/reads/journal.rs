//! The journal: the writes that a replica has applied lately, including superseded ones.
//!
//! The store keeps only one version of each key. A snapshot read that reads a shard again would get
//! newer versions, which may have newer dependencies in other shards, so the read might never
//! finish. The journal lets a repeated read fetch only the writes that the snapshot depends on
//! (protocol §20).
//!
//! For a key with cells, the snapshot gets the value without the patches that it does not depend
//! on. The journal therefore keeps the cells that each patch has replaced.
//!
//! The writes of Redis transactions and scripts form atomic *spans* (protocol §29). A snapshot that
//! depends on the first write of a span gets all of that span.
//!
//! The journal records only while snapshot reads need more than one round. It holds no per-read
//! state.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::queries::Outline;
use super::snapshot_read::{PageBudget, PartReader, Versions};
use crate::core::Millis;
use crate::core::clock::watermark::Watermark;
use crate::core::crdt::AnswerBudget;
use crate::core::id::Key;
use crate::core::id::writer::Writer;
use crate::core::sharding::placement::slot_of;
use crate::core::store::Store;
use crate::core::store::layout::contents::Contents;
use crate::core::write::cell::{Cell, CellName};
use crate::core::write::{Dependencies, SpanBounds, Version, Write};

/// Beyond this size, the journal drops its oldest writes. A snapshot read that would need those
/// writes gets the current versions instead.
const JOURNAL_MAX_BYTES: usize = 16 << 20;
/// The journal stops recording and drops its writes this long after its last use.
const IDLE_MAX_MS: Millis = 5_000;

/// A position in a replica's journal of recent writes. The position becomes invalid when the
/// replica restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalPosition {
    /// The replica's writer identity when the position was taken. The position is invalid once that
    /// identity changes.
    pub writer: Writer,
    index: u64,
}

/// Identifies an earlier result of a snapshot read at this replica, so that a later round of the
/// read can return only the changes since.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resume {
    /// The journal's position when the earlier result was read.
    pub position: JournalPosition,
    /// The [last key](Versions::end) that the earlier result covers.
    pub end: Option<Key>,
}

/// A write in the journal.
#[derive(Debug)]
struct Applied {
    write: Write,
    /// For a patch, the cells that it has replaced, one entry for each changed cell, so that the
    /// patch can be undone. For a PUT or DELETE, this is an empty list if the key has cells, and
    /// `None` otherwise.
    replaced: Option<Box<[Option<Arc<Cell>>]>>,
}

impl Applied {
    fn weight(&self) -> usize {
        let cells = self.replaced.iter().flatten().flatten();
        self.write.weight()
            + cells
                .map(|cell| cell.bytes() + Write::CELL_WEIGHT)
                .sum::<usize>()
    }
}

/// A bounded log of recently applied writes, including overwritten ones. Snapshot reads use it in
/// place of old versions.
#[derive(Debug, Default)]
pub struct Journal {
    writes: VecDeque<Applied>,
    /// The recent atomic batches of writes (spans), each paired with the journal's end index at the
    /// time when the batch was recorded. A read that resumes from a later index can skip that
    /// batch.
    spans: VecDeque<(u64, SpanBounds)>,
    /// The index of the first write. A position before this index is invalid.
    start: u64,
    bytes: usize,
    /// When a snapshot read last used the journal; `None` while the journal is not recording.
    used_at: Option<Millis>,
    now: Millis,
}

impl Journal {
    /// Starts the journal, or keeps it running.
    pub fn keep_running(&mut self) {
        self.used_at = Some(self.now);
    }

    /// Sets the current time, and stops the journal if it has been idle for too long.
    pub fn advance(&mut self, now: Millis) {
        self.now = now;
        if self.used_at.take_if(|at| now > *at + IDLE_MAX_MS).is_some() {
            self.invalidate();
        }
    }

    /// Records the bounds of atomic write batches (spans) that have just been applied, or are
    /// applied next.
    pub fn record_spans(&mut self, spans: Vec<SpanBounds>) {
        if self.is_running() {
            let end = self.end();
            self.spans.extend(spans.into_iter().map(|it| (end, it)));
        }
    }

    pub(crate) fn is_running(&self) -> bool {
        self.used_at.is_some()
    }

    /// Appends a PUT or DELETE if the journal is recording. `has_cells` is true if the key has
    /// cells.
    pub(crate) fn record(&mut self, write: &Write, has_cells: bool) {
        if self.is_running() {
            let write = write.clone();
            let replaced = has_cells.then(Box::default);
            self.push(Applied { write, replaced });
        }
    }

    /// Appends a patch, with the cell that each of its changes replaces. The journal must be
    /// running.
    pub(crate) fn record_patch(&mut self, write: &Write, replaced: Box<[Option<Arc<Cell>>]>) {
        let write = write.clone();
        let replaced = Some(replaced);
        self.push(Applied { write, replaced });
    }

    fn push(&mut self, applied: Applied) {
        self.bytes += applied.weight();
        self.writes.push_back(applied);
        while self.bytes > JOURNAL_MAX_BYTES
            && let Some(oldest) = self.writes.pop_front()
        {
            self.bytes -= oldest.weight();
            self.start += 1;
        }
        while self.spans.front().is_some_and(|it| it.0 < self.start) {
            self.spans.pop_front();
        }
    }

    /// Empties the journal and invalidates all positions. This is needed after a repair, which
    /// skips overwritten writes and so leaves gaps in the journal.
    pub(crate) fn invalidate(&mut self) {
        self.start = self.end() + 1;
        self.writes = VecDeque::new();
        self.spans = VecDeque::new();
        self.bytes = 0;
    }

    /// Returns the current position, or `None` if the journal is not recording.
    pub fn position(&self, writer: Writer) -> Option<JournalPosition> {
        let index = self.end();
        self.used_at.map(|_| JournalPosition { writer, index })
    }

    /// Returns the memory that the journal's writes take, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    fn end(&self) -> u64 {
        self.start + self.writes.len() as u64
    }

    /// Extends `cut`, the writes that a snapshot must include, so that it splits no transaction
    /// since `position`. If `cut` covers the first write of an atomic batch, the result covers the
    /// whole batch.
    fn with_whole_spans(&self, cut: &Dependencies, position: JournalPosition) -> Dependencies {
        let mut whole = cut.clone();
        for (_, SpanBounds { first, last }) in self
            .spans
            .iter()
            .rev()
            .take_while(|it| it.0 >= position.index)
        {
            if first.timestamp <= cut.clock.get(&first.writer).max(cut.base) {
                whole.clock.raise(first.writer, *last);
            }
        }
        whole
    }

    /// Returns the writes since `position`, or `None` if it is invalid.
    fn since(&self, position: JournalPosition) -> Option<impl Iterator<Item = &Applied>> {
        let skipped = usize::try_from(position.index.checked_sub(self.start)?).ok()?;
        Some(self.writes.iter().skip(skipped))
    }
}

impl Resume {
    /// Returns the selected keys that have changed since the earlier result, counting only the
    /// writes that the snapshot must include (`cut`). Returns `None` if the position is invalid, if
    /// the changes exceed a page, or if a key has had both a new version and cells.
    pub fn changes(
        &self,
        store: &Store,
        writer: Writer,
        cut: &Dependencies,
        reader: PartReader<'_>,
    ) -> Option<Versions> {
        let position = Some(self.position).filter(|it| it.writer == writer)?;
        let cut = store.keyspace.journal().with_whole_spans(cut, position);
        let is_covered = |it: &Applied| {
            let id = it.write.id();
            id.timestamp <= cut.clock.get(&id.writer).max(cut.base)
        };
        let is_selected = |key: &Key| {
            reader.selection.contains(key, self.end.as_ref()) && reader.range.contains(slot_of(key))
        };
        let mut by_key: BTreeMap<&Key, Vec<&Applied>> = BTreeMap::new();
        let later = store.keyspace.journal().since(position)?;
        for applied in later.filter(|it| is_selected(&it.write.key)) {
            by_key.entry(&applied.write.key).or_default().push(applied);
        }
        // Use an empty watermark, so that every entry keeps its write ID even if it is stable. The
        // ID is needed to replace the key's entry in the earlier result.
        let stable = &Watermark::default();
        let reader = PartReader { stable, ..reader };
        let mut changes = Versions::default();
        let mut budget = PageBudget::new(usize::MAX);
        let mut answers = AnswerBudget::of_step();
        for (key, writes) in by_key {
            let covered = writes.iter().filter(|it| is_covered(it));
            let Some(newest) = covered.map(|it| &it.write).max_by_key(|it| it.id()) else {
                continue;
            };
            if budget.is_spent() {
                return None;
            }
            let outline = if writes.iter().all(|it| it.replaced.is_none()) {
                Outline {
                    state: Version::clone(&newest.version),
                    cells: None,
                }
            } else {
                replay_patches(store.contents(), newest, &writes, is_covered, reader)?
            };
            let state = reader.complete(store.contents(), key, outline, &mut answers)?;
            reader.add(&mut changes, key, &state);
            budget.spend(changes.entries.last());
        }
        Some(changes)
    }
}

/// Reconstructs a key's state as a snapshot read must see it. `patches` are all writes to the key
/// since the read's previous round. The snapshot includes those for which `is_covered` is true, and
/// `newest` is the last of them.
///
/// The function undoes all the patches, and reapplies the included ones. The result depends only on
/// the included patches, because the reader has already observed the key's earlier writes. Returns
/// `None` if one of the writes is a PUT or DELETE, or is the first Redis SET that overwrote the
/// value of a PUT.
fn replay_patches(
    contents: &Contents,
    newest: &Write,
    patches: &[&Applied],
    is_covered: impl Fn(&Applied) -> bool,
    reader: PartReader<'_>,
) -> Option<Outline<'static>> {
    let mut cells = contents.cells_or_none(&newest.key).into_owned();
    contents.meter.count_scan(cells.len());
    for patch in patches.iter().rev() {
        let changes = patch.write.version.content.cell_changes()?.iter();
        for (change, replaced) in changes.zip(patch.replaced.iter().flatten()) {
            match replaced {
                Some(cell) => drop(cells.insert(cell.clone())),
                // This patch cannot be undone: it overwrote the value of the key's last PUT, and
                // that value has been freed.
                None if matches!(change.identity().0, CellName::Rewrite(_)) => return None,
                None => cells.remove(change.identity().0),
            }
        }
    }
    let mut deps = Dependencies::default();
    for patch in patches.iter().filter(|it| is_covered(it)) {
        let version = &patch.write.version;
        cells.apply(version.content.cell_changes()?, &version.deps);
        deps.merge(&version.deps);
        deps.clock.raise(version.id.writer, version.id.timestamp);
    }
    let id = newest.id();
    let detail = reader.selection.detail();
    let content = (contents.merged(&newest.key, &cells, id, reader.now, detail)).content;
    let deps = Arc::new(deps);
    Some(Outline {
        state: Version { id, deps, content },
        cells: Some(Cow::Owned(cells)),
    })
}

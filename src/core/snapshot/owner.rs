//! The owner's side of a snapshot read. The owner sends only the changes since an earlier round if
//! the owner's journal of recent writes has those changes. Otherwise the owner sends its current
//! versions.

use std::sync::Arc;

use crate::core::clock::watermark::Watermark;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Writer;
use crate::core::metadata::Metadata;
use crate::core::store::{PartEntry, PartReader, ReadError, Resume, Store};
use crate::core::wire::forward::{PartKind, PartQuery};
use crate::core::write::Dependencies;

/// One shard's query of a snapshot read, after the replica has checked that the query's
/// dependencies are applied. Also holds the replica's state at that moment.
#[derive(Debug, Clone)]
pub struct AdmittedQuery {
    /// The keys to read.
    pub query: PartQuery,
    /// The request's dependencies. A response from the journal of recent writes includes only the
    /// writes that these dependencies cover.
    pub cut: Arc<Dependencies>,
    /// The ID under which the replica writes. The ID also identifies the replica's journal of
    /// recent writes.
    pub writer: Writer,
    /// The writes that the replica has applied in all slots that it owns.
    pub coverage: Dependencies,
}

/// The store's result for an [`AdmittedQuery`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartContents {
    /// Whether `entries` are current versions, or the changes since the owner's response in an
    /// earlier round.
    pub kind: PartKind,
    /// The entries that were read, at most one for each key.
    pub entries: Vec<PartEntry>,
    /// The versions that were read, including tombstones, and their dependencies.
    pub observed: Metadata,
}

impl AdmittedQuery {
    /// Reads this shard's entries for the snapshot, at the time `now`. All owners have the writes
    /// up to `stable`.
    ///
    /// # Errors
    /// [`ReadError`] if the store cannot read the current versions.
    pub fn run(
        self,
        store: &mut Store,
        now: Timestamp,
        stable: &Watermark,
    ) -> Result<PartContents, ReadError> {
        let reader = PartReader {
            selection: &self.query.selection,
            range: self.query.shard_range,
            now,
            stable,
        };
        let journal = store.journal_mut();
        if self.query.is_repeated {
            journal.keep_running();
        }
        let position = journal.position(self.writer);
        let changes = |resume: &Resume| resume.changes(store, self.writer, &self.cut, reader);
        let (kind, versions) = if let Some(changes) = self.query.resume.as_ref().and_then(changes) {
            (PartKind::Changes, changes)
        } else {
            let current = reader.read(store)?;
            let kind = PartKind::Current {
                coverage: self.coverage,
                end: current.end.clone(),
                position,
            };
            (kind, current)
        };
        Ok(PartContents {
            kind,
            entries: versions.entries,
            observed: versions.observed,
        })
    }
}

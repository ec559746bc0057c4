//! An owner's side of a snapshot read: it sends the changes to an earlier part if its journal has
//! them, and otherwise its current versions.

use std::sync::Arc;

use crate::core::clock::watermark::Watermark;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Writer;
use crate::core::metadata::Metadata;
use crate::core::store::{PartEntry, PartReader, ReadError, Resume, Store};
use crate::core::wire::forward::{PartKind, PartQuery};
use crate::core::write::Dependencies;

/// A query whose dependencies the replica has accepted, with the replica's state at that moment.
#[derive(Debug, Clone)]
pub struct AdmittedQuery {
    /// The keys to read.
    pub query: PartQuery,
    /// The request's dependencies. Of the journal's writes, only those that they cover are
    /// returned.
    pub cut: Arc<Dependencies>,
    /// The replica's writer, which identifies its journal.
    pub writer: Writer,
    /// The writes that the replica has applied in all slots that it owns.
    pub coverage: Dependencies,
}

/// The store's result for an [`AdmittedQuery`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartContents {
    /// Whether `entries` are current versions, or changes to an earlier part.
    pub kind: PartKind,
    /// At most one for each key.
    pub entries: Vec<PartEntry>,
    /// The versions that were read, including tombstones, and their dependencies.
    pub observed: Metadata,
}

impl AdmittedQuery {
    /// Reads the part at the time `now`. All owners have the writes up to `stable`.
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

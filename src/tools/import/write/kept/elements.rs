//! Decides whether `--merge` names an imported list or stream whose key already exists.
//!
//! Such a key is never merged, because the elements that it lacks may be jobs that have run since
//! the export. The import names each key that may have lost elements, and the operator decides.

use super::gaps::ReportedCollection;
use super::{Extent, KeptKeys};
use crate::tools::import::destination::Destination;
use crate::tools::import::entry::ImportEntry;
use crate::tools::import::entry::collection::{Collection, CollectionPart};
use crate::tools::import::entry::parts::quoted;
use crate::tools::import::report::ImportOutcome;

impl KeptKeys {
    /// Returns the outcome of an imported list or stream whose key exists. With `--merge`, the
    /// outcome names a key that was created after the export, unless an earlier import has written
    /// the entry there. An import writes the last element last, so only that element is read.
    pub(super) async fn examine_elements(
        self,
        at: &Destination,
        entry: &ImportEntry,
        metadata: &str,
    ) -> ImportOutcome {
        if self.merges
            && let Some(collection) = Collection::of(entry)
            && let Some(label) = collection.last_element_label()
        {
            let name = quoted(&label);
            let extent = Extent::Slice(collection.kind, &[CollectionPart::named(&name)]);
            let stored = match self.read(at, &[&entry.key], extent, metadata).await {
                Ok(mut read) => read.results.swap_remove(0),
                Err(failure) => return ImportOutcome::KeptUnexamined(failure.to_string()),
            };
            let is_imported = stored
                .collection
                .as_ref()
                .is_some_and(ReportedCollection::has_all);
            if self.recreated_form(&stored).is_some() && !is_imported {
                return ImportOutcome::KeptUnmerged(entry.key.clone());
            }
        }
        ImportOutcome::Kept
    }
}

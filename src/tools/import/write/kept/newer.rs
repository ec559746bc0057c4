//! Keeps a restore from erasing the jobs that clients have queued since the export.
//!
//! The nodes of a restored cluster take jobs as soon as they start, and an import replaces whole
//! keys. Job libraries use collections of every type, such as a hash of unfinished jobs. A Redis
//! collection that was created after the export is therefore left alone, unless an earlier import
//! has written it.

use super::{Extent, KeptKeys};
use crate::tools::import::destination::Destination;
use crate::tools::import::entry::ImportEntry;
use crate::tools::import::entry::collection::{Collection, CollectionPart};
use crate::tools::import::entry::parts::quoted;
use crate::tools::import::report::ImportOutcome;
use crate::tools::import::write::restore;
use crate::tools::import::write::write_method::WriteMethod;

const IS_NEWER: &str = "clients have created it since the export, so it may hold new jobs; rename \
    it and import again, or replace it with --overwrite";

impl KeptKeys {
    /// Like [`restore::write`], but refuses to replace a key that may hold new jobs.
    pub(crate) async fn write_unless_newer(
        self,
        to: &Destination,
        entry: &ImportEntry,
    ) -> Result<ImportOutcome, String> {
        if Collection::of(entry).is_none() {
            return restore::write(to, entry).await;
        }
        let if_absent = Destination {
            only_missing: true,
            ..to.clone()
        };
        match restore::write(&if_absent, entry).await? {
            ImportOutcome::Kept | ImportOutcome::KeptInDoubt(_) => {}
            outcome => return Ok(outcome),
        }
        match self.refusal_if_newer(to, entry).await {
            Some(refusal) => Ok(refusal),
            None => restore::write(to, entry).await,
        }
    }

    /// Returns the outcome of an entry whose key exists, if that key may hold new jobs.
    pub(crate) async fn refusal_if_newer(
        self,
        at: &Destination,
        entry: &ImportEntry,
    ) -> Option<ImportOutcome> {
        let collection = Collection::of(entry)?;
        let first = quoted(&collection.first_label().unwrap_or_default());
        let extent = Extent::Slice(collection.kind, &[CollectionPart::named(&first)]);
        let stored = match self.read(at, &[&entry.key], extent, "null").await {
            Ok(mut read) => read.results.swap_remove(0),
            Err(failure) => {
                let reason = format!("it exists, and {failure}; replace it with --overwrite");
                return Some(ImportOutcome::refused(entry, reason));
            }
        };
        self.recreated_form(&stored)?;
        // Only an import in slices leaves a key that looks as if a client had created it.
        let method = at.write_method(entry, collection).await;
        let is_imported = matches!(method, Ok(WriteMethod::Slices(_)))
            && (stored.collection).is_some_and(|it| it.has_all() && it.parts <= collection.count);
        (!is_imported).then(|| ImportOutcome::refused(entry, IS_NEWER.to_owned()))
    }
}

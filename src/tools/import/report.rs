//! Counts the outcomes of an import, and lists the records that it did not write in full.

use super::entry::ImportRefusal;
use super::records::Place;
use crate::prose::{and_list, pluralize};
use crate::terminal::progress::KeyCounter;

/// The maximum number of lines without a key that are listed. Every refused key is listed.
const LISTED_LINES_MAX: u64 = 10;

/// The outcome of one entry, or of a line that should have been one.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ImportOutcome {
    Written {
        is_new: bool,
        /// True if the write has reached fewer replicas than the node requests.
        lacks_copies: bool,
    },
    /// The key has already expired. Nothing was written.
    Expired,
    /// The record is invalid, or exceeds a limit of the replica. Nothing was written.
    Refused(ImportRefusal),
}

#[derive(Default)]
pub(super) struct Report {
    created: u64,
    replaced: u64,
    /// The number of written keys that have reached too few replicas.
    lacking_copies: u64,
    expired: u64,
    refused: u64,
    /// The number of refused lines that have no key.
    unrecognized: u64,
    /// The number of entries with members that were dropped.
    reduced: u64,
    counter: KeyCounter,
}

impl Report {
    pub(super) fn add(&mut self, place: Place, outcome: ImportOutcome) {
        match outcome {
            ImportOutcome::Written {
                is_new,
                lacks_copies,
            } => {
                self.created += u64::from(is_new);
                self.replaced += u64::from(!is_new);
                self.lacking_copies += u64::from(lacks_copies);
            }
            ImportOutcome::Expired => self.expired += 1,
            ImportOutcome::Refused(refusal) => self.add_refusal(place, refusal),
        }
        self.counter.update(self.created + self.replaced);
    }

    fn add_refusal(&mut self, place: Place, ImportRefusal { key, reason }: ImportRefusal) {
        self.refused += 1;
        if let Some(key) = key {
            return KeyCounter::overwrite(&format!("{place}: key {key:?}: {reason}"));
        }
        self.unrecognized += 1;
        if self.unrecognized <= LISTED_LINES_MAX {
            KeyCounter::overwrite(&format!("{place}: {reason}"));
        }
    }

    /// Lists the `members` of an entry for which causet has no place.
    pub(super) fn add_dropped(&mut self, place: Place, key: &str, members: &[String]) {
        self.reduced += 1;
        let members = and_list(members);
        KeyCounter::overwrite(&format!(
            "{place}: key {key:?}: only the value is imported, without {members}"
        ));
    }

    pub(super) fn print_totals(&self, is_dry_run: bool) {
        let created = self.created;
        let replaced = self.replaced;
        let refused = self.refused;
        if self.unrecognized > LISTED_LINES_MAX {
            let unlisted = pluralize(self.unrecognized - LISTED_LINES_MAX, "more line");
            KeyCounter::overwrite(&format!("{unlisted} without a key"));
        }
        if self.lacking_copies > 0 {
            let keys = pluralize(self.lacking_copies, "key");
            KeyCounter::overwrite(&format!(
                "warning: {keys} reached fewer replicas than --replicas requests"
            ));
        }
        let written = if is_dry_run {
            format!("dry run: {created} keys would be written")
        } else {
            format!("{created} keys created, {replaced} replaced")
        };
        let expired = match self.expired {
            0 => String::new(),
            expired => format!(", {expired} had expired"),
        };
        KeyCounter::overwrite(&format!("{written}, {refused} lines refused{expired}"));
    }

    /// Fails if any part of the input was left out.
    pub(super) fn verdict(&self, is_dry_run: bool) -> Result<(), String> {
        let were = if is_dry_run { "would be" } else { "were" };
        match (self.refused, self.reduced) {
            (0, 0) => Ok(()),
            (0, _) => Err(format!("not all members {were} written")),
            _ => Err(format!("not all lines {were} written")),
        }
    }
}

//! Counts the outcomes of an import, and lists the records that it did not write in full.

use super::entry::{ImportEntry, ImportRefusal};
use super::input::records::Place;
use crate::prose::{and_list, pluralize};
use crate::terminal::progress::KeyCounter;

/// The report lists at most this many refused lines that have no key. Every refused key is listed.
const LISTED_LINES_MAX: u64 = 10;

/// The outcome of one entry, or of a line that is not a valid entry.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ImportOutcome {
    Written {
        is_new: bool,
        /// True if the write has reached fewer replicas than the node's `--replicas` asks for.
        lacks_copies: bool,
    },
    /// A later entry has the same key. Nothing was written.
    Superseded,
    /// `--shard` or `--prefix` leaves the key out. Nothing was written.
    NotSelected,
    /// The key exists, and `--missing` leaves it out. Nothing was written.
    Kept,
    /// The key exists, but may be the partial value of an interrupted import. Holds the key.
    KeptInDoubt(String),
    /// The key exists but lacks parts of the exported value, because a patch has recreated the key
    /// since the export. Holds the key and a description of those parts. Nothing was written.
    KeptIncomplete(String, String),
    /// The entry is a list or a stream, which `--merge` cannot merge, and a client has created its
    /// key since the export. Holds the key. Nothing was written.
    KeptUnmerged(String),
    /// The key exists, and could not be compared with the entry for this reason. Nothing was
    /// written.
    KeptUnexamined(String),
    /// The key exists, and `--merge` has added the fields, members or increments that the key had
    /// lost.
    Merged,
    /// The key has already expired. Nothing was written.
    Expired,
    /// The record is invalid, or exceeds a limit of the replica. Nothing was written.
    Refused(ImportRefusal),
}

impl ImportOutcome {
    pub(super) fn refused(entry: &ImportEntry, reason: String) -> Self {
        let key = Some(entry.key.clone());
        Self::Refused(ImportRefusal { key, reason })
    }
}

/// Counts the outcomes of an import, and prints the entries that were not written in full.
#[derive(Default)]
pub(super) struct Report {
    created: u64,
    replaced: u64,
    superseded: u64,
    not_selected: u64,
    kept: u64,
    /// The number of existing keys that were left as they are, although they lack parts of their
    /// entries.
    incomplete: u64,
    /// The number of lists and streams that were not merged into a key that is newer than the
    /// export.
    unmerged: u64,
    /// The reason why some existing keys could not be compared with their entries.
    unexamined: Option<String>,
    merged: u64,
    /// True if a dry run could not find out for some key whether it exists.
    is_existence_unknown: bool,
    /// The number of written keys that have reached too few replicas.
    lacking_copies: u64,
    expired: u64,
    refused: u64,
    /// The number of refused lines that have no key.
    unrecognized: u64,
    /// The number of entries from which JSON members were dropped because causet cannot store them.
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
            ImportOutcome::Superseded => self.superseded += 1,
            ImportOutcome::NotSelected => self.not_selected += 1,
            ImportOutcome::Kept => self.kept += 1,
            ImportOutcome::KeptInDoubt(key) => {
                self.kept += 1;
                KeyCounter::overwrite(&format!(
                    "{place}: key {key:?}: kept, but it has only a part of this value; if an \
                     earlier import was interrupted, delete the key and import again"
                ));
            }
            ImportOutcome::KeptIncomplete(key, parts) => {
                self.kept += 1;
                self.incomplete += 1;
                KeyCounter::overwrite(&format!("{place}: key {key:?}: kept, but it lacks {parts}"));
            }
            ImportOutcome::KeptUnmerged(key) => {
                self.kept += 1;
                self.unmerged += 1;
                KeyCounter::overwrite(&format!(
                    "{place}: key {key:?}: kept, but it was created after the backup, and may \
                     lack the backup's elements"
                ));
            }
            ImportOutcome::KeptUnexamined(reason) => {
                self.kept += 1;
                self.unexamined = Some(reason);
            }
            ImportOutcome::Merged => self.merged += 1,
            ImportOutcome::Expired => self.expired += 1,
            ImportOutcome::Refused(refusal) => self.add_refusal(place, refusal),
        }
        self.counter
            .update(self.created + self.replaced + self.merged);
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

    /// Reports that the entry of `key` is imported without `members`, which causet cannot store.
    pub(super) fn add_dropped(&mut self, place: Place, key: &str, members: &[String]) {
        self.reduced += 1;
        let members = and_list(members);
        KeyCounter::overwrite(&format!(
            "{place}: key {key:?}: only the value is imported, without {members}"
        ));
    }

    /// Records that a dry run could not find out whether a key exists, and has counted it as
    /// absent.
    pub(super) fn note_unknown_existence(&mut self) {
        self.is_existence_unknown = true;
    }

    pub(super) fn print_totals(&self, is_dry_run: bool) {
        let created = self.created;
        // A superseded line counts as replaced, as it would if all lines were written in order.
        let replaced = self.replaced + self.superseded;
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
        self.warn_of_kept_keys();
        let written = if is_dry_run {
            self.print_overwritten();
            format!("dry run: {} keys would be written", created + replaced)
        } else {
            format!("{created} keys created, {replaced} replaced")
        };
        let mut totals = vec![written, format!("{refused} lines refused")];
        let others = [
            (
                self.merged,
                if is_dry_run {
                    "would be merged"
                } else {
                    "merged"
                },
            ),
            (self.expired, "had expired"),
            (self.kept, "exist and are kept"),
            (self.not_selected, "not selected"),
        ];
        let others = others.into_iter().filter(|(count, _)| *count > 0);
        totals.extend(others.map(|(count, what)| format!("{count} {what}")));
        KeyCounter::overwrite(&totals.join(", "));
    }

    fn warn_of_kept_keys(&self) {
        if self.incomplete > 0 {
            let keys = pluralize(self.incomplete, "key");
            KeyCounter::overwrite(&format!(
                "warning: parts are missing from {keys}; if a shard was lost, --shard ID --merge restores them"
            ));
        }
        if self.unmerged > 0 {
            let keys = pluralize(self.unmerged, "key");
            KeyCounter::overwrite(&format!(
                "lists and streams are not merged, which affects {keys}; to get the \
                 backup's elements instead, delete or rename such a key, and repeat the command"
            ));
        }
        if let Some(reason) = &self.unexamined {
            KeyCounter::overwrite(&format!(
                "warning: some kept keys were not checked for lost parts: {reason}"
            ));
        }
    }

    fn print_overwritten(&self) {
        let keys = pluralize(self.replaced, "existing key");
        if self.is_existence_unknown {
            KeyCounter::overwrite(&format!(
                "dry run: at least {keys} would be overwritten; some keys could not be read"
            ));
        } else if self.created + self.replaced > 0 {
            KeyCounter::overwrite(&format!("dry run: {keys} would be overwritten"));
        }
    }

    /// Fails if any part of the input was left out.
    pub(super) fn verdict(&self, is_dry_run: bool) -> Result<(), String> {
        let were = if is_dry_run { "would be" } else { "were" };
        match (self.refused + self.unmerged, self.reduced) {
            (0, 0) => Ok(()),
            (0, _) => Err(format!("not all members {were} written")),
            _ => Err(format!("not all lines {were} written")),
        }
    }
}

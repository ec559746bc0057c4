//! Counts the keys of one import from Redis by outcome, shows the progress, and lists the keys that
//! could not be copied exactly.

use std::collections::BTreeMap;

use crate::prose::pluralize;
use crate::terminal::progress::KeyCounter;

/// For each reason why keys were not copied exactly, the report names at most this many keys.
pub(super) const NAMED_MAX: usize = 20;
const NAME_CHARS_MAX: usize = 100;

/// The way in which a key was not copied exactly, with the reason to print in the report.
#[derive(Debug, Clone, Copy)]
pub(super) enum Omission<'a> {
    /// Nothing of the key was copied.
    LeftOut(&'a str),
    /// The key was copied, but lost a property such as the TTLs of its fields. The key also counts
    /// as copied.
    Inexact(&'a str),
}

/// The keys that were not copied exactly.
#[derive(Debug, Default)]
pub(super) struct Omissions {
    by_reason: BTreeMap<String, Omitted>,
    /// The number of keys of which nothing was copied.
    left_out: u64,
}

/// The keys that share one reason why they were not copied exactly: their number, and some of their
/// names.
#[derive(Debug, Default)]
struct Omitted {
    count: u64,
    examples: Vec<String>,
}

impl Omissions {
    /// Records `count` keys that were not copied exactly. `subject` describes them in the report.
    pub(super) fn add(&mut self, omission: Omission<'_>, count: u64, subject: String) {
        let reason = match omission {
            Omission::LeftOut(reason) => {
                self.left_out += count;
                reason
            }
            Omission::Inexact(reason) => reason,
        };
        let omitted = self.by_reason.entry(reason.to_owned()).or_default();
        omitted.count += count;
        if omitted.examples.len() < NAMED_MAX {
            omitted.examples.push(subject);
        } else if omitted.examples.len() == NAMED_MAX {
            omitted.examples.push("and more".to_owned());
        }
    }

    pub(super) fn add_key(&mut self, omission: Omission<'_>, database: u32, name: &[u8]) {
        let text = match str::from_utf8(name) {
            Ok(text) => text.escape_debug().to_string(),
            Err(_) => name.escape_ascii().to_string(),
        };
        let start: String = text.chars().take(NAME_CHARS_MAX).collect();
        let cut = if start.len() < text.len() { "…" } else { "" };
        self.add(
            omission,
            1,
            format!("\"{start}{cut}\" in database {database}"),
        );
    }

    pub(super) fn count(&self) -> u64 {
        self.by_reason.values().map(|it| it.count).sum()
    }

    pub(super) fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (reason, omitted) in &self.by_reason {
            lines.push(format!("{}: {reason}", pluralize(omitted.count, "key")));
            lines.extend(omitted.examples.iter().map(|it| format!("  {it}")));
        }
        lines
    }
}

/// The number of keys with each outcome in one run of the import.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) copied: u64,
    pub(super) unchanged: u64,
    pub(super) deleted: u64,
    /// The number of keys that an earlier run copied and that the cluster has presumably evicted
    /// since. These keys are not copied again.
    pub(super) evicted: u64,
    pub(super) omissions: Omissions,
    counter: KeyCounter,
}

impl Tally {
    pub(super) fn show_progress(&mut self) {
        let done = self.copied + self.unchanged + self.deleted + self.evicted;
        self.counter.update(done + self.omissions.left_out);
    }

    pub(super) fn print(&self) {
        for line in self.omissions.lines() {
            KeyCounter::overwrite(&line);
        }
        let mut totals = vec![format!("{} copied", pluralize(self.copied, "key"))];
        for (count, fate) in [
            (self.unchanged, "unchanged"),
            (self.deleted, "deleted"),
            (self.evicted, "evicted from the cache"),
            (self.omissions.left_out, "left out"),
        ] {
            totals.extend((count > 0).then(|| format!("{count} {fate}")));
        }
        KeyCounter::overwrite(&totals.join(", "));
    }
}

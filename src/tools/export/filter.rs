//! Removes from an export the keys that `--prefix`, `--exclude` or the output format leave out.

use super::output::OutputFormat;
use crate::redis::{is_abbreviated, portable};
use crate::terminal::unused_prefixes::UnusedPrefixes;
use crate::tools::export_format::ExportScope;

/// Removes the lines of keys that are outside the export's scope, or that the output format cannot
/// hold.
pub(super) struct LineFilter<'a> {
    scope: &'a ExportScope,
    format: OutputFormat,
    pub(super) unused: UnusedPrefixes,
    /// The number of keys that were exported for Redis although causet stores their long names only
    /// in shortened form.
    pub(super) abbreviated: u64,
}

impl<'a> LineFilter<'a> {
    pub(super) fn new(scope: &'a ExportScope, format: OutputFormat) -> Self {
        Self {
            scope,
            format,
            abbreviated: 0,
            unused: UnusedPrefixes::new(scope.prefixes.iter().chain(&scope.excluded)),
        }
    }

    /// Removes the lines of unwanted keys from `lines`, and returns how many it removed.
    pub(super) fn apply(&mut self, lines: &mut Vec<u8>) -> u64 {
        if *self.scope == ExportScope::default() && self.format == OutputFormat::Causet {
            return 0;
        }
        let all = lines.split_inclusive(|byte| *byte == b'\n');
        let (kept, dropped): (Vec<_>, Vec<_>) =
            all.partition(|line| key_of(line).is_none_or(|key| self.keeps(&key)));
        let count = dropped.len() as u64;
        *lines = kept.concat();
        count
    }

    fn keeps(&mut self, key: &str) -> bool {
        let ExportScope { prefixes, excluded } = self.scope;
        self.unused.note_key(key);
        let is_under = |prefixes: &[String]| prefixes.iter().any(|it| key.starts_with(it));
        let is_in_scope = (prefixes.is_empty() || is_under(prefixes)) && !is_under(excluded);
        if !is_in_scope || self.format == OutputFormat::Causet {
            return is_in_scope;
        }
        self.abbreviated += u64::from(is_abbreviated(key));
        portable::split_key(key).is_some()
    }
}

/// Returns the key of an export line. Every release puts the key first, so the value need not be
/// parsed.
fn key_of(line: &[u8]) -> Option<String> {
    let rest = line.strip_prefix(br#"{"key":"#)?;
    serde_json::Deserializer::from_slice(rest)
        .into_iter()
        .next()?
        .ok()
}

//! Finds the fields, members and increments of an exported entry that the existing key has lost.
//! This module does no I/O.
//!
//! If the cluster loses a key, a client's next patch recreates the key with only the patched parts.
//! The import aims for the value that the key would have without the loss: the exported value with
//! the newer patches applied. Two kinds of key need no repair: a key that a newer PUT has
//! overwritten, and a key that has existed since before the export.

use std::collections::{BTreeMap, HashSet};

use serde::Deserialize;

use crate::core::write::patch::{ReservedId, array_strings, object_fields};
use crate::prose::pluralize;
use crate::tools::import::entry::ImportEntry;
use crate::tools::import::entry::collection::{CollectionPart, CollectionType, is_sorted_set};
use crate::tools::import::entry::parts::quoted;

/// What a batch read reports about a key that patches have changed: the member `patched` of the
/// read's result.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct ReportedForm {
    #[serde(rename = "type", default)]
    kind: String,
    pub(super) created_ms: Option<u64>,
    pub(super) touched: bool,
    initial: i64,
    restored: Option<i64>,
}

impl ReportedForm {
    /// True for a list or a stream, whose value looks like that of a set or a hash.
    pub(super) fn has_elements(&self) -> bool {
        matches!(self.kind.as_str(), "list" | "stream")
    }
}

/// What a batch read reports about a Redis collection: the member `collection` of the read's
/// result.
#[derive(Debug, Deserialize)]
pub(super) struct ReportedCollection {
    #[serde(rename = "type")]
    kind: CollectionType,
    /// For each field or member that the read has named, true if the collection contains it.
    has: Vec<bool>,
    /// For each of those, its number if increments alone have made it, or the text `null` if they
    /// began at a zero that a client has set. Empty if there is none.
    #[serde(default)]
    counts: Vec<Option<String>>,
    /// The number of all its fields, members or elements.
    pub(super) parts: usize,
}

impl ReportedCollection {
    /// True if the collection contains every field, member or element that the read has named.
    pub(super) fn has_all(&self) -> bool {
        self.has.iter().all(|it| *it)
    }
}

/// The parts of an exported entry that the existing key lacks, each as JSON text.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Gap {
    /// The increments that restore a counter, each as the JSON members of one patch.
    Increments(Vec<String>),
    Fields(Vec<String>),
    Members(Vec<String>),
    /// The stored key has the entry's whole value, but only one of the two has a TTL.
    Deadline,
    /// The key lacks something that no patch can add. The text describes it.
    Unfillable(&'static str),
}

impl Gap {
    pub(super) const OTHER_TYPE: Self =
        Self::Unfillable("its earlier value, which has another type");

    /// Returns the parts of `slice` that the `stored` collection lacks, if any. The caller must
    /// have checked that a patch created the stored collection after the export.
    pub(super) fn of_slice(
        kind: CollectionType,
        slice: &[CollectionPart<'_>],
        stored: &ReportedCollection,
    ) -> Option<Self> {
        let absent = slice.iter().zip(&stored.has).filter(|(_, has)| !**has);
        let mut lost: Vec<String> = absent.map(|(part, _)| part.text()).collect();
        // A client has counted from zero in such a part. The sum is set as a plain value, so it is
        // restored only once. A zero that was set may be a default or a reset, so its sum is
        // unknown.
        for (part, count) in slice.iter().zip(&stored.counts) {
            match count.as_ref().map(|it| part.plus(it, kind)) {
                None => {}
                Some(Some(sum)) => lost.push(sum),
                Some(None) => return Some(Self::Unfillable("the earlier value of a count")),
            }
        }
        match kind {
            _ if kind != stored.kind => Some(Self::OTHER_TYPE),
            _ if lost.is_empty() => None,
            CollectionType::Set => Some(Self::Members(lost)),
            CollectionType::Hash | CollectionType::SortedSet => Some(Self::Fields(lost)),
            CollectionType::List | CollectionType::Stream => None,
        }
    }

    /// Compares `entry` with the value of a key that patches have created since the export.
    pub(super) fn between(entry: &ImportEntry, stored: &str, form: &ReportedForm) -> Option<Self> {
        if is_sorted_set(&entry.key, &entry.value) != is_sorted_set(&entry.key, stored) {
            return Some(Self::OTHER_TYPE);
        }
        if let Some((old, new)) = object_fields(&entry.value).zip(object_fields(stored)) {
            let mut lost = BTreeMap::from_iter(old);
            for (name, _) in &new {
                lost.remove(name);
            }
            let settable = lost.iter().filter(|(_, value)| value.get() != "null");
            let fields: Vec<_> = settable
                .map(|(name, value)| format!("{}:{value}", quoted(name)))
                .collect();
            return match (lost.len(), fields.len()) {
                (0, _) => None,
                (_, 0) => Some(Self::Unfillable("fields whose value is null")),
                _ => Some(Self::Fields(fields)),
            };
        }
        if let Some((old, new)) = array_strings(&entry.value).zip(array_strings(stored)) {
            let present: HashSet<_> = new.into_iter().collect();
            let lost: Vec<_> = old
                .iter()
                .filter(|it| !present.contains(*it))
                .map(|it| quoted(it))
                .collect();
            return (!lost.is_empty()).then_some(Self::Members(lost));
        }
        match (entry.value.parse(), stored.parse::<i128>()) {
            (Ok(total), Ok(_)) => Self::of_counter(entry, total, form),
            _ => Some(Self::OTHER_TYPE),
        }
    }

    /// Returns the increments that add the exported `total` to a counter that was created anew.
    /// Each increment has an ID, so it counts once even if a client or an import repeats it. The
    /// new counter's initial value is subtracted, because that value would not have counted if the
    /// key had still existed.
    fn of_counter(entry: &ImportEntry, total: i128, form: &ReportedForm) -> Option<Self> {
        let named = entry
            .ids
            .iter()
            .map(|(id, amount)| (id.as_str(), *amount))
            .filter(|(id, _)| *id != ReservedId::Restored.label());
        let amounts = named
            .clone()
            .map(|(_, amount)| amount)
            .chain([form.initial]);
        let Ok(rest) = i64::try_from(total.saturating_sub(amounts.map(i128::from).sum())) else {
            return Some(Self::Unfillable("its earlier count, which exceeds 64 bits"));
        };
        if let Some(restored) = form.restored {
            return (restored != rest).then_some(Self::Unfillable(
                "the count of this export, because it has that of another",
            ));
        }
        let patch = |(id, amount)| format!(r#""increment":{amount},"id":{}"#, quoted(id));
        Some(Self::Increments(
            named
                .chain([(ReservedId::Restored.label(), rest)])
                .map(patch)
                .collect(),
        ))
    }

    /// Describes the gap in words that complete the sentence "the key lacks …".
    pub(super) fn description(&self, entry: &ImportEntry) -> String {
        match self {
            Self::Increments(_) => "its earlier count".to_owned(),
            Self::Fields(parts) | Self::Members(parts) => describe_parts(entry, parts.len()),
            Self::Deadline => "its earlier lifetime".to_owned(),
            Self::Unfillable(parts) => (*parts).to_owned(),
        }
    }
}

/// Returns a text such as "3 fields" or "3 members", depending on the type of `entry`.
pub(super) fn describe_parts(entry: &ImportEntry, count: usize) -> String {
    let has_members = entry.value.starts_with('[') || is_sorted_set(&entry.key, &entry.value);
    pluralize(count as u64, if has_members { "member" } else { "field" })
}

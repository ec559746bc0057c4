//! Recognizes the imported values that are Redis collections (hashes, sets, sorted sets, lists and
//! streams), and cuts them into slices that each fit into one patch.
//!
//! A collection may have millions of fields or members, so only one slice is parsed at a time, and
//! the slice borrows the entry's text. This module does no I/O.

use std::collections::HashSet;
use std::sync::Arc;

use serde::Deserialize;

use super::ImportEntry;
use crate::core::accounting::databases::REDIS_KEY_ROOT;
use crate::core::write::boxes::is_box_name;
use crate::core::write::decimal::Decimal;
use crate::core::write::element::{StreamId, imported_label};
use crate::core::write::patch::part_tokens;
use crate::core::write::score::Score;
use crate::redis::portable::{self, StreamView};

/// The most fields or members in one patch. That many short fields or members fit into a push, the
/// message that replicates a write. A larger write is not pushed, so the peers would have to fetch
/// it. The sender and the peers would then each process several large writes without a pause.
const SLICE_PARTS_MAX: usize = 500;

/// The type of a key of the Redis port, as HTTP responses name it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum CollectionType {
    Hash,
    Set,
    #[serde(rename = "zset")]
    SortedSet,
    List,
    Stream,
}

impl CollectionType {
    /// True for the types whose members or elements a replica keeps in order. The replica orders
    /// only those that were written by patches, so a PUT cannot restore these types.
    pub(crate) fn is_ranked(self) -> bool {
        matches!(self, Self::SortedSet | Self::List | Self::Stream)
    }
}

/// A field or a member, as JSON text.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CollectionPart<'a> {
    pub(crate) name: &'a str,
    /// The value of a hash field, or the score of a sorted set's member. `None` for a member of a
    /// set.
    content: Option<&'a str>,
}

impl<'a> CollectionPart<'a> {
    /// Returns a part without content, for a read. `name` is a JSON string.
    pub(crate) fn named(name: &'a str) -> Self {
        Self {
            name,
            content: None,
        }
    }

    /// Returns the JSON text of this field or member in a patch: `name:content`, or only the name.
    pub(crate) fn text(&self) -> String {
        match self.content {
            Some(content) => [self.name, ":", content].concat(),
            None => self.name.to_owned(),
        }
    }

    /// Returns the JSON text of this field or member in a patch, with `count` added to its number.
    /// Returns `None` unless both are numbers that add up exactly.
    pub(crate) fn plus(&self, count: &str, kind: CollectionType) -> Option<String> {
        let number = |text: &str| Decimal::parse(text.trim_matches('"').as_bytes());
        let sum = number(self.content?)?.plus(number(count)?);
        let name = self.name;
        let is_number = kind == CollectionType::Hash && sum.to_integer().is_some();
        let quote = if is_number { "" } else { "\"" };
        sum.fits().then(|| format!("{name}:{quote}{sum}{quote}"))
    }

    /// Returns the bytes that this field or member takes in a patch, including a comma.
    fn bytes(&self) -> usize {
        self.name.len() + self.content.map_or(0, |it| it.len() + 1) + 1
    }

    /// Returns the decoded name, or `None` unless it is a JSON string of valid Unicode.
    fn label(&self) -> Option<String> {
        serde_json::from_str(self.name).ok()
    }

    fn has_score(&self) -> bool {
        let field = self.label().zip(self.content);
        field.is_some_and(|(label, it)| Score::of_field(label.as_bytes(), it.as_bytes()).is_some())
    }
}

fn stream_label(entry: CollectionPart<'_>) -> Option<Arc<str>> {
    let id = StreamId::parse(entry.label()?.as_bytes(), 0)?;
    Some(id.imported_label(entry.content?))
}

/// The value of a Redis hash, set, sorted set, list or stream that can be written by patches alone,
/// without a PUT.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Collection<'a> {
    json: &'a str,
    pub(crate) kind: CollectionType,
    /// The number of fields, members or elements. At least 1.
    pub(crate) count: usize,
    pub(crate) largest_part_bytes: usize,
}

impl<'a> Collection<'a> {
    /// Returns the entry's value as a collection. Returns `None` if the value is empty or is not a
    /// collection of the Redis port. Also returns `None` if a field is `null`, because no patch can
    /// set `null`.
    pub(crate) fn of(entry: &'a ImportEntry) -> Option<Self> {
        let json = &entry.value;
        let kind = match (entry.elements, json.as_bytes()) {
            _ if !entry.key.starts_with(REDIS_KEY_ROOT) => return None,
            (Some(kind), _) => kind,
            _ if is_sorted_set(&entry.key, json) => CollectionType::SortedSet,
            (_, [b'{', ..]) => CollectionType::Hash,
            (_, [b'[', ..]) => CollectionType::Set,
            _ => return None,
        };
        let mut count = 0;
        let mut largest_part_bytes = 0;
        for part in parts(json) {
            let is_string = is_box_name(part.label()?.as_bytes()) && part.content.is_some();
            if is_string || part.content == Some("null") && entry.elements.is_none() {
                return None;
            }
            count += 1;
            largest_part_bytes = part.bytes().max(largest_part_bytes);
        }
        (count > 0).then_some(Self {
            json,
            kind,
            count,
            largest_part_bytes,
        })
    }

    /// Returns the fields, members or elements in slices of at most `bytes_max` bytes. An item that
    /// exceeds `bytes_max` gets a slice of its own. A repeated name starts a new slice, because a
    /// patch may not name a field twice.
    pub(crate) fn slices(self, bytes_max: usize) -> impl Iterator<Item = Vec<CollectionPart<'a>>> {
        let mut parts = parts(self.json).peekable();
        std::iter::from_fn(move || {
            let first = parts.next()?;
            let mut slice = vec![first];
            let mut labels = HashSet::from([first.label()]);
            let mut bytes = first.bytes();
            while slice.len() < SLICE_PARTS_MAX
                && let Some(part) =
                    parts.next_if(|it| bytes + it.bytes() <= bytes_max && labels.insert(it.label()))
            {
                bytes += part.bytes();
                slice.push(part);
            }
            Some(slice)
        })
    }

    /// Returns the label under which an import stores the first field, member or element.
    pub(crate) fn first_label(self) -> Option<Arc<str>> {
        let first = parts(self.json).find(|it| it.content != Some("null"));
        match self.kind {
            CollectionType::List => Some(imported_label(0)),
            CollectionType::Stream => stream_label(first?),
            _ => first?.label().map(Arc::from),
        }
    }

    /// Returns the label under which an import stores the last element of a list or a stream.
    /// Returns `None` for a stream without entries, and for the other types.
    pub(crate) fn last_element_label(self) -> Option<Arc<str>> {
        match self.kind {
            CollectionType::List => Some(imported_label(u32::try_from(self.count - 1).ok()?)),
            CollectionType::Stream => {
                let entries = parts(self.json).filter(|it| it.content != Some("null"));
                stream_label(entries.last()?)
            }
            CollectionType::Hash | CollectionType::Set | CollectionType::SortedSet => None,
        }
    }

    /// Returns the patch that adds `slice`, as JSON text without braces.
    pub(crate) fn patch(self, slice: &[CollectionPart<'_>]) -> String {
        let texts: Vec<String> = slice.iter().map(CollectionPart::text).collect();
        match self.kind {
            CollectionType::Set => format!(r#""add":[{}]"#, texts.join(",")),
            CollectionType::List => format!(r#""list":{{{}}}"#, texts.join(",")),
            CollectionType::Stream => format!(r#""stream":{{{}}}"#, texts.join(",")),
            CollectionType::Hash | CollectionType::SortedSet => {
                format!(r#""fields":{{{}}}"#, texts.join(","))
            }
        }
    }
}

/// Converts the exported value of a list or a stream to a JSON object that maps each list index or
/// stream ID to its element.
pub(super) fn named_elements(
    key: &str,
    kind: CollectionType,
    json: &str,
) -> Result<String, String> {
    let named: Vec<String> = match kind {
        _ if !key.starts_with(REDIS_KEY_ROOT) => {
            return Err(format!(
                r#"only a key under {REDIS_KEY_ROOT} has a "redis-type""#
            ));
        }
        CollectionType::List if json.starts_with('[') => {
            let items = part_tokens(json).enumerate();
            items
                .map(|(index, (item, _))| format!(r#""{index}":{item}"#))
                .collect()
        }
        CollectionType::Stream => StreamView::parse(json).map_or_else(Vec::new, |stream| {
            let entries = stream
                .entries
                .iter()
                .map(|(id, fields)| format!(r#""{id}":{fields}"#));
            entries
                .chain(stream.mark().map(|it| portable::entry_json(it, &[])))
                .collect()
        }),
        _ => Vec::new(),
    };
    if named.is_empty() {
        return Err(
            r#"expected the "redis-type" "list" with an array of elements, or "stream" with "last-id" and "entries""#
                .to_owned(),
        );
    }
    Ok(format!("{{{}}}", named.join(",")))
}

pub(crate) fn is_sorted_set(key: &str, json: &str) -> bool {
    let mut parts = parts(json).peekable();
    key.starts_with(REDIS_KEY_ROOT) && parts.peek().is_some() && parts.all(|it| it.has_score())
}

/// True if `json` is the `$summary` placeholder that key listings and watches show instead of a
/// very large collection.
pub(super) fn is_summary(key: &str, json: &str) -> bool {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Placeholder {
        #[serde(rename = "$summary")]
        _summary: Summary,
    }
    #[derive(Deserialize)]
    struct Summary {
        #[serde(rename = "type")]
        _kind: CollectionType,
        #[serde(rename = "parts")]
        _count: u64,
    }
    key.starts_with(REDIS_KEY_ROOT)
        && json.starts_with('{')
        && serde_json::from_str::<Placeholder>(json).is_ok()
}

/// Iterates over the fields of a valid JSON object, or the items of a valid array. Yields nothing
/// for any other value.
fn parts(json: &str) -> impl Iterator<Item = CollectionPart<'_>> {
    part_tokens(json).map(|(name, content)| CollectionPart { name, content })
}

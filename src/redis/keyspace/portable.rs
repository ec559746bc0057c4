//! Converts between the data of a Redis server and the keys and JSON values that HTTP shows, for
//! `causet import` and `causet export`.

use std::borrow::Cow;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::names::{self, Database};
use super::stored;
use crate::core::accounting::databases::REDIS_KEY_ROOT;
use crate::core::request::RedisType;
use crate::core::write::Value;
use crate::core::write::boxes::{self, JsonForm, RAW_FIELD};
use crate::core::write::element::StreamId;
use crate::core::write::label::unescape;
use crate::core::write::patch::part_tokens;
use crate::core::write::score::Score;
use crate::redis::resp::doubles;

/// Returns the stored key for `name` in `database`, or `None` if the Redis port has no database
/// with that number.
pub(crate) fn key(database: u32, name: &[u8]) -> Option<String> {
    let mut text = Database::new(database.into())?.key_text(name);
    names::abbreviate(&mut text, name);
    Some(text)
}

/// Reverses [`key`], apart from the abbreviation of a long name.
pub(crate) fn split_key(key: &str) -> Option<(u8, Cow<'_, [u8]>)> {
    let (number, label) = key.strip_prefix(REDIS_KEY_ROOT)?.split_once('/')?;
    let database = Database::new(boxes::integer(number.as_bytes())?)?;
    Some((database.to_byte(), unescape(label.into())))
}

/// Returns the JSON value of a string.
pub(crate) fn string_json(bytes: &[u8], has_deadline: bool) -> Value {
    Value::of_integer(bytes)
        .unwrap_or_else(|| JsonForm::of_string(bytes, has_deadline, RAW_FIELD).to_value())
}

/// Returns the JSON for one field, member or list element, in the form that a patch uses. Returns
/// `None` if a score is not a number. For a list element, `name` is the element's index.
pub(crate) fn part_json(kind: RedisType, name: &[u8], content: &[u8]) -> Option<String> {
    let label = serde_json::Value::from(&*stored::label(kind, name));
    let content = match kind {
        RedisType::Hash | RedisType::List => JsonForm::of_content(content).to_value(),
        RedisType::SortedSet => doubles::parse(content)?.to_value(),
        RedisType::Set | RedisType::String | RedisType::Stream => return Some(label.to_string()),
    };
    Some(format!("{label}:{}", content.json()))
}

/// Returns the JSON for one stream entry, in the form that a patch uses. An entry without fields
/// only records its ID.
pub(crate) fn entry_json(id: StreamId, fields: &[Vec<u8>]) -> String {
    let entry = stored::encode_entry(fields.iter().map(Vec::as_slice), usize::MAX);
    match entry.ok().filter(|_| !fields.is_empty()) {
        Some(entry) => format!(r#""{id}":{}"#, entry.json()),
        None => format!(r#""{id}":null"#),
    }
}

/// A stream as HTTP and exports show it.
#[derive(Debug)]
pub(crate) struct StreamView<'a> {
    pub(crate) greatest: StreamId,
    /// The ID of each entry, with the JSON of the entry's fields.
    pub(crate) entries: Vec<(StreamId, &'a str)>,
}

impl<'a> StreamView<'a> {
    /// Parses a stream's JSON. Returns `None` for any other value.
    pub(crate) fn parse(json: &'a str) -> Option<Self> {
        #[derive(Deserialize)]
        struct Shape<'a> {
            #[serde(rename = "last-id")]
            greatest: &'a str,
            #[serde(borrow)]
            entries: Vec<(&'a str, &'a RawValue)>,
        }
        let shape: Shape = serde_json::from_str(json).ok()?;
        let id = |text: &str| StreamId::parse(text.as_bytes(), 0);
        let entries = shape
            .entries
            .into_iter()
            .map(|(text, it)| Some((id(text)?, it.get())));
        Some(Self {
            greatest: id(shape.greatest)?,
            entries: entries.collect::<Option<_>>()?,
        })
    }

    /// Returns the greatest ID that the stream has had, if the entry with that ID was removed. An
    /// import must then record the ID separately.
    pub(crate) fn mark(&self) -> Option<StreamId> {
        Some(self.greatest).filter(|it| self.entries.last().is_none_or(|last| last.0 < *it))
    }
}

/// Iterates over the elements of a list, or over the names and values of a stream's entry.
pub(crate) fn strings(json: &str) -> impl Iterator<Item = Cow<'_, [u8]>> {
    stored::entry_fields(json)
}

/// Returns the Redis type of a key whose value was written over HTTP. `json` must be valid JSON.
pub(crate) fn type_of(json: &str) -> RedisType {
    let is_member = |(label, content): (Cow<'_, str>, &str)| {
        Score::of_field(label.as_bytes(), content.as_bytes()).is_some()
    };
    let is_box = |(label, _): (Cow<'_, str>, _)| boxes::is_box_name(label.as_bytes());
    match json.as_bytes() {
        [b'[', ..] => RedisType::Set,
        [b'{', ..] if labelled(json).next().is_some_and(is_box) => RedisType::String,
        [b'{', ..] if labelled(json).all(is_member) => RedisType::SortedSet,
        [b'{', ..] => RedisType::Hash,
        _ => RedisType::String,
    }
}

/// Reverses [`string_json`].
pub(crate) fn string_bytes(json: &str) -> Cow<'_, [u8]> {
    boxes::decode(labelled(json).next().map_or(json, |(_, content)| content))
}

/// Iterates over the names of a collection, each with its value or score.
pub(crate) fn parts(kind: RedisType, json: &str) -> impl Iterator<Item = (Vec<u8>, Cow<'_, [u8]>)> {
    labelled(json).map(move |(label, content)| {
        (
            stored::name(kind, &label).into_owned(),
            boxes::decode(content),
        )
    })
}

/// Iterates over (name, content) pairs. Each field of a JSON object gives its name and value. Each
/// item of a JSON array is a name, paired with an empty content.
fn labelled(json: &str) -> impl Iterator<Item = (Cow<'_, str>, &str)> {
    part_tokens(json).map(|(name, content)| (boxes::text(name), content.unwrap_or_default()))
}

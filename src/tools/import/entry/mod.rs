//! Parses one record of the input. A record is either an entry (a key and its value) in the format
//! of causet, etcd, Consul or Workers KV, or metadata about the export as a whole.

pub(super) mod collection;
pub(super) mod parts;

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::de::IgnoredAny;

use self::collection::{CollectionType, is_summary};
use super::input::members::Members;
use super::input::records::Record;
use crate::core::collect::CollectTree;
use crate::core::id::Key;
use crate::core::write::Value;
use crate::core::write::patch::ReservedId;
use crate::encoding::{EncodingError, check_utf8};
use crate::spelling::is_same_word;
use crate::tools::export_format::{Marker, WARNINGS_MEMBER};

/// The longest time to live that a replica accepts, in seconds: 100 years.
pub(super) const TTL_MAX_S: f64 = 100.0 * 365.25 * 86_400.0;

/// The program whose entries the input holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Format {
    /// {"key": KEY, "value": VALUE}; nothing is decoded
    #[value(aliases = ["json", "jsonl"])]
    Causet,
    /// The output of `etcdctl get --prefix -w json`; keys and values are base64
    Etcd,
    /// The output of `consul kv export`; values are base64
    Consul,
    /// A bulk file of Workers KV, with `expiration`, `expiration_ttl` and `base64`
    WorkersKv,
}

impl Format {
    /// Returns the names of the JSON members of an entry in this format.
    fn names(self) -> impl Iterator<Item = &'static str> {
        let own: &[&str] = match self {
            Self::Causet => &["ids", "redis-type", WARNINGS_MEMBER],
            Self::Etcd => &["create_revision", "mod_revision", "version", "lease"],
            Self::Consul => &["flags", "namespace", "partition"],
            Self::WorkersKv => &WORKERS_KV_MEMBERS,
        };
        ["key", "value", "ttl", "expires"]
            .iter()
            .chain(own)
            .copied()
    }

    fn knows(self, name: &str) -> bool {
        self.names().any(|it| it == name)
    }

    /// Fails if an entry has a variant of an absent member, such as `TTL`, or a PATCH's `expire`.
    /// Ignoring either would keep a key for ever.
    fn check_spelling(self, members: &Members<'_>) -> Result<(), String> {
        let is_given = |name: &str| members.find(name).any(|it| it != "null");
        for wrong in members.others(|it| self.knows(it) || !is_given(it)) {
            let meant = self.names().find(|it| is_same_word(it, &wrong));
            let meant = meant.or(is_same_word(&wrong, "expire").then_some("ttl"));
            if let Some(right) = meant.filter(|it| !is_given(it)) {
                return Err(format!("unknown member {wrong:?}; did you mean {right:?}?"));
            }
        }
        Ok(())
    }
}

const WORKERS_KV_MEMBERS: [&str; 3] = ["expiration", "expiration_ttl", "base64"];

/// The meaning of one record of the input.
#[derive(Debug)]
pub(super) enum Item {
    Entry(ImportEntry),
    Refused(ImportRefusal),
    NotUtf8(EncodingError),
    Marker(Result<Marker, serde_json::Error>),
    /// The JSON members of an etcd response, apart from the response's list of keys.
    EtcdResponse {
        /// True if etcd left out keys because of `--limit`.
        has_more: bool,
        /// True if etcd's `count` says that the requested range has keys, even if the response
        /// lists none.
        counts_keys: bool,
    },
}

/// A key to write.
#[derive(Debug, Default, PartialEq)]
pub(super) struct ImportEntry {
    pub(super) key: String,
    /// The value as JSON text.
    pub(super) value: String,
    /// `Some(List)` or `Some(Stream)` if the key is a Redis list or stream, and otherwise `None`.
    /// If this field is `Some`, `value` is a JSON object that maps each list index or stream ID to
    /// its element.
    pub(super) elements: Option<CollectionType>,
    /// The deadline, in seconds since the Unix epoch.
    pub(super) expires: Option<f64>,
    /// The time to live from the moment of the write, in seconds.
    pub(super) ttl: Option<f64>,
    /// True if the entry has no `value` member, which is how etcd writes an empty value.
    pub(super) is_value_omitted: bool,
    /// The record's JSON members that causet cannot store, such as Consul's `flags`. They are kept
    /// as text for the report.
    pub(super) dropped: Vec<String>,
    /// If the key is a counter, maps the ID of each increment that had one to the increment's
    /// amount. The total in `value` already includes these amounts.
    pub(super) ids: BTreeMap<String, i64>,
    /// The names of the record's JSON members that the import does not know.
    pub(super) unknown: Vec<String>,
    /// The warnings of the whole export. An export without marker lines carries them in its last
    /// entry.
    pub(super) export_warnings: Vec<String>,
}

/// The reason why a record cannot be written.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ImportRefusal {
    /// `None` if the record is not recognizable as an entry.
    pub(super) key: Option<String>,
    pub(super) reason: String,
}

/// Interprets `record`. If `format` is `None`, the format is guessed from the record's JSON
/// members.
pub(super) fn parse(record: &Record, format: Option<Format>) -> Item {
    let text = match check_utf8(&record.bytes) {
        Ok(text) => text,
        Err(_) if is_cut_within_a_character(&record.bytes) => {
            return unrecognized("the line is cut off within a character".to_owned());
        }
        Err(error) => return Item::NotUtf8(error),
    };
    if let Some(marker) = Marker::recognize(text).transpose() {
        return Item::Marker(marker);
    }
    let members = match Members::parse(text) {
        Ok(members) => members,
        Err(reason) => return unrecognized(reason),
    };
    if members.is_etcd_response() {
        return etcd_response(&members);
    }
    let format = match format {
        None | Some(Format::Etcd) if record.is_in_etcd_response => Format::Etcd,
        Some(_) if record.is_in_etcd_response => {
            return unrecognized("this is etcd's format, but --format names another".to_owned());
        }
        _ => format.unwrap_or_else(|| recognize_format(&members)),
    };
    match decode_key(&members, format) {
        Err(reason) => unrecognized(reason),
        Ok(key) => entry(key, &members, format).map_or_else(Item::Refused, Item::Entry),
    }
}

fn unrecognized(reason: String) -> Item {
    Item::Refused(ImportRefusal { key: None, reason })
}

fn is_cut_within_a_character(bytes: &[u8]) -> bool {
    bytes.starts_with(b"{") && str::from_utf8(bytes).is_err_and(|it| it.error_len().is_none())
}

fn etcd_response(members: &Members<'_>) -> Item {
    let entries = members.optional::<Vec<IgnoredAny>>("kvs", "an array");
    if !entries.is_ok_and(|entries| entries.is_none_or(|it| it.is_empty())) {
        let reason = "the etcd response is inside an array, or has \"kvs\" before \"header\"; \
                      extract its entries with: jq -c '.. | .kvs? // empty | .[]'";
        return unrecognized(reason.to_owned());
    }
    Item::EtcdResponse {
        has_more: members.is_set("more"),
        counts_keys: members.is_set("count"),
    }
}

fn entry(
    key: Vec<u8>,
    members: &Members<'_>,
    format: Format,
) -> Result<ImportEntry, ImportRefusal> {
    let key = String::from_utf8(key).map_err(|error| ImportRefusal {
        key: Some(error.as_bytes().escape_ascii().to_string()),
        reason: "the key is binary data, not UTF-8 text".to_owned(),
    })?;
    match content(&key, members, format) {
        Ok(content) => Ok(ImportEntry { key, ..content }),
        Err(reason) => Err(ImportRefusal {
            key: Some(key),
            reason,
        }),
    }
}

/// Validates `key`, and returns its entry with every field set except `key`.
fn content(key: &str, members: &Members<'_>, format: Format) -> Result<ImportEntry, String> {
    if Key::new(key).is_none() {
        return Err(format!("a key has 1 to {} characters", Key::MAX_CHARS));
    }
    format.check_spelling(members)?;
    // A key with an etcd lease is refused. Imported without the lease, a lock or a service
    // registration would never expire.
    if format == Format::Etcd && members.is_set("lease") {
        return Err(
            "the key has a lease, whose remaining time is not in the input; \
                    remove \"lease\" to import the key without expiry"
                .to_owned(),
        );
    }
    let (mut ttl, mut expires) = lifetime(members, "ttl", "expires")?;
    if format == Format::WorkersKv && ttl.is_none() && expires.is_none() {
        (ttl, expires) = lifetime(members, "expiration_ttl", "expiration")?;
        // Workers KV ignores an entry's deadline if the entry also has a TTL.
        expires = expires.filter(|_| ttl.is_none());
    }
    let mut value = decode_value(members, format)?;
    if is_summary(key, &value) {
        return Err(
            "the value is only the summary that lists and watches show for a large \
                    collection; `causet export` writes its contents"
                .to_owned(),
        );
    }
    let elements = match format {
        Format::Causet => members.optional("redis-type", r#""list" or "stream""#)?,
        _ => None,
    };
    if let Some(kind) = elements {
        value = collection::named_elements(key, kind, &value)?;
    }
    // A malformed `ids` or `export-warnings` is no error: other programs' files may have members
    // with these names, and earlier releases ignored them.
    let is_counter = format == Format::Causet && value.parse::<i128>().is_ok();
    let ids = members.optional("ids", "").ok().flatten();
    let ids: Option<BTreeMap<String, i64>> = ids.filter(|_| is_counter);
    let export_warnings = members.optional(WARNINGS_MEMBER, "").ok().flatten();
    let unknown = members.others(|name| format.knows(name) && (name != "ids" || ids.is_some()));
    let is_dropped = |name: &&str| format == Format::Consul && members.is_set(name);
    let dropped = ["flags", "namespace", "partition"]
        .into_iter()
        .filter(is_dropped);
    Ok(ImportEntry {
        key: String::new(),
        value,
        elements,
        expires,
        ttl,
        is_value_omitted: members.get("value")?.is_none(),
        dropped: dropped.map(|name| members.describe(name)).collect(),
        // An export of an earlier release may hold a counter's initial value as an increment with a
        // reserved ID. That ID is dropped here: an initial value does not count while the key has a
        // value from a PUT, and the import writes the counter with a PUT.
        ids: ids
            .into_iter()
            .flatten()
            .filter(|(id, _)| id != ReservedId::Initial.label())
            .collect_map(),
        unknown,
        export_warnings: export_warnings.unwrap_or_default(),
    })
}

/// Reads the time to live from the JSON member `ttl_name`, and the deadline from `deadline_name`.
fn lifetime(
    members: &Members<'_>,
    ttl_name: &str,
    deadline_name: &str,
) -> Result<(Option<f64>, Option<f64>), String> {
    let ttl = members.optional(ttl_name, "a number of seconds")?;
    if ttl.is_some_and(|ttl: f64| ttl <= 0.0 || ttl > TTL_MAX_S) {
        return Err(format!(
            "{ttl_name:?} must be above 0 and at most 100 years; \
             remove it for a key that does not expire"
        ));
    }
    let deadline = members.optional(deadline_name, "a number of seconds since 1970")?;
    Ok((ttl, deadline))
}

/// Guesses an entry's format from its members. An entry of etcd or Consul must have exactly that
/// store's members. For Workers KV, any one member that is special to that format is enough.
fn recognize_format(members: &Members<'_>) -> Format {
    let etcd = ["key", "create_revision", "mod_revision", "version"];
    let is_number = |json: &str| json.trim_matches('"').parse::<f64>().is_ok();
    let has_string = || members.find("value").all(|json| json.starts_with('"'));
    let has_member = |name: &&str| members.find(name).next().is_some();
    if members.has_exactly(&etcd, &["value", "lease"]) && has_string() {
        Format::Etcd
    } else if members.has_exactly(&["key", "flags", "value"], &["namespace", "partition"])
        && members.find("flags").all(is_number)
        && has_string()
    {
        Format::Consul
    } else if has_string() && WORKERS_KV_MEMBERS.iter().any(has_member) {
        Format::WorkersKv
    } else {
        Format::Causet
    }
}

fn decode_key(members: &Members<'_>, format: Format) -> Result<Vec<u8>, String> {
    let key: Option<String> = members.optional("key", "a string")?;
    let key = key.ok_or_else(|| members.missing("key"))?;
    match format {
        Format::Etcd => decode_base64("key", &key),
        Format::Causet | Format::Consul | Format::WorkersKv => Ok(key.into_bytes()),
    }
}

/// Returns the value as JSON text. A value from etcd or Consul becomes a string even if its bytes
/// look like JSON, so that a reader gets exactly those bytes.
fn decode_value(members: &Members<'_>, format: Format) -> Result<String, String> {
    let json = members.get("value")?;
    if json.is_none() && format != Format::Etcd {
        return Err(members.missing("value"));
    }
    let is_encoded = match format {
        Format::Causet => false,
        Format::Etcd | Format::Consul => true,
        Format::WorkersKv => members.optional("base64", "true or false")? == Some(true),
    };
    if let Some(json) = json.filter(|_| !is_encoded) {
        let too_deep = || format!("the value is nested deeper than {}", Value::MAX_DEPTH);
        let is_valid = Value::new(json).is_some();
        return is_valid.then(|| json.to_owned()).ok_or_else(too_deep);
    }
    let encoded: Option<String> = members.optional("value", "a base64 string")?;
    let text = String::from_utf8(decode_base64("value", &encoded.unwrap_or_default())?);
    let text = text.map_err(|_| "the value is binary data, not UTF-8 text")?;
    Ok(serde_json::Value::String(text).to_string())
}

fn decode_base64(name: &str, text: &str) -> Result<Vec<u8>, String> {
    BASE64_STANDARD.decode(text).map_err(|_| {
        format!(
            "the {name} is not base64, as etcd, Consul and Workers KV write it; \
             --format causet imports it as it stands"
        )
    })
}

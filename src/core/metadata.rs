//! Client metadata: the writes that a client has observed, which it sends with each request.
//!
//! Clients treat the JSON form as opaque (contract §2):
//!
//! ```json
//! {"stamp":1832960000000002,"base":1832957000000000,
//!  "clocks":{"0/1":{"10.10.0.2:8090@1a2b3c":1832960000000002}}}
//! ```
//!
//! - `stamp` is the largest timestamp observed.
//! - `clocks` has the last observed write of each writer, grouped by shard range.
//! - `base` is a timestamp that stands for old entries of `clocks`. A replica drops an entry once
//!   all replicas have its write, and raises `base` instead.
//! - `read` identifies the key and version last read or written. A conditional write
//!   (`if-unchanged`) compares it with the key's current version.
//!
//! `null`, `"null"`, `{}` and `""` mean that nothing was observed. Malformed metadata is rejected
//! as a whole, because skipping an entry would lose a dependency. Earlier versions of causet issued
//! `"stamp":[MILLISECONDS,COUNT]` with incompatible clocks; that timestamp is used as `base`.
//!
//! A client's JSON library may re-encode the metadata. The parser therefore accepts integers as
//! doubles ([`JsonInteger`]), `[]` for an empty object, and `null` for an empty or absent field.
//!
//! This is the *causal context* of COPS (Lloyd et al., 2011), but with one entry for each writer
//! instead of each key. Start at [`Metadata`]. The module `binary` defines the encoding between
//! nodes, [`waiver`] describes the dependencies that a request may skip, and `group_role` defines a
//! write's role in a Redis transaction.

pub(super) mod binary;
mod group_role;
pub mod json_integer;
pub mod waiver;

use std::fmt;
use std::fmt::NumBuffer;
use std::sync::Arc;

use serde::de::{Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

pub use self::group_role::GroupRole;
use crate::core::clock::Clock;
use crate::core::clock::watermark::Watermark;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{ShardRange, WriteId, Writer};
use crate::core::json_pairs::{Name, Pairs, empty_object};
use crate::core::metadata::json_integer::JsonInteger;
use crate::core::write::{Dependencies, Version, fingerprint, token_of};

/// A client's causal context: the writes that it has observed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Metadata {
    /// The largest timestamp that the client has observed.
    pub timestamp: Timestamp,
    /// The writes that the client has observed. Each version that the client writes stores a clone
    /// of this `Arc` as that version's dependencies.
    pub deps: Arc<Dependencies>,
    /// A hash of the key and version that the client last read or wrote (see [`read_token`]), or 0
    /// if there is none.
    pub read_token: u64,
    /// The fixed time at which the request decides whether keys have expired, or `None` to use the
    /// current time. A [`TimePin`](crate::core::replica::TimePin) keeps the owners from removing
    /// values that expire after the fixed time. This field is not part of the JSON form.
    pub as_of: Option<Timestamp>,
    /// The role of a write in its Redis transaction or script. The role is sent to other nodes only
    /// if `as_of` is set.
    pub role: GroupRole,
    /// True if the request belongs to a Redis transaction or script whose writes this node is
    /// collecting in its open [span](super::redis::span), to replicate them atomically. This field
    /// is never serialized.
    pub is_in_span: bool,
    /// True for a request that another node has forwarded. This field is never serialized.
    pub is_forwarded: bool,
}

/// Returns the hash that `if-unchanged` uses to detect that a key has changed. It hashes `key` and
/// `found`, the ID of the key's current write. `found` is `None` if the key is absent. The hash is
/// never 0. It has 53 bits, so a JSON double holds it exactly.
pub fn read_token(key: &Key, found: Option<WriteId>) -> u64 {
    token_of(fingerprint(key, found))
}

/// Returns the hash that `if-unchanged` compares ([`read_token`]) for the key's version `state` at
/// the time `now`. `state` is `None` if the store has no version of the key.
pub fn token_at(key: &Key, state: Option<&Version>, now: Timestamp) -> u64 {
    state.map_or_else(|| read_token(key, None), |it| it.read_token(key, now))
}

/// The error for client metadata that cannot be parsed. The string is the reason. The replica does
/// not apply the request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct MalformedMetadata(String);

impl Metadata {
    /// The maximum number of clock entries. It is far above what real clients accumulate, and
    /// bounds the time that one merge can take.
    pub const ENTRIES_MAX: usize = 16_384;

    /// Returns the metadata of a client that has observed exactly `writes`.
    pub fn of_writes(writes: &Clock) -> Self {
        let deps = Dependencies {
            base: Timestamp::ZERO,
            clock: writes.clone(),
        };
        Self {
            timestamp: writes.highest(),
            deps: deps.into(),
            ..Self::default()
        }
    }

    /// Parses the JSON form.
    ///
    /// # Errors
    /// Returns [`MalformedMetadata`] if the text is invalid or has too many entries.
    pub fn from_json(text: &str) -> Result<Self, MalformedMetadata> {
        match text.trim_matches([' ', '\t', '\n', '\r']) {
            "null" | "\"null\"" | "\"\"" | "" => Ok(Self::default()),
            json => {
                let raw: RawMetadata =
                    serde_json::from_str(json).map_err(|e| MalformedMetadata(e.to_string()))?;
                raw.validate()
            }
        }
    }

    /// Returns the JSON form, on one line.
    pub fn to_json(&self) -> String {
        let mut json = String::with_capacity(160);
        let mut digits = NumBuffer::new();
        json.extend([
            r#"{"stamp":"#,
            self.timestamp.as_u64().format_into(&mut digits),
        ]);
        for (name, number) in [("base", self.deps.base.as_u64()), ("read", self.read_token)] {
            if number != 0 {
                json.extend([",\"", name, "\":", number.format_into(&mut digits)]);
            }
        }
        json.push_str(r#","clocks":"#);
        push_clock(&mut json, &self.deps.clock);
        json.push('}');
        json
    }

    /// Adds all writes that `other` has observed. Does not change `read_token`.
    pub fn merge(&mut self, other: &Self) {
        self.timestamp = self.timestamp.max(other.timestamp);
        Arc::make_mut(&mut self.deps).merge(&other.deps);
    }

    /// Records that the client has read or written `version`. The client then also counts as having
    /// observed that version's dependencies.
    pub fn observe(&mut self, version: &Version) {
        self.timestamp = self.timestamp.max(version.id.timestamp);
        let deps = Arc::make_mut(&mut self.deps);
        deps.merge(&version.deps);
        deps.clock.raise(version.id.writer, version.id.timestamp);
    }

    /// Returns the [`read_token`] that `key` must have for a write whose `if-unchanged` condition
    /// is this metadata. Empty metadata expects that the key is absent.
    pub fn expected_token(&self, key: &Key) -> u64 {
        if *self == Self::default() {
            read_token(key, None)
        } else {
            self.read_token
        }
    }

    /// Raises the dependencies' `base`, the timestamp that stands for all old writes that the
    /// client has observed. Every owner must already have those writes.
    pub fn raise_base(&mut self, base: Timestamp) {
        if base > self.deps.base {
            Arc::make_mut(&mut self.deps).base = base;
        }
    }

    /// Combines the metadata of the responses to parallel requests. All the requests carried
    /// `self`. If one response has dropped a clock entry, the result omits the entry too, even if
    /// other responses return it unchanged. Returns `None` if there are no responses.
    pub fn join<'a>(&self, responses: impl Iterator<Item = &'a Self>) -> Option<Self> {
        let responses: Vec<_> = responses.collect();
        let mut joined: Option<Self> = None;
        for response in &responses {
            joined.get_or_insert_default().merge(response);
        }
        joined.as_mut()?.as_of = self.as_of;
        joined.as_mut()?.role = self.role;
        let clock = &mut Arc::make_mut(&mut joined.as_mut()?.deps).clock;
        clock.retain(|writer, timestamp| {
            let has_entry = |it: &Self| it.deps.clock.get(writer) > Timestamp::ZERO;
            timestamp > self.deps.clock.get(writer) || responses.iter().copied().all(has_entry)
        });
        joined
    }

    /// Updates this metadata in place with the `response` to a request. The request carried `sent`,
    /// an earlier state of this metadata. As in [`Metadata::join`], an entry that the response has
    /// dropped is removed, unless the entry has advanced since `sent`.
    pub fn advance(&mut self, sent: &Self, response: &Self) {
        self.timestamp = self.timestamp.max(response.timestamp);
        if response.deps == sent.deps {
            return;
        }
        let deps = Arc::make_mut(&mut self.deps);
        deps.base = deps.base.max(response.deps.base);
        let is_new = |writer: &Writer, timestamp| timestamp > sent.deps.clock.get(writer);
        deps.clock.retain(|writer, timestamp| {
            is_new(writer, timestamp) || response.deps.clock.get(writer) > Timestamp::ZERO
        });
        for (writer, timestamp) in response.deps.clock.iter() {
            if is_new(&writer, timestamp) {
                deps.clock.raise(writer, timestamp);
            }
        }
    }

    /// Removes the clock entries for which `is_dropped` is true. The write of each such entry must
    /// be stable (all replicas have it) or lost. If any entry is removed, raises `base` to the
    /// highest timestamp in `stable`, so that `base` stands for the removed entries.
    pub fn prune(&mut self, stable: &Watermark, is_dropped: impl Fn(&Writer, Timestamp) -> bool) {
        if self
            .deps
            .clock
            .iter()
            .any(|(writer, timestamp)| is_dropped(&writer, timestamp))
        {
            let deps = Arc::make_mut(&mut self.deps);
            deps.clock
                .retain(|writer, timestamp| !is_dropped(writer, timestamp));
            deps.base = deps.base.max(stable.highest());
        }
    }
}

/// Formats missing dependencies as JSON, in the same form as `clocks` in the metadata. If
/// `deps.base` is not zero, the result is just `{"*":{"*":BASE}}`. That form means that writes up
/// to this timestamp are missing.
pub fn deps_to_json(deps: &Dependencies) -> String {
    if deps.base > Timestamp::ZERO {
        return format!(r#"{{"*":{{"*":{}}}}}"#, deps.base);
    }
    clock_to_json(&deps.clock)
}

/// Formats a clock in the same form as `clocks` in the metadata.
pub fn clock_to_json(clock: &Clock) -> String {
    let mut json = String::new();
    push_clock(&mut json, clock);
    json
}

/// Appends a clock as a JSON object. Shard ranges and writer labels never need JSON escapes.
fn push_clock(json: &mut String, clock: &Clock) {
    use fmt::Write as _;
    let infallible = "writing to a string does not fail";
    let mut range = None;
    json.push('{');
    for (writer, timestamp) in clock.iter() {
        if range == Some(writer.range) {
            json.push(',');
        } else {
            let end = if range.is_none() { "" } else { "}," };
            write!(json, r#"{end}"{}":{{"#, writer.range).expect(infallible);
            range = Some(writer.range);
        }
        write!(json, r#""{}":{timestamp}"#, writer.label()).expect(infallible);
    }
    json.push_str(if range.is_none() { "}" } else { "}}" });
}

/// The fields of the JSON form, before validation. `Deserialize` is implemented manually because
/// the derived implementation would also accept an array of positional fields.
#[derive(Default)]
struct RawMetadata<'a> {
    timestamp: Option<RawTimestamp>,
    base: Option<JsonInteger>,
    clocks: Option<Pairs<'a, Pairs<'a, JsonInteger>>>,
    read: Option<JsonInteger>,
}

/// The `stamp` field: a timestamp, or the legacy pair of milliseconds and counter.
enum RawTimestamp {
    Timestamp(JsonInteger),
    Legacy(JsonInteger, JsonInteger),
}

/// The name of a top-level field of the JSON form.
#[derive(Deserialize)]
#[serde(field_identifier, rename_all = "lowercase")]
enum Field {
    #[serde(rename = "stamp")]
    Timestamp,
    Base,
    Clocks,
    Read,
}

impl RawMetadata<'_> {
    fn validate(self) -> Result<Metadata, MalformedMetadata> {
        let mut ranges = self.clocks.unwrap_or_default().0;
        // A shard range without entries adds nothing, so its name is not validated.
        ranges.retain(|(_, clock)| !clock.0.is_empty());
        let entries: usize = ranges.iter().map(|(_, clock)| clock.0.len()).sum();
        if entries > Metadata::ENTRIES_MAX {
            return Err(MalformedMetadata(format!("too many entries ({entries})")));
        }
        let timestamp = match self.timestamp {
            None => Timestamp::ZERO,
            Some(RawTimestamp::Timestamp(JsonInteger(number))) => parse_timestamp(number)?,
            Some(RawTimestamp::Legacy(JsonInteger(ms), JsonInteger(count))) => {
                let timestamp = Timestamp::from_ms(ms).as_u64() + count.min(1_023);
                return Ok(from_legacy(parse_timestamp(timestamp)?, ranges.is_empty()));
            }
        };
        if timestamp == Timestamp::ZERO && !ranges.is_empty() {
            return Err(MalformedMetadata(
                "`clocks` is given without `stamp`".to_owned(),
            ));
        }
        let base = self
            .base
            .map_or(Ok(Timestamp::ZERO), |JsonInteger(number)| {
                parse_timestamp(number)
            })?;
        // Allocate the exact size: a version written with this metadata keeps the vector alive.
        let mut clock = Vec::with_capacity(entries);
        for (Name(range), writers) in ranges {
            let range: ShardRange = range.parse().map_err(malformed)?;
            for (Name(label), JsonInteger(number)) in writers.0 {
                let writer = Writer::parse(range, &label).map_err(malformed)?;
                clock.push((writer, parse_timestamp(number)?));
            }
        }
        clock.sort_unstable_by_key(|(writer, _)| *writer);
        let clock = Clock::try_from(clock).map_err(malformed)?;
        // The timestamp must be at least as high as every clock entry, in all shard ranges. A
        // write's check for clock skew reads only this timestamp.
        let timestamp = timestamp.max(clock.highest());
        let deps = Arc::new(Dependencies { base, clock });
        let read_token = self.read.map_or(0, |JsonInteger(number)| number);
        Ok(Metadata {
            timestamp,
            deps,
            read_token,
            as_of: None,
            role: GroupRole::Alone,
            is_in_span: false,
            is_forwarded: false,
        })
    }
}

/// Converts metadata that an earlier version of causet issued. The result depends on all writes up
/// to `timestamp`. If `is_empty` is true, the old metadata named no writes, and the result has no
/// dependencies.
fn from_legacy(timestamp: Timestamp, is_empty: bool) -> Metadata {
    let base = if is_empty { Timestamp::ZERO } else { timestamp };
    let clock = Clock::default();
    let deps = Arc::new(Dependencies { base, clock });
    Metadata {
        timestamp,
        deps,
        read_token: 0,
        as_of: None,
        role: GroupRole::Alone,
        is_in_span: false,
        is_forwarded: false,
    }
}

fn parse_timestamp(number: u64) -> Result<Timestamp, MalformedMetadata> {
    Timestamp::try_from(number).map_err(malformed)
}

fn malformed(error: impl fmt::Display) -> MalformedMetadata {
    MalformedMetadata(error.to_string())
}

impl<'de> Deserialize<'de> for RawMetadata<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(RawMetadataVisitor)
    }
}

struct RawMetadataVisitor;

impl<'de> Visitor<'de> for RawMetadataVisitor {
    type Value = RawMetadata<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with the members stamp, base and clocks")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut raw = RawMetadata::default();
        while let Some(name) = map.next_key()? {
            match name {
                Field::Timestamp if raw.timestamp.is_none() => raw.timestamp = map.next_value()?,
                Field::Base if raw.base.is_none() => raw.base = map.next_value()?,
                Field::Clocks if raw.clocks.is_none() => raw.clocks = map.next_value()?,
                Field::Read if raw.read.is_none() => raw.read = map.next_value()?,
                Field::Timestamp => return Err(A::Error::duplicate_field("stamp")),
                Field::Base => return Err(A::Error::duplicate_field("base")),
                Field::Clocks => return Err(A::Error::duplicate_field("clocks")),
                Field::Read => return Err(A::Error::duplicate_field("read")),
            }
        }
        Ok(raw)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Self::Value, A::Error> {
        empty_object(items)
    }
}

impl<'de> Deserialize<'de> for RawTimestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Either {
            Timestamp(JsonInteger),
            Legacy(JsonInteger, JsonInteger),
        }
        Ok(match Either::deserialize(deserializer)? {
            Either::Timestamp(number) => Self::Timestamp(number),
            Either::Legacy(ms, count) => Self::Legacy(ms, count),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::{write_after, write_id};

    fn observed() -> Metadata {
        let mut metadata = Metadata::default();
        metadata.observe(&write_after(10, 3, &[write_id(9, 1)]).version);
        Arc::make_mut(&mut metadata.deps).base = Timestamp::from_ms(1);
        metadata.read_token = 7;
        metadata
    }

    #[test]
    fn metadata_survives_the_round_trip_through_json() {
        let json = observed().to_json();
        assert_eq!(Metadata::from_json(&json), Ok(observed()));
    }

    #[test]
    fn all_spellings_of_empty_metadata_are_accepted() {
        for text in [
            "null",
            " \"null\"",
            "{}",
            "\"\"",
            "",
            "[]",
            "[ ]",
            r#"{"stamp":null}"#,
            r#"{"stamp":0.0,"clocks":[]}"#,
            r#"{"stamp":[0,0.0],"clocks":[]}"#,
            r#"{"stamp":null,"base":null,"clocks":{"0/1":{},"0/2":[],"1/2":null}}"#,
        ] {
            assert_eq!(Metadata::from_json(text), Ok(Metadata::default()), "{text}");
        }
    }

    #[test]
    fn the_timestamp_of_legacy_metadata_becomes_its_base() {
        let json = r#"{"stamp":[1790000000000,2],"clocks":{"0/s0":{"10.10.0.2:8090@1a2b3c":7}}}"#;
        let metadata = Metadata::from_json(json).unwrap();
        assert_eq!(metadata.timestamp.ms(), 1_790_000_000_000);
        assert_eq!(metadata.deps.base, metadata.timestamp);
        assert!(metadata.deps.clock.is_empty());
    }

    #[test]
    fn the_number_of_entries_is_limited() {
        let with = |entries: usize| {
            let entry = |n| format!(r#""10.0.0.1:1@{n:x}":1"#);
            let entries: Vec<String> = (1..=entries).map(entry).collect();
            let clock = entries.join(",");
            Metadata::from_json(&format!(r#"{{"stamp":1,"clocks":{{"0/1":{{{clock}}}}}}}"#))
        };
        assert!(with(Metadata::ENTRIES_MAX).is_ok());
        assert!(with(Metadata::ENTRIES_MAX + 1).is_err());
    }

    #[test]
    fn malformed_metadata_is_rejected() {
        for text in [
            "[{}]",
            "7",
            "\"x\"",
            "{\"stamp\":-1}",
            "{\"stamp\":[1]}",
            "{\"a\":1}",
            "{\"stamp\":1,\"stamp\":1}",
            r#"{"stamp":9007199254740992}"#,
            r#"{"clocks":{"0/1":{"10.0.0.1:1@1":1}}}"#,
            r#"{"stamp":1,"clocks":{"0/1":{"10.0.0.1:1@1":null}}}"#,
            r#"{"stamp":1,"clocks":{"0/1":{"10.0.0.1:1@1":0}}}"#,
            r#"{"stamp":1,"clocks":{"0/1":{"10.0.0.1:1@1":-1}}}"#,
            r#"{"stamp":1,"clocks":{"0/1":{"10.0.0.1:1@01":1}}}"#,
            r#"{"stamp":1,"clocks":{"0/s0":{"10.0.0.1:1@1":1}}}"#,
            r#"{"stamp":1,"clocks":{"0/1":{"10.0.0.1:1@1":9,"10.0.0.1:1@1":1}}}"#,
        ] {
            assert!(Metadata::from_json(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_timestamp_is_raised_to_the_latest_entry() {
        let json = r#"{"stamp":1,"clocks":{"1/2":{"10.0.0.1:1@1":9}}}"#;
        assert_eq!(Metadata::from_json(json).unwrap().timestamp.as_u64(), 9);
    }

    #[test]
    fn missing_dependencies_are_grouped_by_shard_range_unless_the_base_is_missing() {
        let clocks = r#"{"0/2":{"10.0.0.1:1@1":5,"10.0.0.2:1@1":6},"1/2":{"10.0.0.3:1@1":7}}"#;
        let missing = |base: u64| {
            let json = format!(r#"{{"stamp":7,"base":{base},"clocks":{clocks}}}"#);
            deps_to_json(&Metadata::from_json(&json).unwrap().deps)
        };
        assert_eq!(missing(0), clocks);
        assert_eq!(missing(4), r#"{"*":{"*":4}}"#);
    }

    #[test]
    fn a_read_token_depends_on_the_key_and_the_version_and_fits_a_double() {
        let [a, b] = ["a", "b"].map(|key| Key::new(key).unwrap());
        let first = Some(write_id(1, 1));
        let second = Some(write_id(1, 2));
        let reads = [(&a, None), (&b, None), (&a, first), (&a, second)];
        let tokens = std::collections::BTreeSet::from(reads.map(|(key, id)| read_token(key, id)));
        assert_eq!(tokens.len(), reads.len());
        assert!(tokens.iter().all(|token| (1..1 << 53).contains(token)));
    }
}

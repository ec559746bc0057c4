//! Client metadata: what a client has observed, as it carries it from replica to replica.
//!
//! Its JSON form (clients treat it as opaque; contract §2):
//!
//! ```json
//! {"stamp":1832960000000002,"base":1832957000000000,"clocks":{"0/1":{"10.10.0.2:8090@1a2b3c":1832960000000002}}}
//! ```
//!
//! `stamp` is the largest stamp observed, `base` the one up to which everything was at every node, and `clocks` has by shard and replica the
//! last write observed since. `read` tells what was read or made of a key, for `if-unchanged`. `null`, `"null"`, `{}` and `""` mean that nothing was observed. What is not of this form is refused
//! whole: to drop an entry would be to drop a dependency.
//!
//! Replicas of earlier versions gave out `"stamp":[MILLISECONDS,COUNT]`, and clocks of their own: that stamp is taken for `base`.
//!
//! A client's library may have read it and written it its own way: [`Whole`] numbers as doubles, an
//! empty object as `[]`, `null` for a part that is empty or not there. That means the same.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use serde::de::{Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::core::causality::clock::{Clock, Watermark};
use crate::core::causality::json_integer::JsonInteger;
use crate::core::causality::write::{Dependencies, Version, fingerprint};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{ShardRange, WriteId, Writer};

/// What a client has observed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Metadata {
    /// The largest stamp of all that was observed.
    pub timestamp: Timestamp,
    /// The writes observed. Shared with the versions written with it.
    pub deps: Arc<Dependencies>,
    /// Which write of which key it came with, by [`reading`]; 0 if it was none.
    pub read_token: u64,
}

/// Stands for what a key had: a write that made it, or nothing. Of 53 bits, and not 0.
pub fn read_token(key: &Key, found: Option<WriteId>) -> u64 {
    (fingerprint(key, found) >> 11).max(1)
}

/// Metadata that is not of the form above; the request that brought it changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct MalformedMetadata(String);

impl Metadata {
    /// Entries that metadata may have: far more than there are lives to name, and few enough to be merged at once.
    pub const ENTRIES_MAX: usize = 16_384;

    /// Reads the JSON form.
    ///
    /// # Errors
    /// [`Malformed`] says what is wrong with it.
    pub fn from_json(text: &str) -> Result<Self, MalformedMetadata> {
        match text.trim_matches([' ', '\t', '\n', '\r']) {
            "null" | "\"null\"" | "\"\"" | "" => Ok(Self::default()),
            json => {
                let form: Form =
                    serde_json::from_str(json).map_err(|e| MalformedMetadata(e.to_string()))?;
                form.check()
            }
        }
    }

    /// The JSON form, on one line.
    pub fn to_json(&self) -> String {
        let (mut json, mut digits) = (String::with_capacity(160), itoa::Buffer::new());
        json.extend([r#"{"stamp":"#, digits.format(self.timestamp.as_u64())]);
        for (name, number) in [("base", self.deps.base.as_u64()), ("read", self.read_token)] {
            if number != 0 {
                json.extend([",\"", name, "\":", digits.format(number)]);
            }
        }
        json.push_str(r#","clocks":"#);
        push_clock(&mut json, &self.deps.clock);
        json.push('}');
        json
    }

    /// Takes over all that `other` has observed.
    pub fn merge(&mut self, other: &Self) {
        self.timestamp = self.timestamp.max(other.timestamp);
        Arc::make_mut(&mut self.deps).merge(&other.deps);
    }

    /// Takes note that `version` was read or written: of it and of all that it depends on.
    pub fn observe(&mut self, version: &Version) {
        self.timestamp = self.timestamp.max(version.id.timestamp);
        let past = Arc::make_mut(&mut self.deps);
        past.merge(&version.deps);
        past.clock.raise(version.id.writer, version.id.timestamp);
    }

    /// Leaves out what every node has: everything up to `stable`, and what is `lost`.
    pub fn prune(&mut self, stable: &Watermark, lost: impl Fn(&Writer, Timestamp) -> bool) {
        let leaves = |stream: &Writer, timestamp| {
            timestamp <= stable.get(&stream.member) || lost(stream, timestamp)
        };
        if self
            .deps
            .clock
            .iter()
            .any(|(stream, timestamp)| leaves(&stream, timestamp))
        {
            let past = Arc::make_mut(&mut self.deps);
            past.clock
                .retain(|stream, timestamp| !leaves(stream, timestamp));
            past.base = past.base.max(stable.highest());
        }
    }
}

/// The JSON form of what is missing: a clock as in metadata, and `*` for all who had written up to the base.
pub fn deps_to_json(past: &Dependencies) -> String {
    if past.base > Timestamp::ZERO {
        return format!(r#"{{"*":{{"*":{}}}}}"#, past.base);
    }
    let mut json = String::new();
    push_clock(&mut json, &past.clock);
    json
}

/// Names consist of digits, letters and `.:/@[]`, none of which JSON escapes.
fn push_clock(json: &mut String, clock: &Clock) {
    use fmt::Write as _;
    let infallible = "writing to a string does not fail";
    let mut group = None;
    json.push('{');
    for (stream, timestamp) in clock.iter() {
        if group == Some(stream.range) {
            json.push(',');
        } else {
            let end = if group.is_none() { "" } else { "}," };
            write!(json, r#"{end}"{}":{{"#, stream.range).expect(infallible);
            group = Some(stream.range);
        }
        write!(json, r#""{}":{timestamp}"#, stream.label()).expect(infallible);
    }
    json.push_str(if group.is_none() { "}" } else { "}}" });
}

/// The members of the JSON form. By hand, since a derived one takes an array by position too.
#[derive(Default)]
struct Form {
    timestamp: Option<Observed>,
    base: Option<JsonInteger>,
    clocks: Option<Pairs<Pairs<JsonInteger>>>,
    read: Option<JsonInteger>,
}

/// The largest stamp: a number, or milliseconds and a count.
enum Observed {
    Timestamp(JsonInteger),
    Older(JsonInteger, JsonInteger),
}

/// The name of one of the members.
#[derive(Deserialize)]
#[serde(field_identifier, rename_all = "lowercase")]
enum Part {
    #[serde(rename = "stamp")]
    Timestamp,
    Base,
    Clocks,
    Read,
}

/// The members of an object in the order they came in, names that come twice included, so that these can be refused.
struct Pairs<V>(Vec<(String, V)>);

impl<V> Default for Pairs<V> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl Form {
    fn check(self) -> Result<Metadata, MalformedMetadata> {
        let mut groups = self.clocks.unwrap_or_default().0;
        // Of these nothing was observed.
        groups.retain(|(_, clock)| !clock.0.is_empty());
        let entries: usize = groups.iter().map(|(_, clock)| clock.0.len()).sum();
        if entries > Metadata::ENTRIES_MAX {
            return Err(MalformedMetadata(format!("{entries} entries are too many")));
        }
        let timestamp = match self.timestamp {
            None => Timestamp::ZERO,
            Some(Observed::Timestamp(JsonInteger(number))) => timestamp_of(number)?,
            Some(Observed::Older(JsonInteger(ms), JsonInteger(count))) => {
                let timestamp = Timestamp::from_ms(ms).as_u64() + count.min(1_023);
                return Ok(from_before(timestamp_of(timestamp)?, groups.is_empty()));
            }
        };
        if timestamp == Timestamp::ZERO && !groups.is_empty() {
            return Err(MalformedMetadata("clocks without a stamp".to_owned()));
        }
        let base = self
            .base
            .map_or(Ok(Timestamp::ZERO), |JsonInteger(number)| {
                timestamp_of(number)
            })?;
        // Not collected, which would leave room for more: a version that is written with it keeps it for as long as it lasts.
        let mut clock = Vec::with_capacity(entries);
        for (group, streams) in groups {
            let group: ShardRange = group.parse().map_err(malformed)?;
            for (writer, JsonInteger(number)) in streams.0 {
                let stream = Writer::parse(group, &writer).map_err(malformed)?;
                clock.push((stream, timestamp_of(number)?));
            }
        }
        clock.sort_unstable_by_key(|(stream, _)| *stream);
        let clock = Clock::try_from(clock).map_err(malformed)?;
        // A write is checked for skew by this stamp, which so stands for the entries of other shards too.
        let timestamp = timestamp.max(clock.highest());
        let past = Arc::new(Dependencies { base, clock });
        let read = self.read.map_or(0, |JsonInteger(number)| number);
        Ok(Metadata {
            timestamp,
            deps: past,
            read_token: read,
        })
    }
}

/// Metadata of a replica of an earlier version, which had observed writes or not.
fn from_before(timestamp: Timestamp, nothing: bool) -> Metadata {
    let base = if nothing { Timestamp::ZERO } else { timestamp };
    let clock = Clock::default();
    let past = Arc::new(Dependencies { base, clock });
    Metadata {
        timestamp,
        deps: past,
        read_token: 0,
    }
}

fn timestamp_of(number: u64) -> Result<Timestamp, MalformedMetadata> {
    Timestamp::try_from(number).map_err(malformed)
}

fn malformed(error: impl fmt::Display) -> MalformedMetadata {
    MalformedMetadata(error.to_string())
}

impl<'de> Deserialize<'de> for Form {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(FormVisitor)
    }
}

struct FormVisitor;

impl<'de> Visitor<'de> for FormVisitor {
    type Value = Form;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with the members stamp, base and clocks")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Form, A::Error> {
        let mut form = Form::default();
        while let Some(name) = map.next_key()? {
            match name {
                Part::Timestamp if form.timestamp.is_none() => form.timestamp = map.next_value()?,
                Part::Base if form.base.is_none() => form.base = map.next_value()?,
                Part::Clocks if form.clocks.is_none() => form.clocks = map.next_value()?,
                Part::Read if form.read.is_none() => form.read = map.next_value()?,
                Part::Timestamp => return Err(A::Error::duplicate_field("stamp")),
                Part::Base => return Err(A::Error::duplicate_field("base")),
                Part::Clocks => return Err(A::Error::duplicate_field("clocks")),
                Part::Read => return Err(A::Error::duplicate_field("read")),
            }
        }
        Ok(form)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Form, A::Error> {
        empty_object(items)
    }
}

/// What `[]` stands for: not every language tells an empty object from an empty array.
fn empty_object<'de, T: Default, A: SeqAccess<'de>>(mut items: A) -> Result<T, A::Error> {
    match items.next_element::<IgnoredAny>()? {
        None => Ok(T::default()),
        Some(_) => Err(A::Error::custom("an array in the place of an object")),
    }
}

impl<'de, V: Deserialize<'de>> Deserialize<'de> for Pairs<V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(PairsVisitor(PhantomData))
    }
}

struct PairsVisitor<V>(PhantomData<V>);

impl<'de, V: Deserialize<'de>> Visitor<'de> for PairsVisitor<V> {
    type Value = Pairs<V>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Pairs<V>, A::Error> {
        let mut pairs = Vec::new();
        while let Some(pair) = map.next_entry()? {
            pairs.push(pair);
        }
        Ok(Pairs(pairs))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Pairs<V>, A::Error> {
        empty_object(items)
    }

    fn visit_unit<E>(self) -> Result<Pairs<V>, E> {
        Ok(Pairs::default())
    }
}

impl<'de> Deserialize<'de> for Observed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Either {
            Timestamp(JsonInteger),
            Older(JsonInteger, JsonInteger),
        }
        Ok(match Either::deserialize(deserializer)? {
            Either::Timestamp(number) => Self::Timestamp(number),
            Either::Older(ms, count) => Self::Older(ms, count),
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
    fn many_spellings_mean_that_nothing_was_observed() {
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
    fn the_stamp_of_metadata_from_before_is_its_base() {
        let json = r#"{"stamp":[1790000000000,2],"clocks":{"0/s0":{"10.10.0.2:8090@1a2b3c":7}}}"#;
        let metadata = Metadata::from_json(json).unwrap();
        assert_eq!(metadata.timestamp.ms(), 1_790_000_000_000);
        assert_eq!(metadata.deps.base, metadata.timestamp);
        assert!(metadata.deps.clock.is_empty());
    }

    #[test]
    fn metadata_may_have_many_entries_but_not_any_number() {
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
    fn what_a_replica_never_gave_out_is_malformed() {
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
}

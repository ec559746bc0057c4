//! A write: the key, and the version of its value that the write made.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize};
use xxhash_rust::xxh3::Xxh3;

use crate::core::causality::clock::Clock;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;

/// A JSON value as the text it arrived in; never re-parsed. Cheap to clone.
#[derive(Clone, PartialEq, Eq, Serialize)]
pub struct Value(Arc<str>);

impl Value {
    /// Nesting allowed in a value (contract §2).
    pub const MAX_DEPTH: usize = 128;

    /// The value, or `None` if it is nested deeper than [`Value::MAX_DEPTH`]. `text` is one
    /// well-formed JSON value; that is the caller's to have checked.
    pub fn new(text: &str) -> Option<Self> {
        // Each level takes two brackets, so a short text needs no scan.
        let is_shallow = text.len() <= 2 * Self::MAX_DEPTH || nesting(text) <= Self::MAX_DEPTH;
        is_shallow.then(|| Self(text.into()))
    }

    /// One that this replica has saved.
    pub(crate) fn from_trusted(text: &str) -> Self {
        Self(text.into())
    }

    /// Its JSON text.
    pub fn json(&self) -> &str {
        &self.0
    }
}

impl AsRef<[u8]> for Value {
    fn as_ref(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown: String = self.0.chars().take(80).collect();
        write!(f, "Value({shown})")
    }
}

impl<'de> Deserialize<'de> for Value {
    /// From a peer: the text is checked to be one JSON value, since it will be sent to clients as it is.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = <&str>::deserialize(deserializer)?;
        serde_json::from_str::<serde::de::IgnoredAny>(text).map_err(serde::de::Error::custom)?;
        Self::new(text).ok_or_else(|| serde::de::Error::custom("a value is nested too deep"))
    }
}

/// How deep arrays and objects are nested in a JSON text; a scalar is 0 deep.
fn nesting(json: &str) -> usize {
    let (mut depth, mut deepest) = (0_usize, 0);
    let (mut in_string, mut escaped) = (false, false);
    for byte in json.bytes() {
        if in_string {
            in_string = escaped || byte != b'"';
            escaped = !escaped && byte == b'\\';
            continue;
        }
        match byte {
            b'"' => in_string = true,
            b'[' | b'{' => {
                depth += 1;
                deepest = deepest.max(depth);
            }
            b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    deepest
}

/// What a write put in the key's place.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Content {
    /// A PUT's value.
    Value(Value),
    /// A DELETE: the key is absent.
    Tombstone,
    /// A PUT's value until there; from then on the key is absent.
    Expiring(Value, Timestamp),
    /// The same afterwards, without the value.
    Expired(Timestamp),
}

impl Content {
    /// The value that it has, or had until it expired.
    pub fn value(&self) -> Option<&Value> {
        match self {
            Self::Value(value) | Self::Expiring(value, _) => Some(value),
            Self::Tombstone | Self::Expired(_) => None,
        }
    }
}

/// What a client has observed, or what a write depends on.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Dependencies {
    /// Everything up to there was at every node.
    pub base: Timestamp,
    /// Of each stream the last write that was observed.
    pub clock: Clock,
}

impl Dependencies {
    /// Takes over all that the other one has.
    pub fn merge(&mut self, other: &Self) {
        self.base = self.base.max(other.base);
        self.clock.merge(&other.clock);
    }

    /// The latest stamp in it.
    pub fn latest(&self) -> Timestamp {
        let timestamps = self.clock.iter().map(|(_, timestamp)| timestamp);
        timestamps.fold(self.base, Timestamp::max)
    }
}

/// The state of a key that one write made.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// Which write. Its stamp is above everything that it depends on; of two versions of a key the larger name wins.
    pub id: WriteId,
    /// What it depends on: what its client had observed, of all shards.
    pub deps: Arc<Dependencies>,
    /// What it put there.
    pub content: Content,
}

impl Version {
    /// From when on the key is absent, if it is or will be.
    pub fn absent_from(&self) -> Option<Timestamp> {
        match self.content {
            Content::Value(_) => None,
            Content::Tombstone => Some(self.id.timestamp),
            Content::Expiring(_, end) | Content::Expired(end) => Some(end),
        }
    }

    /// What a key with this version has at that time.
    pub fn value_at(&self, now: Timestamp) -> Option<&Value> {
        let is_there = self.absent_from().is_none_or(|gone| now < gone);
        self.content.value().filter(|_| is_there)
    }
}

/// One write, on its way from replica to replica. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    /// Where.
    pub key: Key,
    /// What.
    pub version: Arc<Version>,
}

impl Write {
    /// Which write.
    pub fn id(&self) -> WriteId {
        self.version.id
    }

    /// An estimate of its bytes in memory and on the wire: key, value, an entry of 56 bytes for each
    /// dependency, and a fixed part for the rest.
    pub fn weight(&self) -> usize {
        const FIXED: usize = 192;
        const ENTRY: usize = 56;
        let value = self.version.content.value();
        let value = value.map_or(0, |value| value.json().len());
        FIXED + self.key.as_str().len() + value + ENTRY * self.version.deps.clock.len()
    }
}

/// Hash of a key and the write that it has, if it exists; the same on every replica and in every build.
pub fn fingerprint(key: &Key, name: Option<WriteId>) -> u64 {
    let mut hash = Xxh3::new();
    hash.update(key.as_str().as_bytes());
    hash.update(&[0xff]);
    if let Some(name) = name {
        hash.update(&name.timestamp.as_u64().to_le_bytes());
        hash.update(&name.writer.generation.as_u64().to_le_bytes());
    }
    hash.digest()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nesting_counts_brackets_outside_of_strings_only() {
        assert_eq!(nesting("7"), 0);
        assert_eq!(nesting(r#"{"a":[1,{"b":"]]}}\"[["}]}"#), 3);
        assert_eq!(nesting(r#"["\\",[["x"]]]"#), 3);
    }

    #[test]
    fn a_value_128_deep_is_taken_and_one_129_deep_is_not() {
        let nested = |depth: usize| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
        assert!(Value::new(&nested(128)).is_some());
        assert!(Value::new(&nested(129)).is_none());
    }

    #[test]
    fn a_peers_value_that_is_not_json_is_refused() {
        let bytes = postcard::to_stdvec("{\"a\":").unwrap();
        assert!(postcard::from_bytes::<Value>(&bytes).is_err());
        let bytes = postcard::to_stdvec("{\"a\":1}").unwrap();
        assert_eq!(
            postcard::from_bytes::<Value>(&bytes).unwrap().json(),
            "{\"a\":1}"
        );
    }
}

//! Causal metadata, which clients treat as opaque text.
//!
//! Tests that forge a dependency rely on its format:
//! `{"stamp":N,"base":N,"clocks":{"SHARD/OF":{"IP:PORT@GENERATION":TIMESTAMP}}}`.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

/// The shard range that covers all keys.
pub(crate) const UNSHARDED: &str = "0/1";

/// A writer ID (`IP:PORT@GENERATION`) whose node is in no test cluster.
pub(crate) const UNKNOWN_WRITER: &str = "127.0.0.9:9@1f";

/// How far in the future forged writes are dated, in milliseconds. It is within the clock drift
/// that replicas allow.
pub(crate) const AHEAD_MS: u64 = 30_000;

/// For each shard range, the timestamp of the latest write of each writer.
pub(crate) type Clocks = BTreeMap<String, BTreeMap<String, u64>>;

/// The JSON text of a `causal-metadata` field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Metadata(String);

/// Returns the timestamp of the moment `ms` milliseconds from now.
pub(crate) fn timestamp_in(ms: u64) -> u64 {
    #[expect(
        clippy::disallowed_methods,
        reason = "timestamps are derived from the wall clock"
    )]
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    (u64::try_from(since.as_millis()).unwrap() + ms) << 10
}

impl Metadata {
    /// Returns `null`, which a client sends with its first request.
    pub(crate) fn none() -> Self {
        Self::raw("null")
    }

    /// Wraps any text, valid or not.
    pub(crate) fn raw(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// Returns metadata that depends on a write that does not exist. The write is dated 30 s in the
    /// future, so no replica can report it as lost for 30 s.
    pub(crate) fn unsatisfiable() -> Self {
        Self::in_shard(UNSHARDED, &[(UNKNOWN_WRITER, timestamp_in(AHEAD_MS))])
    }

    /// Returns metadata that depends on these writers and timestamps in one shard range.
    pub(crate) fn in_shard(shard: &str, entries: &[(&str, u64)]) -> Self {
        let clock: BTreeMap<_, _> = entries.iter().copied().collect();
        let timestamp = clock.values().max();
        Self::raw(json!({"stamp": timestamp, "clocks": {shard: clock}}).to_string())
    }

    /// Returns metadata that has a timestamp but no dependencies.
    pub(crate) fn with_timestamp(timestamp: u64) -> Self {
        Self::raw(json!({"stamp": timestamp, "clocks": {}}).to_string())
    }

    /// Returns metadata that dates its client's writes 30 s in the future. Replicas drop the entry
    /// of an ordinary write from metadata after about two seconds, but keep those of these writes.
    pub(crate) fn ahead() -> Self {
        Self::with_timestamp(timestamp_in(AHEAD_MS))
    }

    /// Returns this metadata with the dependencies of `other` added.
    pub(crate) fn merged_with(&self, other: &Self) -> Self {
        let mut clocks = self.clocks();
        for (shard, entries) in other.clocks() {
            clocks.entry(shard).or_default().extend(entries);
        }
        let timestamp = self.timestamp().max(other.timestamp());
        let base = self.base().max(other.base());
        Self::raw(json!({"stamp": timestamp, "base": base, "clocks": clocks}).to_string())
    }

    pub(crate) fn text(&self) -> &str {
        &self.0
    }

    #[track_caller]
    pub(crate) fn clocks(&self) -> Clocks {
        let json: Value = serde_json::from_str(&self.0).expect("metadata is JSON");
        serde_json::from_value(json["clocks"].clone()).expect("metadata has clocks")
    }

    #[track_caller]
    pub(crate) fn timestamp(&self) -> u64 {
        let json: Value = serde_json::from_str(&self.0).expect("metadata is JSON");
        json["stamp"].as_u64().expect("metadata has a stamp")
    }

    /// Returns the `base` field, or 0 if it is absent. When a replica issued the metadata, all
    /// replicas had every write up to that timestamp.
    #[track_caller]
    pub(crate) fn base(&self) -> u64 {
        let json: Value = serde_json::from_str(&self.0).expect("metadata is JSON");
        json["base"].as_u64().unwrap_or(0)
    }

    /// Returns the writer and timestamp of the only dependency. Panics unless there is exactly one.
    #[track_caller]
    pub(crate) fn only_entry(&self) -> (String, u64) {
        let clocks = self.clocks();
        assert_eq!(clocks.len(), 1, "{self:?}");
        let clock = clocks.get(UNSHARDED).expect("an unsharded cluster");
        assert_eq!(clock.len(), 1, "{self:?}");
        clock.clone().pop_first().expect("one entry")
    }

    /// Returns metadata that depends on a write dated 30 s in the future. The write has the same
    /// writer as the only dependency of `self`.
    #[track_caller]
    pub(crate) fn with_future_write(&self) -> Self {
        let (range, clock) = self.clocks().pop_first().expect("one shard range");
        let writers: Vec<&String> = clock.keys().collect();
        assert_eq!(writers.len(), 1, "{self:?}");
        Self::in_shard(&range, &[(writers[0], timestamp_in(AHEAD_MS))])
    }

    /// True if this metadata includes every dependency of `other`.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        let clocks_by_shard = self.clocks();
        let has = |shard: &String, writer: &String, timestamp: u64| {
            let clock = clocks_by_shard.get(shard);
            let last = clock.and_then(|clock| clock.get(writer));
            last.copied().unwrap_or(0).max(self.base()) >= timestamp
        };
        let all = |(shard, clock): (&String, &BTreeMap<String, u64>)| {
            clock
                .iter()
                .all(|(writer, &timestamp)| has(shard, writer, timestamp))
        };
        self.timestamp() >= other.timestamp()
            && self.base() >= other.base()
            && other.clocks().iter().all(all)
    }
}

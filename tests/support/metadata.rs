//! The client's side of metadata: a text that goes back as it came.
//!
//! The functions that look inside are for tests that must forge a dependency; the shape they rely
//! on is `{"stamp":N,"base":N,"clocks":{"SHARD/OF":{"IP:PORT@LIFE":stamp}}}`.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

/// All keys of a cluster that was never sharded.
pub(crate) const UNSHARDED: &str = "0/1";

/// A replica that nobody has heard of.
pub(crate) const STRANGER: &str = "127.0.0.9:9@1f";

/// Clocks by shard: writer → stamp of its last write.
pub(crate) type Clocks = BTreeMap<String, BTreeMap<String, u64>>;

/// Metadata as a client keeps it: JSON text, opaque.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct V(String);

/// The stamp of so many milliseconds from now.
pub(crate) fn timestamp_in(ms: u64) -> u64 {
    #[expect(
        clippy::disallowed_methods,
        reason = "stamps are made of the wall clock"
    )]
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    (u64::try_from(since.as_millis()).unwrap() + ms) << 10
}

impl V {
    /// What a client sends at first.
    pub(crate) fn none() -> Self {
        Self::raw("null")
    }

    /// Any text in the place of metadata.
    pub(crate) fn raw(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// Metadata that depends on a write that nobody has, nor will be known not to exist for half a minute.
    pub(crate) fn unmet() -> Self {
        Self::in_shard(UNSHARDED, &[(STRANGER, timestamp_in(30_000))])
    }

    /// Metadata with entries in one shard.
    pub(crate) fn in_shard(shard: &str, entries: &[(&str, u64)]) -> Self {
        let clock: BTreeMap<_, _> = entries.iter().copied().collect();
        let timestamp = clock.values().max();
        Self::raw(json!({"stamp": timestamp, "clocks": {shard: clock}}).to_string())
    }

    /// Metadata without dependencies that has seen this stamp.
    pub(crate) fn stamped(timestamp: u64) -> Self {
        Self::raw(json!({"stamp": timestamp, "clocks": {}}).to_string())
    }

    /// This, and the entries of `other` besides.
    pub(crate) fn with(&self, other: &Self) -> Self {
        let mut clocks = self.clocks();
        for (shard, entries) in other.clocks() {
            clocks.entry(shard).or_default().extend(entries);
        }
        let timestamp = self.timestamp().max(other.timestamp());
        let base = self.base().max(other.base());
        Self::raw(json!({"stamp": timestamp, "base": base, "clocks": clocks}).to_string())
    }

    /// Its text.
    pub(crate) fn text(&self) -> &str {
        &self.0
    }

    /// Its clocks.
    #[track_caller]
    pub(crate) fn clocks(&self) -> Clocks {
        let json: Value = serde_json::from_str(&self.0).expect("metadata is JSON");
        serde_json::from_value(json["clocks"].clone()).expect("metadata has clocks")
    }

    /// Its stamp.
    #[track_caller]
    pub(crate) fn timestamp(&self) -> u64 {
        let json: Value = serde_json::from_str(&self.0).expect("metadata is JSON");
        json["stamp"].as_u64().expect("metadata has a stamp")
    }

    /// Up to where everything was everywhere.
    #[track_caller]
    pub(crate) fn base(&self) -> u64 {
        let json: Value = serde_json::from_str(&self.0).expect("metadata is JSON");
        json["base"].as_u64().unwrap_or(0)
    }

    /// The only entry of its only shard: who made the first write of all, and when.
    #[track_caller]
    pub(crate) fn only_entry(&self) -> (String, u64) {
        let clocks = self.clocks();
        assert_eq!(clocks.len(), 1, "{self:?}");
        let clock = clocks.get(UNSHARDED).expect("the unsharded one");
        assert_eq!(clock.len(), 1, "{self:?}");
        clock.clone().pop_first().expect("one entry")
    }

    /// Metadata that depends on a write that the writer of this one may make later, but not within half a minute.
    #[track_caller]
    pub(crate) fn of_a_later_write(&self) -> Self {
        let (writer, _) = self.only_entry();
        Self::in_shard(UNSHARDED, &[(&writer, timestamp_in(30_000))])
    }

    /// Whether all that `other` depends on is here too.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        let here = self.clocks();
        let has = |shard: &String, writer: &String, timestamp: u64| {
            let clock = here.get(shard);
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

//! How far a replica has come with the writes of its shard, and what it lacks of what others have.

use std::collections::BTreeMap;

use serde::Deserialize;
use time::UtcDateTime;

use crate::core::id::Address;

/// `GET /internal/v1/digest`.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct Digest {
    /// What it keeps: only digests of the same domain are compared.
    pub(super) domain: String,
    /// The last write that it has, of each life that has written: `ADDRESS@LIFE`.
    clock: BTreeMap<String, u64>,
    /// Up to there it has everything, by whoever it is.
    #[serde(rename = "floors")]
    watermarks: BTreeMap<Address, u64>,
    /// Of all values.
    hash: String,
}

/// Milliseconds since the Unix epoch when this stamp was given, or somewhat before.
fn wall_ms(timestamp: u64) -> u64 {
    timestamp >> 10
}

impl Digest {
    /// Up to which stamp it has all that this life has written.
    fn has(&self, writer: &str) -> u64 {
        let address = writer.split('@').next().unwrap_or_default();
        let watermark = address.parse().ok().and_then(|it| self.watermarks.get(&it));
        let last = self.clock.get(writer).copied().unwrap_or_default();
        last.max(watermark.copied().unwrap_or_default())
    }

    /// Whether it is about other values.
    pub(super) fn differs(&self, other: &Self) -> bool {
        self.hash != other.hash
    }

    /// Whether both have the same writes, and yet other values.
    pub(super) fn contradicts(&self, other: &Self) -> bool {
        self.domain == other.domain
            && self.differs(other)
            && self.lacks(other).is_none()
            && other.lacks(self).is_none()
    }

    /// What the other one has, and this one has not.
    pub(super) fn lacks(&self, other: &Self) -> Option<Lack> {
        if self.domain != other.domain {
            return None;
        }
        let writers = other.clock.iter();
        let lacked = writers.filter(|(writer, timestamp)| **timestamp > self.has(writer));
        let mut lack: Option<Lack> = None;
        for (writer, _) in lacked {
            let since_ms = wall_ms(self.has(writer));
            let whose = writer.split('@').next().unwrap_or_default().to_owned();
            let lack = lack.get_or_insert_with(|| Lack {
                since_ms,
                writers: Vec::new(),
            });
            lack.since_ms = lack.since_ms.min(since_ms);
            if !lack.writers.contains(&whose) {
                lack.writers.push(whose);
            }
        }
        lack
    }
}

/// What a replica has missed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Lack {
    /// It has everything that was written until then, in milliseconds since the Unix epoch.
    pub(super) since_ms: u64,
    /// By whom it was written.
    pub(super) writers: Vec<String>,
}

impl Lack {
    /// For how long it has been so, by the clock of this machine.
    pub(super) fn seconds(&self) -> u64 {
        now_ms().saturating_sub(self.since_ms) / 1_000
    }
}

/// By the clock of this machine, in milliseconds since the Unix epoch.
pub(super) fn now_ms() -> u64 {
    let ms = UtcDateTime::now().unix_timestamp_nanos() / 1_000_000;
    u64::try_from(ms).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(clock: &str, watermark: u64, hash: &str) -> Digest {
        let text = format!(
            r#"{{"domain":"0/1","clock":{clock},"floors":{{"a:1":{watermark}}},"hash":"{hash}"}}"#
        );
        serde_json::from_str(&text).unwrap()
    }

    #[test]
    fn a_replica_lacks_what_is_neither_in_its_clock_nor_below_its_floor() {
        let ahead = digest(r#"{"a:1@x":4096000}"#, 1_024, "1");
        let behind = digest("{}", 2_048_000, "2");
        let lack = behind.lacks(&ahead).unwrap();
        assert_eq!((lack.since_ms, lack.writers), (2_000, vec!["a:1".into()]));
        assert_eq!(ahead.lacks(&behind), None);
        assert_eq!(digest("{}", 4_096_000, "2").lacks(&ahead), None);
    }

    #[test]
    fn only_who_has_the_same_writes_contradicts() {
        let one = digest(r#"{"a:1@x":4096000}"#, 0, "1");
        assert!(one.contradicts(&digest("{}", 4_096_000, "2")));
        assert!(!one.contradicts(&digest("{}", 4_096_000, "1")));
        assert!(!one.contradicts(&digest("{}", 0, "2")));
    }
}

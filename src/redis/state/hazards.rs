//! The state with which a home detects an LTRIM that is safe with a single Redis server, but can
//! lose writes between sites (ADR 65).

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::core::id::Key;
use crate::core::sharding::placement::key_hash;
use crate::metrics::{Metrics, as_gauge};

/// The latest LRANGE is remembered for at most this many keys.
const RANGES_MAX: u64 = 256;

/// After a warning, no LTRIM is checked for this many seconds.
const QUIET_S: u64 = 60;

#[derive(Debug, Default)]
pub(crate) struct HazardLog {
    /// The hash of a key and the size of the key's latest LRANGE, indexed by that hash modulo
    /// [`RANGES_MAX`].
    ranges: Mutex<BTreeMap<u64, (u64, u64)>>,
    /// The Unix time of the latest warning.
    warned_at_s: Mutex<Option<u64>>,
}

impl HazardLog {
    /// Records an LRANGE with these bounds, if the LRANGE reads from an end of the list.
    pub(crate) fn record_range(&self, key: &Key, bounds: [i64; 2]) {
        let size = match bounds {
            [0, last] => u64::try_from(last).map_or(u64::MAX, |it| it + 1),
            [first, -1] if first < 0 => first.unsigned_abs(),
            _ => return,
        };
        let hash = key_hash(key.as_bytes());
        self.ranges.lock().insert(hash % RANGES_MAX, (hash, size));
    }

    /// True if an LTRIM that removes `count` of `len` elements appears to remove the batch that the
    /// latest LRANGE of `key` has read. The batch can be smaller than the requested range only if
    /// the LRANGE read the whole list.
    pub(crate) fn is_batch(&self, key: &Key, count: u64, len: u64) -> bool {
        let hash = key_hash(key.as_bytes());
        let range = self.ranges.lock().remove(&(hash % RANGES_MAX));
        range.is_some_and(|(other, size)| {
            other == hash && (count == size || count < size && count >= len / 2)
        })
    }

    pub(crate) fn has_warned_lately(&self, now_s: u64) -> bool {
        (self.warned_at_s.lock()).is_some_and(|time_s| now_s.abs_diff(time_s) < QUIET_S)
    }

    /// Raises the warning in the metrics. They show only the database of `key`, because a key's
    /// name may be a secret.
    pub(crate) fn warn(&self, key: &Key, now_s: u64, metrics: &Metrics) {
        *self.warned_at_s.lock() = Some(now_s);
        let database = key.as_str().split('/').nth(1).unwrap_or_default();
        let gauge = metrics.redis_hazard.with_label_values(&["LTRIM", database]);
        gauge.set(as_gauge(now_s));
    }
}

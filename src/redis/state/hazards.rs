//! The state with which a home detects commands that are safe with a single Redis server, but can
//! lose writes between sites (ADR 65).

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::core::id::Key;
use crate::core::sharding::placement::key_hash;
use crate::metrics::{Metrics, as_gauge};

/// The latest LRANGE is remembered for at most this many keys.
const RANGES_MAX: u64 = 256;

/// After a command has caused a warning, commands of that name are not checked again for this many
/// seconds.
const QUIET_S: u64 = 60;

#[derive(Debug, Default)]
pub(crate) struct HazardLog {
    /// The hash of a key and the size of the key's latest LRANGE, indexed by that hash modulo
    /// [`RANGES_MAX`].
    ranges: Mutex<BTreeMap<u64, (u64, u64)>>,
    /// The Unix time and the key of each command's latest warning.
    warnings: Mutex<BTreeMap<&'static str, (u64, String)>>,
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

    pub(crate) fn has_warned_lately(&self, command: &str, now_s: u64) -> bool {
        let warnings = self.warnings.lock();
        (warnings.get(command)).is_some_and(|(time_s, _)| now_s.abs_diff(*time_s) < QUIET_S)
    }

    /// Raises the warning for `command` in the metrics. The metric's label shows `key`, which
    /// replaces the key of that command's previous warning.
    pub(crate) fn warn(&self, command: &'static str, key: &Key, now_s: u64, metrics: &Metrics) {
        let mut warnings = self.warnings.lock();
        let gauges = &metrics.redis_hazard;
        if let Some((_, previous)) = warnings.insert(command, (now_s, key.as_str().to_owned())) {
            let _ = gauges.remove_label_values(&[command, &previous]);
        }
        let gauge = gauges.with_label_values(&[command, key.as_str()]);
        gauge.set(as_gauge(now_s));
    }
}

//! Measures the size of a cluster's state, and compares two measurements.

use std::collections::BTreeMap;
use std::time::Duration;

use super::super::cluster::Cluster;
use super::super::samples::{metric_family, parse_samples};

/// The name under which a measurement records the process's allocated bytes.
pub(super) const ALLOCATED: &str = "bytes allocated by the process";

/// The number of bytes by which each node restart may grow the heap of a small cluster. A restart
/// adds a writer to the vector clocks.
const ALLOCATED_PER_WRITER: u64 = 512;

/// The sizes of a cluster's state at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Measurement {
    /// The simulated time since the start of the run.
    pub after: Duration,
    /// The number of restarts so far.
    pub restarts: u32,
    /// Maps the name of each size to its largest value at any node or client.
    pub sizes: BTreeMap<String, u64>,
}

/// Returns the names of the sizes that have grown from `earlier` to `later`.
///
/// A count must not grow at all. A size in bytes may grow by 2% plus 64, because numbers vary in
/// length and the allocator's tables grow in steps. The vector clocks may gain one entry per
/// restart, because they keep an entry for each past run of a node.
pub fn grown(earlier: &Measurement, later: &Measurement) -> Vec<String> {
    let is_larger = |(name, now): &(&String, &u64)| {
        let before = earlier.sizes.get(*name).copied().unwrap_or(0);
        let slack = if name.contains("bytes") {
            before / 50 + 64
        } else {
            0
        };
        let restarts = u64::from(later.restarts.saturating_sub(earlier.restarts));
        let for_writers = match name.as_str() {
            "causet_clock_entries" => restarts,
            ALLOCATED => restarts * ALLOCATED_PER_WRITER,
            _ => 0,
        };
        **now > before + slack + for_writers
    };
    let larger = later.sizes.iter().filter(is_larger);
    larger.map(|(name, _)| name.clone()).collect()
}

/// The endings of the names of counters, and of the series of a histogram.
const COUNTER_SUFFIXES: [&str; 4] = ["_total", "_bucket", "_count", "_sum"];

/// Gauges that report a duration or a state instead of a size.
const NOT_SIZES: [&str; 6] = [
    "causet_link_least_round_trip_seconds",
    "causet_link_round_trip_seconds",
    "causet_replication_lag_seconds",
    "causet_stable_age_seconds",
    "causet_link_state",
    "causet_members_up",
];

/// Returns the sizes of the nodes' state, taken from their digests, heartbeats and metrics.
pub(super) async fn node_sizes(cluster: &Cluster) -> BTreeMap<String, u64> {
    let mut sizes = BTreeMap::new();
    let mut record = |name: &str, size: usize| {
        let largest = sizes.entry(name.to_owned()).or_default();
        *largest = size.max(*largest);
    };
    for (node, address) in cluster.addresses.iter().enumerate() {
        if let Some(digest) = cluster.digest(node).await {
            record("range states", digest.range_states.len());
            for range_state in &digest.range_states {
                record(
                    "recent clock entries",
                    range_state.coverage.clock.recent().len(),
                );
                record("watermarks", range_state.coverage.watermark.iter().count());
            }
        }
        if let Some(bytes) = cluster.network.heartbeat_bytes(*address) {
            record("bytes of a heartbeat", bytes);
        }
    }
    for text in cluster.metrics() {
        for (name, value) in parse_samples(&text) {
            let family = metric_family(name);
            let is_counter = COUNTER_SUFFIXES.iter().any(|it| family.ends_with(it));
            let is_size = !is_counter && !NOT_SIZES.contains(&family);
            if is_size {
                record(name, usize::try_from(value).unwrap_or(usize::MAX));
            }
        }
    }
    let sizes = sizes.into_iter();
    sizes
        .map(|(name, size): (String, usize)| (name, size as u64))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measurement(sizes: &[(&str, u64)]) -> Measurement {
        Measurement {
            after: Duration::from_secs(3_600),
            restarts: 0,
            sizes: sizes.iter().map(|(n, s)| ((*n).to_owned(), *s)).collect(),
        }
    }

    #[test]
    fn counts_may_not_grow_and_byte_sizes_may_grow_only_slightly() {
        let before = measurement(&[("clock entries", 3), ("bytes of a digest", 200)]);
        assert_eq!(grown(&before, &before), [""; 0]);
        let more = measurement(&[("clock entries", 4), ("bytes of a digest", 250)]);
        assert_eq!(grown(&before, &more), ["clock entries"]);
        let larger = measurement(&[("bytes of a digest", 300), ("new", 1)]);
        assert_eq!(grown(&before, &larger), ["bytes of a digest", "new"]);
        assert_eq!(grown(&more, &before), [""; 0]);
    }
}

//! What is counted.

use std::collections::BTreeMap;
use std::time::Duration;

use super::super::cluster::Cluster;
use super::super::samples::{metric_family, parse_samples};

/// Bytes that the process has allocated, by its name among the sizes.
pub(super) const ALLOCATED: &str = "bytes allocated by the process";

/// The most that one more writer may take in the memory of a small cluster.
const ALLOCATED_PER_WRITER: u64 = 512;

/// Sizes of one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Measurement {
    /// Simulated time since the start.
    pub after: Duration,
    /// Restarts so far.
    pub restarts: u32,
    /// By name; of the nodes and clients, the largest.
    pub sizes: BTreeMap<String, u64>,
}

/// The names of what is larger in the later figures than in the earlier ones. Numbers must not be larger at all. Bytes may
/// be by one in fifty, and 64: counters and stamps have more digits at one time than at another, and an allocator's tables grow in steps.
///
/// The one exception is the stable part of the vector clocks, which gains an entry at each restart.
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

/// Gauges that are no size: how long something took, how things stand.
const NO_SIZES: [&str; 3] = [
    "causet_stable_age_seconds",
    "causet_link_state",
    "causet_members_up",
];

/// Everything that the nodes keep: by what they say to those who ask, by their metrics, and by their own heartbeats.
pub(super) async fn of_nodes(cluster: &Cluster) -> BTreeMap<String, u64> {
    let mut sizes = BTreeMap::new();
    let mut note = |name: &str, size: usize| {
        let largest = sizes.entry(name.to_owned()).or_default();
        *largest = size.max(*largest);
    };
    for (node, address) in cluster.addresses.iter().enumerate() {
        if let Some(digest) = cluster.digest(node).await {
            note("holdings", digest.range_states.len());
            for range_state in &digest.range_states {
                note(
                    "recent clock entries",
                    range_state.coverage.clock.recent().len(),
                );
                note("floors", range_state.coverage.watermark.len());
            }
        }
        if let Some(bytes) = cluster.network.last_heartbeat(*address) {
            note("bytes of a heartbeat", bytes.len());
        }
    }
    for text in cluster.metrics() {
        for (name, value) in parse_samples(&text) {
            let family = metric_family(name);
            let is_size = !family.ends_with("_total") && !NO_SIZES.contains(&family);
            if is_size {
                note(name, usize::try_from(value).unwrap_or(usize::MAX));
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

    fn figures(sizes: &[(&str, u64)]) -> Measurement {
        Measurement {
            after: Duration::from_secs(3_600),
            restarts: 0,
            sizes: sizes.iter().map(|(n, s)| ((*n).to_owned(), *s)).collect(),
        }
    }

    #[test]
    fn numbers_must_not_be_larger_and_bytes_not_by_much() {
        let before = figures(&[("clock entries", 3), ("bytes of a digest", 200)]);
        assert_eq!(grown(&before, &before), [""; 0]);
        let more = figures(&[("clock entries", 4), ("bytes of a digest", 250)]);
        assert_eq!(grown(&before, &more), ["clock entries"]);
        let larger = figures(&[("bytes of a digest", 300), ("new", 1)]);
        assert_eq!(grown(&before, &larger), ["bytes of a digest", "new"]);
        assert_eq!(grown(&more, &before), [""; 0]);
    }
}

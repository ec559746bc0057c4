//! Reads the state of a node's store, copy and watermark from its metrics, in any release.

use std::time::Duration;

use super::metrics::Metrics;

impl Metrics {
    pub(crate) fn version(&self) -> Option<String> {
        self.info("causet_build_info", "version")
    }

    fn setting(&self, name: &str) -> Option<u64> {
        self.labelled_value("causet_limit", "name", name)
    }

    pub(super) fn store_limit(&self) -> Option<u64> {
        self.setting("store-max-bytes")
    }

    /// Returns the bytes that count against the store limit. Before version 0.2, all bytes do.
    pub(super) fn owned_bytes(&self) -> Option<u64> {
        let owned = self.value("causet_store_owned_bytes");
        owned.or_else(|| self.value("causet_store_bytes"))
    }

    pub(super) fn is_store_full(&self) -> bool {
        let sizes = self.owned_bytes().zip(self.store_limit());
        let is_full = self.value("causet_store_full").map(|full| full > 0);
        is_full.unwrap_or(sizes.is_some_and(|(bytes, limit)| bytes >= limit))
    }

    /// Returns the numbers of copied and of assigned slots.
    pub(super) fn slots(&self) -> Option<(u64, u64)> {
        let assigned = self.value("causet_slots_assigned")?;
        Some((
            assigned.saturating_sub(self.value("causet_slots_uncopied")?),
            assigned,
        ))
    }

    /// Like [`Self::slots`], but returns `None` once all slots are copied.
    pub(crate) fn unfinished_copy(&self) -> Option<(u64, u64)> {
        self.slots().filter(|(copied, assigned)| copied < assigned)
    }

    /// Returns the shards that did not answer the node's last probe.
    pub(super) fn unreachable_shards(&self) -> impl Iterator<Item = String> {
        let series = self.series_equal_to_one("causet_shard_unreachable");
        series.filter_map(|mut labels| labels.remove("shard"))
    }

    /// Returns how long the node may take to report progress, which it syncs before it sends it.
    pub(super) fn report_interval(&self) -> Duration {
        let settings = ["heartbeat-ms", "sync-interval-ms"].into_iter();
        settings
            .filter_map(|name| self.setting(name))
            .map(Duration::from_millis)
            .sum()
    }
}

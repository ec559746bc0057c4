//! What a replica counts, in Prometheus text. One registry per node, so that many nodes in one process
//! do not share counts.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use prometheus::{
    Encoder, GaugeVec, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge,
    IntGaugeVec, Opts, Registry, TextEncoder,
    core::{Collector, MetricVec, MetricVecBuilder},
};

use crate::core::store::StoreSummary;
use crate::messages::mailbox::MailboxDepth;

/// Every counter and gauge of one replica. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Metrics(Arc<Families>);

impl std::ops::Deref for Metrics {
    type Target = Families;

    fn deref(&self) -> &Families {
        &self.0
    }
}

macro_rules! families {
    ($($(#[doc = $help:literal])+ $field:ident: $kind:ident($name:literal $(, $labels:expr)?);)*) => {
        /// The families; each field's help text is its documentation.
        #[derive(Debug)]
        pub struct Families {
            registry: Registry,
            mailboxes: Mutex<Vec<(&'static str, MailboxDepth)>>,
            mailbox_depth: IntGaugeVec,
            directory: OnceLock<PathBuf>,
            $($(#[doc = $help])+ pub $field: $kind,)*
        }

        /// Kind, name and help of each.
        #[cfg(test)]
        const FAMILIES: &[(&str, &str, &str)] = &[$((stringify!($kind), $name, concat!($($help),+)),)*];

        impl Families {
            fn new(registry: Registry) -> Result<Self, prometheus::Error> {
                let depth = Opts::new("causet_mailbox_depth", "Messages that wait in an actor's mailbox.");
                let families = Self {
                    mailboxes: Mutex::default(),
                    mailbox_depth: IntGaugeVec::new(depth, &["actor"])?,
                    directory: OnceLock::new(),
                    $($field: families!(@new $kind, $name, concat!($($help),+).trim() $(, $labels)?),)*
                    registry,
                };
                let registry = &families.registry;
                registry.register(Box::new(families.mailbox_depth.clone()))?;
                $(registry.register(Box::new(families.$field.clone()))?;)*
                Ok(families)
            }
        }
    };
    (@new HistogramVec, $name:literal, $help:expr, $labels:expr) => {
        HistogramVec::new(HistogramOpts::new($name, $help).buckets(latency_buckets()), $labels)?
    };
    (@new $kind:ident, $name:literal, $help:expr, $labels:expr) => {
        $kind::new(Opts::new($name, $help), $labels)?
    };
    (@new $kind:ident, $name:literal, $help:expr) => { $kind::new($name, $help)? };
}

families! {
    /// 1, with the version of the program.
    build: IntGaugeVec("causet_build_info", &["version"]);
    /// Requests answered, by route, method and status.
    requests: IntCounterVec("causet_http_requests_total", &["route", "method", "status"]);
    /// Seconds from the request's head to its answer, parked time included, by route.
    latency: HistogramVec("causet_http_request_seconds", &["route"]);
    /// Time that it took to save, by whether that outlives a power cut.
    saves: HistogramVec("causet_save_seconds", &["synced"]);
    /// Bytes of request bodies held now, parked requests included, by whose they are.
    body_bytes: IntGaugeVec("causet_request_body_bytes", &["from"]);
    /// Attempts to have a request answered by a member of its key's shard, by outcome.
    forwards: IntCounterVec("causet_forwards_total", &["outcome"]);
    /// Epoch of the shard map: 0 if nodes were told of no shards, higher after each reshard.
    map_epoch: IntGauge("causet_shard_map_epoch");
    /// 1 for the shard that this replica keeps.
    shard: IntGaugeVec("causet_shard", &["shard"]);
    /// Shards that there are.
    shards: IntGauge("causet_shards");
    /// Keys that are kept by others, and held until these have them.
    handoff_keys: IntGauge("causet_keys_left_over");
    /// Writes accepted from clients.
    writes_accepted: IntCounter("causet_writes_accepted_total");
    /// Peers' writes applied after a push.
    writes_delivered: IntCounter("causet_writes_delivered_total");
    /// Peers' writes parked until what comes before them arrives.
    writes_parked: IntCounter("causet_writes_parked_total");
    /// Peers' writes dropped because the causal buffer was full, or they came too late; a join brings them.
    writes_dropped: IntCounter("causet_writes_dropped_total");
    /// Requests refused, by reason.
    refused: IntCounterVec("causet_requests_refused_total", &["reason"]);
    /// Requests that asked to be parked and were refused because too many are.
    parked_overflows: IntCounter("causet_parked_overflows_total");
    /// Requests that were parked until their dependencies arrive.
    requests_parked: IntCounter("causet_requests_parked_total");
    /// Requests parked now.
    parked_requests: IntGauge("causet_parked_requests");
    /// Writes in the causal buffer now.
    buffer_writes: IntGauge("causet_causal_buffer_writes");
    /// Bytes in the causal buffer now.
    buffer_bytes: IntGauge("causet_causal_buffer_bytes");
    /// Writes waiting for a peer or on their way to it now.
    outbox_writes: IntGaugeVec("causet_outbox_writes", &["peer"]);
    /// Outboxes emptied because they were full; the peer is repaired by a join.
    outbox_overflows: IntCounterVec("causet_outbox_overflows_total", &["peer"]);
    /// Batches pushed to a peer, by result.
    pushes: IntCounterVec("causet_pushes_total", &["peer", "result"]);
    /// Link to a peer: 0 broken, 1 settling, 2 steady.
    link_state: IntGaugeVec("causet_link_state", &["peer"]);
    /// Joins fetched from peers, by result.
    repairs: IntCounterVec("causet_repairs_total", &["result"]);
    /// Keys that joins have brought.
    repaired_keys: IntCounter("causet_repaired_keys_total");
    /// Keys that joins have brought from another replica than the one that wrote them.
    relayed_keys: IntCounter("causet_relayed_keys_total");
    /// Bytes of the answers to joins of other replicas.
    repair_bytes: IntCounter("causet_join_bytes_total");
    /// Replicas in the view, this one included.
    members_up: IntGauge("causet_members_up");
    /// For a member that is waited for, though it is not in the view: the Unix time when this replica missed it.
    missed_since: IntGaugeVec("causet_member_missed_timestamp_seconds", &["member"]);
    /// Members that this replica has decided to forget, by reason.
    members_forgotten: IntCounterVec("causet_members_forgotten_total", &["reason"]);
    /// Keys that exist.
    keys: IntGauge("causet_keys");
    /// Keys whose latest write is a delete.
    tombstones: IntGauge("causet_tombstones");
    /// Tombstones collected: all members had everything up to their stamps.
    tombstones_collected: IntCounter("causet_tombstones_collected_total");
    /// Seconds by which the stamp up to which all members have everything is behind the wall clock. It grows while a member is away.
    stable_age: IntGauge("causet_stable_age_seconds");
    /// 1 while there are as many tombstones as are kept for members that are down, and some member holds them back.
    tombstones_at_limit: IntGauge("causet_tombstones_crowded");
    /// 1 for the member that holds tombstones back.
    held_back_by: IntGaugeVec("causet_tombstones_held_back_by", &["member"]);
    /// Answers to metadata that named writes which are lost for ever.
    responses_with_losses: IntCounter("causet_answers_with_lost_writes_total");
    /// Seconds by which a peer's wall clock was seen ahead of the wall clock here, at most.
    clock_ahead: GaugeVec("causet_peer_clock_ahead_seconds", &["peer"]);
    /// Deprecated, since seconds are the usual unit: the same in milliseconds.
    clock_ahead_ms: IntGaugeVec("causet_peer_clock_ahead_ms", &["peer"]);
    /// Bytes of keys, values and their metadata.
    store_bytes: IntGauge("causet_store_bytes");
    /// Bytes of memory that the process takes.
    memory: IntGaugeVec("process_resident_memory_bytes", &[]);
    /// Bytes of the files in the data directory.
    directory_bytes: IntGaugeVec("causet_directory_bytes", &[]);
    /// Bytes that are free where the data directory is.
    directory_free: IntGaugeVec("causet_directory_free_bytes", &[]);
    /// Times this node took a later generation because its own was forgotten or superseded.
    rejoins: IntCounter("causet_begun_anew_total");
    /// Entries in this replica's vector clock: one for each writer that ever wrote to its slots.
    clock_entries: IntGauge("causet_clock_entries");
    /// 1 from the moment that returning data arrives until all owners have been compared in full.
    merge_pending: IntGauge("causet_merge_pending");
    /// Merges of returning data that this replica has completed.
    merges: IntCounter("causet_merges_total");
    /// 1 for a peer that has applied the same writes as this replica but holds other values.
    replica_differs: IntGaugeVec("causet_replica_differs", &["peer"]);
    /// Times a peer was found to hold other values after the same writes.
    digest_mismatches: IntCounter("causet_digest_mismatches_total");
    /// Seconds by which this node's wall clock is ahead of the majority that overrules it (negative if behind); otherwise 0.
    clock_overruled: IntGauge("causet_clock_overruled_seconds");
    /// 1 for an address whose messages were recently refused, in either direction, as another cluster's or another node's.
    peer_refused: IntGaugeVec("causet_peer_refused", &["peer", "reason", "found"]);
    /// Messages from peers that could not be understood, by kind.
    peer_messages_malformed: IntCounterVec("causet_peer_messages_malformed_total", &["kind"]);
}

/// 50 µs to 26 s.
fn latency_buckets() -> Vec<f64> {
    (0..20).map(|power| 50e-6 * f64::from(1 << power)).collect()
}

/// A size as a gauge takes it.
pub fn as_gauge(size: impl TryInto<i64>) -> i64 {
    size.try_into().unwrap_or(i64::MAX)
}

impl Metrics {
    /// All at zero.
    ///
    /// # Panics
    /// Never: the names of the families are valid and distinct, as a test shows.
    pub fn new() -> Self {
        let families = Families::new(Registry::new());
        let families = families.expect("the names are valid and distinct");
        let version = env!("CARGO_PKG_VERSION");
        families.build.with_label_values(&[version]).set(1);
        Self(Arc::new(families))
    }

    /// The same, of a replica that keeps what it has in this directory.
    pub fn with_directory(path: Option<&Path>) -> Self {
        let metrics = Self::new();
        if let Some(path) = path {
            // It is a new one, that has none yet.
            let _ = metrics.directory.set(path.to_owned());
        }
        metrics
    }

    fn mailboxes(&self) -> MutexGuard<'_, Vec<(&'static str, MailboxDepth)>> {
        // A list that is only appended to is whole even if its holder panicked.
        let lock = self.mailboxes.lock();
        lock.unwrap_or_else(PoisonError::into_inner)
    }

    /// A mailbox to report the depth of.
    pub fn watch_mailbox(&self, actor: &'static str, depth: &MailboxDepth) {
        self.mailboxes().push((actor, depth.clone()));
    }

    /// Asks the system for what the process takes. What it does not tell is not reported.
    pub fn measure_process(&self) {
        let set = |gauge: &IntGaugeVec, bytes: Option<u64>| {
            if let Some(bytes) = bytes {
                gauge.with_label_values(&[] as &[&str]).set(as_gauge(bytes));
            }
        };
        set(&self.memory, resident_memory());
        if let Some(path) = self.directory.get() {
            set(&self.directory_bytes, size_of_files(path));
            set(&self.directory_free, free_room(path));
        }
    }

    /// Takes over the store's sizes.
    pub fn set_store(&self, summary: StoreSummary) {
        self.keys.set(as_gauge(summary.keys));
        self.tombstones.set(as_gauge(summary.tombstones));
        self.store_bytes.set(as_gauge(summary.bytes));
    }

    /// Drops the series of a peer that is no member any more; else they would grow with every address ever met.
    pub fn drop_peer(&self, peer: &str) {
        drop_series(&self.outbox_writes, peer);
        drop_series(&self.outbox_overflows, peer);
        drop_series(&self.pushes, peer);
        drop_series(&self.link_state, peer);
        drop_series(&self.clock_ahead, peer);
        drop_series(&self.clock_ahead_ms, peer);
        drop_series(&self.replica_differs, peer);
    }

    /// Everything in Prometheus' text format, version 0.0.4.
    pub fn to_text(&self) -> String {
        for (actor, depth) in self.mailboxes().iter() {
            let gauge = self.mailbox_depth.with_label_values(&[actor]);
            gauge.set(as_gauge(depth.waiting()));
        }
        let mut text = Vec::new();
        let encoded = TextEncoder::new().encode(&self.registry.gather(), &mut text);
        debug_assert!(encoded.is_ok(), "a vector takes every write");
        String::from_utf8_lossy(&text).into_owned()
    }
}

/// As Linux has it; other systems have no such file.
fn resident_memory() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib << 10)
}

fn size_of_files(directory: &Path) -> Option<u64> {
    let entries = fs::read_dir(directory).ok()?.flatten();
    // One may go while they are counted.
    let sizes = entries.filter_map(|entry| Some(entry.metadata().ok()?.len()));
    Some(sizes.sum())
}

fn free_room(path: &Path) -> Option<u64> {
    let found = rustix::fs::statvfs(path).ok()?;
    Some(found.f_bavail.saturating_mul(found.f_frsize))
}

/// Drops the series of a family whose label `peer` is this.
fn drop_series<B: MetricVecBuilder>(family: &MetricVec<B>, peer: &str) {
    for gathered in family.collect() {
        for series in gathered.get_metric() {
            let labels = series.get_label().iter();
            let labels: HashMap<&str, &str> = labels.map(|l| (l.name(), l.value())).collect();
            if labels.get("peer") == Some(&peer) {
                // Only another thread could have dropped it meanwhile.
                let _ = family.remove(&labels);
            }
        }
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_that_is_dropped_leaves_no_series_and_the_others_keep_theirs() {
        let metrics = Metrics::new();
        let (gone, stays) = ("10.10.0.3:8090", "10.10.0.4:8090");
        for peer in [gone, stays] {
            metrics.link_state.with_label_values(&[peer]).set(1);
            metrics.clock_ahead.with_label_values(&[peer]).set(0.5);
            metrics.clock_ahead_ms.with_label_values(&[peer]).set(500);
            metrics.outbox_writes.with_label_values(&[peer]).set(1);
            metrics.outbox_overflows.with_label_values(&[peer]).inc();
            for result in ["admitted", "failed"] {
                metrics.pushes.with_label_values(&[peer, result]).inc();
            }
        }
        let series = |peer: &str| metrics.to_text().matches(peer).count();
        assert_eq!((series(gone), series(stays)), (7, 7));
        metrics.drop_peer(gone);
        assert_eq!((series(gone), series(stays)), (0, 7));
    }

    #[test]
    fn every_family_registers_and_prints() {
        let metrics = Metrics::new();
        metrics.watch_mailbox("store", &MailboxDepth::with_limit(1));
        metrics.keys.set(3);
        let text = metrics.to_text();
        assert!(text.contains("\ncauset_keys 3\n"), "{text}");
        assert!(text.contains("causet_mailbox_depth{actor=\"store\"} 0"));
    }

    /// The rules of `promtool check metrics` that a new family could break.
    #[test]
    fn every_name_has_the_ending_of_its_type_and_no_unit_but_a_base_one() {
        const NO_BASE_UNITS: [&str; 9] = [
            "ms",
            "us",
            "ns",
            "sec",
            "s",
            "milliseconds",
            "minutes",
            "kb",
            "mb",
        ];
        const OF_HISTOGRAMS: [&str; 3] = ["bucket", "count", "sum"];
        for (kind, name, help) in FAMILIES {
            // Dashboards may still ask for it.
            if help.trim().starts_with("Deprecated") {
                continue;
            }
            let words: Vec<&str> = name.split('_').collect();
            let last = words[words.len() - 1];
            assert_eq!(kind.contains("Counter"), last == "total", "{name}");
            assert!(!OF_HISTOGRAMS.contains(&last), "{name}");
            assert!(
                !words.iter().any(|word| NO_BASE_UNITS.contains(word)),
                "{name}"
            );
            assert!(
                !words.contains(&"gauge") && !words.contains(&"counter"),
                "{name}"
            );
            assert_eq!(name.to_lowercase(), *name);
        }
    }
}

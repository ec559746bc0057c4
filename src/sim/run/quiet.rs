//! The quiet after all faults: everybody runs, and all must become as one.

use std::time::Duration;

use tokio::time::Instant;

use super::super::clients::TTL_MAX_MS;
use super::super::network::NetworkConditions;
use super::super::samples::{metric_family, parse_samples};
use super::{Cluster, Run};
use crate::core::causality::range_state::RangeState;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Member;
use crate::core::replication::replica::MemberProgress;
use crate::messages::causality::DigestReport;

/// After the last fault has ended, everything must be as one within this (contract §3: 5 s for a replica that
/// was cut off; a replica that starts then has half a second more until it looks for a source).
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(6);

/// By then every link has been probed since the last fault: whoever has not noticed that one was cut off, has.
const DETECTION_DELAY: Duration = Duration::from_secs(1);

/// Floors are that much behind the slowest wall clock, and a few heartbeats more.
const WATERMARK_TIMEOUT: Duration = Duration::from_secs(6);

/// What gauges of a node show at rest: nothing is on its way, and every link is steady.
const IDLE_GAUGES: [(&str, u64); 2] = [("causet_outbox_writes", 0), ("causet_link_state", 2)];

const NO_MERGE_PENDING: (&str, u64) = ("causet_merge_pending", 0);

impl Run {
    pub(super) async fn end_all_faults(&mut self) {
        self.network.heal();
        self.network.set_conditions(NetworkConditions::RELIABLE);
        for node in self.cluster.unmounted() {
            self.change_disk(node, Cluster::remount).await;
        }
        for node in 0..self.cluster.addresses.len() {
            self.cluster.start(node);
        }
        for asked in 0..self.cluster.addresses.len() {
            for target in 0..self.cluster.addresses.len() {
                self.change_view(asked, target, true).await;
            }
        }
    }

    pub(super) async fn wait_for_convergence(&mut self, quiet: Instant) {
        self.wait_until(Instant::now() + DETECTION_DELAY).await;
        while let Some(why) = self.disagreement().await {
            if quiet.elapsed() > CONVERGENCE_TIMEOUT {
                return self.violation("no convergence", why);
            }
            self.wait_until(Instant::now() + Duration::from_millis(100))
                .await;
            if self.plan.may_forget() {
                self.check_forgotten_members().await;
            }
        }
        self.wait_for_watermarks().await;
        if let Some(why) = self.differing_values().await {
            self.violation("replicas differ", why);
        }
    }

    /// What is not yet as it must be.
    async fn disagreement(&self) -> Option<String> {
        let first = self.cluster.handle(0)?.topology().map.id();
        for (node, running) in self.cluster.running() {
            let map = running.handle().topology().map.id();
            if map != first {
                return Some(format!("n0 goes by map {first}, n{node} by {map}"));
            }
            let view = running.handle().view().await;
            if view.as_ref() != Ok(&self.cluster.addresses) {
                return Some(format!("n{node} has the view {view:?}"));
            }
            let standing = running.handle().standing().await.ok()?;
            let is_done = |it: &MemberProgress| it.up && it.ready && it.map == Some(first);
            if let Some(other) = standing.iter().find(|it| !is_done(it)) {
                return Some(format!("n{node} says {other:?}"));
            }
        }
        // Values may differ until a merge has settled, which takes as long as the watermarks.
        if self.busy_gauge(&[NO_MERGE_PENDING]).is_none()
            && let Some(why) = self.differing_values().await
        {
            return Some(why);
        }
        self.busy_gauge(&IDLE_GAUGES)
    }

    /// Describes two owners of a shard that hold different values, apart from those that expire.
    async fn differing_values(&self) -> Option<String> {
        let mut digests = Vec::new();
        for node in 0..self.cluster.addresses.len() {
            let Some(digest) = self.cluster.digest(node).await else {
                return Some(format!("n{node} does not answer"));
            };
            digests.push(digest);
        }
        let shards = self.cluster.shards();
        let mut pairs = shards.iter().flat_map(|members| members.windows(2));
        let hash = |node: usize| digests[node].summary.hash;
        let pair = pairs.find(|pair| hash(pair[0]) != hash(pair[1]))?;
        let (one, other) = (&digests[pair[0]], &digests[pair[1]]);
        Some(format!("n{} has {one:?}, n{} {other:?}", pair[0], pair[1]))
    }

    fn busy_gauge(&self, at_rest: &[(&str, u64)]) -> Option<String> {
        for (node, running) in self.cluster.running() {
            let text = running.handle().metrics_text();
            for (gauge, rest) in at_rest {
                let is_busy =
                    |(name, value): &(&str, u64)| metric_family(name) == *gauge && value != rest;
                if let Some((name, value)) = parse_samples(&text).find(is_busy) {
                    return Some(format!("n{node} has {name} at {value}"));
                }
            }
        }
        None
    }

    /// Ended writers leave the recent part of the clocks, merges settle and tombstones go, once the slowest wall clock has passed all stamps.
    async fn wait_for_watermarks(&mut self) {
        loop {
            let latest = self.latest_timestamp().await;
            let Some(why) = self.garbage_after(latest).await else {
                return;
            };
            // A request that was parked may have written meanwhile, and the floors get their time for that too.
            if self.latest_timestamp().await <= latest {
                return self.violation("something is left over", why);
            }
        }
    }

    /// What is still there when the floors should have passed this stamp.
    async fn garbage_after(&mut self, latest: Timestamp) -> Option<String> {
        // By then all has expired that will.
        let latest = Timestamp::from_ms(latest.ms() + TTL_MAX_MS);
        let behind_ms = latest.ms().saturating_sub(self.cluster.slowest_clock_ms());
        let reached = Instant::now() + Duration::from_millis(behind_ms);
        let until = reached + WATERMARK_TIMEOUT;
        loop {
            let why = self.garbage(latest).await?;
            if Instant::now() > until {
                return Some(why);
            }
            let pause_ms = if Instant::now() < reached { 2_000 } else { 250 };
            self.wait_until(Instant::now() + Duration::from_millis(pause_ms))
                .await;
        }
    }

    /// Of all that clients were ever told, or nodes name.
    async fn latest_timestamp(&self) -> Timestamp {
        let clients = self.clients.clone();
        let mut latest = Timestamp::ZERO;
        for metadata in clients.borrow().issued() {
            latest = latest.max(metadata.deps.latest());
        }
        for node in 0..self.cluster.addresses.len() {
            let digest = self.cluster.digest(node).await;
            let mark = digest.as_ref().and_then(|digest| digest.merge_mark);
            latest = latest.max(mark.unwrap_or_default());
            let range_states = digest.into_iter().flat_map(|digest| digest.range_states);
            let timestamps = range_states.map(|it| it.coverage.clock.recent().highest());
            latest = timestamps.fold(latest, Timestamp::max);
        }
        latest
    }

    async fn garbage(&self, latest: Timestamp) -> Option<String> {
        // A client may wait for a write that is lost, until the floors have passed that.
        let gone = [
            ("causet_parked_requests", 0),
            ("causet_keys_left_over", 0),
            NO_MERGE_PENDING,
        ];
        if let Some(why) = self.busy_gauge(&gone) {
            return Some(why);
        }
        for node in 0..self.cluster.addresses.len() {
            let digest = self.cluster.digest(node).await?;
            let DigestReport {
                range_states,
                summary,
                ..
            } = &digest;
            let is_settled = |it: &RangeState| {
                it.unstable_writes().next().is_none()
                    && it.coverage.clock.recent().len() <= self.cluster.addresses.len()
                    && it.coverage.watermark.highest() >= latest
            };
            // A repair whose only source died leaves range states that differ in their clocks.
            let is_united = range_states.windows(2).all(|pair| {
                let (one, other) = (&pair[0].coverage, &pair[1].coverage);
                one.watermark == other.watermark && one.clock != other.clock
            });
            let is_settled = range_states.iter().all(is_settled) && is_united;
            if summary.tombstones > 0 || !is_settled {
                let least = self.cluster.handle(node)?.standing().await.ok();
                let known: Option<Vec<Member>> =
                    least.map(|it| it.into_iter().map(|it| it.member).collect());
                return Some(format!("n{node} has {digest:?}, members {known:?}"));
            }
        }
        None
    }
}

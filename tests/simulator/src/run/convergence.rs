//! The last phase of a run: ends all faults, then waits for convergence and garbage collection.

use std::rc::Rc;
use std::time::Duration;

use causet::core::clock::range_state::RangeState;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::Member;
use causet::core::replica::MemberProgress;
use causet::messages::causality::DigestReport;
use causet::node::Node;
use tokio::time::Instant;

use super::super::disk::SLOW_SAVE_US;
use super::super::network::{NetworkConditions, Route};
use super::super::samples::{metric_family, parse_samples};
use super::{Cluster, Run};

/// The cluster must converge within this time after the faults end. Contract §3 allows 5 s after a
/// partition. A node that starts when the faults end needs another 0.5 s, in which it looks for a
/// peer that has data.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(6);

/// The time that the nodes need to notice a fault. Within this time they probe every link.
const DETECTION_DELAY: Duration = Duration::from_secs(1);

/// The most by which the GC horizon may lag behind the slowest wall clock (protocol §6): the margin
/// of 2 s, three reports that each wait 250 ms for a heartbeat and 250 ms for the receiver's tick,
/// and two checkpoints that each wait 1.25 s.
const WATERMARK_TIMEOUT: Duration = Duration::from_secs(6);

/// On slow links, each of the three reports waits 750 ms longer. Nodes without disks make up for
/// that, because they wait for no checkpoint.
const SLOW_REPORTS_DELAY: Duration = Duration::from_millis(3 * 750);

/// The gauge values of an idle node: no writes are queued for peers, and all its links are steady
/// (healthy and carrying writes).
const IDLE_GAUGES: [(&str, u64); 2] = [("causet_outbox_writes", 0), ("causet_link_state", 2)];

const NO_MERGE_PENDING: (&str, u64) = ("causet_merge_pending", 0);

impl Run {
    /// Heals the network, remounts all disks, starts all nodes, and adds every node to every view.
    /// Delay and jitter between regions remain. Packet loss and bandwidth limits end, because the
    /// time bounds do not allow for them.
    pub(super) async fn end_all_faults(&mut self) {
        self.network.heal();
        self.network.reconnect_all();
        self.network.slow_down_copies(None);
        self.cluster.end_disk_hangs();
        self.network.set_conditions(NetworkConditions::RELIABLE);
        self.cluster.set_routes(|route| Route {
            loss_permille: 0,
            kbit_per_s: None,
            ..route
        });
        for node in self.cluster.unmounted() {
            self.change_disk(node, Cluster::remount).await;
        }
        for node in 0..self.cluster.addresses.len() {
            self.cluster.start(node);
        }
        for via in 0..self.cluster.addresses.len() {
            for target in 0..self.cluster.addresses.len() {
                self.change_view(via, target, true).await;
            }
        }
    }

    pub(super) async fn wait_for_convergence(&mut self, faults_ended: Instant) {
        let timeout = self.contract_bound(CONVERGENCE_TIMEOUT);
        let detected = Instant::now() + self.contract_bound(DETECTION_DELAY);
        self.wait_until(detected).await;
        while let Some(why) = self.disagreement().await {
            if faults_ended.elapsed() > timeout {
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
        if self.plan.cluster.disks.is_some() {
            // The last pages of a merge fill a small mailbox until they are on disk. They wait for
            // the save in progress, and then for their own.
            let saved = Instant::now() + Duration::from_micros(2 * SLOW_SAVE_US);
            self.wait_until(saved).await;
        }
    }

    /// Extends a bound for a fast network by ten round trips, as contract §3 does.
    pub(super) fn contract_bound(&self, bound: Duration) -> Duration {
        let planned = self.plan.cluster.at_distance(bound);
        planned.max(bound + 10 * self.slowest_link())
    }

    /// Returns the longest round trip that a node has measured, if it exceeds the 10 ms that the
    /// bounds of contract §3 include. A slowed link keeps its long deadline after the fault has
    /// ended, until it measures again.
    fn slowest_link(&self) -> Duration {
        let longest = |(_, node): (usize, &Rc<Node>)| {
            node.handle()
                .topology()
                .round_trips_ms
                .values()
                .copied()
                .max()
        };
        let longest_ms = self.cluster.running().filter_map(longest).max();
        Duration::from_millis(longest_ms.filter(|ms| *ms > 10).unwrap_or(0))
    }

    /// Returns one reason why the cluster has not converged yet, or `None` if it has converged.
    async fn disagreement(&self) -> Option<String> {
        let first = self.cluster.handle(0)?.topology().map.id();
        for (node, running) in self.cluster.running() {
            let map = running.handle().topology().map.id();
            if map != first {
                return Some(format!("n0 uses map {first}, n{node} uses {map}"));
            }
            let view = running.handle().view().await;
            if view.as_ref() != Ok(&self.cluster.addresses) {
                return Some(format!("n{node} has the view {view:?}"));
            }
            let members = running.handle().member_progress().await.ok()?;
            let is_done = |it: &MemberProgress| it.up && it.ready && it.map == Some(first);
            if let Some(other) = members.iter().find(|it| !is_done(it)) {
                return Some(format!("n{node} reports {other:?}"));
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

    /// Returns an error text if two owners of a shard hold different values, or if a node does not
    /// respond. Ignores values that expire.
    async fn differing_values(&self) -> Option<String> {
        let mut digests = Vec::new();
        for node in 0..self.cluster.addresses.len() {
            let Some(digest) = self.cluster.digest(node).await else {
                return Some(format!("n{node} does not respond"));
            };
            digests.push(digest);
        }
        let shards = self.cluster.shards();
        let mut pairs = shards.iter().flat_map(|members| members.windows(2));
        let hash = |node: usize| digests[node].summary.hash;
        let pair = pairs.find(|pair| hash(pair[0]) != hash(pair[1]))?;
        let one = &digests[pair[0]];
        let other = &digests[pair[1]];
        Some(format!("n{} has {one:?}, n{} {other:?}", pair[0], pair[1]))
    }

    fn busy_gauge(&self, idle_gauges: &[(&str, u64)]) -> Option<String> {
        for (node, running) in self.cluster.running() {
            let text = running.handle().metrics_text();
            for (gauge, idle) in idle_gauges {
                let is_busy =
                    |(name, value): &(&str, u64)| metric_family(name) == *gauge && value != idle;
                if let Some((name, value)) = parse_samples(&text).find(is_busy) {
                    return Some(format!("n{node} has {name} at {value}"));
                }
            }
        }
        None
    }

    /// Waits until the nodes expect no more writes up to the run's highest timestamp. Then records
    /// a violation if garbage remains: a tombstone, a pending merge, or a stopped writer among a
    /// vector clock's recent entries.
    async fn wait_for_watermarks(&mut self) {
        loop {
            let latest = self.latest_timestamp().await;
            let Some(why) = self.garbage_after(latest).await else {
                return;
            };
            // A parked request may have written meanwhile. If so, wait for its timestamp as well.
            if self.latest_timestamp().await <= latest {
                return self.violation("garbage not collected", why);
            }
        }
    }

    /// Waits for the nodes to discard the garbage, such as tombstones, from writes up to `latest`.
    /// Returns `None` if they do so in time, and otherwise a description of what remains.
    async fn garbage_after(&mut self, latest: Timestamp) -> Option<String> {
        // Values with a TTL have expired by this time.
        let latest = Timestamp::from_ms(latest.ms() + self.plan.ttl_max_ms());
        // A node that has seen a return keeps its deletes until the stable watermark has passed its
        // closed timestamp (protocol §8). That is ahead of a clock which has stepped back.
        let awaited = latest.max(self.highest_closed_timestamp().await);
        let behind_ms = awaited.ms().saturating_sub(self.cluster.slowest_clock_ms());
        let reached = Instant::now() + Duration::from_millis(behind_ms);
        let until = reached + self.watermark_timeout();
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

    fn watermark_timeout(&self) -> Duration {
        let cluster = &self.plan.cluster;
        let timeout = cluster.at_distance(WATERMARK_TIMEOUT);
        if cluster.slow_heartbeats && cluster.disks.is_some() {
            return timeout + SLOW_REPORTS_DELAY;
        }
        timeout
    }

    async fn highest_closed_timestamp(&self) -> Timestamp {
        let mut highest = Timestamp::ZERO;
        for node in 0..self.cluster.addresses.len() {
            if let Some(digest) = self.cluster.digest(node).await {
                highest = highest.max(digest.closed_timestamp);
            }
        }
        highest
    }

    /// Returns the highest timestamp of the run so far. It looks at all responses, at the recent
    /// entries of the nodes' vector clocks, and at the time when each node last merged late writes.
    async fn latest_timestamp(&self) -> Timestamp {
        let clients = self.clients.clone();
        let mut latest = Timestamp::ZERO;
        for metadata in (clients.borrow().issued()).chain(self.patch_clients.borrow().issued()) {
            latest = latest.max(metadata.deps.latest());
        }
        for metadata in self.string_clients.borrow().sessions.issued() {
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

    /// Returns a description of garbage, such as tombstones, that some node still holds, or `None`
    /// if there is none. A node whose watermark has not reached `latest` is reported too.
    async fn garbage(&self, latest: Timestamp) -> Option<String> {
        // A request may be parked for a lost write until the watermarks have passed that write.
        let idle_gauges = [
            ("causet_parked_requests", 0),
            ("causet_keys_left_over", 0),
            NO_MERGE_PENDING,
        ];
        if let Some(why) = self.busy_gauge(&idle_gauges) {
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
                    // The final reads may depend on a lost write, and wait for the horizon.
                    && it.gc_horizon.highest().ms() + self.plan.ttl_max_ms() > latest.ms()
            };
            // Range states stay separate only if their clocks differ, as after a repair whose only
            // source crashed.
            let are_coalesced = range_states.windows(2).all(|pair| {
                let one = &pair[0].coverage;
                let other = &pair[1].coverage;
                one.watermark == other.watermark && one.clock != other.clock
            });
            let is_settled = range_states.iter().all(is_settled) && are_coalesced;
            if summary.tombstones > 0 || !is_settled {
                let members = self.cluster.handle(node)?.member_progress().await.ok();
                let known: Option<Vec<Member>> =
                    members.map(|it| it.into_iter().map(|it| it.member).collect());
                return Some(format!("n{node} has {digest:?}, members {known:?}"));
            }
        }
        None
    }
}

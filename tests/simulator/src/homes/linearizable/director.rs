//! Carries out the events of a run, and notes which regions have the promise in each.

use std::fmt;
use std::time::Duration;

use causet::core::redis::home::Scope;
use rand::rngs::ChaCha8Rng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use tokio::time::timeout;

use super::{Event, EventKind, PATIENCE, Run};
use crate::homes::{Deployment, sleep_ms};
use crate::linearizability::{Call, Outcome};
use crate::network::Route;
use crate::plan::DiskState;
use crate::samples::{metric_family, parse_samples};
use crate::violation::Violation;

/// A protected region acknowledges a write in any failure that lasts this long.
const FAILOVER_MAX_MS: u64 = 8_000;

/// A link may still break this long after the end of a short failure.
const AFTERMATH_MS: u64 = 2_000;

const POLL_MS: u64 = 250;

/// An event that has begun.
#[derive(Debug, Clone)]
pub(super) struct EventRecord {
    pub(super) kind: EventKind,
    pub(super) began_ms: u64,
    /// For each region, true if its commands must stay linearizable.
    pub(super) is_promised: Vec<bool>,
    event: Event,
    node: usize,
    /// The other end of a link.
    peer: usize,
}

impl EventRecord {
    /// True if the event puts `region` to the test.
    pub(super) fn hits(&self, region: usize) -> bool {
        use EventKind::{Cut, LostRegion, RegionRestart, Reshard, RollingRestart};
        region == self.event.region
            || [Cut, LostRegion, RegionRestart, Reshard, RollingRestart].contains(&self.kind)
    }
}

impl fmt::Display for EventRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = if self.event.hits_home { "the" } else { "no" };
        write!(
            f,
            "{:?} of n{} ({role} home; peer n{}) at {} ms, for {} ms",
            self.kind, self.node, self.peer, self.began_ms, self.event.lasts_ms
        )
    }
}

#[derive(Debug)]
pub(super) struct Director<'a> {
    pub(super) records: Vec<EventRecord>,
    run: &'a Run<'a>,
    deployment: &'a Deployment,
    rng: ChaCha8Rng,
}

impl<'a> Director<'a> {
    pub(super) fn new(run: &'a Run<'a>, seed: u64) -> Self {
        Self {
            records: Vec::new(),
            run,
            deployment: &run.deployment,
            rng: ChaCha8Rng::seed_from_u64(seed),
        }
    }

    /// Carries out a calm second and the plan's events, and then ends the clients.
    pub(super) async fn perform_all(&mut self) -> Result<(), Violation> {
        let calm = Event {
            kind: EventKind::Calm,
            region: 0,
            hits_home: true,
            lasts_ms: 1_000,
        };
        for event in [calm].iter().chain(&self.run.plan.events) {
            let record = self.aim(*event);
            log::warn!("{record}");
            self.records.push(record.clone());
            self.burst().await;
            self.perform(&record).await?;
            log::warn!("{} ms: the event ends", self.run.now_ms());
            self.check_failover(&record)?;
            if event.kind != EventKind::Calm {
                self.pass(AFTERMATH_MS).await;
            }
            self.await_full_rosters().await?;
            self.await_service().await?;
            self.check_doubts(&record)?;
        }
        self.run.pace.finish();
        Ok(())
    }

    /// Chooses the nodes that an event hits.
    fn aim(&mut self, event: Event) -> EventRecord {
        let deployment = self.deployment;
        let mut nodes = deployment.nodes_of(event.region);
        nodes.shuffle(&mut self.rng);
        nodes.sort_by_key(|it| deployment.home(*it, Scope::Site) != Some(*it));
        if !event.hits_home {
            nodes.rotate_left(1);
        }
        let node = nodes[0];
        if self.rng.random_bool(0.25) {
            // The link may lead to the witness.
            nodes = deployment.nodes().collect();
        }
        nodes.retain(|it| *it != node);
        let regions = 0..self.run.workloads.len();
        EventRecord {
            kind: event.kind,
            began_ms: self.run.now_ms(),
            is_promised: regions.map(|it| self.is_promised(it, event)).collect(),
            event,
            node,
            peer: nodes[self.rng.random_range(0..nodes.len())],
        }
    }

    fn is_promised(&self, region: usize, event: Event) -> bool {
        let nodes = self.deployment.nodes_of(region);
        let owners_here =
            |owners: &Vec<usize>| owners.iter().filter(|it| nodes.contains(it)).count();
        let shards = self.deployment.cluster().shards();
        // With more nodes, the region has a third voter of its own or a witness.
        let has_two_voters = self.deployment.nodes().len() == 2;
        shards.iter().all(|it| owners_here(it) >= 2)
            && !(has_two_voters && event.kind.separates_running_nodes())
            && !(event.kind == EventKind::LostRegion && event.region == region)
    }

    async fn perform(&mut self, record: &EventRecord) -> Result<(), Violation> {
        let lasts_ms = record.event.lasts_ms;
        match record.kind {
            EventKind::Stop => self.restart(record.node, lasts_ms).await?,
            EventKind::RollingRestart => {
                let mut nodes: Vec<_> = self.deployment.nodes().collect();
                nodes.shuffle(&mut self.rng);
                for node in nodes {
                    let down_ms = self.rng.random_range(0..1_000);
                    self.burst().await;
                    self.restart(node, down_ms).await?;
                }
            }
            EventKind::Reshard => {
                self.reshard(record.node, 1).await?;
                self.reshard(record.peer, 2).await?;
            }
            EventKind::SlowDisk => self.slow_disk_down(record.node, lasts_ms).await,
            EventKind::RegionRestart => self.restart_region(record.event).await?,
            _ => {
                self.begin_failure(record).await;
                self.pass(lasts_ms).await;
                self.end_failure(record);
            }
        }
        Ok(())
    }

    async fn begin_failure(&mut self, record: &EventRecord) {
        let deployment = self.deployment;
        let network = &deployment.network;
        let EventRecord { node, peer, .. } = *record;
        let [own, peers] = [node, peer].map(|it| deployment.address(it));
        let others = deployment.nodes().filter(|it| *it != node);
        let others = others.map(|it| deployment.address(it));
        match record.kind {
            EventKind::Calm
            | EventKind::Stop
            | EventKind::RollingRestart
            | EventKind::Reshard
            | EventKind::SlowDisk
            | EventKind::RegionRestart => {}
            EventKind::Crash => deployment.crash(node, self.rng.random()),
            EventKind::LostDisk => {
                deployment.crash(node, self.rng.random());
                deployment.replace_disk(node);
            }
            EventKind::Freeze => network.pause(own, Duration::from_millis(record.event.lasts_ms)),
            EventKind::HungDisk => deployment.cluster().set_disk(node, DiskState::Hung),
            EventKind::FullDisk => deployment.cluster().set_disk(node, DiskState::Full),
            EventKind::BrokenLink => deployment.separate(&[node], &[peer]),
            EventKind::OneWayLink if self.rng.random() => network.block(own, peers),
            EventKind::OneWayLink => network.block(peers, own),
            EventKind::SlowLink => {
                let round_trip_ms = self.rng.random_range(200..4_000);
                network.set_route(own, peers, Route::with_round_trip_ms(round_trip_ms));
            }
            EventKind::Isolation => deployment.isolate(node),
            EventKind::Deafness => others.for_each(|it| network.block(it, own)),
            EventKind::Muteness => others.for_each(|it| network.block(own, it)),
            EventKind::IsolationAndCrash => {
                deployment.isolate(node);
                sleep_ms(self.rng.random_range(20..500)).await;
                deployment.crash(node, true);
            }
            EventKind::Cut => deployment.separate(&deployment.nodes_of(0), &deployment.nodes_of(1)),
            EventKind::LostRegion => {
                for node in deployment.nodes_of(record.event.region) {
                    deployment.crash(node, true);
                }
            }
        }
    }

    fn end_failure(&self, record: &EventRecord) {
        let deployment = self.deployment;
        let EventRecord { node, peer, .. } = *record;
        deployment.network.heal();
        deployment.cluster().set_disk(node, DiskState::Healthy);
        let is_distant = deployment.site_of(node) != deployment.site_of(peer);
        let round_trip_ms = u64::from(is_distant) * self.run.plan.layout.round_trip_ms;
        let [own, peers] = [node, peer].map(|it| deployment.address(it));
        let route = Route::with_round_trip_ms(round_trip_ms);
        deployment.network.set_route(own, peers, route);
        for node in deployment.nodes() {
            if deployment.cluster().node(node).is_none() {
                deployment.start(node);
            }
        }
    }

    /// Hangs the disk again and again. It notices the end of a hang within 100 ms.
    async fn slow_disk_down(&mut self, node: usize, lasts_ms: u64) {
        let end_ms = self.run.now_ms() + lasts_ms;
        while self.run.now_ms() < end_ms {
            let hang_ms = self.rng.random_range(100..800);
            self.deployment.cluster().set_disk(node, DiskState::Hung);
            self.pass(hang_ms).await;
            self.deployment.cluster().set_disk(node, DiskState::Healthy);
            sleep_ms(110).await;
        }
    }

    async fn restart(&mut self, node: usize, down_ms: u64) -> Result<(), Violation> {
        let deployment = self.deployment;
        log::warn!("{} ms: n{node} stops", self.run.now_ms());
        self.within_patience("stop", deployment.stop(node)).await?;
        self.pass(down_ms).await;
        log::warn!("{} ms: n{node} starts", self.run.now_ms());
        deployment.start(node);
        self.until("catch-up", async || deployment.has_caught_up(node).await)
            .await
    }

    /// The region's last node passes its writes on, so even a take-over repeats no decision.
    async fn restart_region(&mut self, event: Event) -> Result<(), Violation> {
        let deployment = self.deployment;
        let [lost, others] = [event.region, 1 - event.region].map(|it| deployment.nodes_of(it));
        self.stop_all(&lost).await?;
        self.pass(500).await;
        if self.rng.random_bool(0.8) {
            let node = others[self.rng.random_range(0..others.len())];
            log::warn!("{} ms: n{node} takes over", self.run.now_ms());
            let result = deployment.take_over(node, event.region).await;
            result.map_err(|it| self.run.violation("no take-over", &it.to_string()))?;
        }
        self.pass(event.lasts_ms / 2).await;
        if self.rng.random_bool(0.3) {
            self.stop_all(&others).await?;
            self.start_all(&others);
            self.pass(event.lasts_ms / 2).await;
        }
        if self.rng.random_bool(0.7) {
            deployment.separate(&lost, &others);
        }
        self.start_all(&lost);
        self.pass(event.lasts_ms).await;
        deployment.network.heal();
        Ok(())
    }

    fn start_all(&self, nodes: &[usize]) {
        log::warn!("{} ms: {nodes:?} start", self.run.now_ms());
        for node in nodes {
            self.deployment.start(*node);
        }
    }

    async fn stop_all(&self, nodes: &[usize]) -> Result<(), Violation> {
        for node in nodes {
            log::warn!("{} ms: n{node} stops", self.run.now_ms());
            (self.within_patience("stop", self.deployment.stop(*node))).await?;
        }
        Ok(())
    }

    async fn reshard(&self, node: usize, shards: usize) -> Result<(), Violation> {
        let router = self
            .deployment
            .network
            .router(self.deployment.address(node));
        let router = router.expect("all nodes run between two events");
        let load = async {
            loop {
                self.run.pace.burst().await;
                sleep_ms(400).await;
            }
        };
        tokio::select! {
            biased;
            result = self.within_patience("reshard", router.reshard(shards)) => {
                result?.map_err(|it| self.run.violation("no reshard", &format!("{it:?}")))
            }
            never = load => never,
        }
    }

    /// Lets `ms` pass. A burst of commands is under way at the end, and now and then before it.
    async fn pass(&mut self, ms: u64) {
        let end_ms = self.run.now_ms() + ms;
        loop {
            let left_ms = end_ms.saturating_sub(self.run.now_ms() + 50);
            let pause_ms = self.rng.random_range(500..3_000);
            sleep_ms(pause_ms.min(left_ms)).await;
            self.burst().await;
            if pause_ms >= left_ms {
                return;
            }
        }
    }

    /// Returns 50 ms into a burst of commands, among which may be a long span.
    async fn burst(&mut self) {
        for workload in &self.run.workloads {
            if self.run.plan.has_long_spans && self.rng.random_bool(0.3) {
                let span_ms = self.rng.random_range(150..2_000);
                workload.borrow_mut().request_long_span(span_ms);
            }
        }
        self.run.pace.burst().await;
    }

    /// Requires that each protected region has served during a long failure that has just ended.
    fn check_failover(&self, record: &EventRecord) -> Result<(), Violation> {
        let is_failure = !record.kind.is_planned() && record.kind != EventKind::RegionRestart;
        if record.event.lasts_ms < FAILOVER_MAX_MS || !is_failure {
            return Ok(());
        }
        for (region, workload) in self.run.workloads.iter().enumerate() {
            let is_served = |it: &Call| it.is_acknowledged_after(record.began_ms + 1_000);
            if record.is_promised[region] && !workload.borrow().calls().any(is_served) {
                let text = format!("region {region} acknowledged no write during {record}");
                return Err(self.run.violation("no failover", &text));
            }
        }
        Ok(())
    }

    fn check_doubts(&self, record: &EventRecord) -> Result<(), Violation> {
        for workload in self
            .run
            .workloads
            .iter()
            .filter(|_| record.kind.is_planned())
        {
            let is_wrong =
                |it: &&Call| it.outcome == Outcome::InDoubt && it.sent_ms >= record.began_ms;
            if let Some(call) = workload.borrow().calls().find(is_wrong) {
                let text = format!("{record} gave {call:?}");
                return Err(self.run.violation("INDOUBT without a failure", &text));
            }
        }
        Ok(())
    }

    /// Waits until each node has acknowledged a new write.
    async fn await_service(&self) -> Result<(), Violation> {
        let since_ms = self.run.now_ms();
        let serves = |node| {
            let is_new = |it: &Call| it.node == node && it.is_acknowledged_after(since_ms);
            let workloads = self.run.workloads_at(node);
            workloads.iter().all(|it| it.borrow().calls().any(is_new))
        };
        self.until("service", async || self.deployment.nodes().all(serves))
            .await
    }

    /// Waits until the next failure would be a single one.
    pub(super) async fn await_full_rosters(&self) -> Result<(), Violation> {
        let deployment = self.deployment;
        self.until("full roster", async || {
            deployment.has_steady_links()
                && deployment.is_settled().await
                && (0..self.run.workloads.len()).all(|it| self.has_full_roster(it))
        })
        .await
    }

    /// True if all nodes of the region are on its home's roster, and the witness if it needs one.
    fn has_full_roster(&self, region: usize) -> bool {
        let nodes = self.deployment.nodes_of(region);
        let home = self.deployment.home(nodes[0], Scope::Site);
        let Some(handle) = home.and_then(|it| self.deployment.cluster().handle(it)) else {
            return false;
        };
        let text = handle.metrics_text();
        let roster: Vec<_> = parse_samples(&text)
            .filter(|it| metric_family(it.0) == "causet_redis_roster" && it.1 == 1)
            .collect();
        let count = |role| roster.iter().filter(|it| it.0.contains(role)).count();
        let needs_witness = nodes.len().is_multiple_of(2) && self.run.workloads.len() > 1;
        count(r#"role="member""#) == nodes.len()
            && count(r#"role="witness""#) == usize::from(needs_witness)
    }

    async fn until(&self, goal: &str, is_reached: impl AsyncFn() -> bool) -> Result<(), Violation> {
        let polls = async {
            while !is_reached().await {
                sleep_ms(POLL_MS).await;
            }
        };
        self.within_patience(goal, polls).await
    }

    async fn within_patience<T>(
        &self,
        goal: &str,
        work: impl Future<Output = T>,
    ) -> Result<T, Violation> {
        timeout(PATIENCE, Box::pin(work)).await.map_err(|_| {
            let nodes = self.deployment.nodes();
            let homes: Vec<_> = nodes
                .map(|it| self.deployment.home(it, Scope::Site))
                .collect();
            let last = self.records.last();
            let last = last.map_or_else(|| "the start".to_owned(), EventRecord::to_string);
            let text = format!("after {last}, the nodes' homes are {homes:?}");
            self.run.violation(&format!("no {goal}"), &text)
        })
    }
}

//! Executes a plan and judges the result.
//!
//! A run has three phases. First it injects the plan's faults and requests at their times. Then it
//! ends all faults and waits for the cluster to converge. Finally it checks the watchers' copies,
//! the clients' history and the nodes' state.

mod clock_history;
mod convergence;
mod judge;
mod merge_anomalies;
mod watching;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use serde::Serialize;
use tokio::time::Instant;

use self::clock_history::ClockHistory;
use super::clients::Clients;
use super::cluster::Cluster;
use super::losses::{CopyCensus, LossTracker};
use super::network::{Network, NetworkStats};
use super::plan::{Fault, Plan, PlannedRequest, Timed};
use super::violation::Violation;
use super::watcher::Watcher;
use crate::core::id::{Address, ShardId};
use crate::service::admin;

/// How often a run checks whether some node has dropped a member from its member list.
const MEMBER_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The result of running one plan.
#[derive(Debug, Clone, Serialize)]
pub struct RunReport {
    /// The violations found; empty if the run passed.
    pub violations: Vec<Violation>,
    /// The number of occurrences of each event, summed over all nodes and clients.
    pub counts: BTreeMap<String, u64>,
    /// The message counts of the network.
    pub network: NetworkStats,
    /// The number of network events and a hash over all of them. Runs of the same plan give the
    /// same pair.
    pub events: (u64, u64),
    /// The virtual duration of the run, in milliseconds.
    pub simulated_ms: u64,
}

/// Runs a plan on the current thread.
///
/// `paused` must build a single-threaded runtime with a paused clock. The caller supplies it
/// because tokio's `test-util` feature is enabled only for tests and examples.
pub fn run(plan: &Plan, paused: fn() -> tokio::runtime::Runtime) -> RunReport {
    let plan = plan.clone();
    let system = actix_rt::System::with_tokio_rt(paused);
    system.block_on(async move { Run::new(plan).finish().await })
}

struct Run {
    plan: Plan,
    started: Instant,
    cluster: Cluster,
    network: Network,
    clients: Rc<RefCell<Clients>>,
    watchers: Vec<Rc<Watcher>>,
    losses: LossTracker,
    clocks: ClockHistory,
    /// When the nodes' member lists were last checked for changes.
    members_checked: Instant,
    /// The number of completed shard map changes, by counter name.
    map_changes: Rc<RefCell<BTreeMap<&'static str, u64>>>,
    violations: Vec<Violation>,
}

enum Step {
    Start(usize),
    Fault(Fault),
    Request(PlannedRequest),
}

impl Run {
    fn new(plan: Plan) -> Self {
        let cluster = Cluster::new(&plan.cluster, plan.seed);
        let network = cluster.network.clone();
        network.set_conditions(plan.network);
        let started = Instant::now();
        let watcher = |planned| Rc::new(Watcher::new(planned, &cluster, started));
        let watchers = plan.watchers.iter().map(watcher).collect();
        Self {
            plan,
            started,
            cluster,
            network,
            clients: Rc::default(),
            watchers,
            losses: LossTracker::default(),
            clocks: ClockHistory::default(),
            members_checked: Instant::now(),
            map_changes: Rc::default(),
            violations: Vec::new(),
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn violation(&mut self, name: &str, text: String) {
        self.violations.push(Violation::new(name, text));
    }

    fn steps(&self) -> Vec<(u64, Step)> {
        let starts = self.plan.cluster.starts_ms.iter().enumerate();
        let starts = starts.map(|(node, at_ms)| (*at_ms, Step::Start(node)));
        let fault = |timed: &Timed<Fault>| (timed.at_ms, Step::Fault(timed.event.clone()));
        let request =
            |timed: &Timed<PlannedRequest>| (timed.at_ms, Step::Request(timed.event.clone()));
        let faults = self.plan.faults.iter().map(fault);
        let requests = self.plan.operations.iter().map(request);
        let mut steps: Vec<_> = starts.chain(faults).chain(requests).collect();
        steps.sort_by_key(|(at_ms, _)| *at_ms);
        steps
    }

    async fn finish(mut self) -> RunReport {
        let (watchers, mut requests) = (self.start_watchers(), Vec::new());
        for (at_ms, step) in self.steps() {
            self.wait_until(self.started + Duration::from_millis(at_ms))
                .await;
            match step {
                Step::Start(node) => self.cluster.start(node),
                Step::Fault(fault) => self.inject(fault).await,
                Step::Request(request) => requests.push(self.request(request)),
            }
        }
        let faults_end = self.started + Duration::from_millis(self.plan.faults_end_ms);
        self.wait_until(faults_end).await;
        self.end_all_faults().await;
        self.wait_for_convergence(faults_end).await;
        for request in requests {
            if request.await.is_err() {
                self.violation("panic", "a client's request panicked".to_owned());
            }
        }
        self.judge_watchers(watchers).await;
        self.judge().await
    }

    /// Sleeps until `time`. If the plan lets nodes drop members from their member lists, it wakes
    /// periodically to check those lists.
    async fn wait_until(&mut self, time: Instant) {
        let may_forget = self.plan.may_forget();
        while may_forget && Instant::now() < time {
            self.sleep_until(time.min(self.members_checked + MEMBER_CHECK_INTERVAL))
                .await;
            if self.members_checked.elapsed() >= MEMBER_CHECK_INTERVAL {
                self.check_forgotten_members().await;
            }
        }
        self.sleep_until(time).await;
    }

    /// Sleeps until `time`, and checks the stranded writes whose time comes first.
    async fn sleep_until(&mut self, time: Instant) {
        while let Some(due_ms) = self.losses.stranded_until_ms()
            && let due = self.started + Duration::from_millis(due_ms)
            && due <= time
        {
            tokio::time::sleep_until(due).await;
            let copies = CopyCensus::take(&self.cluster).await;
            (self.losses).check_stranded(&copies, self.clients.borrow().acknowledged());
        }
        tokio::time::sleep_until(time).await;
    }

    async fn check_forgotten_members(&mut self) {
        self.members_checked = Instant::now();
        let acknowledged = self.clients.borrow().acknowledged().len();
        if self.losses.is_check_due(&self.cluster, acknowledged).await {
            self.check_copies().await;
        }
        self.losses.record_dropped(&self.cluster, self.now_ms());
    }

    async fn check_copies(&mut self) {
        let acknowledged = self.clients.borrow().acknowledged().clone();
        self.losses
            .check(&CopyCensus::take(&self.cluster).await, &acknowledged);
    }

    fn request(&self, request: PlannedRequest) -> actix_rt::task::JoinHandle<()> {
        let (network, clients, started) =
            (self.network.clone(), self.clients.clone(), self.started);
        let address = self.cluster.addresses[request.node];
        let now_ms = move || u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        actix_rt::spawn(async move {
            let sent = clients.borrow_mut().send(&request, now_ms());
            network.until_resumed(address).await;
            let nodes = network.node(address).zip(network.router(address));
            let Some((node, router)) = nodes else {
                return clients.borrow_mut().record_refusal(&sent);
            };
            let response = tokio::select! {
                biased;
                response = router.kvs(sent.request.clone()) => response,
                () = network.until_ended(address, &node) => return,
            };
            network.until_resumed(address).await;
            clients
                .borrow_mut()
                .record_response(&sent, &response, now_ms());
        })
    }

    async fn inject(&mut self, fault: Fault) {
        let address = |node: usize| self.cluster.addresses[node];
        match fault {
            Fault::BlockLink(from, to) => self.network.block(address(from), address(to)),
            Fault::UnblockLink(from, to) => self.network.unblock(address(from), address(to)),
            Fault::Partition(group_of) => self.partition(&group_of),
            Fault::Heal => self.network.heal(),
            Fault::BlackHole(one, other) => {
                self.network
                    .black_hole_connections(address(one), address(other));
            }
            Fault::ResetConnection(one, other) => {
                self.network.reset_connections(address(one), address(other));
            }
            Fault::Crash(node) => self.crash(node, false).await,
            Fault::PowerCut(node) => self.crash(node, true).await,
            Fault::Disk(node, state) => self.cluster.set_disk(node, state),
            Fault::Unmount(node) => self.change_disk(node, Cluster::unmount).await,
            Fault::Remount(node) => self.change_disk(node, Cluster::remount).await,
            Fault::Restore(node) => self.change_disk(node, Cluster::restore).await,
            Fault::Snapshot(node) => self.cluster.snapshot(node),
            Fault::Start(node) => self.cluster.start(node),
            Fault::Stop(node) => self.stop(node).await,
            Fault::Pause(node, ms) => {
                self.network.pause(address(node), Duration::from_millis(ms));
            }
            Fault::SlowDown(node, ms) => {
                let by = Duration::from_millis(ms);
                self.network.slow_down(address(node), by);
            }
            Fault::ClockJump(node, by_ms) => self.clocks.jump(&self.cluster, node, by_ms),
            Fault::Remove(via, target) => self.change_view(via, target, false).await,
            Fault::Add(via, target) => self.change_view(via, target, true).await,
            Fault::Forget(via, target) => self.forget(via, target).await,
            Fault::InterruptNextRepair => self.network.interrupt_next_repair(),
            Fault::AddMember(via, node, shard) => self.add_member(via, node, shard),
            Fault::Reshard(via, shards) => self.reshard(via, shards),
        }
    }

    fn partition(&self, group_of: &[u8]) {
        let nodes = || self.cluster.addresses.iter().zip(group_of);
        for (one, one_group) in nodes() {
            for (other, other_group) in nodes() {
                if one_group != other_group {
                    self.network.block(*one, *other);
                }
            }
        }
    }

    async fn change_view(&self, via: usize, target: usize, add: bool) {
        let target = self.cluster.addresses[target];
        let Some(handle) = self.cluster.handle(via) else {
            return;
        };
        // Errors are ignored: the node may be stopping, and `end_all_faults` restores the view
        // later.
        if add {
            let _ = handle.add_member(target).await;
        } else {
            let _ = handle.remove_member(target, false).await;
        }
    }

    async fn forget(&mut self, via: usize, target: usize) {
        if let Some(handle) = self.cluster.handle(via) {
            let _ = handle
                .remove_member(self.cluster.addresses[target], true)
                .await;
            self.check_forgotten_members().await;
        }
    }

    /// Asks node `via` to add `node` to `shard`. The request runs in the background, because the
    /// response comes only when all nodes have the new shard map.
    fn add_member(&self, via: usize, node: usize, shard: usize) {
        let shard = ShardId(u32::try_from(shard).unwrap_or(u32::MAX));
        let node: Address = self.cluster.addresses[node];
        let changes = self.map_changes.clone();
        if let Some(handle) = self.cluster.handle(via) {
            actix_rt::spawn(async move {
                if admin::add_to_shard(&handle, node, shard).await.is_ok() {
                    *changes.borrow_mut().entry("members added").or_default() += 1;
                }
            });
        }
    }

    fn reshard(&self, via: usize, shards: usize) {
        let changes = self.map_changes.clone();
        if let Some(handle) = self.cluster.handle(via) {
            actix_rt::spawn(async move {
                if admin::reshard(&handle, shards).await.is_ok() {
                    *changes
                        .borrow_mut()
                        .entry("reshards completed")
                        .or_default() += 1;
                }
            });
        }
    }

    async fn crash(&mut self, node: usize, power_cut: bool) {
        if self.cluster.node(node).is_some() {
            let digest = self.cluster.digest(node).await;
            if let Some(writer) = digest.and_then(|digest| digest.writer) {
                self.losses.record_writer_end(writer);
            }
            let before = CopyCensus::take(&self.cluster).await;
            self.cluster.crash(node, power_cut);
            // Let the node's last responses reach their clients.
            tokio::time::sleep(Duration::from_millis(1)).await;
            self.note_destruction(&before).await;
        }
    }

    async fn change_disk(&mut self, node: usize, change: fn(&mut Cluster, usize)) {
        self.crash(node, false).await;
        let before = CopyCensus::take(&self.cluster).await;
        change(&mut self.cluster, node);
        self.note_destruction(&before).await;
    }

    async fn note_destruction(&mut self, before: &CopyCensus) {
        let (acknowledged, at_ms) = (self.clients.borrow().acknowledged().clone(), self.now_ms());
        let after = CopyCensus::take(&self.cluster).await;
        self.losses
            .record_destruction((before, after), at_ms, &acknowledged);
    }

    async fn stop(&mut self, node: usize) {
        if let Some(running) = self.cluster.node(node) {
            let is_slow = tokio::select! {
                biased;
                () = running.stop() => false,
                () = self.wait_until(Instant::now() + Duration::from_secs(5)) => true,
            };
            if is_slow {
                self.violation("slow stop", format!("n{node} did not stop within 5 s"));
            }
            self.crash(node, false).await;
        }
    }
}

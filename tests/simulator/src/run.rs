//! Executes a plan and judges the result.
//!
//! A run has three phases. First it injects the plan's faults and requests at their times. Then it
//! ends all faults and waits for the cluster to converge. Finally it checks the watchers' copies,
//! the clients' history and the nodes' state.

mod claims;
mod clock_history;
mod convergence;
mod evictions;
mod faults;
mod judge;
mod merge_anomalies;
mod operator;
mod patching;
mod requests;
mod room_history;
mod size_bound;
mod strings;
mod watching;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use actix_rt::task::{JoinError, JoinHandle};
use causet::core::id::writer::WriteId;
use causet::core::id::{Address, Key};
use causet::core::sharding::map::ShardMap;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use serde::Serialize;
use tokio::time::Instant;

use self::clock_history::ClockHistory;
use self::room_history::RoomHistory;
use super::census::{Census, Forgetting};
use super::clients::Clients;
use super::clock::{elapsed_ms, in_virtual_time};
use super::cluster::Cluster;
use super::ledger::Ledger;
use super::losses::LossTracker;
use super::network::{Network, NetworkStats};
use super::patches::{PatchClients, TimeBounds};
use super::plan::{
    DiskState, Fault, Plan, PlannedPatchRequest, PlannedRequest, PlannedStringRequest, Timed,
};
use super::reach::ReachTracker;
use super::strings::StringClients;
use super::violation::Violation;
use super::watcher::Watcher;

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
    /// A hash of all that the clients and the disks have seen, and when.
    pub transcript: u64,
    /// The virtual duration of the run, in milliseconds.
    pub simulated_ms: u64,
}

/// Runs a plan on the current thread.
pub fn run(plan: &Plan) -> RunReport {
    in_virtual_time(Box::pin(async { Run::new(plan.clone()).finish().await }))
}

struct Run {
    plan: Plan,
    started: Instant,
    cluster: Cluster,
    network: Network,
    clients: Rc<RefCell<Clients>>,
    patch_clients: Rc<RefCell<PatchClients>>,
    string_clients: Rc<RefCell<StringClients>>,
    watchers: Vec<Rc<Watcher>>,
    losses: LossTracker,
    ledger: Rc<Ledger>,
    reach: ReachTracker,
    /// Each change in the condition of a node's disk.
    disk_states: Vec<Timed<(usize, DiskState)>>,
    /// False while a [`Fault::Unexcused`] is being injected.
    grants_excuses: bool,
    /// The clients' requests that have no result yet.
    requests: FuturesUnordered<JoinHandle<Option<Claim>>>,
    /// The operator's commands that have no result yet. A run does not wait for them.
    commands: FuturesUnordered<JoinHandle<Option<Claim>>>,
    clocks: ClockHistory,
    room: RoomHistory,
    /// When the nodes' member lists were last checked for changes.
    members_checked: Instant,
    /// The number of events that only the run itself sees, by name.
    events: BTreeMap<String, u64>,
    violations: Vec<Violation>,
}

/// An answer in which the cluster says something about its own state. `before` is the true state at
/// the time of the request, and `next_disk` the node whose disk the operator is waiting to replace.
enum Claim {
    Replicated {
        write: WriteId,
        replicas: usize,
    },
    StoreFull {
        key: Key,
        map: ShardMap,
        sent_ms: u64,
    },
    MemberAdded,
    Resharded {
        before: Census,
        old: ShardMap,
        new: ShardMap,
    },
    CaughtUp {
        before: Census,
        node: usize,
    },
    Well {
        before: Census,
        members: Vec<Address>,
        next_disk: Option<usize>,
    },
    NotWell {
        next_disk: Option<usize>,
    },
}

enum Step {
    Start(usize),
    Fault(Fault),
    Request(PlannedRequest),
    PatchRequest(PlannedPatchRequest),
    StringRequest(PlannedStringRequest),
}

impl Run {
    fn new(plan: Plan) -> Self {
        let mut cluster = Cluster::new(&plan.cluster, plan.seed);
        let network = cluster.network.clone();
        network.set_conditions(plan.network);
        let started = Instant::now();
        let ledger = Rc::new(Ledger::new(started));
        cluster.tap = Some(ledger.clone());
        let watcher = |planned| Rc::new(Watcher::new(planned, &cluster, started));
        let watchers = plan.watchers.iter().map(watcher).collect();
        let mut reach = ReachTracker::default();
        if let Some(layout) = &plan.cluster.shards {
            let nodes = 0..cluster.addresses.len();
            let unlisted = nodes.filter(|node| layout.configured_counts[*node].is_none());
            unlisted.for_each(|node| reach.allow_forgetting(node));
        }
        Self {
            patch_clients: Rc::new(RefCell::new(PatchClients::new(TimeBounds::of(&plan)))),
            string_clients: Rc::new(RefCell::new(StringClients::new(TimeBounds::of(&plan)))),
            plan,
            started,
            cluster,
            network,
            clients: Rc::default(),
            watchers,
            losses: LossTracker::default(),
            clocks: ClockHistory::default(),
            room: RoomHistory::default(),
            members_checked: Instant::now(),
            ledger,
            reach,
            disk_states: Vec::new(),
            grants_excuses: true,
            requests: FuturesUnordered::new(),
            commands: FuturesUnordered::new(),
            events: BTreeMap::new(),
            violations: Vec::new(),
        }
    }

    fn now_ms(&self) -> u64 {
        elapsed_ms(self.started)
    }

    fn count(&mut self, event: &str) {
        *self.events.entry(event.to_owned()).or_default() += 1;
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
        let patch_requests = self.plan.patch_requests.iter();
        steps.extend(patch_requests.map(|it| (it.at_ms, Step::PatchRequest(it.event.clone()))));
        let string_requests = self.plan.string_requests.iter();
        steps.extend(string_requests.map(|it| (it.at_ms, Step::StringRequest(it.event.clone()))));
        steps.sort_by_key(|(at_ms, _)| *at_ms);
        steps
    }

    async fn finish(mut self) -> RunReport {
        let watchers = self.start_watchers();
        for (at_ms, step) in self.steps() {
            self.wait_until(self.started + Duration::from_millis(at_ms))
                .await;
            match step {
                Step::Start(node) => self.cluster.start(node),
                Step::Fault(fault) => self.inject(fault).await,
                Step::Request(request) => self.request(request),
                Step::PatchRequest(request) => self.request_patch(request),
                Step::StringRequest(request) => self.request_string(request),
            }
        }
        let faults_end = self.started + Duration::from_millis(self.plan.faults_end_ms);
        self.wait_until(faults_end).await;
        self.end_all_faults().await;
        self.wait_for_convergence(faults_end).await;
        while let Some(result) = self.requests.next().await {
            self.conclude(result).await;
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

    /// Sleeps until `time`. Meanwhile judges the answers that arrive, and checks the stranded
    /// writes whose time has come.
    async fn sleep_until(&mut self, time: Instant) {
        loop {
            let due_ms = self.losses.stranded_until_ms();
            let due = due_ms.map(|ms| self.started + Duration::from_millis(ms));
            let due = due.filter(|due| *due <= time);
            let result = tokio::select! {
                biased;
                Some(result) = self.requests.next() => Some(result),
                Some(result) = self.commands.next() => Some(result),
                () = tokio::time::sleep_until(due.unwrap_or(time)) => None,
            };
            match (result, due) {
                (Some(result), _) => self.conclude(result).await,
                (None, Some(_)) => {
                    let census = self.census().await;
                    self.losses.check_stranded(&census);
                }
                (None, None) => return,
            }
        }
    }

    async fn conclude(&mut self, result: Result<Option<Claim>, JoinError>) {
        match result {
            Ok(Some(claim)) => Box::pin(self.judge_claim(claim)).await,
            Ok(None) => {}
            Err(_) => self.violation("panic", "a request panicked".to_owned()),
        }
    }

    async fn check_forgotten_members(&mut self) {
        self.members_checked = Instant::now();
        let forgetting = Forgetting::read(&self.cluster).await;
        self.clocks
            .observe(&self.cluster, &forgetting, self.now_ms());
        self.room.observe(&self.cluster, self.now_ms());
        let write_count = self.ledger.writes().len();
        if self.reach.is_check_due(forgetting, write_count) {
            self.check_copies().await;
        }
        self.reach.record_clocks(&self.cluster, self.now_ms());
    }

    async fn census(&self) -> Census {
        let write_count = self.ledger.writes().len();
        Census::take(&self.cluster, self.now_ms(), write_count).await
    }

    async fn check_copies(&mut self) {
        let census = self.census().await;
        self.losses.check(&census, &self.ledger.writes());
        self.reach.check(&census, &self.ledger.writes());
    }
}

//! Takes a deployment through planned changes and faults, and states the excuse for each fault.

mod backlog;

use std::cell::{Cell, RefCell};
use std::time::Duration;

use causet::core::redis::home::Scope;
use rand::rngs::ChaCha8Rng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

pub(super) use self::backlog::Backlog;
use super::judge::{Excuse, Judge, Keyspace};
use super::{Deployment, Layout, sleep_ms};
use crate::plan::DiskState;
use crate::violation::Violation;

/// A node must stop sending commands to a silent or slow home within this time.
const NOTICE_MS: u64 = 2_000;
/// A site that a fault has hit is one Redis again after this time, and none of its commands waits.
const MENDING_MS: u64 = 5_000;

/// Replies stop waiting for a failed node other than the home within this time.
const EXPULSION_MS: u64 = 1_000;
/// A link may still break this long after the end of a short fault.
const LATE_BREAK_MS: u64 = 500;
/// A disk counts as slow, or a node skips the writes of a backlog, for this long after the cause.
const AFTERMATH_MS: u64 = 3_000;
/// The other site has noticed an outage after this time, and may take over.
const TAKEOVER_MS: u64 = 2_500;
const PATIENCE: Duration = Duration::from_secs(20);
const POLL_MS: u64 = 200;

/// One step of a run.
#[derive(Debug, Clone, Copy)]
pub(super) enum Phase {
    /// All nodes restart in a random order, each after the last one has caught up.
    RollingRestart,
    Reshard,
    /// All stores are full for a while.
    FullStore,
    StopInBacklog(Backlog),
    Fault {
        fault: HomeFault,
        lasts_ms: u64,
    },
}

/// A fault that hits a home more often than another node.
#[derive(Debug, Clone, Copy)]
pub(super) enum HomeFault {
    Crash {
        power_cut: bool,
    },
    Pause,
    /// The two sites lose contact.
    Cut,
    BrokenLink,
    /// A node that is no home loses all its links, and its clients still reach it.
    LoneNode,
    HungDisk,
    /// All nodes of one site crash at once.
    LostSite,
    /// Like a pause, it holds back messages and clients, but no node can tell that from a cut.
    FrozenSite,
}

impl HomeFault {
    /// True if a whole site is out of the other's reach.
    fn is_outage(self) -> bool {
        matches!(self, Self::Cut | Self::LostSite | Self::FrozenSite)
    }
}

impl Phase {
    /// Draws a phase that is possible in `layout`.
    pub(super) fn draw(rng: &mut ChaCha8Rng, layout: &Layout) -> Self {
        let fault = loop {
            match rng.random_range(0..9) {
                0 | 1 => return Self::RollingRestart,
                2 | 3 if layout.shards.is_some() => return Self::Reshard,
                4 => {
                    break HomeFault::Crash {
                        power_cut: rng.random(),
                    };
                }
                5 => break HomeFault::Pause,
                6 if layout.sites.len() > 1 => break HomeFault::Cut,
                7 => break HomeFault::BrokenLink,
                8 if layout.disks.is_some() => break HomeFault::HungDisk,
                _ => {}
            }
        };
        let lasts_max_ms = [1_500, 4_000, 7_000, 15_000][rng.random_range(0..4)];
        let lasts_ms = rng.random_range(10..lasts_max_ms);
        Self::Fault { fault, lasts_ms }
    }

    /// Draws a fault of single links, which mostly lasts until the site has adapted.
    pub(super) fn draw_network_fault(rng: &mut ChaCha8Rng) -> Self {
        Self::Fault {
            fault: if rng.random() {
                HomeFault::BrokenLink
            } else {
                HomeFault::LoneNode
            },
            lasts_ms: rng.random_range(2_000..10_000),
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::RollingRestart => "rolling restart",
            Self::Reshard => "reshard",
            Self::FullStore => "full store",
            Self::StopInBacklog(_) => "stop in a backlog",
            Self::Fault { fault, .. } => match fault {
                HomeFault::Crash { .. } => "crash",
                HomeFault::Pause => "pause",
                HomeFault::Cut => "cut",
                HomeFault::BrokenLink => "broken link",
                HomeFault::LoneNode => "lone node",
                HomeFault::HungDisk => "hung disk",
                HomeFault::LostSite => "lost site",
                HomeFault::FrozenSite => "frozen site",
            },
        }
    }
}

/// Concentrates the load around the operator's actions, which keeps a run cheap.
#[derive(Debug, Default)]
pub(super) struct Pace {
    burst_end: Cell<Option<Instant>>,
    burst_began: Notify,
    is_over: Cell<bool>,
}

impl Pace {
    pub(super) fn is_over(&self) -> bool {
        self.is_over.get()
    }

    /// Tells the applications to end.
    pub(super) fn finish(&self) {
        self.is_over.set(true);
    }

    /// Waits between two tasks, for this share of the longest pause.
    pub(super) async fn pause(&self, share: f64) {
        let is_in_burst = Some(Instant::now()) < self.burst_end.get();
        let longest = Duration::from_millis(if is_in_burst { 10 } else { 600 });
        let _ = timeout(longest.mul_f64(share), self.burst_began.notified()).await;
    }

    /// Returns shortly after the beginning of a burst.
    pub(super) async fn burst(&self) {
        let end = Instant::now() + Duration::from_millis(200);
        self.burst_end.set(Some(end));
        self.burst_began.notify_waiters();
        sleep_ms(50).await;
    }
}

/// Carries out phases.
#[derive(Debug)]
pub(super) struct Operator<'a> {
    pub(super) pace: Pace,
    /// True if a site takes over the other's queues in each long outage.
    pub(super) takes_over: bool,
    /// A longer wait for the cluster is a violation.
    patience: Cell<Duration>,
    deployment: &'a Deployment,
    judge: &'a Judge,
    rng: RefCell<ChaCha8Rng>,
}

impl<'a> Operator<'a> {
    pub(super) fn new(deployment: &'a Deployment, judge: &'a Judge, seed: u64) -> Self {
        Self {
            pace: Pace::default(),
            takes_over: false,
            patience: Cell::new(PATIENCE),
            deployment,
            judge,
            rng: RefCell::new(ChaCha8Rng::seed_from_u64(seed)),
        }
    }

    pub(super) async fn perform(&self, phases: &[Phase]) -> Result<(), Violation> {
        self.pace.burst().await;
        self.check_health().await?;
        for &phase in phases {
            self.judge.enter(phase.name());
            match phase {
                Phase::RollingRestart => self.restart_all().await?,
                Phase::Reshard => self.reshard().await?,
                Phase::FullStore => self.fill_stores().await,
                Phase::StopInBacklog(backlog) => self.stop_in_backlog(backlog).await?,
                Phase::Fault { fault, lasts_ms } => self.suffer(fault, lasts_ms).await?,
            }
            self.check_health().await?;
        }
        self.pace.finish();
        Ok(())
    }

    async fn restart_all(&self) -> Result<(), Violation> {
        for node in self.shuffled_nodes() {
            self.pace.burst().await;
            self.restart(node).await?;
        }
        Ok(())
    }

    /// Stops a node as planned, starts it again, and waits until it has caught up.
    pub(super) async fn restart(&self, node: usize) -> Result<(), Violation> {
        let deployment = self.deployment;
        log::warn!("{} ms: n{node} stops", self.judge.now_ms());
        self.within_patience("stop", deployment.stop(node)).await?;
        let down_ms = self.rng.borrow_mut().random_range(0..1_000);
        sleep_ms(down_ms).await;
        log::warn!("{} ms: n{node} starts", self.judge.now_ms());
        deployment.start(node);
        self.until("catch-up", async || deployment.has_caught_up(node).await)
            .await
    }

    async fn reshard(&self) -> Result<(), Violation> {
        let nodes = self.shuffled_nodes();
        let shards = self.deployment.cluster().shards().len() % (nodes.len() / 2) + 1;
        let address = self.deployment.address(nodes[0]);
        let router = self.deployment.network.router(address);
        let router = router.expect("all nodes run between two phases");
        let reshard = self.within_patience("reshard", router.reshard(shards));
        let mut reshard = std::pin::pin!(reshard);
        loop {
            tokio::select! {
                biased;
                () = self.pace.burst() => {}
                result = &mut reshard => {
                    let failed = |error| self.judge.violation("no reshard", &format!("{error:?}"));
                    return result?.map_err(failed);
                }
            }
        }
    }

    async fn fill_stores(&self) {
        let mut connection = self
            .deployment
            .connect(0)
            .expect("all nodes run between two phases");
        let member = "x".repeat(10_000);
        let mut fillers = 0;
        let mut refusals = 0;
        // So many keys in a row cannot all miss a shard.
        while refusals < 30 {
            let reply = connection
                .call(&format!("SADD filler{fillers} {member}"))
                .await;
            refusals = if reply.as_deref() == Some("1") {
                0
            } else {
                refusals + 1
            };
            fillers += 1;
        }
        for _ in 0..4 {
            self.pace.burst().await;
        }
        for filler in 0..fillers {
            connection.call(&format!("DEL filler{filler}")).await;
        }
        sleep_ms(AFTERMATH_MS).await;
    }

    async fn suffer(&self, fault: HomeFault, lasts_ms: u64) -> Result<(), Violation> {
        self.pace.burst().await;
        let (node, peer) = self.draw_victims(fault);
        self.inject(fault, lasts_ms, node, peer).await
    }

    /// Lets a fault hit `node` now, and waits until the cluster has recovered. The `peer` is the
    /// other end of a broken link.
    pub(super) async fn inject(
        &self,
        fault: HomeFault,
        lasts_ms: u64,
        node: usize,
        peer: usize,
    ) -> Result<(), Violation> {
        let deployment = self.deployment;
        log::warn!(
            "{} ms: {fault:?} of n{node}, with peer n{peer}",
            self.judge.now_ms()
        );
        let excuse = self.excuse(fault, node, peer);
        self.judge.begin_fault(excuse.clone());
        let victims = self.victims(fault, node);
        match fault {
            HomeFault::Crash { .. } | HomeFault::LostSite => {
                self.judge.record_crash();
                let power_cut = !matches!(fault, HomeFault::Crash { power_cut: false });
                for victim in &victims {
                    deployment.crash(*victim, power_cut);
                }
            }
            HomeFault::Pause | HomeFault::FrozenSite => {
                let time = Duration::from_millis(lasts_ms);
                for victim in &victims {
                    deployment.network.pause(deployment.address(*victim), time);
                }
            }
            HomeFault::Cut => deployment.separate(&deployment.nodes_of(0), &deployment.nodes_of(1)),
            HomeFault::BrokenLink => deployment.separate(&[node], &[peer]),
            HomeFault::LoneNode => deployment.isolate(node),
            HomeFault::HungDisk => deployment.cluster().set_disk(node, DiskState::Hung),
        }
        if matches!(fault, HomeFault::BrokenLink)
            && lasts_ms > MENDING_MS
            && deployment.nodes().len() > 2
        {
            sleep_ms(MENDING_MS).await;
            self.require_mended_site(excuse, lasts_ms - MENDING_MS)
                .await;
        } else if self.takes_over && fault.is_outage() && lasts_ms > 2 * TAKEOVER_MS {
            sleep_ms(TAKEOVER_MS).await;
            self.take_over(deployment.site_of(node)).await?;
            self.pace.burst().await;
            sleep_ms(lasts_ms - TAKEOVER_MS).await;
            self.pace.burst().await;
        } else {
            sleep_ms(lasts_ms).await;
            self.pace.burst().await;
        }
        if matches!(fault, HomeFault::LoneNode) && lasts_ms > MENDING_MS {
            self.check_probes(node)?;
        }
        log::warn!("{} ms: the fault ends", self.judge.now_ms());
        match fault {
            HomeFault::Crash { .. } | HomeFault::LostSite => {
                for victim in victims {
                    deployment.start(victim);
                }
            }
            HomeFault::Pause | HomeFault::FrozenSite => {}
            HomeFault::Cut | HomeFault::BrokenLink | HomeFault::LoneNode => {
                deployment.network.heal();
            }
            HomeFault::HungDisk => deployment.cluster().end_disk_hangs(),
        }
        self.recover().await
    }

    /// Has a node of the other site take over the queues of `lost`.
    async fn take_over(&self, lost: usize) -> Result<(), Violation> {
        let mut nodes = self.shuffled_nodes().into_iter();
        let node = nodes.find(|it| self.deployment.site_of(*it) != lost);
        let node = node.expect("an outage needs two sites");
        log::warn!("{} ms: n{node} takes over", self.judge.now_ms());
        self.judge.record_takeover();
        self.judge.count("take-overs");
        let result = self.deployment.take_over(node, lost).await;
        result.map_err(|it| self.judge.violation("no take-over", &it.to_string()))
    }

    /// Waits until the cluster has recovered from a fault that has just ended.
    async fn recover(&self) -> Result<(), Violation> {
        let deployment = self.deployment;
        sleep_ms(LATE_BREAK_MS).await;
        self.pace.burst().await;
        self.until("steady links", async || deployment.has_steady_links())
            .await?;
        sleep_ms(AFTERMATH_MS).await;
        self.settle().await?;
        if self.takes_over && self.has_lost_queues() {
            return Err(self.judge.violation("take-over outlasts the outage", ""));
        }
        self.judge.end_fault();
        self.judge.enter("recovered");
        Ok(())
    }

    /// Withdraws the `excuse` of a broken link from each site that has all shards.
    async fn require_mended_site(&self, mut excuse: Excuse, rest_ms: u64) {
        excuse.sites.retain(|it| !self.has_all_shards(*it));
        self.judge.end_fault();
        self.judge.begin_fault(excuse);
        self.pace.burst().await;
        sleep_ms(rest_ms).await;
        self.pace.burst().await;
    }

    /// Requires that a balancer leaves the `lone` node, and no other. Each of two nodes goes on
    /// alone.
    fn check_probes(&self, lone: usize) -> Result<(), Violation> {
        let nodes = self.deployment.nodes();
        let is_wrong =
            |it: &usize| self.deployment.is_cut_off(*it) != (*it == lone && nodes.len() > 2);
        match nodes.clone().find(is_wrong) {
            Some(node) => Err(self.judge.violation("wrong probe", &format!("n{node}"))),
            None => Ok(()),
        }
    }

    /// Returns the node that a fault hits, and the other end of its broken link.
    fn draw_victims(&self, fault: HomeFault) -> (usize, usize) {
        let mut nodes = self.shuffled_nodes();
        if matches!(fault, HomeFault::LoneNode) {
            nodes.sort_by_key(|it| self.is_home(*it));
            return (nodes[0], nodes[1]);
        }
        let home = match self.rng.borrow_mut().random_range(0..3) {
            0 => self.deployment.home(nodes[0], Scope::Site),
            1 => self.deployment.home(nodes[0], Scope::Global),
            _ => None,
        };
        match home {
            Some(home) if home != nodes[0] => (home, nodes[0]),
            _ => (nodes[0], nodes[1]),
        }
    }

    /// Returns `node`, or all nodes of its site.
    fn victims(&self, fault: HomeFault, node: usize) -> Vec<usize> {
        match fault {
            HomeFault::LostSite | HomeFault::FrozenSite => {
                self.deployment.nodes_of(self.deployment.site_of(node))
            }
            _ => vec![node],
        }
    }

    fn excuse(&self, fault: HomeFault, node: usize, peer: usize) -> Excuse {
        let deployment = self.deployment;
        let mut dependent: Vec<usize> = deployment.nodes().collect();
        dependent.retain(|it| !self.has_all_shards(deployment.site_of(*it)));
        let (hit, failing) = match fault {
            HomeFault::Cut => (Vec::new(), dependent.clone()),
            HomeFault::BrokenLink if deployment.site_of(node) != deployment.site_of(peer) => {
                (Vec::new(), Vec::new())
            }
            HomeFault::BrokenLink => (vec![node, peer], Vec::new()),
            _ => (self.victims(fault, node), self.victims(fault, node)),
        };
        let sites = hit.iter().chain(&dependent);
        let is_sharded = deployment.cluster().shards().len() > 1;
        let is_beside =
            |it: usize, victim: &usize| deployment.site_of(*victim) == deployment.site_of(it);
        let spared_from_ms = |it: usize| {
            // Of two nodes, neither can tell which one has the fault.
            if failing.contains(&it)
                || dependent.contains(&it)
                || deployment.nodes().len() == 2 && !matches!(fault, HomeFault::Crash { .. })
            {
                u64::MAX
            } else if hit
                .iter()
                .any(|victim| is_beside(it, victim) && (is_sharded || self.is_home(*victim)))
            {
                self.judge.now_ms() + MENDING_MS
            } else if hit.iter().any(|victim| is_beside(it, victim)) {
                self.judge.now_ms() + EXPULSION_MS
            } else {
                self.judge.now_ms()
            }
        };
        let may_go_far = is_sharded || matches!(fault, HomeFault::BrokenLink);
        Excuse {
            spared_from_ms: deployment.nodes().map(spared_from_ms).collect(),
            distant: deployment
                .nodes()
                .filter(|it| may_go_far && hit.iter().any(|victim| is_beside(*it, victim)))
                .collect(),
            sites: sites.map(|it| deployment.site_of(*it)).collect(),
            nodes: failing,
            began_ms: self.judge.now_ms(),
            noticed_ms: self.judge.now_ms() + NOTICE_MS,
            is_taken_over: false,
            is_site_lost: matches!(fault, HomeFault::LostSite),
        }
    }

    fn has_lost_queues(&self) -> bool {
        let cluster = self.deployment.cluster();
        let mut texts = cluster.running().map(|it| it.1.handle().metrics_text());
        texts.any(|it| it.contains("causet_redis_lost_queues{"))
    }

    fn is_home(&self, node: usize) -> bool {
        self.deployment.home(node, Scope::Site) == Some(node)
    }

    fn has_all_shards(&self, site: usize) -> bool {
        let is_in_site = |node: &usize| self.deployment.site_of(*node) == site;
        let shards = self.deployment.cluster().shards();
        shards.iter().all(|owners| owners.iter().any(is_in_site))
    }

    /// Requires agreement on the homes, and a decision of each scope through every node.
    pub(super) async fn check_health(&self) -> Result<(), Violation> {
        self.settle().await?;
        self.pace.burst().await;
        for node in self.deployment.nodes() {
            let site = Keyspace::Site(self.deployment.site_of(node));
            let probes =
                [site, Keyspace::Global].map(|it| format!("SETNX {it}probe 1; DEL {it}probe"));
            let call = async {
                self.deployment
                    .connect(node)?
                    .call(&probes.join("; "))
                    .await
            };
            let replies = self.within_patience("service", call).await?;
            if replies.as_deref() != Some("1; 1; 1; 1") {
                let text = format!("n{node} replied {replies:?} to {probes:?}");
                return Err(self.judge.violation("no service", &text));
            }
        }
        sleep_ms(200).await;
        Ok(())
    }

    async fn settle(&self) -> Result<(), Violation> {
        self.until("agreement", async || self.deployment.is_settled().await)
            .await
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
        timeout(self.patience.get(), Box::pin(work))
            .await
            .map_err(|_| {
                let homes_at =
                    |node| [Scope::Site, Scope::Global].map(|it| self.deployment.home(node, it));
                let homes: Vec<_> = self.deployment.nodes().map(homes_at).collect();
                let text = format!("the nodes' homes are {homes:?}");
                self.judge.violation(&format!("no {goal}"), &text)
            })
    }

    fn shuffled_nodes(&self) -> Vec<usize> {
        let mut nodes: Vec<usize> = self.deployment.nodes().collect();
        nodes.shuffle(&mut self.rng.borrow_mut());
        nodes
    }
}

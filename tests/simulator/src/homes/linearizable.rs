//! Takes regions through one failure at a time, and judges their histories for linearizability.
//!
//! Each node has clients of its own, which stay with it whatever happens. They run their region's
//! [`Workload`], while the `director` carries out the `events` of the plan. A region is judged
//! unless an event meets it without the protection that the promise requires.
//!
//! With *shared keys*, a region's workload has only keys that it serves for all regions: its queue,
//! and in the first region the global keys. The clients of both regions then run both workloads.
//!
//! In every region, service must resume after each event, planned events give no INDOUBT, and all
//! nodes agree in the end. A judged region must also serve during a long failure.

mod director;
mod events;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{try_join, try_join_all};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, timeout};

use self::director::{Director, EventRecord};
pub use self::events::{Event, EventKind};
use super::operator::Pace;
use super::{Deployment, GLOBAL_PREFIX, Layout, RedisConnection, queues, sleep_ms};
use crate::clock::{elapsed_ms, in_virtual_time};
use crate::linearizability::{Outcome, Request, Workload};
use crate::plan::Durability;
use crate::run::RunReport;
use crate::violation::Violation;

const CLIENTS_PER_NODE: usize = 2;
const PIPELINE_CALLS_MAX: usize = 6;

/// No wait for a reply or for the cluster may take longer. A planned stop can take 30 s.
const PATIENCE: Duration = Duration::from_secs(40);

/// Everything that happens in one run.
#[derive(Debug, Clone)]
pub struct LinearizablePlan {
    /// The source of all further choices.
    pub seed: u64,
    /// The regions. Events hit the first one more often.
    pub layout: Layout,
    /// True if some transactions and scripts last up to 2 s.
    pub has_long_spans: bool,
    /// True if the clients of two regions share global keys and queues.
    pub shares_keys: bool,
    /// True if a client sends several calls at once. The judge lets them take effect in any order.
    pub has_pipelines: bool,
    /// The cluster recovers from each of these before the next one.
    pub events: Vec<Event>,
}

impl LinearizablePlan {
    /// Draws a cluster, and one to three events.
    pub fn from_seed(seed: u64) -> Self {
        Self::draw(seed, false)
    }

    /// Like [`LinearizablePlan::from_seed`], for two regions that share global keys and queues.
    pub fn with_shared_keys(seed: u64) -> Self {
        Self::draw(seed, true)
    }

    fn draw(seed: u64, shares_keys: bool) -> Self {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed ^ 0x11EA);
        let layout = loop {
            let layout = draw_layout(rng);
            if !shares_keys || layout.sites.len() == 2 {
                break layout;
            }
        };
        let count = [1, 1, 2, 3][rng.random_range(0..4)];
        Self {
            seed,
            has_long_spans: rng.random_bool(0.25),
            events: (0..count)
                .map(|_| Event::draw(rng, &layout, shares_keys))
                .collect(),
            shares_keys,
            has_pipelines: false,
            layout,
        }
    }

    /// Runs the plan on the current thread.
    pub fn run(&self) -> RunReport {
        in_virtual_time(Box::pin(async {
            let rng = &mut ChaCha8Rng::seed_from_u64(self.seed);
            let run = Run::start(self, rng);
            let mut director = Director::new(&run, rng.random());
            let result = run.execute(&mut director, rng).await;
            let mut counts = BTreeMap::new();
            let mut violations = run.judge(&director.records, &mut counts);
            violations.extend(result.err());
            let deployment = &run.deployment;
            deployment.cluster().add_counters(&mut counts);
            RunReport {
                violations,
                counts,
                network: deployment.network.stats(),
                events: deployment.network.history(),
                transcript: deployment.network.transcript().digest(),
                simulated_ms: run.now_ms(),
            }
        }))
    }
}

/// What the clients and the director share.
#[derive(Debug)]
struct Run<'a> {
    plan: &'a LinearizablePlan,
    deployment: Deployment,
    /// One for each region.
    workloads: Vec<RefCell<Workload>>,
    pace: Pace,
    started: Instant,
}

impl<'a> Run<'a> {
    fn start(plan: &'a LinearizablePlan, rng: &mut ChaCha8Rng) -> Self {
        let mut deployment = Deployment::new(&plan.layout, plan.seed);
        queues::assign(&mut deployment, false);
        // The port's default, or the least time from which an election's times follow.
        let link_break_ms = if rng.random_bool(0.7) { 1_000 } else { 500 };
        for settings in &mut deployment.settings {
            settings.replication.link_break_ms = link_break_ms;
        }
        deployment.nodes().for_each(|node| deployment.start(node));
        let workloads = (0..plan.layout.sites.len()).map(|region| {
            let workload = Workload::new(region, rng.random());
            match region {
                _ if !plan.shares_keys => workload,
                0 => workload.shared(GLOBAL_PREFIX),
                _ => workload.shared(&format!("queue{region}:")),
            }
        });
        Self {
            plan,
            deployment,
            workloads: workloads.map(RefCell::new).collect(),
            pace: Pace::default(),
            started: Instant::now(),
        }
    }

    fn now_ms(&self) -> u64 {
        elapsed_ms(self.started)
    }

    /// Returns the workload of each client of `node`.
    fn workloads_at(&self, node: usize) -> [&RefCell<Workload>; CLIENTS_PER_NODE] {
        let own = self.deployment.site_of(node);
        std::array::from_fn(|client| {
            &self.workloads[if self.plan.shares_keys { client } else { own }]
        })
    }

    async fn execute(
        &self,
        director: &mut Director<'_>,
        rng: &mut ChaCha8Rng,
    ) -> Result<(), Violation> {
        director.await_full_rosters().await?;
        let nodes = self.deployment.nodes();
        let clients = nodes.flat_map(|node| self.workloads_at(node).map(|it| (node, it)));
        let clients = clients.map(|(node, workload)| self.work(node, workload, rng.random()));
        try_join(try_join_all(clients), director.perform_all()).await?;
        self.audit().await
    }

    /// Acts as one client of `node`.
    async fn work(
        &self,
        node: usize,
        workload: &RefCell<Workload>,
        seed: u64,
    ) -> Result<(), Violation> {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut connection = None;
        while !self.pace.is_over() {
            connection = connection.or_else(|| self.deployment.connect(node));
            if let Some(open) = &mut connection {
                let count = if self.plan.has_pipelines {
                    rng.random_range(1..=PIPELINE_CALLS_MAX)
                } else {
                    1
                };
                let begin = |_| workload.borrow_mut().begin(node, self.now_ms());
                let requests: Vec<_> = (0..count).map(begin).collect();
                let outcomes = self.call(node, workload, open, &requests).await?;
                if outcomes.contains(&Outcome::NoReply) {
                    connection = None;
                }
            }
            self.pace.pause(rng.random_range(0.1..1.0)).await;
        }
        Ok(())
    }

    /// Sends the requests as one pipeline, and records their outcomes.
    async fn call(
        &self,
        node: usize,
        workload: &RefCell<Workload>,
        connection: &mut RedisConnection,
        requests: &[Request],
    ) -> Result<Vec<Outcome>, Violation> {
        let pipelines: Vec<_> = requests.iter().map(|it| it.pipeline.as_str()).collect();
        let pipeline = pipelines.join("; ");
        let Ok(replies) = timeout(PATIENCE, connection.call_each(&pipeline)).await else {
            return Err(self.violation("no reply", &format!("n{node} got `{pipeline}`")));
        };
        let now_ms = self.now_ms();
        log::debug!("{now_ms} ms: n{node} got `{pipeline}`: {replies:?}");
        let mut replies = replies.map(Vec::into_iter);
        let end = |request: &Request| {
            let count = request.pipeline.split("; ").count();
            let own = (replies.as_mut()).map(|it| it.take(count).collect::<Vec<_>>().join("; "));
            let outcome = Outcome::of(own.as_deref());
            workload.borrow_mut().end(request, outcome.clone(), now_ms);
            outcome
        };
        Ok(requests.iter().map(end).collect())
    }

    /// Reads each group once more in its region, and requires that all other regions agree.
    async fn audit(&self) -> Result<(), Violation> {
        sleep_ms(2_000).await;
        for (region, workload) in self.workloads.iter().enumerate() {
            let nodes = self.deployment.nodes_of(region);
            let groups = workload.borrow().groups();
            let audits = (0..groups).map(|it| self.audit_group(nodes[it % nodes.len()], it));
            try_join_all(audits).await?;
        }
        Ok(())
    }

    async fn audit_group(&self, node: usize, group: usize) -> Result<(), Violation> {
        let deployment = &self.deployment;
        let connect = |node| {
            let refused = || self.violation("no service", &format!("n{node} takes no connection"));
            deployment.connect(node).ok_or_else(refused)
        };
        let workload = &self.workloads[deployment.site_of(node)];
        let request = workload.borrow_mut().begin_read(group, node, self.now_ms());
        let own = self
            .call(
                node,
                workload,
                &mut connect(node)?,
                std::slice::from_ref(&request),
            )
            .await?
            .remove(0);
        let other = (node + 1) % deployment.nodes().len();
        let regions = 0..self.workloads.len();
        let distant = regions.filter(|it| *it != deployment.site_of(node));
        for other in distant.map(|it| deployment.nodes_of(it)[0]).chain([other]) {
            let replies = connect(other)?.call(&request.pipeline).await;
            let seen = Outcome::of(replies.as_deref());
            if seen != own || !own.is_answered() {
                let read = &request.pipeline;
                let text = format!("`{read}` gives `{own}` at n{node}, and `{seen}` at n{other}");
                return Err(self.violation("no convergence", &text));
            }
        }
        Ok(())
    }

    /// Judges the regions that were protected in all events.
    fn judge(&self, records: &[EventRecord], counts: &mut BTreeMap<String, u64>) -> Vec<Violation> {
        let mut count =
            |name: &str, by: usize| *counts.entry(name.into()).or_default() += by as u64;
        let mut violations = Vec::new();
        for (region, workload) in self.workloads.iter().enumerate() {
            if !records.iter().all(|it| it.is_promised[region]) {
                count("regions without the promise", 1);
                continue;
            }
            let verdict = workload.borrow().judge();
            count("regions judged", 1);
            count("replies judged", verdict.answered);
            count("writes in doubt", verdict.in_doubt);
            count("late merges excused", verdict.late_merges);
            let wrong = verdict.wrong_replies.first();
            let until_ms = wrong.map_or(u64::MAX, |it| it.at_ms);
            let records = &records[..records.partition_point(|it| it.began_ms <= until_ms)];
            for record in records.iter().filter(|it| it.hits(region)) {
                count(&format!("{:?}: judged", record.kind), 1);
            }
            if let Some((wrong, record)) = wrong.zip(records.last()) {
                count(&format!("{:?}: rejected", record.kind), 1);
                let text = format!("region {region}, after {record}: {}", wrong.text);
                violations.push(Violation::new("not linearizable", text));
            }
        }
        violations
    }

    fn violation(&self, name: &str, text: &str) -> Violation {
        Violation::new(name, format!("at {} ms: {text}", self.now_ms()))
    }
}

fn draw_layout(rng: &mut ChaCha8Rng) -> Layout {
    const SHAPES: [&[u8]; 10] = [
        &[2],
        &[3],
        &[3],
        &[4],
        &[2, 2],
        &[2, 2],
        &[3, 2],
        &[3, 3],
        &[4, 2],
        &[4, 4],
    ];
    let sites = SHAPES[rng.random_range(0..SHAPES.len())].to_vec();
    // Only a region of four has two owners of each of two shards.
    let sharded_share = match sites[..] {
        [4, ..] => 0.7,
        [_, _] => 0.1,
        _ => 0.0,
    };
    let disks = [None, Some(Durability::Interval), Some(Durability::Always)];
    Layout {
        sites,
        round_trip_ms: rng.random_range(10..160),
        shards: rng.random_bool(sharded_share).then_some(2),
        disks: disks[rng.random_range(0..disks.len())],
        skew_max_ms: 100,
        freezes: true,
    }
}

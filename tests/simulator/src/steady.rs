//! Checks that a cluster's state does not grow under a long, steady load with restarts.
//!
//! Clients put, delete and read in a cycle that keeps the number of keys constant, while the nodes
//! restart empty one after another. At chosen points the clients pause, and the size of everything
//! that the nodes hold is measured. A size that is larger than in an earlier measurement is a leak.

mod measurement;
mod worker;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::Instant;

pub use self::measurement::{Measurement, grown};
use self::worker::{Worker, Workload};
use super::clock::in_virtual_time;
use super::cluster::Cluster;
use super::network::NetworkConditions;
use super::plan::ClusterConfig;
use super::samples::{counter_name, parse_samples};
use super::violation::Violation;

/// The idle time before a measurement. It is long enough for all messages to arrive, for all
/// tombstones to be collected, and for the stores to drop their keys a minute later.
const QUIET_PERIOD: Duration = Duration::from_secs(80);

/// The parameters of a steady-load run.
#[derive(Debug, Clone)]
pub struct SteadyPlan {
    /// The number of nodes.
    pub nodes: u8,
    /// The seed of all random choices.
    pub seed: u64,
    /// The number of clients. Each has its own causal metadata.
    pub clients: usize,
    /// The number of private keys that each client writes. Half of them exist at any time.
    pub keys_each: u32,
    /// The interval between one client's requests, in milliseconds.
    pub request_every_ms: u64,
    /// The interval between restarts, in milliseconds. The nodes restart in turn.
    pub restart_every_ms: u64,
    /// The time that a restarting node stays down, in milliseconds.
    pub down_ms: u64,
    /// When to take measurements, as numbers of restarts in ascending order. The run ends after the
    /// last measurement.
    pub measure_after: Vec<u32>,
    /// If true, the run ends with eight days without requests or restarts, and one more
    /// measurement.
    pub idle_week: bool,
}

/// The results of a steady-load run.
#[derive(Debug, Clone)]
pub struct SteadyReport {
    /// The measurements, in the order taken.
    pub measurements: Vec<Measurement>,
    /// Event counts by name, summed over all node processes and all clients.
    pub counts: BTreeMap<String, u64>,
    /// The reads that did not return what their client had last written.
    pub violations: Vec<Violation>,
}

/// Executes `plan` on this thread, in virtual time.
///
/// `allocated_bytes` returns the size of the process's heap, or `None` if it is unknown.
/// `on_measurement` is called with each measurement as soon as it is taken.
pub fn run(
    plan: &SteadyPlan,
    allocated_bytes: fn() -> Option<u64>,
    mut on_measurement: impl FnMut(&Measurement) + 'static,
) -> SteadyReport {
    let plan = plan.clone();
    in_virtual_time(Box::pin(async move {
        let mut run = Run::new(plan, allocated_bytes);
        run.execute(&mut on_measurement).await;
        run.into_report()
    }))
}

struct Run {
    plan: SteadyPlan,
    allocated_bytes: fn() -> Option<u64>,
    started: Instant,
    cluster: Cluster,
    workload: Rc<Workload>,
    measurements: Vec<Measurement>,
    /// The heap bytes that `measurements` itself uses. They must not count as a leak.
    measurements_bytes: u64,
    counts: BTreeMap<String, u64>,
}

impl Run {
    fn new(plan: SteadyPlan, allocated_bytes: fn() -> Option<u64>) -> Self {
        let count = usize::from(plan.nodes);
        let config = ClusterConfig::new(plan.nodes, vec![0; count], vec![0; count]);
        let cluster = Cluster::new(&config, plan.seed);
        cluster.network.set_conditions(NetworkConditions {
            delay_min_us: 1_000,
            delay_max_us: 1_000,
            ..NetworkConditions::RELIABLE
        });
        cluster.network.measure_heartbeats();
        let workload = Rc::new(Workload::new(&cluster));
        Self {
            plan,
            allocated_bytes,
            started: Instant::now(),
            cluster,
            workload,
            measurements: Vec::new(),
            measurements_bytes: 0,
            counts: BTreeMap::new(),
        }
    }

    async fn execute(&mut self, on_measurement: &mut impl FnMut(&Measurement)) {
        for node in 0..self.cluster.addresses.len() {
            self.cluster.start(node);
        }
        let workers: Vec<_> = (0..self.plan.clients)
            .map(|n| actix_rt::spawn(Worker::new(n, &self.plan, self.workload.clone()).work()))
            .collect();
        let last = self.plan.measure_after.last().copied().unwrap_or(0);
        for restart in 1..=last {
            self.restart(restart).await;
            if self.plan.measure_after.contains(&restart) {
                self.workload.pause(true);
                // A node gets its clock entry with its first write. Without this, chance would
                // decide whether a measurement counts the node that has just restarted.
                let writer = Worker::new(self.plan.clients, &self.plan, self.workload.clone());
                writer.write_at_each_node().await;
                tokio::time::sleep(self.pause()).await;
                self.measure(restart, on_measurement).await;
                self.workload.pause(restart == last);
            }
        }
        if self.plan.idle_week {
            tokio::time::sleep(Duration::from_hours(192)).await;
            self.measure(last, on_measurement).await;
        }
        for worker in workers {
            worker.abort();
        }
        for node in 0..self.cluster.addresses.len() {
            self.crash(node);
        }
    }

    fn pause(&self) -> Duration {
        QUIET_PERIOD + 5 * Duration::from_millis(self.plan.request_every_ms)
    }

    /// Waits for half a restart interval, restarts the next node, and waits for the other half. If
    /// a measurement follows, its idle time counts toward the second half, so that restarts stay
    /// evenly spaced.
    async fn restart(&mut self, restart: u32) {
        let is_measured = self.plan.measure_after.contains(&restart);
        let pause = if is_measured {
            self.pause()
        } else {
            Duration::ZERO
        };
        let every = Duration::from_millis(self.plan.restart_every_ms);
        let down = Duration::from_millis(self.plan.down_ms);
        let node = (restart as usize - 1) % self.cluster.addresses.len();
        tokio::time::sleep(every / 2).await;
        self.crash(node);
        tokio::time::sleep(down).await;
        self.cluster.start(node);
        tokio::time::sleep((every / 2).saturating_sub(down + pause)).await;
    }

    fn crash(&mut self, node: usize) {
        self.cluster.crash(node, false);
        for stopped in self.cluster.take_stopped() {
            for (name, value) in parse_samples(&stopped.handle().metrics_text()) {
                if let Some(name) = counter_name(name) {
                    *self.counts.entry(name).or_default() += value;
                }
            }
        }
    }

    async fn measure(&mut self, restarts: u32, on_measurement: &mut impl FnMut(&Measurement)) {
        let mut sizes = measurement::node_sizes(&self.cluster).await;
        self.workload.add_sizes(&mut sizes);
        if let Some(bytes) = (self.allocated_bytes)() {
            let bytes = bytes.saturating_sub(self.measurements_bytes);
            sizes.insert(measurement::ALLOCATED.to_owned(), bytes);
        }
        let measurement = Measurement {
            after: self.started.elapsed(),
            restarts,
            sizes,
        };
        on_measurement(&measurement);
        let before = (self.allocated_bytes)();
        self.measurements.push(measurement.clone());
        if let Some((before, after)) = before.zip((self.allocated_bytes)()) {
            self.measurements_bytes += after.saturating_sub(before);
        }
    }

    fn into_report(mut self) -> SteadyReport {
        self.workload.add_counts(&mut self.counts);
        let sent = self.cluster.network.stats().sent;
        self.counts
            .insert("messages between nodes".to_owned(), sent);
        SteadyReport {
            measurements: self.measurements,
            counts: self.counts,
            violations: self.workload.violations(),
        }
    }
}

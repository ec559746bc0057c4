//! Records the replies of the region `east`, and judges them for linearizability.
//!
//! The commands and the judge are those of the simulator.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use causet_simulator::linearizability::{Outcome, Request, Workload};

use super::redis::{self, Client, await_home_among};
use super::waiting::{now, sleep};
use super::{Cluster, Endpoint, TIMEOUT, until};

/// Each node needs this setting, which lets clients pop from the workload's lists.
pub(crate) const QUEUES: &[(&str, &str)] = &[("redis-home", "east=redis/0/queue0:")];

const CLIENTS_PER_NODE: usize = 2;

/// A client waits this long after each call, which limits the size of the history.
const PAUSE: Duration = Duration::from_millis(20);

/// The history of a region whose nodes are the first of their cluster.
#[derive(Debug)]
pub(crate) struct Recorder {
    endpoints: Vec<Endpoint>,
    workload: Mutex<Workload>,
    /// The time and the name of each failure so far.
    failures: Mutex<Vec<(u64, String)>>,
    started: Instant,
    is_over: AtomicBool,
}

/// Ends the clients, also if the test panics.
struct EndOnDrop<'a>(&'a Recorder);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Relaxed);
    }
}

/// Runs clients at each of the first `nodes` nodes during `failures`, and asserts that one Redis
/// could have given all their replies.
#[track_caller]
pub(crate) fn assert_linearizable(
    cluster: &mut Cluster,
    nodes: usize,
    failures: impl FnOnce(&mut Cluster, &Recorder),
) {
    let recorder = &Recorder {
        endpoints: cluster.iter().take(nodes).map(redis::endpoint).collect(),
        workload: Mutex::new(Workload::new(0, rand::random())),
        failures: Mutex::default(),
        started: now(),
        is_over: AtomicBool::new(false),
    };
    thread::scope(|scope| {
        let _end = EndOnDrop(recorder);
        for node in (0..nodes).flat_map(|it| [it; CLIENTS_PER_NODE]) {
            scope.spawn(move || recorder.work(node));
        }
        failures(cluster, recorder);
        recorder.await_recovery(cluster);
    });
    recorder.read_all_groups();
    let verdict = recorder.workload.lock().unwrap().judge();
    println!(
        "{} replies, {} writes in doubt, {} late merges",
        verdict.answered, verdict.in_doubt, verdict.late_merges
    );
    if let Some(first) = verdict.wrong_replies.first() {
        let failures = recorder.failures.lock().unwrap();
        let count = verdict.wrong_replies.len();
        panic!(
            "{count} wrong replies; the failures began at {failures:?}\n{}",
            first.text
        );
    }
}

impl Recorder {
    /// Waits until the next failure is a single one, notes it for the report, and returns the home.
    #[track_caller]
    pub(crate) fn prepare(&self, cluster: &Cluster, failure: &str) -> usize {
        let home = self.await_recovery(cluster);
        let note = (self.now_ms(), format!("{failure}, with the home n{home}"));
        self.failures.lock().unwrap().push(note);
        home
    }

    /// Waits until each node serves writes, and the roster is full. Returns the home.
    #[track_caller]
    fn await_recovery(&self, cluster: &Cluster) -> usize {
        cluster.await_connected();
        let nodes: Vec<_> = (0..self.endpoints.len()).collect();
        let since_ms = self.now_ms();
        until(2 * TIMEOUT, "each node acknowledges a write", || {
            let workload = self.workload.lock().unwrap();
            nodes.iter().all(|node| {
                let mut calls = workload.calls().filter(|it| it.node == *node);
                calls.any(|it| it.is_acknowledged_after(since_ms))
            })
        });
        let home = || await_home_among(cluster, &nodes, "site");
        until(TIMEOUT, "the roster is full", || {
            let metrics = cluster[home()].metrics();
            metrics.sum(&["causet_redis_roster"]) >= 3.0
        });
        home()
    }

    /// Acts as one client of `node`.
    fn work(&self, node: usize) {
        let mut client = None;
        while !self.is_over.load(Ordering::Relaxed) {
            client = client.or_else(|| Client::open(&self.endpoints[node], TIMEOUT).ok());
            if let Some(open) = &mut client {
                let request = self.workload.lock().unwrap().begin(node, self.now_ms());
                if self.call(open, &request) == Outcome::NoReply {
                    client = None;
                }
            }
            sleep(PAUSE);
        }
    }

    /// Shows the writes that were lost after the last call on their keys.
    fn read_all_groups(&self) {
        let mut client = Client::open(&self.endpoints[0], TIMEOUT).unwrap();
        let groups = self.workload.lock().unwrap().groups();
        for group in 0..groups {
            let now_ms = self.now_ms();
            let request = self.workload.lock().unwrap().begin_read(group, 0, now_ms);
            self.call(&mut client, &request);
        }
    }

    fn call(&self, client: &mut Client, request: &Request) -> Outcome {
        let encode = |it: &str| redis::encode(&it.split(' ').collect::<Vec<_>>());
        let commands: Vec<_> = request.pipeline.split("; ").map(encode).collect();
        let replies = client.send(commands.concat()).and_then(|()| {
            let replies = commands.iter().map(|_| Ok(client.receive()?.to_string()));
            replies.collect::<Result<Vec<_>, _>>()
        });
        let outcome = Outcome::of(replies.ok().map(|it| it.join("; ")).as_deref());
        let mut workload = self.workload.lock().unwrap();
        workload.end(request, outcome.clone(), self.now_ms());
        outcome
    }

    fn now_ms(&self) -> u64 {
        u64::try_from((now() - self.started).as_millis()).unwrap()
    }
}

//! Two sites patch the same keys through a partition, a restart from disk, a reshard and the return
//! of a forgotten node. `--nocapture` shows the totals.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::rigs::wan::{Path, Wan};
use crate::support::files::{TempDir, path_in, temp_dir};
use crate::support::requests::patch;
use crate::support::waiting::pause;
use crate::support::{
    Cluster, Connection, Endpoint, Metadata, Replica, Request, TIMEOUT, timeouts, until,
};

/// Each node has a region of its own, so that one can be cut off. The nodes are in address order,
/// so each site starts with one owner of each shard.
const SITES: [&str; 4] = ["east", "east", "west", "west"];
const ALL: [usize; 4] = [0, 1, 2, 3];
/// The number of keys of each type. They spread over both shards.
const KEYS: u64 = 4;
/// The acknowledgements that each writer needs in each phase: about one round for each key.
const PATCHES_PER_PHASE: u64 = 5 * KEYS;
/// The deadline for a step that takes a sequence of the cluster's own delays.
const LONG_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Acknowledged,
    Refused,
    Unknown,
}

/// The amounts of one counter's increments.
#[derive(Debug, Default)]
struct Sums {
    acknowledged: u64,
    unknown: u64,
}

/// The fields of one object, or the members of one set.
#[derive(Debug, Default)]
struct Names {
    required: BTreeSet<String>,
    /// The names whose last change has an unknown outcome.
    optional: BTreeSet<String>,
    removals: u64,
}

/// The contents of each key that the responses to all writers imply.
#[derive(Debug, Default)]
struct Ledger {
    counters: BTreeMap<String, Sums>,
    collections: BTreeMap<String, Names>,
}

/// The state that the writers share with the test.
#[derive(Debug, Default)]
struct Load {
    ledger: Mutex<Ledger>,
    acknowledged: [AtomicU64; 4],
    are_removals_paused: AtomicBool,
    is_stopped: AtomicBool,
}

impl Load {
    /// Waits until the writers at these nodes have had more patches acknowledged.
    #[track_caller]
    fn await_progress(&self, nodes: &[usize]) {
        let count = |node: &usize| self.acknowledged[*node].load(Ordering::SeqCst);
        let goals: Vec<u64> = nodes
            .iter()
            .map(|it| count(it) + PATCHES_PER_PHASE)
            .collect();
        until(LONG_TIMEOUT, "the writers make progress", || {
            nodes
                .iter()
                .zip(&goals)
                .all(|(node, goal)| count(node) >= *goal)
        });
    }
}

/// Stops the writers, also if the test fails.
struct StopOnDrop<'a>(&'a Load);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.is_stopped.store(true, Ordering::SeqCst);
    }
}

/// A client that stays at one node.
struct Writer<'a> {
    node: usize,
    endpoint: Endpoint,
    load: &'a Load,
}

impl Writer<'_> {
    fn run(&self) {
        for round in 0.. {
            if self.load.is_stopped.load(Ordering::SeqCst) {
                return;
            }
            let number = round % KEYS;
            let name = format!("w{}-{round}", self.node);
            self.increment(&format!("n{number}"), 1 + round % 3, None);
            self.increment(&format!("named{number}"), 1 + round % 3, Some(&name));
            let field = format!(r#""fields":{{"{name}":"{name}"}}"#);
            self.insert(&format!("o{number}"), &name, &field);
            let set = format!("s{number}");
            let added = self.insert(&set, &name, &format!(r#""add":["{name}"]"#));
            let is_paused = self.load.are_removals_paused.load(Ordering::SeqCst);
            if let Some(metadata) = added.filter(|_| round % 3 == 0 && !is_paused) {
                self.remove(&set, &name, &metadata);
            }
        }
    }

    /// Sends one patch. Returns its outcome, and its metadata if it was acknowledged.
    fn send(&self, key: &str, members: &str, metadata: &Metadata) -> (Outcome, Option<Metadata>) {
        pause();
        let Ok(mut connection) = Connection::open(&self.endpoint) else {
            return (Outcome::Refused, None);
        };
        let Ok(response) = connection.request(&patch(key, members, metadata)) else {
            return (Outcome::Unknown, None);
        };
        match response.status {
            200 | 201 => {
                self.load.acknowledged[self.node].fetch_add(1, Ordering::SeqCst);
                (Outcome::Acknowledged, Some(response.metadata()))
            }
            503 if response.member("detail").is_some() => (Outcome::Unknown, None),
            503 => (Outcome::Refused, None),
            _ => panic!("{key} {members}: {response:?}"),
        }
    }

    /// Sends an increment once, or twice if it has an ID.
    fn increment(&self, key: &str, amount: u64, id: Option<&str>) {
        let members = format!(r#""increment":{amount},"id":{}"#, json!(id));
        let attempts = 0..=usize::from(id.is_some());
        let send = |_| self.send(key, &members, &Metadata::none()).0;
        let outcomes: Vec<Outcome> = attempts.map(send).collect();
        let mut ledger = self.load.ledger.lock().unwrap();
        let sums = ledger.counters.entry(key.to_owned()).or_default();
        if outcomes.contains(&Outcome::Acknowledged) {
            sums.acknowledged += amount;
        } else if outcomes.contains(&Outcome::Unknown) {
            sums.unknown += amount;
        }
    }

    fn insert(&self, key: &str, name: &str, members: &str) -> Option<Metadata> {
        let (outcome, metadata) = self.send(key, members, &Metadata::none());
        let mut ledger = self.load.ledger.lock().unwrap();
        let names = ledger.collections.entry(key.to_owned()).or_default();
        match outcome {
            Outcome::Acknowledged => names.required.extend([name.to_owned()]),
            Outcome::Unknown => names.optional.extend([name.to_owned()]),
            Outcome::Refused => {}
        }
        metadata
    }

    fn remove(&self, key: &str, name: &str, added: &Metadata) {
        let (outcome, _) = self.send(key, &format!(r#""remove":["{name}"]"#), added);
        let mut ledger = self.load.ledger.lock().unwrap();
        let names = ledger.collections.entry(key.to_owned()).or_default();
        match outcome {
            Outcome::Acknowledged => names.removals += 1,
            Outcome::Unknown => names.optional.extend([name.to_owned()]),
            Outcome::Refused => return,
        }
        names.required.remove(name);
    }
}

fn start(wan: &Wan, dir: &TempDir) -> Cluster {
    let nodes = ALL.map(|node| {
        let data = path_in(dir, &node.to_string());
        let place = [("zone", SITES[node]), ("shard-count", "2")];
        let disk = [("data-dir", data.as_str()), ("sync", "always")];
        wan.replica(node).settings(&place).settings(&disk)
    });
    let cluster = Cluster::spawn(nodes.into());
    await_whole(&cluster);
    cluster
}

#[track_caller]
fn await_whole(cluster: &Cluster) {
    cluster.await_ready();
    cluster.await_links(LONG_TIMEOUT);
}

/// Separates the sites, and meanwhile kills a node that alone has some of its site's patches.
fn partition_and_restart(wan: &Wan, cluster: &mut Cluster, load: &Load) {
    wan.partition_group(&[2, 3]);
    cluster.await_views(TIMEOUT, &[0, 1], &[0, 1]);
    cluster.await_views(TIMEOUT, &[2, 3], &[2, 3]);
    load.await_progress(&ALL);
    cluster[2].kill();
    cluster[2].restart();
    cluster[2].await_ready();
    load.await_progress(&ALL);
    wan.heal();
    await_whole(cluster);
    load.await_progress(&ALL);
}

fn reshard(cluster: &Cluster, load: &Load, shards: u32) {
    let request = Request::new("PUT", "/shard/reshard").json(&json!({"shard-count": shards}));
    cluster[1].request(&request).expect_result(200, "resharded");
    load.await_progress(&ALL);
}

/// Cuts a node off, and forgets it while it goes on taking patches. It returns from its disk once
/// the others' GC horizon has passed its patches.
fn forget_and_return(wan: &Wan, cluster: &mut Cluster, load: &Load) {
    let others = [0, 1, 2];
    wan.partition(3);
    cluster.await_views(TIMEOUT, &others, &others);
    load.await_progress(&ALL);
    cluster[0]
        .forget(&cluster[3].name())
        .expect_result(200, "forgotten");
    load.await_progress(&ALL);
    cluster[3].kill();
    // The wait ends when no tombstone is left, and each removal makes one.
    load.are_removals_paused.store(true, Ordering::SeqCst);
    cluster.await_gc_horizon_of(&others);
    load.are_removals_paused.store(false, Ordering::SeqCst);
    load.await_progress(&others);
    wan.heal();
    cluster[3].restart();
    await_whole(cluster);
    load.await_progress(&ALL);
}

fn read(replica: &Replica, key: &str) -> Value {
    let response = replica.get_waiting(key, &Metadata::none());
    response.expect_status(200).json()["value"].take()
}

/// Returns the fields of an object, each of which holds its own name, or the members of a set.
fn names_in(value: Value) -> BTreeSet<String> {
    let names = match value {
        Value::Object(fields) => {
            assert!(
                fields.iter().all(|(name, value)| value == name),
                "{fields:?}"
            );
            fields.into_iter().map(|(_, value)| value).collect()
        }
        members => members,
    };
    serde_json::from_value(names).unwrap()
}

impl Ledger {
    /// Asserts that `replica` has every acknowledged change and no refused one. Returns the totals.
    fn check(&self, replica: &Replica) -> Vec<String> {
        let mut totals = Vec::new();
        for (
            key,
            Sums {
                acknowledged,
                unknown,
            },
        ) in &self.counters
        {
            let sum = read(replica, key).as_u64().unwrap();
            let line = format!("{key}: {sum}; {acknowledged} acknowledged, {unknown} unknown");
            assert!(
                (*acknowledged..=acknowledged + unknown).contains(&sum),
                "{line}"
            );
            totals.push(line);
        }
        for (key, names) in &self.collections {
            let found = names_in(read(replica, key));
            let lost: Vec<_> = names.required.difference(&found).collect();
            let extra = found.difference(&names.required);
            let extra: Vec<_> = extra.filter(|it| !names.optional.contains(*it)).collect();
            assert!(
                lost.is_empty() && extra.is_empty(),
                "{key}: lost {lost:?}, extra {extra:?}"
            );
            let required = names.required.len();
            let unknown = names.optional.len();
            totals.push(format!(
                "{key}: {} names; {required} acknowledged, {unknown} unknown, {} removed",
                found.len(),
                names.removals
            ));
        }
        totals
    }
}

#[test]
fn no_increment_field_or_member_is_lost_or_doubled() {
    let within = [(0, 1), (2, 3)].map(|(a, b)| (a, b, Path::round_trip_ms(0)));
    let between = [(0, 2), (0, 3), (1, 2), (1, 3)].map(|(a, b)| (a, b, Path::round_trip_ms(80)));
    let Some(wan) = Wan::new(&[&within[..], &between].concat()) else {
        return;
    };
    timeouts::detect_silence();
    let dir = temp_dir();
    let load = Load::default();
    let mut cluster = start(&wan, &dir);
    thread::scope(|scope| {
        let _stop = StopOnDrop(&load);
        for node in ALL {
            let endpoint = cluster[node].endpoint();
            let load = &load;
            scope.spawn(move || {
                Writer {
                    node,
                    endpoint,
                    load,
                }
                .run();
            });
        }
        load.await_progress(&ALL);
        partition_and_restart(&wan, &mut cluster, &load);
        reshard(&cluster, &load, 1);
        forget_and_return(&wan, &mut cluster, &load);
        reshard(&cluster, &load, 2);
    });

    cluster.await_watermarks();
    for replica in cluster.iter() {
        replica.await_gauge("causet_merge_pending", 0);
    }
    cluster.await_convergence(LONG_TIMEOUT);
    let ledger = load.ledger.into_inner().unwrap();
    let totals = ALL.map(|node| ledger.check(&cluster[node]));
    assert!(totals.iter().all(|it| *it == totals[0]), "{totals:#?}");
    println!("{}", totals[0].join("\n"));
}

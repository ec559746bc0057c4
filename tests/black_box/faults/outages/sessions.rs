//! A node or a zone stays down while clients write short-lived values.

use std::env;
use std::ops::Range;
use std::time::Duration;

use serde_json::json;

use crate::support::contents::{Contents, await_settled};
use crate::support::files::{path_in, temp_dir};
use crate::support::outages::{
    await_cut, await_problem, await_well, forget_decisions, put_session, start, stored,
    until_slowly,
};
use crate::support::waiting::now;
use crate::support::{
    Cluster, Connection, Metadata, Replica, ReplicaBuilder, TIMEOUT, always, timeouts,
};

const STORE_MAX_BYTES: u64 = 48_000;
/// The bytes that a session counts against the store limit once its value is removed.
const TOMBSTONE_BYTES: u64 = 98;
const SHARDS: u64 = 2;
const TWO_ZONES: [&str; 4] = ["east", "east", "west", "west"];

/// Longer than the 5 s for which the first node of a majority holds too many tombstones before it
/// forgets the members that are down.
const PAST_FORGET_DELAY: Duration = Duration::from_secs(6);

fn limited_node(store_max_bytes: u64) -> ReplicaBuilder {
    timeouts::detect_silence();
    let limit = store_max_bytes.to_string();
    Replica::builder().settings(&[("store-max-bytes", &limit), ("body-max-bytes", "10000")])
}

/// The nodes that survive an outage, and a client that writes through each of them in turn.
struct Survivors<'a> {
    nodes: Vec<&'a Replica>,
    connections: Vec<Connection>,
    sessions: u64,
}

impl<'a> Survivors<'a> {
    /// Kills all nodes except `up`.
    fn of(cluster: &'a mut Cluster, up: Range<usize>) -> Self {
        for node in (0..cluster.iter().len()).filter(|node| !up.contains(node)) {
            cluster[node].kill();
        }
        let cluster = &*cluster;
        let up = up.collect::<Vec<_>>();
        await_cut(cluster, &up);
        Self {
            nodes: up.iter().map(|&node| &cluster[node]).collect(),
            connections: up.iter().map(|&node| cluster[node].connect()).collect(),
            sessions: 0,
        }
    }

    /// Writes `count` sessions for each shard, and asserts that each is accepted.
    fn write(&mut self, count: u64, value_bytes: u64) {
        for _ in 0..SHARDS * count {
            self.sessions += 1;
            self.connections.rotate_left(1);
            let put = put_session(self.sessions, value_bytes);
            let response = self.connections[0].request(&put.waiting());
            response.unwrap().expect_result(201, "created");
        }
    }

    /// Writes `percent` of [`STORE_MAX_BYTES`] to each shard, and lets the nodes make room whenever
    /// they need to.
    fn write_percent(&mut self, percent: u64, value_bytes: u64) {
        const STEP_PERCENT: u64 = 4;
        let step_bytes = STORE_MAX_BYTES * STEP_PERCENT / 100;
        let sessions = step_bytes.div_ceil(TOMBSTONE_BYTES + value_bytes);
        for _ in 0..percent.div_ceil(STEP_PERCENT) {
            self.write(sessions, value_bytes);
            self.await_room(STORE_MAX_BYTES);
        }
    }

    /// Waits until no store holds more than three fifths of `limit`. Tombstones of that size are
    /// over their budget, so the nodes must get rid of them without further writes.
    fn await_room(&self, limit: u64) {
        let has_room = || self.largest_store() <= limit * 3 / 5;
        if !has_room() {
            until_slowly("the nodes make room", has_room);
        }
    }

    fn largest_store(&self) -> u64 {
        self.nodes
            .iter()
            .map(|it| stored(it, "bytes"))
            .max()
            .unwrap()
    }

    fn largest_memory(&self) -> u64 {
        self.nodes.iter().map(|it| it.memory()).max().unwrap()
    }
}

fn four_nodes(zones: [&str; 4]) -> Cluster {
    start(zones.map(|_| limited_node(STORE_MAX_BYTES)), &zones)
}

#[test]
fn writes_go_on_in_the_half_that_has_the_lowest_address() {
    let mut cluster = four_nodes(TWO_ZONES);
    let mut survivors = Survivors::of(&mut cluster, 0..2);
    survivors.write_percent(150, 1_800);
    survivors.write_percent(100, 0);
    await_problem(&cluster[0], &["zone west"]);
}

#[test]
fn writes_go_on_in_the_other_half() {
    let mut cluster = four_nodes(TWO_ZONES);
    Survivors::of(&mut cluster, 2..4).write_percent(115, 0);
    await_problem(&cluster[2], &["zone east"]);
}

#[test]
fn a_minority_removes_expired_values_but_leaves_forgetting_to_the_operator() {
    let zones = ["east", "east", "east", "west", "west"];
    let mut cluster = start(zones.map(|_| limited_node(STORE_MAX_BYTES)), &zones);
    let down = cluster.names_of(&[0, 1, 2]);
    let mut survivors = Survivors::of(&mut cluster, 3..5);
    let node = survivors.nodes[0];
    survivors.write_percent(150, 1_800);
    await_problem(node, &["zone east"]);

    until_slowly("the expired values are removed", || {
        survivors.largest_store() < STORE_MAX_BYTES / 4
    });
    survivors.write(STORE_MAX_BYTES * 55 / 100 / TOMBSTONE_BYTES, 0);
    node.await_gauge("causet_tombstones_crowded", 1);
    always(now(), PAST_FORGET_DELAY, || {
        assert!(stored(node, "bytes") > STORE_MAX_BYTES / 2);
    });
    await_problem(node, &["tombstones", "forget", &down[0], &down[1]]);
    for member in &down {
        node.cli(&["forget", member, "--yes"]).expect_code(0);
    }
    until_slowly("the tombstones are collected", || {
        survivors.largest_store() == 0
    });
    assert!(forget_decisions(&cluster, &[3, 4]) < 1.0);
}

/// Writes values of `limit` bytes in total to each shard. Their tombstones take a quarter of
/// `limit`. Returns the peaks of a store and of a node's memory.
fn write_one_limit(survivors: &mut Survivors<'_>, limit: u64) -> (u64, u64) {
    const STEPS: u64 = 20;
    const VALUE_BYTES: u64 = 4 * TOMBSTONE_BYTES;
    let mut store = 0;
    let mut memory = 0;
    for _ in 0..STEPS {
        survivors.write(limit.div_ceil(STEPS * VALUE_BYTES), VALUE_BYTES);
        store = store.max(survivors.largest_store());
        memory = memory.max(survivors.largest_memory());
        survivors.await_room(limit);
    }
    (store, memory)
}

mod long {
    use super::*;

    /// `CAUSET_TEST_STORE_BYTES` sets the store limit. The check of the memory is meaningful only from
    /// tens of megabytes. `--nocapture` shows the figures.
    #[test]
    #[ignore = "second tier"]
    fn two_of_three_zones_take_five_times_the_store_limit_and_the_third_catches_up() {
        const ALLOCATOR_SLACK_BYTES: u64 = 4 << 20;
        let limit = env::var("CAUSET_TEST_STORE_BYTES");
        let limit = limit.map_or(STORE_MAX_BYTES, |it| it.parse().expect("a number of bytes"));
        let dir = temp_dir();
        let nodes = (0..6)
            .map(|n| limited_node(limit).settings(&[("data-dir", &path_in(&dir, &n.to_string()))]));
        let mut cluster = start(nodes, &["east", "east", "west", "west", "south", "south"]);
        for key in ["kept", "replaced", "deleted"] {
            cluster[4].create(key, "1");
        }
        cluster.await_convergence(TIMEOUT);

        let mut survivors = Survivors::of(&mut cluster, 0..4);
        let node = survivors.nodes[0];
        let fresh = Metadata::none();
        node.put_waiting("replaced", "2", &fresh).expect_status(200);
        node.delete_waiting("deleted", &fresh).expect_status(200);
        node.create("created", "3");
        let memory = [1, 2, 3, 4, 5].map(|round| {
            let (store, memory) = write_one_limit(&mut survivors, limit);
            let sessions = survivors.sessions;
            println!(
                "{round} × {limit} B, {sessions} sessions: store {store} B, memory {memory} B"
            );
            memory
        });
        // The tombstones reach their budget by the third round.
        let bound = memory[1].max(memory[2]) + ALLOCATOR_SLACK_BYTES;
        assert!(memory[3].max(memory[4]) <= bound, "{memory:?}");
        await_problem(node, &["zone south"]);

        cluster[4].restart();
        cluster[5].restart();
        let expected = [("kept", 1), ("replaced", 2), ("created", 3)];
        let expected = Contents::from(expected.map(|(key, value)| (key.to_owned(), json!(value))));
        await_settled(&cluster, &expected);
        await_well(&cluster[0]);
    }

    #[test]
    #[ignore = "second tier"]
    fn writes_go_on_in_both_shards_while_a_node_is_down() {
        let mut cluster = four_nodes([""; 4]);
        Survivors::of(&mut cluster, 0..3).write_percent(115, 0);
        await_problem(&cluster[0], &[&cluster[3].name()]);
    }
}

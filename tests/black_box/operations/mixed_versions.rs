//! This build in one cluster with an earlier release that shares its peer protocol.
//! `scripts/upgrade-check` runs this test.

use std::ffi::OsStr;

use serde_json::json;

use super::earlier_release::{await_well, cli, current, earlier};
use crate::support::contents::{Contents, assert_serves, await_settled};
use crate::support::files::{path_in, temp_dir};
use crate::support::{
    Cluster, Metadata, Replica, ReplicaBuilder, TIMEOUT, http, requests, timeouts,
};

const NODES: usize = 4;

/// A cluster, and one client that keeps its metadata throughout.
struct Scenario<'a> {
    cluster: Cluster,
    programs: [&'a OsStr; 2],
    contents: Contents,
    metadata: Metadata,
    writes: usize,
}

impl Scenario<'_> {
    /// Creates keys through `node`, overwrites a value that is too large for a push, and deletes a
    /// key.
    fn write_through(&mut self, node: usize) {
        let numbers = self.writes..self.writes + 4;
        self.writes = numbers.end;
        let large = json!([self.writes, "x".repeat(300_000)]);
        let entries = numbers.map(|n| (format!("key{n}"), json!(n)));
        for (key, value) in entries.chain([("large".to_owned(), large)]) {
            let put = requests::put(&key, &value.to_string(), &self.metadata);
            let response = self.cluster[node].request(&put.waiting());
            let status = self.contents.insert(key, value).map_or(201, |_| 200);
            self.metadata = response.expect_status(status).metadata();
        }
        let (key, _) = self.contents.pop_first().unwrap();
        let delete = requests::delete(&key, &self.metadata).waiting();
        self.metadata = self.cluster[node]
            .request(&delete)
            .expect_status(200)
            .metadata();
    }

    fn await_well(&self, node: usize) {
        for program in self.programs {
            await_well(program, &self.cluster[node]);
        }
    }

    fn check_batches(&self, node: &Replica) {
        let keys: Vec<&String> = self.contents.keys().collect();
        let deletes = (0..8).map(|number| json!({"key": format!("never{number}"), "delete": true}));
        for (request, member, expected) in [
            (
                requests::batch_get(&keys, &self.metadata),
                "value",
                self.contents.values().cloned().collect(),
            ),
            (
                requests::batch_write(&deletes.collect(), &self.metadata),
                "status",
                vec![json!(404); 8],
            ),
        ] {
            let body = node.request(&request.waiting()).json();
            let results = body["results"].as_array().into_iter().flatten();
            assert!(
                results.map(|it| &it[member]).eq(&expected),
                "{:.500}",
                body.to_string()
            );
        }
    }

    /// Writes, reads, exports and asks for the status through every node.
    fn check(&mut self) {
        (0..NODES).for_each(|node| self.await_well(node));
        (0..NODES).for_each(|node| self.write_through(node));
        for (node, program) in self.cluster.iter().zip(self.programs.iter().cycle()) {
            assert_serves(node, &self.contents, &self.metadata);
            self.check_batches(node);
            let export = cli(program, node, &["export"]).expect_code(0).stdout;
            assert_eq!(export.matches(r#"{"key":"#).count(), self.contents.len());
            assert!(
                node.metrics()
                    .sum(&["causet_peer_messages_malformed_total"])
                    < 1.0
            );
        }
    }

    /// Restarts these nodes in turn with `program`, as the guide to upgrades prescribes. Each node
    /// misses some writes.
    fn roll(&mut self, nodes: impl Iterator<Item = usize>, program: &OsStr) {
        for node in nodes {
            self.cluster[node].stop();
            let others: Vec<usize> = (0..NODES).filter(|it| *it != node).collect();
            self.cluster.await_views(TIMEOUT, &others, &others);
            self.write_through(others[0]);
            self.cluster[node].restart_as(program);
            http::await_status(self.cluster[node].endpoint(), "/ready?caught-up", 200);
            self.await_well(node);
        }
        self.check();
    }
}

/// Starts two shards, each with one node of each build. The nodes with the lower addresses run
/// `first`.
fn run_scenario(first: &OsStr, second: &OsStr) {
    let dir = temp_dir();
    let mut nodes: Vec<_> = (0..NODES).map(|_| Replica::builder()).collect();
    nodes.sort_by_key(ReplicaBuilder::address);
    let nodes = nodes
        .into_iter()
        .zip([first, first, second, second])
        .map(|(node, program)| {
            let data = path_in(&dir, &node.address().to_string());
            node.program(program)
                .settings(&[("shard-count", "2"), ("data-dir", &data)])
        });
    let mut scenario = Scenario {
        cluster: Cluster::spawn(nodes.collect()),
        programs: [first, second],
        contents: Contents::new(),
        metadata: Metadata::none(),
        writes: 0,
    };
    scenario.cluster.await_connected();
    scenario.check();
    // The node that is asked passes the dismissal on to the nodes of both builds.
    for node in [0, 2] {
        cli(first, &scenario.cluster[node], &["dismiss"]).expect_code(0);
    }
    // Each build must also load the first map as the other build has stored it.
    scenario.roll(0..1, second);
    for (program, node, shards) in [(second, 1, "1"), (first, 3, "2")] {
        cli(program, &scenario.cluster[node], &["reshard", shards]).expect_code(0);
        scenario.check();
    }
    scenario.roll(0..NODES, first);
    await_settled(&scenario.cluster, &scenario.contents);
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn a_mixed_cluster_serves_reshards_upgrades_and_downgrades() {
    // The two builds must work together with the timeouts that operators have.
    timeouts::use_defaults();
    run_scenario(&earlier(), &current());
    run_scenario(&current(), &earlier());
}

//! The previous release, 0.7.0, for the tests that `scripts/upgrade-check` runs.
//!
//! A cluster of that release has a *level* from 1 to 5, which limits its kinds of write. This build
//! has all of them, and announces level 5.

use std::env;
use std::ffi::{OsStr, OsString};

use crate::support::process::causet_at;
use crate::support::{Cluster, Finished, Replica, TIMEOUT, causet, eventually, http, run};

/// Returns the program of the earlier release.
pub(super) fn earlier() -> OsString {
    env::var_os("CAUSET_TEST_EARLIER_BINARY").expect("an earlier release")
}

/// Returns the program of this build.
pub(super) fn current() -> OsString {
    causet(&[]).get_program().to_owned()
}

/// Runs a command of the build `program` against `node`.
pub(super) fn cli(program: &OsStr, node: &Replica, arguments: &[&str]) -> Finished {
    let mut command = causet_at(program, arguments);
    command
        .env("CAUSET_NODE", node.url())
        .envs(node.client_variables());
    run(command)
}

/// Waits until `causet status` of the build `program` says that the cluster is well.
#[track_caller]
pub(super) fn await_well(program: &OsStr, node: &Replica) {
    let what = format!("{} says well", program.display());
    eventually(2 * TIMEOUT, &what, || {
        let output = cli(program, node, &["status"]);
        (output.code == Some(0)).ok_or(output)
    });
}

/// Restarts a node with `program`, as the guide to upgrades prescribes.
pub(super) fn replace_program(node: &mut Replica, program: &OsStr) {
    restart_caught_up(node, program);
    await_well(&current(), node);
}

/// Like [`replace_program`], for a node with a Redis port. Its cluster is not well while a region
/// has nodes of both releases.
pub(super) fn replace_redis_program(cluster: &mut Cluster, node: usize, program: &OsStr) {
    restart_caught_up(&mut cluster[node], program);
    cluster.await_connected();
}

fn restart_caught_up(node: &mut Replica, program: &OsStr) {
    node.stop();
    node.restart_as(program);
    http::await_status(node.endpoint(), "/ready?caught-up", 200);
}

/// Returns the steps of an upgrade of `nodes` nodes, each as a node and its next program. All nodes
/// but the last go forward and back, which the upgrade check still allows. Then all go forward.
pub(super) fn forward_back_and_forward(nodes: usize) -> Vec<(usize, OsString)> {
    let rounds = [
        (nodes - 1, current()),
        (nodes - 1, earlier()),
        (nodes, current()),
    ];
    let steps =
        |(count, program): (usize, OsString)| (0..count).map(move |it| (it, program.clone()));
    rounds.into_iter().flat_map(steps).collect()
}

/// Waits until the upgrade check has passed at every node.
#[track_caller]
pub(super) fn await_finished_upgrade(cluster: &Cluster) {
    for node in cluster.iter() {
        node.await_gauge("causet_upgrade_finished", 1);
    }
}

/// Waits until every node is at this level. A new cluster of the earlier release takes level 5 once
/// its members have met.
#[track_caller]
pub(super) fn await_level(cluster: &Cluster, level: u32) {
    eventually(TIMEOUT, &format!("all nodes are at level {level}"), || {
        let level_of = |it: &Replica| it.fetch("/level").expect_status(200).json()["level"].take();
        let levels: Vec<_> = cluster.iter().map(level_of).collect();
        levels.iter().all(|it| *it == level).ok_or(levels)
    });
}

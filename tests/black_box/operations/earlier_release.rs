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
    node.stop();
    node.restart_as(program);
    http::await_status(node.endpoint(), "/ready?caught-up", 200);
    await_well(&current(), node);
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

//! A sharded cluster goes most of the way from an earlier release to this build, back, and forward
//! again, under `causet verify` and clients of the Rust library. `scripts/upgrade-check` runs these
//! tests.

use super::earlier_release::{
    await_finished_upgrade, await_level, earlier, forward_back_and_forward, replace_program,
};
use crate::support::library_load::{CLIENTS, Load, sessions};
use crate::support::{
    Cluster, Credentials, Process, Replica, Signal, TIMEOUT, eventually, slots, timeouts,
};

pub(super) fn start_verify(cluster: &Cluster) -> Process {
    let urls: Vec<_> = cluster.iter().map(Replica::url).collect();
    let nodes = format!("--nodes={}", urls.join(","));
    let arguments = ["verify", &nodes, "--seconds=600", "--rate=300"];
    let verify = Process::spawn(cluster[0].cli_command(&arguments));
    eventually(TIMEOUT, "the clients of verify have started", || {
        let output = verify.stdout() + &verify.stderr();
        let has_started = output.contains("the clients are at work");
        has_started.ok_or(output)
    });
    verify
}

/// Stops `causet verify`, and asserts that it has skipped no check and found no fault.
pub(super) fn finish_verify(mut verify: Process) {
    assert_eq!(verify.exit_status(), None, "verify has seen every step");
    verify.signal(Signal::TERM);
    let report = verify.finish_within(6 * TIMEOUT).expect_code(0).stdout;
    print!("{report}");
    assert!(!report.contains("skipped"));
}

fn upgrade_downgrade_and_upgrade(on_disk: bool, secured: bool) {
    slots::HEAVY.take_slot();
    // The restarts must fail no request with the timeouts that operators have.
    timeouts::use_defaults();
    let earlier = earlier();
    let credentials = Credentials::new();
    let builders = (0..CLIENTS).map(|node| {
        let data = credentials.path(&format!("data-{node}"));
        let mut settings = vec![("shard-count", "2")];
        settings.extend(on_disk.then_some(("data-dir", data.as_str())));
        settings.extend(credentials.settings().into_iter().filter(|_| secured));
        Replica::builder().program(&earlier).settings(&settings)
    });
    let mut cluster = Cluster::spawn(builders.collect());
    cluster.await_connected();
    await_level(&cluster, 5);
    let mut load = Load::start(sessions(&cluster, &credentials));
    // A conditional write may conflict with its own first attempt at an owner that is stopping.
    load.set_conditional_writes(false);
    let verify = start_verify(&cluster);

    for (node, program) in forward_back_and_forward(CLIENTS) {
        replace_program(&mut cluster[node], &program);
        load.check(&format!("node {node} as {}", program.display()));
    }
    await_finished_upgrade(&cluster);

    finish_verify(verify);
    load.finish(&sessions(&cluster, &credentials));
    cluster.await_convergence(TIMEOUT);
    for node in cluster.iter() {
        let metrics = node.metrics();
        assert!(metrics.sum(&["causet_peer_messages_malformed_total"]) < 1.0);
    }
    assert!(cluster[0].metrics().sum(&["causet_link_forwards_total"]) > 0.0);
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn in_memory() {
    upgrade_downgrade_and_upgrade(false, false);
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn in_memory_and_secured() {
    upgrade_downgrade_and_upgrade(false, true);
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn on_disk() {
    upgrade_downgrade_and_upgrade(true, false);
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn on_disk_and_secured() {
    upgrade_downgrade_and_upgrade(true, true);
}

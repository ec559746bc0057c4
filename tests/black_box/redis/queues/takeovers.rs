//! Global keys in a cut, and take-overs through restarts of whole regions.

use super::blocking::{await_blocked, begin};
use super::roles::{ROLES, await_warning, expect_close, take_over};
use crate::redis::sites::two_sites_with;
use crate::support::files::{TempDir, path_in, temp_dir};
use crate::support::redis::{self, Client};
use crate::support::{Cluster, TIMEOUT, eventually, timeouts};

const WAITING: &str = "site east has been down, and hands out no job and no global lock";

/// Starts one node of east and one of west, both with the jobs `a`, `b` and `c` on their disks.
fn with_jobs(dir: &TempDir) -> Cluster {
    timeouts::detect_silence();
    let nodes = ["east", "west"]
        .map(|it| redis::site_node(it, ROLES).settings(&[("data-dir", &path_in(dir, it))]));
    let cluster = Cluster::spawn(nodes.into());
    cluster.await_connected();
    begin(&cluster[0], "RPUSH jobs a b c").expect_next("3");
    cluster.await_convergence(TIMEOUT);
    cluster
}

/// Stops east for good, and lets west run the first job.
fn lose_east(cluster: &mut Cluster) {
    cluster[0].stop();
    await_warning(&cluster[1], "run causet take-over east");
    take_over(&cluster[1], "east").expect_code(0);
    begin(&cluster[1], "BLPOP jobs 0").expect_next("[jobs a]");
}

/// Like `await_warning`, for a node that may first wait 10 s for its peers.
fn await_report(cluster: &Cluster, node: usize, text: &str) {
    eventually(3 * TIMEOUT, text, || {
        let output = cluster[node].cli(&["status"]);
        output.stdout.contains(text).ok_or(output)
    });
}

#[test]
fn in_a_cut_one_region_grants_a_global_lock_and_the_other_refuses() {
    let sites = two_sites_with(&[
        ("redis-global", "redis/0/global:"),
        ("redis-global-site", "east"),
    ]);
    let [mut east, mut west] = sites.clients(0);
    sites.cut();
    east.expect("SET global:lock a NX", "OK");
    west.expect("SET global:lock b NX", "-TRYAGAIN");
    await_warning(&sites.cluster[1], "cannot reach the global keys of east");
    west.expect_all(&[("SET global:note b", "OK"), ("GET global:lock", "nil")]);
    sites.heal();
    west.expect("SET global:lock b NX", "nil");
    east.expect("GET global:note", "b");
}

#[test]
fn a_region_that_boots_before_its_network_hands_out_no_job_of_a_take_over() {
    let dir = temp_dir();
    let mut cluster = with_jobs(&dir);
    lose_east(&mut cluster);
    cluster[1].freeze();
    cluster[0].restart();
    cluster[0].await_ready();
    await_report(&cluster, 0, WAITING);
    expect_close(&cluster[0], "LLEN jobs\nLPOP jobs", &["3"]);
    let mut worker = begin(&cluster[0], "BLPOP jobs 0");
    await_blocked(&cluster[0], 1);
    cluster[1].thaw();
    worker.expect_next("[jobs b]");
}

#[test]
fn an_operator_can_end_the_wait_for_a_lost_region() {
    let dir = temp_dir();
    let mut cluster = with_jobs(&dir);
    cluster[1].kill();
    cluster[0].stop();
    cluster[0].restart();
    cluster[0].await_ready();
    await_report(&cluster, 0, "run causet resume at a node of east");
    let mut worker = begin(&cluster[0], "BLPOP jobs 0");
    await_blocked(&cluster[0], 1);
    cluster[0].cli(&["resume"]).expect_code(2);
    for text in [
        "east no longer waits for west\n",
        "east waits for no other site\n",
    ] {
        let output = cluster[0].cli(&["resume", "--yes"]).expect_code(0);
        assert_eq!(output.stdout, text);
    }
    worker.expect_next("[jobs a]");
}

#[test]
fn a_take_over_outlasts_a_crash_of_all_nodes() {
    let dir = temp_dir();
    let mut cluster = with_jobs(&dir);
    lose_east(&mut cluster);
    cluster[1].kill();
    cluster[1].restart();
    cluster[1].await_ready();
    await_report(&cluster, 1, "site west has taken over the queues of east");
    begin(&cluster[1], "BLPOP jobs 0").expect_next("[jobs b]");
}

#[test]
fn the_status_stays_true_while_a_region_is_forgotten_drained_and_removed() {
    let dir = temp_dir();
    let mut cluster = with_jobs(&dir);
    cluster[0].stop();
    let east = cluster[0].name();
    eventually(TIMEOUT, "east is forgotten", || {
        let output = cluster[1].cli(&["forget", &east, "--yes"]);
        (output.code == Some(0)).ok_or(output)
    });
    await_warning(&cluster[1], "no site hands out their jobs");
    take_over(&cluster[1], "east").expect_code(0);
    begin(&cluster[1], "BLPOP jobs 0").expect_next("[jobs a]");
    await_warning(&cluster[1], "site west has taken over the queues of east");
    let text = cluster[1].cli(&["status"]).stdout;
    assert!(!text.contains("no site hands out"), "{text}");

    cluster[1].stop();
    cluster[1].restart_with(&[("redis-db", "3=queue:west")]);
    cluster[1].await_ready();
    redis::await_service(&cluster[1]);
    Client::of(&cluster[1]).select(2).expect("LLEN jobs", "2");
    let text = cluster[1].cli(&["status"]).stdout;
    assert!(!text.contains("east"), "{text}");
}

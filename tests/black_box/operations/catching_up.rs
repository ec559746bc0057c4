//! `GET /ready?caught-up`, the readiness check for rolling updates (contract §5).

use std::time::Duration;

use crate::support::directories::cluster_in;
use crate::support::files::{TempDir, temp_dir};
use crate::support::outages::{CAUGHT_UP, await_caught_up};
use crate::support::waiting::now;
use crate::support::{
    Cluster, Metadata, Replica, TIMEOUT, always, causet, eventually, http, run, timeouts, until,
};

/// How long a starting node waits for a silent member before it counts as caught up.
const PATIENCE: Duration = Duration::from_secs(10);
const CATCHING_UP: &str = "Replica is catching up";

fn start_with_directories(dir: &TempDir, count: usize) -> Cluster {
    let cluster = cluster_in(dir, count, &[]);
    cluster.iter().for_each(await_caught_up);
    cluster
}

#[test]
fn a_restarted_node_passes_only_with_the_writes_that_it_missed() {
    let dir = temp_dir();
    let mut cluster = start_with_directories(&dir, 2);
    cluster[1].stop();
    cluster[0].create("missed", "1");
    cluster[0].freeze();
    cluster[1].restart();
    cluster[1].await_ready();

    let node = &cluster[1];
    let fresh = Metadata::none();
    node.get("missed", &fresh).expect_status(404);
    for plain in ["/ready?", "/ready?verbose", "/ready?not-caught-up"] {
        node.fetch(plain).expect_status(200);
    }
    for check in [
        CAUGHT_UP,
        "/ready?caught-up=true",
        "/ready?verbose&caught-up",
    ] {
        node.fetch(check).expect_error(503, CATCHING_UP);
    }
    let detail = format!("it is waiting for {}", cluster[0].name());
    until(TIMEOUT, "the peer is named", || {
        node.fetch(CAUGHT_UP).json()["detail"] == detail
    });
    if node.url().starts_with("https") {
        let anonymous = node
            .endpoint()
            .without_token()
            .without_tls()
            .fetch(CAUGHT_UP);
        let anonymous = anonymous.expect_error(503, CATCHING_UP);
        assert_eq!(anonymous.member("detail"), None);
    }
    let port = node.client_address().port().to_string();
    let health = || run(causet(&["health", "--caught-up", "--port", &port]));
    // The command gives up after 2 s, so a pause of the node can fail one attempt.
    eventually(TIMEOUT, "the command gives the reason", || {
        let refused = health().expect_code(1);
        refused.stderr.contains(CATCHING_UP).ok_or(refused)
    });

    cluster[0].thaw();
    await_caught_up(node);
    node.get("missed", &fresh).expect_status(200);
    until(TIMEOUT, "the command succeeds", || health().code == Some(0));
}

#[test]
fn the_check_outlasts_a_partition_but_not_a_removal() {
    timeouts::detect_silence();
    let (cluster, proxy) = Cluster::with_proxy(2);
    cluster.iter().for_each(await_caught_up);
    proxy.partition();
    cluster[0].create("missed", "1");
    cluster.await_views(TIMEOUT, &[1], &[1]);
    cluster[1].fetch(CAUGHT_UP).expect_status(200);
    proxy.heal();
    always(now(), Duration::from_secs(1), || {
        cluster[1].fetch(CAUGHT_UP).expect_status(200);
    });
    cluster.await_views(TIMEOUT, &[0, 1], &[0, 1]);
    (cluster[0].change_view("DELETE", &cluster[1].name())).expect_status(200);
    http::await_status(cluster[1].endpoint(), CAUGHT_UP, 503);
    (cluster[1].fetch(CAUGHT_UP)).expect_error(503, "Replica was removed from the view");
}

#[test]
fn a_member_that_is_down_for_good_delays_the_check_but_does_not_block_it() {
    let dir = temp_dir();
    let mut cluster = start_with_directories(&dir, 3);
    cluster[2].kill();
    cluster[1].stop();
    cluster[0].create("missed", "1");
    let restarted = now();
    cluster[1].restart();
    await_caught_up(&cluster[1]);
    assert!(restarted.elapsed() >= PATIENCE, "{:?}", restarted.elapsed());
    (cluster[1].get("missed", &Metadata::none())).expect_status(200);
}

#[test]
fn a_single_node_and_a_node_in_no_shard_pass() {
    await_caught_up(&Replica::start());
    let cluster = Cluster::with_settings(2, &[("shard-count", "1")]);
    await_caught_up(&Replica::builder().view(cluster[0].name()).joining().start());
}

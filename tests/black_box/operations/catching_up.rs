//! `GET /ready?caught-up`, the readiness check for rolling updates (contract §5).

use std::time::Duration;

use crate::support::files::{path_in, temp_dir};
use crate::support::waiting::now;
use crate::support::{Cluster, Metadata, Replica, TIMEOUT, always, causet, http, run, until};

const CHECK: &str = "/ready?caught-up";
const CATCHING_UP: &str = "Replica is catching up";

#[track_caller]
fn await_caught_up(replica: &Replica) {
    http::await_status(replica.endpoint(), CHECK, 200);
}

fn start_with_directories(dir: &tempfile::TempDir, count: usize) -> Cluster {
    let builder = |index: usize| {
        Replica::builder().settings(&[("data-dir", &path_in(dir, &index.to_string()))])
    };
    let cluster = Cluster::spawn((0..count).map(builder).collect());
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

    let (node, fresh) = (&cluster[1], Metadata::none());
    node.get("missed", &fresh).expect_status(404);
    for plain in ["/ready?", "/ready?verbose", "/ready?not-caught-up"] {
        node.fetch(plain).expect_status(200);
    }
    for check in [CHECK, "/ready?caught-up=true", "/ready?verbose&caught-up"] {
        node.fetch(check).expect_error(503, CATCHING_UP);
    }
    let detail = format!("it is waiting for {}", cluster[0].name());
    until(TIMEOUT, "the peer is named", || {
        node.fetch(CHECK).json()["detail"] == detail
    });
    if node.url().starts_with("https") {
        let anonymous = node.endpoint().without_token().without_tls().fetch(CHECK);
        let anonymous = anonymous.expect_error(503, CATCHING_UP);
        assert_eq!(anonymous.member("detail"), None);
    }
    let port = node.client_address().port().to_string();
    let health = || run(causet(&["health", "--caught-up", "--port", &port]));
    let refused = health().expect_code(1);
    assert!(refused.stderr.contains(CATCHING_UP), "{refused:?}");

    cluster[0].thaw();
    await_caught_up(node);
    node.get("missed", &fresh).expect_status(200);
    health().expect_code(0);
}

#[test]
fn the_check_outlasts_a_partition_but_not_a_removal() {
    let (cluster, proxy) = Cluster::with_proxy(2);
    cluster.iter().for_each(await_caught_up);
    proxy.partition();
    cluster[0].create("missed", "1");
    cluster.await_views(TIMEOUT, &[1], &[1]);
    proxy.heal();
    always(now(), Duration::from_secs(1), || {
        cluster[1].fetch(CHECK).expect_status(200);
    });
    cluster.await_views(TIMEOUT, &[0, 1], &[0, 1]);
    (cluster[0].change_view("DELETE", &cluster[1].name())).expect_status(200);
    http::await_status(cluster[1].endpoint(), CHECK, 503);
    (cluster[1].fetch(CHECK)).expect_error(503, "Replica was removed from the view");
}

#[test]
fn a_member_that_is_down_for_good_delays_the_check_but_does_not_block_it() {
    let dir = temp_dir();
    let mut cluster = start_with_directories(&dir, 3);
    cluster[2].kill();
    cluster[1].stop();
    cluster[0].create("missed", "1");
    cluster[1].restart();
    until(2 * TIMEOUT, "the node has caught up", || {
        http::status(cluster[1].endpoint(), CHECK) == Some(200)
    });
    (cluster[1].get("missed", &Metadata::none())).expect_status(200);
}

#[test]
fn a_single_node_and_a_node_in_no_shard_pass() {
    await_caught_up(&Replica::start());
    let cluster = Cluster::with_settings(2, &[("shard-count", "1")]);
    await_caught_up(&Replica::builder().view(cluster[0].name()).start());
}

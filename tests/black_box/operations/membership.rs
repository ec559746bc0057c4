//! GET, PUT and DELETE on `/view` (contract §3).

use std::time::{Duration, Instant};

use serde_json::json;

use crate::support::listener::Listener;
use crate::support::waiting::now;
use crate::support::{Cluster, Replica, Request, TIMEOUT, causet, eventually, ports, run, until};

const BAD_ADDRESS: &str = "socket-address is missing or malformed";

const GRACE: Duration = Duration::from_secs(2);
const SHORT_GRACE: &[(&str, &str)] = &[("startup-grace-ms", "2000")];

#[test]
fn every_view_of_a_cluster_has_all_replicas_sorted_numerically() {
    let cluster = Cluster::start(3);
    for replica in cluster.iter() {
        let response = replica.fetch("/view").expect_status(200);
        assert_eq!(response.header("content-type"), Some("application/json"));
        assert_eq!(response.json(), json!({"view": cluster.names()}));
    }
}

#[test]
fn views_are_sorted_by_number_and_not_by_text() {
    let replica = Replica::start();
    // A port with four digits sorts before the test ports by number, but after them as text.
    let bind = |port| Listener::try_at(([127, 0, 0, 9], port)).ok();
    let listener = (9_000..10_000).find_map(bind).expect("a free port");
    let low_port = listener.address().to_string();
    let high_port = format!("127.0.0.9:{}", ports::take());
    let high_ip = format!("127.0.0.10:{}", ports::take());
    let added = [&high_ip, &high_port, &low_port];
    for address in added {
        replica
            .change_view("PUT", address)
            .expect_result(201, "added");
    }
    let sorted = [replica.name(), low_port, high_port, high_ip];
    assert_eq!(replica.view(), sorted);
}

#[test]
fn an_added_address_is_in_the_view_at_once_and_then_already_present() {
    let replica = Replica::start();
    let unused = ports::unused_address();
    replica
        .change_view("PUT", &unused)
        .expect_result(201, "added");
    assert!(replica.view().contains(&unused));
    replica
        .change_view("PUT", &unused)
        .expect_result(200, "already present");
}

/// Waits until `replica` is alone in its view, and asserts that this took at least [`GRACE`] from
/// `start`. The tests of the view actor check the exact time.
#[track_caller]
fn assert_alone_after_grace(replica: &Replica, start: Instant) {
    until(TIMEOUT, "the address is dropped", || {
        replica.view() == [replica.name()]
    });
    // A node counts whole milliseconds.
    let elapsed = start.elapsed() + Duration::from_millis(1);
    assert!(elapsed >= GRACE, "dropped after {elapsed:?}");
}

#[test]
fn an_address_that_never_responds_is_dropped_after_the_grace_period() {
    let replica = Replica::builder().settings(SHORT_GRACE).start();
    let start = now();
    replica
        .change_view("PUT", &ports::unused_address())
        .expect_result(201, "added");
    assert_alone_after_grace(&replica, start);
}

#[test]
fn a_peer_that_never_responds_stays_in_the_view_only_for_the_grace_period() {
    let builder = Replica::builder().view(ports::unused_address());
    let start = now();
    let replica = builder.settings(SHORT_GRACE).start();
    assert_alone_after_grace(&replica, start);
}

#[test]
fn the_default_grace_is_ten_seconds() {
    let help = run(causet(&["replica", "--help"])).stdout;
    let expected = "[env: CAUSET_STARTUP_GRACE_MS] [default: 10000 milliseconds]";
    assert!(help.contains(expected), "{help}");
}

#[test]
fn a_replicas_own_address_is_already_present() {
    let replica = Replica::start();
    let name = replica.name();
    replica
        .change_view("PUT", &name)
        .expect_result(200, "already present");
    assert_eq!(replica.view(), [name]);
}

#[test]
fn a_deleted_address_is_out_of_the_view() {
    let replica = Replica::start();
    let unused = ports::unused_address();
    replica.change_view("PUT", &unused).expect_status(201);
    replica
        .change_view("DELETE", &unused)
        .expect_result(200, "deleted");
    assert_eq!(replica.view(), [replica.name()]);
    replica
        .change_view("DELETE", &unused)
        .expect_error(404, "View has no such replica");
    replica
        .change_view("PUT", &unused)
        .expect_result(201, "added");
}

#[test]
fn an_address_that_is_not_in_the_view_cannot_be_deleted() {
    let replica = Replica::start();
    let unused = ports::unused_address();
    replica
        .change_view("DELETE", &unused)
        .expect_error(404, "View has no such replica");
}

/// Returns request bodies without a valid `socket-address`.
pub(crate) fn bodies_without_an_address() -> Vec<String> {
    let mut bodies: Vec<String> = [
        "",
        "{}",
        "null",
        "[]",
        "[\"127.0.0.9:9\"]",
        "not json",
        "\"127.0.0.9:9\"",
    ]
    .map(str::to_owned)
    .into();
    let members = ["null", "8090", "[]", "{}", "[\"127.0.0.9:9\"]"];
    bodies.extend(members.map(|m| format!("{{\"socket-address\":{m}}}")));
    let texts = [
        "",
        " ",
        "127.0.0.9",
        "127.0.0.9:",
        ":9",
        "127.0.0.9:0",
        "127.0.0.9:65536",
        "127.0.0.9:-1",
        "localhost",
        "0.0.0.0:9",
        "127.0.0.9:9,127.0.0.9:10",
        "http://127.0.0.9:9",
        "127.0.0.256:9",
        "127.0.0.9:9 x",
    ];
    bodies.extend(texts.map(|text| json!({"socket-address": text}).to_string()));
    bodies
}

#[test]
fn a_bad_or_missing_address_is_refused() {
    let replica = Replica::start();
    for body in bodies_without_an_address() {
        for method in ["PUT", "DELETE"] {
            let request = Request::new(method, "/view").body(body.clone());
            replica.request(&request).expect_error(400, BAD_ADDRESS);
        }
    }
    assert_eq!(replica.view(), [replica.name()]);
}

#[test]
fn a_put_and_a_delete_of_the_view_without_body_are_refused() {
    let replica = Replica::start();
    for method in ["PUT", "DELETE"] {
        replica
            .request(&Request::new(method, "/view"))
            .expect_error(400, BAD_ADDRESS);
    }
}

#[test]
fn a_live_replica_that_is_added_enters_every_view_and_shares_its_data() {
    let cluster = Cluster::start(2);
    let shared = cluster[0].create("shared", "1");
    let standalone = Replica::start();
    let brought = standalone.create("brought", "2");
    cluster[0]
        .change_view("PUT", &standalone.name())
        .expect_result(201, "added");
    for replica in cluster.iter().chain([&standalone]) {
        eventually(TIMEOUT, "the view has all three replicas", || {
            let view = replica.view();
            let all = cluster.names().iter().all(|name| view.contains(name));
            if all && view.contains(&standalone.name()) && view.len() == 3 {
                Ok(())
            } else {
                Err(view)
            }
        });
        eventually(TIMEOUT, "the replica has both keys", || {
            replica.get_waiting("shared", &shared).check_status(200)?;
            replica.get_waiting("brought", &brought).check_status(200)
        });
    }
}

#[test]
fn a_down_replica_that_is_added_stays_in_the_view_for_the_grace_period() {
    let mut cluster = Cluster::with_settings(2, SHORT_GRACE);
    let name = cluster[1].name();
    cluster[1].kill();
    cluster.await_views(TIMEOUT, &[0], &[0]);
    let start = now();
    cluster[0]
        .change_view("PUT", &name)
        .expect_result(201, "added");
    assert_alone_after_grace(&cluster[0], start);
    cluster[1].restart();
    cluster.await_ready();
}

#[test]
fn a_newcomer_drops_a_peer_that_the_others_know_to_be_down() {
    let mut cluster = Cluster::start(3);
    let down = cluster[2].name();
    cluster[2].kill();
    cluster.await_views(TIMEOUT, &[0, 1], &[0, 1]);
    // The grace period applies only if no member knows the peer to be down.
    let newcomer = Replica::builder().settings(&[("startup-grace-ms", "86400000")]);
    let newcomer = newcomer.view(cluster.names().join(",")).start();
    until(TIMEOUT, "the view has only the running replicas", || {
        let view = newcomer.view();
        view.len() == 3 && !view.contains(&down)
    });
}

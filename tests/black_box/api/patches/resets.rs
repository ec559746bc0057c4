//! Resets, removals and forced deletes that must hold without losing later writes.

use serde_json::json;

use super::{INCREMENT, assert_value, patch, value};
use crate::api::batches::column;
use crate::support::proxy::Proxy;
use crate::support::requests::{self, batch_write, forced_delete};
use crate::support::shards::sharded;
use crate::support::timeouts::{QUICK_RECOVERY, detect_silence};
use crate::support::{Cluster, Metadata, Replica, Request, TIMEOUT, slots, until};

/// Starts two connected replicas that notice a partition.
pub(super) fn pair() -> (Cluster, Proxy) {
    detect_silence();
    let (cluster, proxy) = Cluster::with_proxy_and_settings(2, QUICK_RECOVERY);
    cluster.await_watermarks();
    (cluster, proxy)
}

pub(super) fn cut(cluster: &Cluster, proxy: &Proxy) {
    cluster.await_convergence(TIMEOUT);
    proxy.partition();
    cluster.await_separation();
}

pub(super) fn heal(cluster: &Cluster, proxy: &Proxy) {
    proxy.heal();
    cluster.await_convergence(TIMEOUT);
}

/// Adds or removes the members with these numbers, 10,000 at a time.
fn change_members(replica: &Replica, verb: &str, numbers: std::ops::Range<usize>) {
    let members: Vec<String> = numbers.map(member).collect();
    for chunk in members.chunks(10_000) {
        let response = patch(replica, "s", &format!(r#""{verb}":{}"#, json!(chunk)));
        assert!(response.status < 300, "{response:?}");
    }
}

fn member(number: usize) -> String {
    format!("{number:040}")
}

#[test]
fn a_repeated_reset_with_one_id_keeps_its_first_amount() {
    let replica = Replica::start();
    for (members, counter) in [
        (r#""increment":1000"#, 1_000),
        (r#""increment":-1000,"id":"reset-1""#, 0),
        (r#""increment":3"#, 3),
        (r#""increment":-3,"id":"reset-1""#, 3),
    ] {
        assert_eq!(patch(&replica, "views", members).json()["value"], counter);
    }
}

#[test]
fn a_delete_in_a_cut_spares_the_increments_after_a_short_window() {
    let (cluster, proxy) = pair();
    patch(&cluster[1], "n", INCREMENT).expect_status(201);
    cut(&cluster, &proxy);
    let deleted = cluster[0].delete("n", &Metadata::none()).expect_status(200);
    // The writer's clock tells when the window of its first total has ended.
    until(TIMEOUT, "the window has ended", || {
        let written = cluster[1].put("clock", "0", &Metadata::none());
        written.metadata().timestamp() > deleted.metadata().timestamp() + 1_100 * 1_024
    });
    for _ in 0..100 {
        patch(&cluster[1], "n", INCREMENT).expect_status(200);
    }
    heal(&cluster, &proxy);
    assert_value(&cluster[0], "n", "100");
}

#[test]
fn removals_free_room_in_a_set_that_a_put_has_written() {
    let replica = Replica::start();
    let members: Vec<String> = (0..60_000).map(member).collect();
    replica.create("s", &json!(members).to_string());
    change_members(&replica, "remove", 0..60_000);
    assert_value(&replica, "s", "[]");
    patch(&replica, "s", r#""add":["a"]"#).expect_status(200);
}

#[test]
fn a_forced_delete_wins_over_a_put_that_has_not_reached_its_replica() {
    let (cluster, proxy) = pair();
    cut(&cluster, &proxy);
    let none = Metadata::none();
    let [_, _, _, unseen] =
        ["plain", "forced", "batched", "waived"].map(|it| cluster[0].create(it, "1"));
    cluster[1].delete("plain", &none).expect_status(404);
    let forced = cluster[1].request(&forced_delete("forced", &none));
    forced.expect_result(200, "absent");
    let batch = json!([{"key": "batched", "delete": true, "force": true}]);
    let batch = cluster[1].request(&batch_write(&batch, &none)).json();
    assert_eq!(batch["results"][0]["status"], 200);
    assert_eq!(batch["results"][0]["result"], "absent");
    let waiving = forced_delete("waived", &unseen).header("Prefer", "available");
    let waived = cluster[1].request(&waiving).expect_result(200, "absent");
    assert!(waived.member("missing").is_some());
    heal(&cluster, &proxy);
    for replica in cluster.iter() {
        let values = ["plain", "forced", "batched", "waived"].map(|key| value(replica, key));
        assert_eq!(values, [Some("1".to_owned()), None, None, None]);
    }
}

#[test]
fn a_forced_delete_tells_whether_the_key_existed_at_any_node_of_any_shard() {
    let cluster = sharded(4, 2);
    cluster.await_links(TIMEOUT);
    for key in ["a", "b", "c", "d"] {
        let mut metadata = cluster[0].create(key, "1");
        for result in ["deleted", "absent"] {
            let response = cluster[1].request(&forced_delete(key, &metadata).waiting());
            metadata = response.expect_result(200, result).metadata();
        }
        let writes = json!([{"key": key, "value": 2}, {"key": key, "delete": true, "force": true}]);
        let batch = cluster[2].request(&batch_write(&writes, &metadata).waiting());
        assert_eq!(column(&batch, "status"), json!([201, 200]));
    }
}

#[test]
fn a_full_store_takes_a_forced_delete_until_its_tombstones_exceed_their_budget() {
    let limits = [
        ("store-max-bytes", "1000000"),
        ("body-max-bytes", "200000"),
        ("tombstones-max", "100"),
    ];
    let mut cluster = Cluster::with_settings(2, &limits);
    cluster[1].kill();
    let replica = &cluster[0];
    let none = Metadata::none();
    let mut keys = (0..).map(|number: u32| number.to_string());
    let large = requests::string_of_size(100_000);
    keys.find(|key| replica.put(key, &large, &none).status == 507);
    let status_of = |key: String| replica.request(&forced_delete(&key, &none)).status;
    let taken = keys
        .map(status_of)
        .take(10_000)
        .take_while(|status| *status == 200)
        .count();
    assert!((100..10_000).contains(&taken), "{taken}");
    let existing = replica.request(&forced_delete("0", &none));
    existing.expect_result(200, "deleted");
}

#[test]
fn a_force_that_is_no_boolean_or_has_no_delete_is_refused() {
    let replica = Replica::start();
    let metadata = replica.create("k", "1");
    let request = Request::new("DELETE", "/kvs/k").body(r#"{"force":"yes"}"#);
    replica
        .request(&request)
        .expect_error(400, "force is malformed");
    let put = json!([{"key": "k", "value": 2, "force": true}]);
    replica
        .request(&batch_write(&put, &metadata))
        .expect_status(400);
    assert_value(&replica, "k", "1");
}

#[test]
fn an_initial_value_counts_once_and_yields_to_a_concurrent_put() {
    let create = |replica, key| {
        let members = r#""increment":40,"id":"$initial","if-unchanged":null"#;
        assert_eq!(patch(replica, key, members).json()["value"], 40);
        patch(replica, key, r#""increment":1,"if-exists":true"#).expect_status(200);
    };
    let (cluster, proxy) = pair();
    cut(&cluster, &proxy);
    cluster[0].create("put", "10");
    create(&cluster[0], "twice");
    create(&cluster[1], "twice");
    create(&cluster[1], "put");
    heal(&cluster, &proxy);
    for replica in cluster.iter() {
        assert_value(replica, "twice", "42");
        assert_value(replica, "put", "11");
    }
    assert_eq!(patch(&cluster[1], "put", INCREMENT).json()["value"], 12);
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn members_pass_through_a_set_while_a_node_is_down_and_the_node_catches_up() {
        slots::HEAVY.take_slot();
        let (cluster, proxy) = pair();
        patch(&cluster[0], "s", r#""add":["kept"]"#).expect_status(201);
        cut(&cluster, &proxy);
        for first in (0..72_000).step_by(9_000) {
            change_members(&cluster[0], "add", first..first + 9_000);
            change_members(&cluster[0], "remove", first..first + 9_000);
        }
        patch(&cluster[0], "s", r#""add":["last"]"#).expect_status(200);
        proxy.heal();
        cluster.await_convergence(8 * TIMEOUT);
        assert_value(&cluster[1], "s", r#"["kept","last"]"#);
    }
}

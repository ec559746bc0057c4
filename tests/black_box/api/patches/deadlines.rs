//! `expire` and `if-exists`, and keys that expire as a whole.

use serde_json::json;

use super::resets::{cut, heal, pair};
use super::{assert_value, patch, value};
use crate::api::batches::column;
use crate::support::events::{Watcher, changes};
use crate::support::process::run_with_input;
use crate::support::requests::{self, batch_get, batch_write};
use crate::support::shards::sharded;
use crate::support::{Metadata, Replica, Response, TIMEOUT, until};

const HOUR: f64 = 3_600.0;

fn put_for(replica: &Replica, key: &str, json: &str, seconds: f64) -> Metadata {
    let response = replica.put(
        key,
        &format!(r#"{json},"ttl":{seconds}"#),
        &Metadata::none(),
    );
    assert!(response.status < 300, "{response:?}");
    response.metadata()
}

fn ttl(response: &Response) -> Option<f64> {
    response.json()["ttl"].as_f64()
}

/// True if `left` is what remains of `seconds` within a test.
fn is_about(left: Option<f64>, seconds: f64) -> bool {
    left.is_some_and(|left| left <= seconds && left > seconds / 2.0)
}

fn await_absent(replica: &Replica, key: &str) {
    until(TIMEOUT, "the key has expired", || {
        value(replica, key).is_none()
    });
}

#[test]
fn a_patch_reports_the_time_that_its_key_has_left_at_any_node() {
    let cluster = sharded(4, 2);
    cluster.await_links(TIMEOUT);
    let metadata = put_for(&cluster[0], "o", "{}", 600.0);
    let fields = r#""fields":{"a":1},"ttl":3600"#;
    let batch = json!([{"key": "o", "fields": {"b": 2}, "ttl": 3600}]);
    for replica in cluster.iter() {
        let single = replica.request(&requests::patch("o", fields, &metadata).waiting());
        assert!(is_about(ttl(&single), 600.0), "{single:?}");
        assert_eq!(single.member("value"), None);
        let batched = replica.request(&batch_write(&batch, &metadata).waiting());
        assert!(
            is_about(column(&batched, "ttl")[0].as_f64(), 600.0),
            "{batched:?}"
        );
    }
}

#[test]
fn a_touch_sets_and_removes_the_deadline_of_any_value_and_keeps_its_version() {
    let replica = Replica::start();
    for (key, json) in [
        ("text", r#""a""#),
        ("object", r#"{"b": 1,  "a": 2.50}"#),
        ("null", "null"),
    ] {
        let read = put_for(&replica, key, json, 600.0);
        let touched = patch(&replica, key, r#""expire":3600"#).expect_result(200, "updated");
        assert!(is_about(ttl(&touched), HOUR), "{touched:?}");
        let found = replica.get(key, &touched.metadata());
        assert!(is_about(ttl(&found), HOUR) && found.member("value").unwrap() == json);

        let conditional = format!(r#""expire":null,"if-unchanged":{}"#, read.text());
        assert_eq!(
            ttl(&patch(&replica, key, &conditional).expect_status(200)),
            None
        );
        assert_eq!(ttl(&replica.get(key, &read)), None);
        patch(&replica, key, r#""expire":0.05"#).expect_status(200);
        await_absent(&replica, key);
    }
}

#[test]
fn only_a_change_without_if_exists_creates_a_key() {
    let replica = Replica::start();
    for members in [
        r#""expire":60"#,
        r#""expire":null"#,
        r#""add":["a"],"if-exists":true"#,
    ] {
        patch(&replica, "k", members).expect_error(404, "Key does not exist");
    }
    let created = patch(
        &replica,
        "k",
        r#""increment":1,"expire":600,"if-exists":false"#,
    );
    assert!(is_about(ttl(&created.expect_status(201)), 600.0));
    let updated = patch(
        &replica,
        "k",
        r#""increment":1,"expire":3600,"if-exists":true"#,
    );
    assert!(is_about(ttl(&updated), HOUR) && updated.json()["value"] == 2);
}

#[test]
fn a_malformed_expire_or_if_exists_is_named_and_changes_nothing() {
    let replica = Replica::start();
    replica.create("k", "1");
    for (members, word) in [
        (r#""expire":0"#, "expire"),
        (r#""expire":-1"#, "null removes"),
        (r#""expire":"60""#, "expire"),
        (r#""expire":60,"ttl":60"#, "ttl"),
        (r#""increment":1,"if-exists":"yes""#, "if-exists"),
        (r#""if-exists":true"#, "if-exists"),
        (r#""expires":60"#, "expire"),
    ] {
        let refusal = patch(&replica, "k", members).expect_error(400, "Patch is malformed");
        assert!(
            refusal.json()["detail"].as_str().unwrap().contains(word),
            "{refusal:?}"
        );
    }
    let put = json!([{"key": "k", "value": 2, "expire": 60}]);
    replica
        .request(&batch_write(&put, &Metadata::none()))
        .expect_status(400);
    assert_value(&replica, "k", "1");
}

#[test]
fn batches_snapshots_lists_and_exports_show_the_deadline_of_a_touch() {
    let cluster = sharded(4, 2);
    let keys = ["a", "b", "c", "d"];
    let puts = keys.map(|key| json!({"key": key, "value": {"x": 1}, "ttl": 60}));
    let written = cluster[0].request(&batch_write(&json!(puts), &Metadata::none()));
    let writes = json!([
        {"key": "a", "expire": 3600},
        {"key": "absent", "expire": 3600},
        {"key": "b", "fields": {"y": 2}, "expire": null, "if-exists": true},
        {"key": "c", "expire": 0.001},
        {"key": "d", "expire": 3600},
    ]);
    let touched = cluster[1].request(&batch_write(&writes, &written.metadata()).waiting());
    assert_eq!(column(&touched, "status"), json!([200, 404, 200, 200, 200]));
    cluster.await_convergence(TIMEOUT);
    await_absent(&cluster[2], "c");

    let read = cluster[2].request(&batch_get(&keys, &touched.metadata()).waiting());
    assert_eq!(
        column(&read, "value"),
        json!([{"x": 1}, {"x": 1, "y": 2}, null, {"x": 1}])
    );
    let ttls = column(&read, "ttl");
    assert!(
        is_about(ttls[0].as_f64(), HOUR) && ttls[1].is_null(),
        "{ttls}"
    );
    assert_eq!(
        cluster[3].fetch("/kvs").json()["keys"],
        json!(["a", "b", "d"])
    );

    let export = cluster[0].cli(&["export"]).expect_code(0).stdout;
    let copy = Replica::start();
    run_with_input(copy.cli_command(&["import"]), &export).expect_code(0);
    let imported = ["a", "b"].map(|key| ttl(&copy.get(key, &Metadata::none())));
    assert!(
        imported[0] > Some(HOUR / 2.0) && imported[1].is_none(),
        "{imported:?}"
    );
}

#[test]
fn an_object_expires_whole_when_a_put_changes_its_ttl_under_a_patch() {
    let (cluster, proxy) = pair();
    let first = put_for(&cluster[0], "made-permanent", r#"{"a":1}"#, 100.0);
    cluster[0].create("made-brief", r#"{"a":1}"#);
    cut(&cluster, &proxy);
    cluster[0]
        .put("made-permanent", r#"{"a":2}"#, &first)
        .expect_status(200);
    let last = put_for(&cluster[0], "made-brief", r#"{"a":2}"#, 100.0);
    for key in ["made-permanent", "made-brief"] {
        patch(&cluster[1], key, r#""fields":{"b":3}"#).expect_status(200);
    }
    heal(&cluster, &proxy);
    // A replica judges expiry by a stamp that is ahead, up to twice the drift of 60 s.
    let later = Metadata::with_timestamp(last.timestamp() + 101_000 * 1_024);
    for replica in cluster.iter() {
        assert_value(replica, "made-brief", r#"{"a":2,"b":3}"#);
        let values =
            ["made-permanent", "made-brief"].map(|key| replica.get(key, &later).member("value"));
        assert_eq!(values, [Some(r#"{"a":2,"b":3}"#.to_owned()), None]);
    }
}

#[test]
fn a_watch_is_silent_about_a_touch_and_reports_a_key_that_has_expired_and_returned() {
    let (cluster, proxy) = pair();
    cluster[0].create("k", "1");
    cluster.await_convergence(TIMEOUT);
    let mut watcher = Watcher::synced(&cluster[0].endpoint(), "values=true");
    for replica in cluster.iter() {
        patch(replica, "k", r#""expire":3600"#).expect_status(200);
    }
    cluster.await_convergence(TIMEOUT);
    cluster[0].create("marker", "2");
    let events = watcher.until("the marker", |it| it.key() == Some("marker"));
    assert_eq!(changes(&events).len(), 1, "{events:?}");

    cut(&cluster, &proxy);
    patch(&cluster[0], "k", r#""expire":0.05"#).expect_status(200);
    patch(&cluster[1], "k", r#""expire":3600"#).expect_status(200);
    watcher.until_copy_is(&[("marker".to_owned(), json!(2))].into());
    proxy.heal();
    watcher.until_copy_is(&[("k".to_owned(), json!(1)), ("marker".to_owned(), json!(2))].into());
}

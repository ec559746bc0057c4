//! The effect of each kind of patch at one replica.

use serde_json::json;

use super::{INCREMENT, assert_value, patch, value};
use crate::api::batches::column;
use crate::api::conditional_writes::write_if_unchanged;
use crate::support::requests::{self, batch_write, unordered_batch_write};
use crate::support::{Metadata, Replica, Request, TIMEOUT, until};

#[test]
fn increments_add_up_and_return_the_counter() {
    let replica = Replica::start();
    for (amount, status, result, sum) in [
        (5, 201, "created", 5),
        (-7, 200, "updated", -2),
        (0, 200, "updated", -2),
        (2, 200, "updated", 0),
    ] {
        let response = patch(&replica, "n", &format!(r#""increment":{amount}"#));
        let response = response.expect_result(status, result);
        assert_eq!(response.json()["value"], sum);
        assert_eq!(response.member("ttl"), None);
        assert_value(&replica, "n", &sum.to_string());
    }
    // The increments of one writer share a cell.
    replica.await_gauge("causet_cells", 1);
    replica.await_gauge("causet_keys", 1);
}

#[test]
fn increments_with_the_same_id_count_once_for_each_key() {
    let replica = Replica::start();
    let longest = "é".repeat(128);
    for (key, id, sum) in [
        ("n", "a", 3),
        ("n", "a", 3),
        ("n", &longest, 6),
        ("n", "a", 6),
        ("m", "a", 3),
    ] {
        let response = patch(&replica, key, &format!(r#""increment":3,"id":"{id}""#));
        assert_eq!(response.json()["value"], sum, "{key} {id}");
    }
    replica.await_gauge("causet_cells", 3);
}

#[test]
fn fields_keep_their_text_and_the_key_ends_with_its_last_field() {
    let replica = Replica::start();
    let texts = ["1.50", "1e400", r#""\u00e9\n""#, r#"{"z":null,"a":[1, 2]}"#];
    for (number, text) in texts.iter().enumerate() {
        let response = patch(
            &replica,
            "o",
            &format!(r#""fields":{{"f{number}":{text}}}"#),
        );
        let response = response.expect_status(if number == 0 { 201 } else { 200 });
        assert_eq!(response.member("value"), None);
    }
    let object = value(&replica, "o").unwrap();
    for (number, text) in texts.iter().enumerate() {
        assert!(
            object.contains(&format!(r#""f{number}":{text}"#)),
            "{object}"
        );
    }
    let change = r#""fields":{"f0":null,"f1":null,"f2":null,"f3":2,"never":null}"#;
    patch(&replica, "o", change).expect_result(200, "updated");
    assert_value(&replica, "o", r#"{"f3":2}"#);
    patch(&replica, "o", r#""fields":{"f3":null}"#).expect_status(200);
    assert_eq!(value(&replica, "o"), None);
    patch(&replica, "o", INCREMENT).expect_status(201);
}

#[test]
fn a_set_reads_sorted_and_distinct_and_ends_with_its_last_member() {
    let replica = Replica::start();
    patch(&replica, "s", r#""remove":["a"]"#).expect_result(200, "updated");
    assert_eq!(value(&replica, "s"), None);
    let created = patch(&replica, "s", r#""add":["é","b","","\"","b"]"#);
    assert_eq!(created.expect_status(201).member("value"), None);
    patch(&replica, "s", r#""add":["a","\u0062"],"remove":["","x"]"#).expect_status(200);
    assert_value(&replica, "s", r#"["\"","a","b","é"]"#);
    patch(&replica, "s", r#""remove":["\"","a","b","é"]"#).expect_status(200);
    assert_eq!(value(&replica, "s"), None);
    patch(&replica, "s", r#""add":["a"]"#).expect_status(201);
    assert_value(&replica, "s", r#"["a"]"#);
}

#[test]
fn empty_patches_and_null_members_change_nothing() {
    let replica = Replica::start();
    replica.create("o", r#"{"a":1}"#);
    replica.create("s", r#"["a"]"#);
    for (key, members) in [
        ("o", r#""fields":{}"#),
        ("o", r#""fields":{},"increment":null,"id":null,"ttl":null"#),
        ("s", r#""add":[]"#),
        ("s", r#""add":null,"remove":[]"#),
    ] {
        for key in [key, "absent"] {
            patch(&replica, key, members).expect_result(200, "updated");
        }
    }
    assert_value(&replica, "o", r#"{"a":1}"#);
    assert_value(&replica, "s", r#"["a"]"#);
    assert_eq!(value(&replica, "absent"), None);
    replica.await_gauge("causet_cells", 0);
}

#[test]
fn values_from_a_put_can_be_patched_and_a_put_or_delete_erases_patches() {
    let replica = Replica::start();
    let none = Metadata::none();
    let fields = r#""fields":{"b":null,"c":3}"#;
    for (initial, members, merged) in [
        ("40", r#""increment":2,"id":"a""#, "42"),
        (r#"{"a":1.50,"b":2}"#, fields, r#"{"a":1.50,"c":3}"#),
        (r#"{"b":2}"#, r#""fields":{"b":null}"#, "{}"),
        (r#"["c","a","c"]"#, r#""add":["b"]"#, r#"["a","b","c"]"#),
        (r#"["a"]"#, r#""remove":["a"]"#, "[]"),
    ] {
        for status in [201, 200] {
            replica.put("k", initial, &none).expect_status(status);
            assert_value(&replica, "k", initial);
            patch(&replica, "k", members).expect_result(200, "updated");
            assert_value(&replica, "k", merged);
        }
        replica.delete("k", &none).expect_result(200, "deleted");
        assert_eq!(value(&replica, "k"), None);
    }
    replica.await_gauge("causet_cells", 0);
}

#[test]
fn a_ttl_applies_only_if_the_patch_creates_the_key() {
    let replica = Replica::start();
    let ttl = |key| replica.get(key, &Metadata::none()).json()["ttl"].as_f64();
    for members in [
        r#""increment":1,"ttl":600"#,
        r#""increment":1,"ttl":9000"#,
        INCREMENT,
    ] {
        let returned = patch(&replica, "n", members).json()["ttl"].as_f64();
        for left in [returned, ttl("n")] {
            assert!(
                left.is_some_and(|it| (500.0..=600.0).contains(&it)),
                "{left:?}"
            );
        }
    }
    patch(&replica, "lasting", INCREMENT).expect_status(201);
    patch(&replica, "lasting", r#""increment":1,"ttl":600"#).expect_status(200);
    assert_eq!(ttl("lasting"), None);

    patch(&replica, "brief", r#""add":["a"],"ttl":0.1"#).expect_status(201);
    until(TIMEOUT, "the set expires", || {
        value(&replica, "brief").is_none()
    });
    patch(&replica, "brief", r#""add":["b"]"#).expect_status(201);
    assert_value(&replica, "brief", r#"["b"]"#);
    assert_eq!(ttl("brief"), None);
}

#[test]
fn the_metadata_of_a_patch_is_a_condition_for_the_whole_key() {
    let replica = Replica::start();
    let increment_if = |read: &Metadata| {
        let members = format!(r#"{INCREMENT},"if-unchanged":{}"#, read.text());
        patch(&replica, "n", &members)
    };
    let first = increment_if(&Metadata::none())
        .expect_status(201)
        .metadata();
    let second = increment_if(&first).expect_status(200).metadata();
    let conflicts = [Metadata::none(), first].map(|stale| {
        let conflict = increment_if(&stale).expect_error(409, "Key has changed");
        assert_eq!(conflict.json()["value"], 2);
        conflict.metadata()
    });
    increment_if(&conflicts[0]).expect_status(200);
    write_if_unchanged(&replica, "n", Some(0), &second).expect_status(409);
    let read = replica.get("n", &Metadata::none()).metadata();
    let patched = increment_if(&read).expect_status(200).metadata();
    write_if_unchanged(&replica, "n", Some(0), &patched).expect_status(200);

    let create = requests::patch("m", INCREMENT, &Metadata::none()).header("If-None-Match", "*");
    replica.request(&create).expect_status(201);
    replica.request(&create).expect_status(412);
    assert_value(&replica, "m", "1");
}

#[test]
fn a_patch_takes_its_dependencies_from_the_body_or_the_header() {
    let replica = Replica::start();
    let missing = Metadata::unsatisfiable();
    let in_header = Request::new("PATCH", "/kvs/n").json(&json!({"increment": 1}));
    let in_header = in_header.header("Causal-Metadata", missing.text());
    for request in [requests::patch("n", INCREMENT, &missing), in_header.clone()] {
        let refused = replica.request(&request).expect_status(503);
        assert_eq!(refused.member("detail"), None);
    }
    let served = replica.request(&in_header.header("Prefer", "available"));
    let served = served.expect_status(201);
    assert_eq!(served.json()["value"], 1);
    assert!(served.header("causal-metadata").is_some(), "{served:?}");
}

#[test]
fn a_batch_takes_patches_and_an_ordered_one_ends_at_a_rejection() {
    let replica = Replica::start();
    let none = Metadata::none();
    let writes = json!([
        {"key": "n", "increment": 2, "id": "a", "ttl": 600},
        {"key": "n", "increment": 2, "id": "a"},
        {"key": "o", "fields": {"a": 1}, "if-unchanged": null},
        {"key": "s", "add": ["a", "b"], "remove": ["c"]},
        {"key": "s", "increment": 1},
        {"key": "n", "increment": 1},
    ]);
    let ordered = replica.request(&batch_write(&writes, &none));
    assert_eq!(column(&ordered, "status"), json!([201, 200, 201, 201, 409]));
    assert_eq!(column(&ordered, "value"), json!([2, 2, null, null, null]));
    assert_eq!(ordered.json()["complete"], false);
    let rejection = ordered.json()["results"][4].take();
    assert_eq!(rejection["error"], "Key has another type");
    assert!(rejection["detail"].is_string() && rejection["version"].is_null());

    let version = column(&ordered, "version")[3].take();
    let writes = json!([
        {"key": "n", "increment": i64::MAX},
        {"key": "n", "increment": 1},
        {"key": "s", "remove": ["a"], "if-unchanged": version},
        {"key": "s", "remove": ["b"], "if-unchanged": version},
    ]);
    let unordered = replica.request(&unordered_batch_write(&writes, &none));
    assert_eq!(column(&unordered, "status"), json!([409, 200, 200, 409]));
    assert_eq!(column(&unordered, "error")[0], "Counter would overflow");

    let malformed = json!([{"key": "n", "increment": 1}, {"key": "n", "increment": 1, "value": 1}]);
    let response = replica.request(&batch_write(&malformed, &none));
    assert!(response.expect_status(400).text().contains("writes[1]"));
    for (key, expected) in [("n", "3"), ("o", r#"{"a":1}"#), ("s", r#"["b"]"#)] {
        assert_value(&replica, key, expected);
    }
    assert!(replica.get("n", &none).json()["ttl"].is_number());
}

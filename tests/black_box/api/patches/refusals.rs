//! Patches that a replica refuses. None of them changes anything.

use serde_json::json;

use super::{INCREMENT, assert_value, patch, value};
use crate::api::batches::column;
use crate::support::requests::batch_write;
use crate::support::{Metadata, Replica, Request, Response, slots};

/// Asserts a refusal that explains itself and observes the key.
#[track_caller]
fn expect_rejection(response: Response, status: u16, error: &str) {
    let body = response.expect_error(status, error).json();
    assert!(body["detail"].is_string(), "{body}");
    assert!(!body["causal-metadata"].is_null(), "{body}");
}

/// Returns the members of a patch that adds `count` strings.
fn additions(count: usize) -> String {
    let members: Vec<String> = (0..count).map(|number| number.to_string()).collect();
    format!(r#""add":{}"#, json!(members))
}

#[test]
fn a_malformed_patch_gets_400() {
    let replica = &Replica::start();
    let long_id = format!(r#""increment":1,"id":"{}x""#, "é".repeat(128));
    for members in [
        r#""ttl":1"#,
        r#""value":1"#,
        r#""increment":null"#,
        r#""increment":1,"incremnet":1"#,
        r#""increment":1.5"#,
        r#""increment":"1""#,
        r#""increment":9223372036854775808"#,
        r#""increment":-9223372036854775809"#,
        r#""increment":1,"id":"""#,
        r#""increment":1,"id":7"#,
        &long_id,
        r#""increment":1,"fields":{}"#,
        r#""increment":1,"add":[]"#,
        r#""fields":{},"remove":[]"#,
        r#""fields":[]"#,
        r#""fields":{"a":1,"\u0061":2}"#,
        r#""fields":{"a":1},"id":"a""#,
        r#""add":"a""#,
        r#""add":[1]"#,
        r#""remove":[null]"#,
        r#""add":["a"],"remove":["a"]"#,
        &additions(10_001),
    ] {
        let response = patch(replica, "k", members);
        assert_eq!(response.status, 400, "{members:.80}: {response:?}");
        let body = response.expect_error(400, "Patch is malformed").json();
        assert!(body["detail"].is_string(), "{members:.80}");
    }
    assert_eq!(value(replica, "k"), None);
    patch(replica, "k", &additions(10_000)).expect_status(201);
}

#[test]
fn the_parts_that_a_patch_shares_with_a_put_have_its_errors() {
    let replica = Replica::start();
    let long_key = "k".repeat(51);
    for (key, rest) in [
        ("k", r#""ttl":0"#),
        ("k", r#""if-unchanged":7"#),
        ("k", r#""causal-metadata":7"#),
        (&long_key, r#""ttl":1"#),
    ] {
        let [put, patch] = [("PUT", "value"), ("PATCH", "increment")].map(|(method, member)| {
            let request = Request::new(method, &format!("/kvs/{key}"));
            let response = replica.request(&request.body(format!(r#"{{"{member}":1,{rest}}}"#)));
            response.expect_status(400).member("error")
        });
        assert_eq!(patch, put, "{rest}");
    }
    for body in ["[1]", "1", r#"{"increment":1"#] {
        let response = replica.request(&Request::new("PATCH", "/kvs/k").body(body));
        response.expect_error(400, "Request body is not a JSON object");
    }
    assert_eq!(value(&replica, "k"), None);
}

#[test]
fn a_patch_of_another_type_gets_409() {
    let replica = Replica::start();
    let kinds = [INCREMENT, r#""fields":{"a":1}"#, r#""add":["a"]"#];
    let refuse = |key: &str, members: &str| {
        let before = value(&replica, key);
        expect_rejection(patch(&replica, key, members), 409, "Key has another type");
        assert_eq!(value(&replica, key), before);
    };
    for (number, own) in kinds.into_iter().enumerate() {
        let key = format!("patched{number}");
        patch(&replica, &key, own).expect_status(201);
        for other in kinds.into_iter().filter(|other| *other != own) {
            refuse(&key, other);
        }
    }
    for (number, text) in [r#""1""#, "1.5", "true", "null", "[1]"].iter().enumerate() {
        let key = format!("plain{number}");
        replica.create(&key, text);
        for members in kinds {
            refuse(&key, members);
        }
    }
}

#[test]
fn an_increment_beyond_64_bits_gets_409() {
    let replica = Replica::start();
    for (key, limit, step) in [("high", i64::MAX, 1), ("low", i64::MIN, -1)] {
        let increment = |amount: i64| patch(&replica, key, &format!(r#""increment":{amount}"#));
        increment(limit).expect_status(201);
        expect_rejection(increment(step), 409, "Counter would overflow");
        assert_value(&replica, key, &limit.to_string());
        assert_eq!(increment(-step).json()["value"], limit - step);
    }
}

#[test]
fn a_key_takes_no_more_than_8_mib_but_can_still_shrink() {
    slots::HEAVY.take_slot();
    let replica = Replica::start();
    let set_field = |name: &str| {
        let members = format!(r#""fields":{{"{name}":"{}"}}"#, "x".repeat(3 << 20));
        patch(&replica, "o", &members)
    };
    set_field("a").expect_status(201);
    set_field("b").expect_status(200);
    expect_rejection(set_field("c"), 507, "Key is full");
    let writes = json!([{"key": "o", "fields": {"c": "x".repeat(3 << 20)}}]);
    let batch = replica.request(&batch_write(&writes, &Metadata::none()));
    assert_eq!(column(&batch, "status"), json!([507]));
    assert_eq!(column(&batch, "error"), json!(["Key is full"]));
    replica.await_gauge("causet_cells", 2);
    set_field("b").expect_status(200);
    patch(&replica, "o", r#""fields":{"a":null}"#).expect_status(200);
    set_field("c").expect_status(200);
}

#[test]
fn cells_fill_the_store_which_then_takes_only_removals() {
    let settings = [("store-max-bytes", "4096"), ("body-max-bytes", "1024")];
    let replica = Replica::builder().settings(&settings).start();
    patch(&replica, "o", r#""fields":{"a":1,"b":2}"#).expect_status(201);
    let add = |number| patch(&replica, "s", &format!(r#""add":["{number:0100}"]"#));
    let refusal = (0..100).map(add).find(|response| response.status >= 300);
    let refusal = refusal.expect("the store fills up");
    refusal.expect_error(507, "Store is full");
    patch(&replica, "n", INCREMENT).expect_error(507, "Store is full");
    replica.put("k", "1", &Metadata::none()).expect_status(507);

    patch(&replica, "o", r#""fields":{"a":null}"#).expect_status(200);
    assert_value(&replica, "o", r#"{"b":2}"#);
    let first = format!(r#""{:0100}""#, 0);
    patch(&replica, "s", &format!(r#""remove":[{first}]"#)).expect_status(200);
    assert!(!value(&replica, "s").unwrap().contains(&first));
}

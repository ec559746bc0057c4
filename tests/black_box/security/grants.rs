//! The keys and values that a token with a prefix can reach.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::support::requests::{batch_get, batch_write, delete, get, patch, put};
use crate::support::{Cluster, Credentials, Endpoint, Metadata, Request, TIMEOUT};

const NOT_GRANTED: &str = "Token does not grant this request";

/// The keys that sort next to those with the prefix `app/`, percent-encoded.
const NEIGHBOURS: [&str; 6] = ["a", "app", "app.", "app0", "app%252Fk", "b%2Fapp%2Fk"];

/// Returns the decoded keys with the prefix, which spread over both shards.
fn own_keys() -> Vec<String> {
    (0..10).map(|number| format!("app/{number}")).collect()
}

fn encoded(key: &str) -> String {
    key.replace('/', "%2F")
}

/// Guards against a list that reveals keys outside the granted prefix, a 409 that reveals a value
/// to a token that may only write, rights that are checked on the encoded key, and rights that are
/// lost when a request is forwarded.
#[test]
fn a_token_reaches_nothing_outside_its_grants_at_any_node() {
    let credentials = Credentials::new();
    let reader = credentials.add_token("reader", &["--read", "app/"]);
    let writer = credentials.add_token("writer", &["--write", "app/", "--read", "app/0"]);
    let settings = [credentials.settings(), vec![("shard-count", "2")]].concat();
    let cluster = Cluster::with_settings(4, &settings);
    for key in NEIGHBOURS {
        cluster[0].create(key, r#""foreign""#);
    }
    let writer_at = |node: usize| cluster[node].endpoint().with_token(&writer);
    let shards = own_keys().into_iter().map(|key| {
        let request = put(&encoded(&key), r#""own""#, &Metadata::none());
        let response = writer_at(0).request(&request).expect_status(201);
        response.member("shard-id")
    });
    assert_eq!(shards.collect::<BTreeSet<_>>().len(), 2);
    cluster.await_convergence(TIMEOUT);

    for node in 0..4 {
        let reader = cluster[node].endpoint().with_token(&reader);
        check_keys(&reader, &writer_at(node));
        check_lists(&reader, &writer_at(node));
        check_conflicts(&writer_at(node));
        check_batches(&reader, &writer_at(node));
        check_patches(&reader, &writer_at(node));
    }
    for key in NEIGHBOURS {
        let response = cluster[0].get(key, &Metadata::none()).expect_status(200);
        assert_eq!(response.json()["value"], "foreign");
    }
}

fn check_batches(reader: &Endpoint, writer: &Endpoint) {
    let none = Metadata::none();
    reader
        .request(&batch_get(&["app/1", "app/2"], &none))
        .expect_status(200);
    let mixed = json!([{"key": "app/new", "value": 1}, {"key": "app", "delete": true}]);
    for (response, entry) in [
        (
            reader.request(&batch_get(&["app/1", "app"], &none)),
            "keys[1]",
        ),
        (writer.request(&batch_write(&mixed, &none)), "writes[1]"),
    ] {
        assert!(
            response
                .expect_error(403, NOT_GRANTED)
                .text()
                .contains(entry)
        );
    }
    reader.request(&get("app%2Fnew", &none)).expect_status(404);
    let create = json!([{"key": "app/1", "value": 1, "if-unchanged": null}]);
    let conflict = writer
        .request(&batch_write(&create, &none))
        .expect_status(200);
    assert_eq!(conflict.json()["results"][0]["status"], 409);
    assert!(!conflict.text().contains("own"), "{conflict:?}");
}

/// `writer` may read the keys that start with `app/0`. The counters are deleted at the end.
fn check_patches(reader: &Endpoint, writer: &Endpoint) {
    let increment = r#""increment":7"#;
    let none = Metadata::none();
    for (caller, key) in [(reader, "app%2Fn"), (writer, "app")] {
        let response = caller.request(&patch(key, increment, &none));
        response.expect_error(403, NOT_GRANTED);
        let touch = caller.request(&patch(key, r#""expire":60"#, &none));
        touch.expect_error(403, NOT_GRANTED);
    }
    for (key, is_readable) in [("app/0n", true), ("app/n", false)] {
        let send =
            |request: Request| writer.request(&request.header("Prefer", "wait=15, replicas=2"));
        let shown = |value: u32| is_readable.then(|| json!(value));
        let created = send(patch(&encoded(key), r#""increment":7,"ttl":600"#, &none));
        let created = created.expect_status(201);
        assert_eq!(created.json().get("value").cloned(), shown(7), "{key}");
        assert_eq!(created.member("ttl").is_some(), is_readable, "{key}");

        let touched = send(patch(&encoded(key), r#""expire":600"#, &created.metadata()));
        assert_eq!(
            touched.expect_status(200).member("ttl").is_some(),
            is_readable,
            "{key}"
        );

        let if_absent = r#""increment":1,"if-unchanged":null"#;
        let conflict = send(patch(&encoded(key), if_absent, &created.metadata()));
        let conflict = conflict.expect_error(409, "Key has changed");
        assert_eq!(conflict.json().get("value").cloned(), shown(7), "{key}");

        let batch = json!([{"key": key, "increment": 1}]);
        let batch = send(batch_write(&batch, &created.metadata())).expect_status(200);
        let result = batch.json()["results"][0].take();
        assert_eq!(result["status"], 200, "{result}");
        assert_eq!(result.get("value").cloned(), shown(8), "{key}");
        assert_eq!(result.get("ttl").is_some(), is_readable, "{key}");
        send(delete(&encoded(key), &batch.metadata())).expect_status(200);
    }
}

fn check_keys(reader: &Endpoint, writer: &Endpoint) {
    let mut reader = reader.connect();
    let none = Metadata::none();
    let mut status = |key: &str| {
        let request = Request::new("GET", &format!("/kvs/{key}"));
        reader.request(&request).unwrap().status
    };
    for key in own_keys() {
        assert_eq!(status(&encoded(&key)), 200, "{key}");
    }
    let long = format!("app%2F{}", "k".repeat(2_000));
    let long_foreign = "k".repeat(2_000);
    for (key, expected) in [
        ("%61pp%2f1", 200),
        ("app%2F..%2Fa", 404),
        ("app%2F%FF", 400),
        (&long, 400),
        ("%FF", 403),
        (&long_foreign, 403),
        ("absent", 403),
        ("APP%2F1", 403),
        ("a?prefix=app%2F", 403),
        ("a?/app%2F1", 403),
    ] {
        assert_eq!(status(key), expected, "{key}");
    }
    for key in NEIGHBOURS {
        assert_eq!(status(key), 403, "{key}");
        for request in [put(key, "0", &none), delete(key, &none)] {
            writer.request(&request).expect_error(403, NOT_GRANTED);
        }
    }
    let read = writer.request(&get("app%2F1", &none));
    read.expect_error(403, NOT_GRANTED);
}

fn check_lists(reader: &Endpoint, writer: &Endpoint) {
    for query in [
        "",
        "prefix=",
        "prefix=app",
        "prefix=app%252F",
        "after=app/",
        "prefix=app/&prefix=",
        "prefix=&prefix=app/",
        "%70refix=app/",
        "prefix=app/%FF",
    ] {
        let response = reader.fetch(&format!("/kvs?{query}"));
        response.expect_error(403, NOT_GRANTED);
    }
    writer.fetch("/kvs?prefix=app/").expect_status(403);
    reader.fetch("/kvs?prefix=app/&limit=0").expect_status(400);

    let keys = own_keys();
    for (after, expected) in [("", &keys[..]), ("a", &keys), ("app/8", &keys[9..])] {
        assert_eq!(list_in_pages(reader, after), expected, "after {after}");
    }
    assert_eq!(list_in_pages(reader, "app0"), [""; 0]);
}

/// Follows the cursor from `after` to the end. Checks that no page shows another key or value.
fn list_in_pages(reader: &Endpoint, after: &str) -> Vec<String> {
    let mut keys = Vec::new();
    let mut after = after.to_owned();
    loop {
        let target = format!("/kvs?prefix=app%2F&values=true&limit=5&after={after}");
        let response = reader.fetch(&target).expect_status(200);
        assert!(!response.text().contains("foreign"), "{response:?}");
        let mut page = response.json();
        keys.extend(serde_json::from_value::<Vec<String>>(page["keys"].take()).unwrap());
        let Value::String(next) = page["after"].take() else {
            return keys;
        };
        assert!(next.starts_with("app/"), "{response:?}");
        after = next;
    }
}

/// `writer` may read only the first key.
fn check_conflicts(writer: &Endpoint) {
    let mut writer = writer.connect();
    for key in own_keys() {
        for method in ["PUT", "DELETE"] {
            let request = Request::new(method, &format!("/kvs/{}", encoded(&key)));
            let request = request.json(&json!({"value": 0, "if-unchanged": null}));
            let response = writer.request(&request).unwrap();
            let response = response.expect_error(409, "Key has changed");
            let expected = (key == "app/0").then(|| r#""own""#.to_owned());
            assert_eq!(response.member("value"), expected, "{method} {key}");
        }
    }
}

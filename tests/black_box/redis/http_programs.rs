//! HTTP programs see the port's keys as JSON, and may write that JSON. The tests run over two
//! shards, with the keys that the port writes and with those in its [old forms](old_forms).

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::old_forms::{self, create_box, path, save_box};
use crate::support::contents::{Contents, assert_lists};
use crate::support::events::Watcher;
use crate::support::process::run_with_input;
use crate::support::redis::{self, Client};
use crate::support::requests::{self, batch_get};
use crate::support::{Cluster, Metadata, Replica, Response, TIMEOUT, slots};

/// The field of every box that the port creates.
const FIELD: &str = "$10000000";
const BOXES: [&str; 6] = ["created", "saved", "rewritten", "page", "binary", "pickle"];
const STRINGS: &str =
    "created saved rewritten page binary pickle text long extended lasting number";

/// The forms in which a test's keys are written.
#[derive(Debug, Clone, Copy)]
enum Forms {
    Current,
    Old,
}

impl Forms {
    fn box_field(self) -> &'static str {
        match self {
            Self::Current => FIELD,
            Self::Old => old_forms::FIELD,
        }
    }
}

fn in_both_forms(check: fn(&Cluster, Forms)) {
    slots::HEAVY.take_slot();
    for forms in [Forms::Old, Forms::Current] {
        println!("{forms:?} forms");
        check(&redis::sharded(&[]), forms);
    }
}

#[track_caller]
fn get(node: &Replica, name: &str) -> Response {
    node.get_waiting(&path(name), &Metadata::none())
        .expect_status(200)
}

fn write_through_the_port(node: &Replica, page: &str, pickle: &[u8]) {
    let mut client = Client::of(node);
    let commands = [
        "SETEX created 1000 ada; SETEX saved 1000 ada; SETEX saved 1000 cart",
        "SET rewritten old; SETEX rewritten 1000 new; SET text hi; SETEX number 1000 5",
        "SET extended hi; EXPIRE extended 1000; SETEX lasting 1000 old; SET lasting new",
        "HSET hash f 1 g 2; SADD set a; SETNX counter 100; INCR counter",
        &format!("SETEX page 1000 {page}; SET long {page}"),
    ];
    client.run_all(commands.iter().flat_map(|it| it.split("; ")));
    let binary: [&[u8]; 5] = [b"MSET", b"binary", b"\x80a", b"pickle", pickle];
    assert_eq!(client.try_call(&binary).unwrap().code(), None);
}

/// Makes the writes that the same commands made in storage format 4.
fn write_old_forms(node: &Replica, page: &str, pickle: &[u8]) {
    let ttl = Some(1_000);
    for (name, value, ttl) in [
        ("rewritten", json!("old"), None),
        ("text", json!("hi"), None),
        ("number", json!(5), ttl),
        ("extended", json!("hi"), None),
        ("long", json!(page), None),
    ] {
        old_forms::put(node, name, &value, ttl);
    }
    for (name, content, ttl) in [
        ("created", json!("ada"), ttl),
        ("saved", json!("ada"), ttl),
        ("rewritten", json!("new"), ttl),
        ("lasting", json!("old"), ttl),
        ("page", json!(page), ttl),
        ("binary", json!({"base64": "gGE="}), None),
        ("pickle", json!({"base64": STANDARD.encode(pickle)}), None),
    ] {
        create_box(node, name, &content, ttl);
    }
    save_box(node, "saved", &json!("cart"), 1_000);
    old_forms::put(node, "lasting", &json!("new"), None);
    for (name, members) in [
        ("extended", r#""expire":1000"#),
        ("hash", r#""fields":{"f":"1","g":"2"}"#),
        ("set", r#""add":["a"]"#),
        ("counter", r#""increment":100"#),
        ("counter", r#""increment":1"#),
    ] {
        old_forms::patch(node, name, members);
    }
}

/// Writes keys of every kind, and returns what HTTP must show.
fn fill(cluster: &Cluster, forms: Forms) -> Contents {
    let page = "<p>\"€\"</p>\n".repeat(500);
    let pickle = [b"\x80", page.as_bytes()].concat();
    match forms {
        Forms::Current => write_through_the_port(&cluster[0], &page, &pickle),
        Forms::Old => write_old_forms(&cluster[0], &page, &pickle),
    }
    cluster.await_convergence(TIMEOUT);
    let contents = json!({
        "created": "ada", "saved": "cart", "rewritten": "new", "page": page,
        "binary": {"base64": "gGE="}, "pickle": {"base64": STANDARD.encode(&pickle)},
        "text": "hi", "long": page, "extended": "hi", "lasting": "new", "number": 5,
        "hash": {"f": "1", "g": "2"}, "set": ["a"], "counter": 101,
    });
    let entry = |(name, content): (&String, &Value)| {
        let value = if BOXES.contains(&name.as_str()) {
            json!({forms.box_field(): content})
        } else {
            content.clone()
        };
        (format!("redis/0/{name}"), value)
    };
    contents.as_object().unwrap().iter().map(entry).collect()
}

#[test]
fn reads_lists_batches_and_conflicts_show_the_same_forms() {
    in_both_forms(|cluster, forms| {
        let contents = fill(cluster, forms);
        let none = Metadata::none();
        let keys: Vec<_> = contents.keys().collect();
        for node in cluster.iter() {
            assert_lists(node, &contents, &none);
            let batch = node.request(&batch_get(&keys, &none).waiting()).json();
            for (index, (key, value)) in contents.iter().enumerate() {
                let name = key.trim_start_matches("redis/0/");
                assert_eq!(batch["results"][index]["value"], *value, "{key}");
                assert_eq!(get(node, name).json()["value"], *value, "{key}");
                let conflict = node.put_waiting(&path(name), r#"0,"if-unchanged":null"#, &none);
                assert_eq!(conflict.expect_status(409).json()["value"], *value, "{key}");
            }
        }
    });
}

#[test]
fn a_watch_follows_saves_logouts_and_expiry() {
    in_both_forms(|cluster, forms| {
        let query = "prefix=redis/&values=true";
        let mut watcher = Watcher::synced(&cluster[1].endpoint(), query);
        let mut contents = fill(cluster, forms);
        watcher.until_copy_is(&contents);
        Watcher::start(&cluster[2].endpoint(), query).until_copy_is(&contents);
        let position = watcher.position();

        let changes = [
            "SETEX saved 1000 order",
            "DEL created",
            "PEXPIRE page 200",
            "PEXPIRE rewritten 200",
        ];
        Client::of(&cluster[0]).run_all(changes);
        // A save by the port replaces a box of either form.
        contents.insert("redis/0/saved".to_owned(), json!({FIELD: "order"}));
        for name in ["created", "page", "rewritten"] {
            contents.remove(&format!("redis/0/{name}"));
        }
        watcher.until_copy_is(&contents);
        position
            .resume(&cluster[3].endpoint())
            .until_copy_is(&contents);
    });
}

#[test]
fn a_patch_changes_a_box_a_hash_or_a_counter_and_a_touch_moves_the_deadline() {
    in_both_forms(|cluster, forms| {
        fill(cluster, forms);
        let node = &cluster[1];
        let mut client = Client::of(&cluster[0]);
        let patch = |name: &str, members: &str| {
            cluster.await_convergence(TIMEOUT);
            let response = node.patch(&path(name), members, &Metadata::none());
            cluster.await_convergence(TIMEOUT);
            response
        };
        for name in BOXES {
            let read = format!("GET {name}");
            let before = client.call(&read);
            patch(name, r#""expire":9000"#).expect_result(200, "updated");
            assert_eq!(client.call(&read), before);
            for (content, bytes) in [
                (json!("new"), &b"new"[..]),
                (json!({"base64": "/w=="}), b"\xff"),
            ] {
                let fields = json!({forms.box_field(): content});
                patch(name, &format!(r#""fields":{fields}"#)).expect_result(200, "updated");
                assert_eq!(client.call(&read).bytes(), bytes, "{name}");
                assert_eq!(get(node, name).json()["value"], fields, "{name}");
            }
            assert!(
                client.call(&format!("TTL {name}")).number() > Some(8_000),
                "{name}"
            );
            patch(name, r#""increment":1"#).expect_error(409, "Key has another type");
            client.expect(&format!("SETEX {name} 1000 last"), "OK");
            client.expect(&read, "last");
        }
        patch("text", r#""fields":{"f":1}"#).expect_error(409, "Key has another type");
        patch("hash", r#""fields":{"f":null,"g":"3","h":"4"}"#).expect_status(200);
        client.expect("HGETALL hash", "[g 3 h 4]");
        assert_eq!(patch("counter", r#""increment":1"#).json()["value"], 102);
        assert_eq!(patch("number", r#""increment":1"#).json()["value"], 6);
    });
}

#[test]
fn a_conditional_put_notices_a_save_but_no_touch() {
    in_both_forms(|cluster, forms| {
        fill(cluster, forms);
        let node = &cluster[1];
        let mut client = Client::of(&cluster[0]);
        for name in ["created", "rewritten"] {
            for (status, value) in [(409, "changed"), (200, "http")] {
                let seen = get(node, name).metadata();
                client.expect(&format!("SETEX {name} 1000 changed"), "OK");
                cluster.await_convergence(TIMEOUT);
                let body = format!(r#"{{"$74598299":"http"}},"if-unchanged":{}"#, seen.text());
                node.request(&requests::put(&path(name), &body, &seen).waiting())
                    .expect_status(status);
                cluster.await_convergence(TIMEOUT);
                client.expect(&format!("GET {name}"), value);
            }
        }
    });
}

#[test]
fn an_export_has_the_same_forms_and_its_import_restores_bytes_and_deadlines() {
    in_both_forms(|cluster, forms| {
        let contents = fill(cluster, forms);
        let export = cluster[1].cli(&["export"]).expect_code(0).stdout;
        let lines = export
            .lines()
            .map(|it| serde_json::from_str::<Value>(it).unwrap());
        let entry = |line: Value| Some((line["key"].as_str()?.to_owned(), line["value"].clone()));
        assert_eq!(lines.filter_map(entry).collect::<Contents>(), contents);

        let restored = redis::node(&[]).start();
        run_with_input(restored.cli_command(&["import", "-"]), &export).expect_code(0);
        assert_lists(&restored, &contents, &Metadata::none());
        for name in STRINGS.split(' ') {
            let [original, copy] = [&cluster[0], &restored].map(|node| {
                let replies =
                    Client::of(node).pipeline([format!("GET {name}"), format!("TTL {name}")]);
                (replies[0].clone(), replies[1].number().map(i64::signum))
            });
            assert_eq!(copy, original, "{name}");
        }
    });
}

#[test]
fn watches_exports_and_imports_have_the_sums_of_shares() {
    let cluster = redis::sharded(&[]);
    let mut watcher = Watcher::synced(&cluster[1].endpoint(), "prefix=redis/0/&values=true");
    for node in cluster.iter().take(4) {
        Client::of(node).run_all([
            "HINCRBY h f 2",
            "INCRBYFLOAT n 0.1",
            "SELECT 2",
            "ZINCRBY z 1.5 m",
        ]);
    }
    let sums = [("redis/0/h", json!({"f": "8"})), ("redis/0/n", json!(0.4))];
    watcher.until_copy_is(&sums.map(|(key, sum)| (key.to_owned(), sum)).into());

    cluster.await_convergence(TIMEOUT);
    let export = cluster[1].cli(&["export"]).expect_code(0).stdout;
    let restored = redis::node(&[]).start();
    run_with_input(restored.cli_command(&["import", "-"]), &export).expect_code(0);
    Client::of(&restored).expect_all(&[
        ("HINCRBY h f 1", "9"),
        ("INCRBYFLOAT n 0.1", "0.5"),
        ("SELECT 2", "OK"),
        ("ZINCRBY z 1 m", "7"),
    ]);
}

//! Keys beyond 50 characters, under the setting `key-max-chars` (contract §2).

use serde_json::json;

use super::setup::joining;
use crate::support::requests::put;
use crate::support::{Cluster, Metadata, Replica, Request, TIMEOUT};

const TOO_LONG: &str = "Key is too long";
const HIGHEST: (&str, &str) = ("key-max-chars", "1024");

/// Returns a key of 1,024 characters, nearly all of four bytes, and its percent-encoded form.
fn longest_key(number: usize) -> (String, String) {
    let key = |character: &str| format!("{}{number:04}", character.repeat(1_020));
    (key("😀"), key("%F0%9F%98%80"))
}

/// Lists all keys with the longest possible prefix, page by page.
fn list_all(replica: &Replica) -> Vec<String> {
    let prefix = "%F0%9F%98%80".repeat(1_020);
    let mut keys = Vec::new();
    let mut after = String::new();
    loop {
        let page = replica.fetch(&format!("/kvs?limit=1000&prefix={prefix}&after={after}"));
        let mut page = page.expect_status(200).json();
        keys.extend(serde_json::from_value::<Vec<String>>(page["keys"].take()).unwrap());
        match page["after"].as_str() {
            Some(last) => after = last.replace('😀', "%F0%9F%98%80"),
            None => return keys,
        }
    }
}

#[test]
fn the_setting_moves_the_limit_for_every_method() {
    for limit in [8, 200, 1_024] {
        let setting = [("key-max-chars", &*limit.to_string())];
        let replica = Replica::builder().settings(&setting).start();
        let [fine, long] = [limit, limit + 1].map(|length| "%F0%9F%98%80".repeat(length));
        let metadata = replica.create(&fine, "1");
        replica.get(&fine, &metadata).expect_status(200);
        replica.delete(&fine, &metadata).expect_status(200);
        for response in [
            replica.put(&long, "1", &metadata),
            replica.get(&long, &metadata),
            replica.delete(&long, &metadata),
        ] {
            response.expect_error(400, TOO_LONG);
        }
    }
}

#[test]
fn a_setting_outside_its_bounds_is_refused() {
    for value in ["0", "1025"] {
        let setting = [("key-max-chars", value)];
        let mut replica = Replica::builder().settings(&setting).spawn();
        assert_eq!(replica.await_exit(TIMEOUT).code(), Some(2));
        assert!(
            replica.log().contains("from 1 to 1024"),
            "{}",
            replica.log()
        );
    }
}

#[test]
fn longer_keys_open_replicate_list_and_export_under_a_lower_setting() {
    let directory = tempfile::tempdir().unwrap();
    let settings = [HIGHEST, ("data-dir", directory.path().to_str().unwrap())];
    let mut first = Replica::builder().settings(&settings).start();
    let (key, encoded) = longest_key(0);
    first.create(&encoded, "7");
    first.stop();
    first.restart_with(&[("key-max-chars", "50")]);
    first.await_ready();

    let second = joining(&first).start();
    for replica in [&first, &second] {
        let page = replica.fetch("/kvs?values=true").expect_status(200).json();
        assert_eq!(
            [&page["keys"], &page["values"]],
            [&json!([key]), &json!([7])]
        );
        let read = replica.get(&encoded, &Metadata::none());
        read.expect_error(400, TOO_LONG);
    }
    let export = second.cli(&["export"]).expect_code(0);
    assert!(export.stdout.contains(&key), "{export:?}");

    let third = joining(&first).settings(&[HIGHEST]);
    let third = third.start();
    third.delete(&encoded, &Metadata::none()).expect_status(200);
    first.await_gauge("causet_keys", 0);
}

#[test]
fn owners_with_a_lower_setting_take_longer_keys_by_push_reshard_and_forwarding() {
    const KEYS: usize = 700;
    // These limits make the largest message between nodes smaller than the keys of one shard.
    let small = [("body-max-bytes", "1000"), ("batch-max-bytes", "65536")];
    let mut builders = vec![Replica::builder().settings(&small).settings(&[HIGHEST])];
    builders.extend((0..3).map(|_| Replica::builder().settings(&small)));
    let cluster = Cluster::spawn(builders);
    cluster.await_ready();
    cluster.await_links(TIMEOUT);
    let (keys, encoded): (Vec<_>, Vec<_>) = (0..KEYS).map(longest_key).unzip();
    let mut connection = cluster[0].connect();
    for key in &encoded {
        let response = connection.request(&put(key, "1", &Metadata::none()));
        response.unwrap().expect_status(201);
    }
    cluster.await_convergence(TIMEOUT);

    let reshard = Request::new("PUT", "/shard/reshard").json(&json!({"shard-count": 2}));
    cluster[1].request(&reshard).expect_status(200);
    assert_eq!(list_all(&cluster[1]), keys);
    for key in &encoded[..20] {
        let replaced = cluster[0].put(key, "2", &Metadata::none());
        let metadata = replaced.expect_result(200, "replaced").metadata();
        cluster[0].get_waiting(key, &metadata).expect_status(200);
    }
}

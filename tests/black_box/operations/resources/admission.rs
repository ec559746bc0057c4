//! A write counts against the node's limits while it is parsed, and until it is stored.

use super::{MIB, batch, peak_growth_of, start};
use crate::support::outages::stored;
use crate::support::requests::{self, joined, members};
use crate::support::{Connection, Metadata, Replica, Request};

const SMALL_STORE: &[(&str, &str)] = &[
    ("store-max-bytes", "1048576"),
    ("body-max-bytes", "1000000"),
];

/// A short member counts between these numbers of bytes, with its share of its key.
const MEMBER_BYTES_MIN: u64 = 16;
const MEMBER_BYTES_MAX: u64 = 256;

/// Builds a batch that creates `sets` sets of 900 members.
fn batch_of_sets(sets: usize) -> Request {
    let members = members(900);
    batch(sets, |set| format!(r#"{{"key":"s{set}","add":{members}}}"#))
}

/// Asserts that a [`SMALL_STORE`] has exceeded its limit by at most one set of `set_size` members.
/// `statuses` are those of the writes, of which each was to create such a set.
#[track_caller]
fn assert_within_limit(replica: &Replica, statuses: &[u64], set_size: u64) {
    let is_documented = |status| matches!(status, &(201 | 503 | 507));
    assert!(statuses.iter().all(is_documented), "{statuses:?}");
    let created = statuses.iter().filter(|status| **status == 201).count() as u64;
    let bytes = stored(replica, "bytes");
    assert!(
        bytes <= MIB + set_size * MEMBER_BYTES_MAX,
        "{created} sets take {bytes} bytes of a store of 1 MiB"
    );
    let fitting = 1..=MIB / (set_size * MEMBER_BYTES_MIN) + 1;
    assert!(fitting.contains(&created), "{created} sets were created");
    assert_eq!(stored(replica, "keys"), created);
}

#[test]
fn a_batch_of_patches_exceeds_the_store_limit_by_at_most_one_write() {
    let replica = start(SMALL_STORE);
    let body = replica
        .request(&batch_of_sets(100))
        .expect_status(200)
        .json();
    let results = body["results"].as_array().unwrap().iter();
    let statuses: Vec<_> = results.map(|it| it["status"].as_u64().unwrap()).collect();
    assert_within_limit(&replica, &statuses, 900);
}

#[test]
fn concurrent_patches_exceed_the_store_limit_by_at_most_one_write() {
    let replica = start(SMALL_STORE);
    let patch = format!(r#""add":{}"#, members(2_000));
    let mut clients: Vec<Connection> = (0..64).map(|_| replica.connect()).collect();
    for client in &mut clients {
        let ready = client.request(&Request::new("GET", "/ready"));
        ready.unwrap().expect_status(200);
    }
    // The requests fit in the sockets' buffers, so the node finds them all when it resumes.
    replica.freeze();
    for (set, client) in clients.iter_mut().enumerate() {
        let request = requests::patch(&format!("s{set}"), &patch, &Metadata::none());
        client.send_request(&request).unwrap();
    }
    replica.thaw();
    let status = |client: &mut Connection| client.read_response().unwrap().status.into();
    let statuses: Vec<_> = clients.iter_mut().map(status).collect();
    assert_within_limit(&replica, &statuses, 2_000);
}

#[test]
fn a_batch_that_outgrows_the_budget_for_bodies_when_it_is_parsed_is_refused() {
    let limit = (2 * MIB).to_string();
    let replica = start(&[("body-max-bytes", &limit), ("bodies-max-bytes", &limit)]);
    // The text has 1.2 MB, and the parsed members take about 8 MB.
    replica
        .request(&batch_of_sets(150))
        .expect_error(413, "Value is too large");
    assert_eq!(stored(&replica, "keys"), 0);
    let response = replica.connect().request_with_retries(&batch_of_sets(5));
    response.expect_status(200);
}

#[test]
fn a_patch_with_too_many_fields_is_refused_before_they_are_all_parsed() {
    let replica = start(&[]);
    // One run of distinct names is copied with 830 prefixes, which is faster than formatting each.
    let run = joined(1_000, |number| format!(r#""__{number:03}":0"#));
    let letters: Vec<char> = ('a'..='z').chain('A'..='Z').collect();
    let prefix = |number: usize| format!("{}{}", letters[number / 52], letters[number % 52]);
    let fields = joined(830, |number| run.replace("__", &prefix(number)));
    let request = requests::patch("k", &format!(r#""fields":{{{fields}}}"#), &Metadata::none());
    let growth = peak_growth_of(&replica, || {
        replica
            .request(&request)
            .expect_error(400, "Patch is malformed");
    });
    assert!(growth < 40 * MIB, "a body of 8 MiB took {growth} bytes");
}

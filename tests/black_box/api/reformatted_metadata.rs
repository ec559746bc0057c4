//! Metadata stays valid after a client's JSON library has parsed and printed it (contract §2).

use super::metadata::OTHER_SHARD;
use crate::support::metadata::{UNSHARDED, timestamp_in};
use crate::support::requests::put;
use crate::support::{Cluster, Metadata, Replica};

/// Prints JSON with the fields of every object in reverse order, and with extra white space.
fn reformatted(json: &serde_json::Value) -> String {
    use serde_json::Value::{Array, Object};
    let list = |parts: Vec<String>| parts.join(" , ");
    match json {
        Object(members) => {
            let member = |(name, value)| format!("{name:?} : {}", reformatted(value));
            format!("{{ {} }}", list(members.iter().rev().map(member).collect()))
        }
        Array(items) => format!("[ {} ]", list(items.iter().map(reformatted).collect())),
        other => other.to_string(),
    }
}

#[test]
fn metadata_that_a_client_has_reformatted_is_equivalent() {
    let cluster = Cluster::start(3);
    let mut metadata = Metadata::ahead();
    for (i, replica) in cluster.iter().enumerate() {
        let put = put("k", &i.to_string(), &metadata).waiting();
        metadata = replica.request(&put).metadata();
    }
    assert_eq!(metadata.clocks()[UNSHARDED].len(), 3, "{metadata:?}");
    let metadata = metadata.merged_with(&Metadata::in_shard(
        OTHER_SHARD,
        &[
            ("127.0.0.9:9@1", timestamp_in(0)),
            ("127.0.0.10:9@1", timestamp_in(1)),
        ],
    ));
    let json = serde_json::from_str(metadata.text()).unwrap();
    let again = Metadata::raw(reformatted(&json));
    assert_ne!(again.text(), metadata.text());
    for replica in cluster.iter() {
        let found = replica.get_waiting("k", &again).expect_result(200, "found");
        assert!(found.metadata().covers(&metadata), "{found:?}");
        replica
            .get_waiting("k", &Metadata::raw(json.to_string()))
            .expect_status(200);
    }
}

/// A function that formats a number as some JSON library does.
type Spelling = fn(u64) -> String;

/// Reprints the metadata, formatting every number with `spelling`.
fn with_numbers(metadata: &Metadata, spelling: Spelling) -> Metadata {
    let number = |(writer, timestamp)| format!("{writer:?}:{}", spelling(timestamp));
    let clock = |(shard, clock): (String, std::collections::BTreeMap<String, u64>)| {
        let entries: Vec<_> = clock.into_iter().map(number).collect();
        format!("{shard:?}:{{{}}}", entries.join(","))
    };
    let clocks: Vec<_> = metadata.clocks().into_iter().map(clock).collect();
    let timestamp = spelling(metadata.timestamp());
    let base = spelling(metadata.base());
    Metadata::raw(format!(
        r#"{{"stamp":{timestamp},"base":{base},"clocks":{{{}}}}}"#,
        clocks.join(",")
    ))
}

#[test]
fn numbers_in_metadata_may_be_floats_or_strings() {
    let replica = Replica::start();
    let metadata = replica.create("k", "1");
    let unsatisfied = metadata.with_future_write();
    let spellings: [Spelling; 5] = [
        |number| format!("{number}.0"),
        |number| format!("{number}.000000"),
        |number| format!("{number:E}"),
        |number| format!("{number}.0e0"),
        |number| format!("\"{number}\""),
    ];
    for spelling in spellings {
        let again = with_numbers(&metadata, spelling);
        let found = replica.get("k", &again).expect_result(200, "found");
        assert!(found.metadata().covers(&metadata), "{again:?} {found:?}");
        replica
            .get("k", &with_numbers(&unsatisfied, spelling))
            .expect_status(503);
    }
}

#[test]
fn an_empty_object_in_metadata_may_come_back_as_an_array_or_null() {
    let replica = Replica::start();
    let timestamp_only = Metadata::with_timestamp(timestamp_in(0));
    let metadata = replica
        .get("k", &timestamp_only)
        .expect_status(404)
        .metadata();
    assert!(metadata.text().ends_with(r#""clocks":{}}"#), "{metadata:?}");
    for empty in ["[]", "[ ]", "null", r#"{"0/1":[]}"#, r#"{"0/1":null}"#] {
        let again = metadata.text().replace("{}", empty);
        let returned = replica
            .get("k", &Metadata::raw(again))
            .expect_status(404)
            .metadata();
        assert_eq!(returned.timestamp(), metadata.timestamp(), "{empty}");
        assert!(returned.clocks().is_empty(), "{empty}: {returned:?}");
        // The base follows the GC horizon, which rises with time.
        assert!(returned.base() >= metadata.base(), "{empty}: {returned:?}");
    }
    for empty in ["[]", "[ ]", r#"{"stamp":null,"clocks":null}"#] {
        let response = replica.get("k", &Metadata::raw(empty));
        response.expect_error(404, "Key does not exist");
    }
}

#[test]
fn names_in_metadata_may_be_escaped() {
    let replica = Replica::start();
    let metadata = replica.create("k", "1");
    let escaped = |metadata: &Metadata| {
        let text = metadata.text().replace('/', r"\/").replace('@', r"\u0040");
        Metadata::raw(text.replace("stamp", r"st\u0061mp"))
    };
    let found = replica
        .get("k", &escaped(&metadata))
        .expect_result(200, "found");
    assert!(found.metadata().covers(&metadata), "{found:?}");
    replica
        .get("k", &escaped(&metadata.with_future_write()))
        .expect_status(503);
}

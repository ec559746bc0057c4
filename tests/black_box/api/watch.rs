//! `GET /watch`: a stream of changes that a client can resume at any node (protocol §19).

mod events;
mod histories;
mod limits;
mod resuming;
mod shards;

use serde_json::Value;

use crate::support::contents::Contents;
use crate::support::events::{Event, changes};
use crate::support::{Metadata, Replica, requests};

/// The query of most tests. Its prefix leaves out the keys of `Cluster::await_gc_horizon`.
const QUERY: &str = "prefix=k&values=true";

/// Converts a JSON object.
fn contents(object: Value) -> Contents {
    serde_json::from_value(object).unwrap()
}

/// Deletes a key whose last write `metadata` covers, and returns the new metadata.
#[track_caller]
fn delete(replica: &Replica, key: &str, metadata: &Metadata) -> Metadata {
    let request = requests::delete(key, metadata).waiting();
    replica.request(&request).expect_status(200).metadata()
}

/// Returns the distinct changes in alphabetical order. A watch may repeat and reorder them.
fn distinct_changes(events: &[Event]) -> Vec<String> {
    let mut changes = changes(events);
    changes.sort();
    changes.dedup();
    changes
}

/// Returns the number of resets that `replica` has counted for `reason`.
#[track_caller]
fn resets(replica: &Replica, reason: &str) -> Option<f64> {
    let series = format!(r#"causet_watch_resets_total{{reason="{reason}"}}"#);
    replica.metrics().value(&series)
}

//! No request and no background job takes memory or CPU time beyond its bounds.
//!
//! The tests read a node's resident memory and CPU time from Linux's `/proc`. Neither depends much
//! on the machine's load. A CPU time is only ever compared with another one of the same process, so
//! the speed of the machine and of the build cancel out.

mod admission;
mod allocator;
mod background;
mod footprint;
mod merges;
mod responses;

use std::time::Duration;

use crate::support::outages::stored;
use crate::support::requests::{self, joined};
use crate::support::{Metadata, Replica, Request, slots};

const MIB: u64 = 1 << 20;

const OVERLOADED: &str = "Overloaded; try again later";

fn start(settings: &[(&str, &str)]) -> Replica {
    slots::HEAVY.take_slot();
    Replica::builder().settings(settings).start()
}

/// Builds an unordered batch of `count` writes. `write` returns the JSON object of each.
fn batch(count: usize, write: impl FnMut(usize) -> String) -> Request {
    let writes = joined(count, write);
    Request::new("POST", "/batch/write").body(format!(r#"{{"ordered":false,"writes":[{writes}]}}"#))
}

/// Adds a JSON array of members to a set.
#[track_caller]
fn add(replica: &Replica, key: &str, members: &str) {
    let response = replica.patch(key, &format!(r#""add":{members}"#), &Metadata::none());
    assert!(matches!(response.status, 200 | 201), "{response:?}");
}

/// Writes `count` new sessions, each with a key of 40 bytes, a value of 100 bytes and a TTL.
#[track_caller]
fn add_sessions(replica: &Replica, count: usize, ttl_seconds: u32) {
    let value = requests::string_of_size(100);
    let existing = usize::try_from(stored(replica, "keys")).unwrap();
    for first in (existing..existing + count).step_by(1_000) {
        let request = batch(1_000, |offset| {
            let number = first + offset;
            format!(r#"{{"key":"session:{number:032}","value":{value},"ttl":{ttl_seconds}}}"#)
        });
        let response = replica.request(&request).expect_status(200);
        assert!(
            response.text().contains(r#""complete":true"#),
            "{response:?}"
        );
    }
}

/// Returns the CPU time that the node uses while `work` runs.
fn cpu_time_of(replica: &Replica, work: impl FnOnce()) -> Duration {
    let before = replica.cpu_time();
    work();
    replica.cpu_time().saturating_sub(before)
}

/// Returns the least of three measurements. Background work and a busy machine only add to a cost.
fn least(measure: impl FnMut(u32) -> Duration) -> Duration {
    (0..3).map(measure).min().unwrap()
}

/// Returns the mean of three measurements, for a cost that serves as a yardstick. The least one
/// would be the one whose CPU time lagged most.
fn mean(measure: impl FnMut(u32) -> Duration) -> Duration {
    (0..3).map(measure).sum::<Duration>() / 3
}

/// Returns by how many bytes the node's peak memory after `work` exceeds its memory before.
fn peak_growth_of(replica: &Replica, work: impl FnOnce()) -> u64 {
    let before = replica.memory();
    work();
    replica.peak_memory().saturating_sub(before)
}

//! The time bounds of contract §2 on a real clock, at default settings.
//!
//! Each test judges the median of several requests, so that one pause of the machine does not fail
//! it. `tests/simulation/waiting.rs` checks the exact times.

use std::time::Duration;

use crate::bounds::measure_alone;
use crate::support::requests::get;
use crate::support::waiting::now;
use crate::support::{Cluster, Metadata, Replica, Request};

/// The time limit for a refusal that the contract calls immediate.
const IMMEDIATE: Duration = Duration::from_millis(50);
/// The time limit for the wait of a request without `Prefer: wait`.
const SHORT_WAIT_BOUND: Duration = Duration::from_secs(1);

/// Sends a request with a missing dependency nine times, and returns the median time to its 503.
#[track_caller]
fn median_time_to_refuse(replica: &Replica, request: &Request) -> Duration {
    let mut connection = replica.connect();
    let mut times = [(); 9].map(|()| {
        let start = now();
        let response = connection.request(request).unwrap();
        response.expect_error(503, "Causal dependencies not satisfied; try again later");
        start.elapsed()
    });
    times.sort_unstable();
    times[times.len() / 2]
}

/// Starts two replicas. Also returns a GET of a write that replica 1 expects from replica 0.
fn expecting_a_write() -> (Cluster, Request) {
    measure_alone();
    let cluster = Cluster::start(2);
    let later = cluster[0].create("k", "1").with_future_write();
    (cluster, get("k", &later))
}

#[test]
fn the_refusal_is_immediate_if_no_write_is_on_its_way_or_the_client_declines_to_wait() {
    let (cluster, read) = expecting_a_write();
    let declining = read.header("Prefer", "wait=0");
    for request in [get("k", &Metadata::unsatisfiable()), declining] {
        let took = median_time_to_refuse(&cluster[1], &request);
        assert!(took < IMMEDIATE, "{request:?} took {took:?}");
    }
}

#[test]
fn a_request_waits_at_most_a_second_for_a_write_that_is_on_its_way() {
    let (cluster, read) = expecting_a_write();
    let took = median_time_to_refuse(&cluster[1], &read);
    assert!((IMMEDIATE..=SHORT_WAIT_BOUND).contains(&took), "{took:?}");
}

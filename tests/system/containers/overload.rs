//! A node with 256 MiB and default settings survives any mix of requests within the stated limits.
//!
//! The load runs for half of its time with the node's only peer up, and then with that peer killed.
//! It runs in rounds. Each round ends with a full store, whose keys are then deleted, so that the
//! next round finds room again.
//!
//! A seed determines the requests of each client, but not their timing. This is the long form:
//!
//! ```sh
//! CAUSET_CONTAINER_LOAD_SECONDS=600 cargo test --test system containers::overload:: -- --nocapture
//! ```

mod clients;
mod mix;

use std::time::Duration;

use serde_json::{Value, json};

use self::clients::Tally;
use self::mix::Mix;
use super::cluster::{A, B, ContainerCluster, await_check};
use super::{chosen_memory_mib, number_from};
use crate::support::requests::{self, string_of_size};
use crate::support::{Endpoint, Metadata, Request, Response, http, slots, timeouts};

/// The duration of the whole load, unless [`SECONDS_VARIABLE`] is set.
const SECONDS: u32 = 10;
const SECONDS_VARIABLE: &str = "CAUSET_CONTAINER_LOAD_SECONDS";
const SEED_VARIABLE: &str = "CAUSET_CONTAINER_LOAD_SEED";

const ROUND_SECONDS_MAX: u32 = 10;

#[test]
fn a_small_container_survives_mixed_requests_at_the_limits_with_its_peer_up_and_down() {
    // The load would starve the other tests.
    slots::MACHINE.take_all_slots();
    timeouts::use_defaults();
    let Some(cluster) = ContainerCluster::start_small(2, &[], "overload") else {
        return;
    };
    let seed = number_from(SEED_VARIABLE).unwrap_or(1);
    let phase_seconds = number_from(SECONDS_VARIABLE).unwrap_or(SECONDS).div_ceil(2);
    let rounds = phase_seconds.div_ceil(ROUND_SECONDS_MAX);
    let span = Duration::from_secs(phase_seconds.into()) / rounds;
    let node = Endpoint::from(cluster.published(A));
    let mix = Mix::new();

    let run_phase = |name: &str, first_round: u32, running: &[usize]| {
        let mut report = Report {
            name,
            seed,
            cluster: &cluster,
            running,
            tally: Tally::default(),
        };
        for round in first_round..first_round + rounds {
            for request in Mix::preparation() {
                send(&node, &request, &[200, 201]);
            }
            if chosen_memory_mib().is_some() {
                fill(&node);
            }
            let round_seed = (u64::from(seed) << 32) | u64::from(round);
            report
                .tally
                .merge(clients::run(&node, &mix, round_seed, span));
            cluster.assert_alive(running);
            report.tally.assert_documented();
            fill(&node);
            delete_all(&node);
            send(&node, &put_mebibyte("after-deletes"), &[200, 201]);
        }
        cluster.assert_alive(running);
    };
    run_phase("peer up", 0, &[A, B]);
    cluster.kill(B);
    run_phase("peer down", rounds, &[A]);
}

/// The figures of one phase. They are printed when it ends, also by a failure.
struct Report<'a> {
    name: &'a str,
    seed: u32,
    cluster: &'a ContainerCluster,
    running: &'a [usize],
    tally: Tally,
}

impl Drop for Report<'_> {
    fn drop(&mut self) {
        println!("{}, seed {}:\n{}", self.name, self.seed, self.tally);
        self.cluster.print_peaks(self.running);
    }
}

/// Repeats a request until its status is among `statuses`. The node may still be busy with the
/// requests of clients that have left.
#[track_caller]
fn send(node: &Endpoint, request: &Request, statuses: &[u16]) -> Response {
    let mut last = None;
    await_check(
        &format!("the status is in {statuses:?}"),
        || match http::request(node, request) {
            Ok(response) if statuses.contains(&response.status) => {
                last = Some(response);
                Ok(())
            }
            Err(error) if clients::is_gone(&error) => panic!("the node is gone: {error}"),
            other => Err(format!("{other:?} for {request:?}")),
        },
    );
    last.expect("a successful check has a response")
}

fn put_mebibyte(key: &str) -> Request {
    requests::put(key, &string_of_size(1 << 20), &Metadata::none())
}

/// Writes new keys until the store is full.
fn fill(node: &Endpoint) {
    let put = |number| {
        send(
            node,
            &put_mebibyte(&format!("filler{number}")),
            &[200, 201, 507],
        )
    };
    let refusal = (0..4_096).map(put).find(|response| response.status == 507);
    refusal
        .expect("the store has a limit")
        .expect_error(507, "Store is full");
}

/// Deletes all keys. A full store must refuse none of the deletes for lack of room.
fn delete_all(node: &Endpoint) {
    let mut after = String::new();
    loop {
        let list = Request::new("GET", &format!("/kvs?limit=1000{after}"));
        let page = send(node, &list, &[200]).json();
        let keys = page["keys"].as_array().unwrap();
        if !keys.is_empty() {
            delete(node, keys);
        }
        match page["after"].as_str() {
            Some(key) => after = format!("&after={key}"),
            None => return,
        }
    }
}

fn delete(node: &Endpoint, keys: &[Value]) {
    let deletes: Value = keys
        .iter()
        .map(|key| json!({"key": key, "delete": true}))
        .collect();
    let request = requests::unordered_batch_write(&deletes, &Metadata::none());
    await_check("the keys are deleted", || {
        let response = send(node, &request, &[200, 507]).expect_status(200);
        assert!(!response.text().contains(r#""status":507"#), "{response:?}");
        let is_complete = response.json()["complete"] == true;
        is_complete.ok_or_else(|| format!("{response:?}"))
    });
}

//! A write is lost if the only replica that has it crashes. The cluster reports the loss to the
//! clients that saw the write. Other clients are not affected (contract §2).

use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, ScopedJoinHandle};
use std::time::Duration;

use serde_json::{Value, json};

use super::cluster::{A, B, C, ContainerCluster, UNSATISFIED};
use crate::support::requests::{delete, get, put};
use crate::support::{Connection, Metadata, Response, eventually, timeouts};

/// The deadline for the replicas to stop waiting for writes that a node made before it restarted.
/// They normally stop after a few heartbeats.
const WATERMARK_TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn dependencies_on_lost_writes_are_refused_until_their_replica_restarts_and_then_reported() {
    timeouts::detect_silence();
    let Some(cluster) = ContainerCluster::start("lost") else {
        return;
    };
    let shared = cluster.put(A, "k", "shared", &Metadata::none()).metadata();
    for replica in [B, C] {
        cluster.await_value(replica, "k", "shared", &shared);
    }
    let addresses = [B, C].map(|replica| cluster.published(replica));
    let stop = AtomicBool::new(false);
    let rounds = thread::scope(|scope| {
        // One bystander stays with each surviving replica, and one alternates between the two.
        let bystanders = [
            ("b", &addresses[..1]),
            ("c", &addresses[1..]),
            ("roaming", &addresses),
        ];
        let bystanders = bystanders.map(|(name, addresses)| {
            let shared = &shared;
            let stop = &stop;
            scope.spawn(move || run_bystander(name, addresses, shared, stop))
        });
        // The scope waits for the bystanders, so they must be stopped even after a panic.
        let outcome = catch_unwind(AssertUnwindSafe(|| lose_writes(&cluster, &shared)));
        stop.store(true, Ordering::SeqCst);
        let rounds = bystanders.map(ScopedJoinHandle::join);
        outcome.unwrap_or_else(|panic| resume_unwind(panic));
        rounds.map(|rounds| rounds.unwrap_or_else(|panic| resume_unwind(panic)))
    });
    println!("rounds of five requests by each bystander: {rounds:?}");
    assert!(rounds.iter().all(|rounds| *rounds > 0), "{rounds:?}");
}

/// Writes at a partitioned replica and kills it, which loses the writes. Then checks that the
/// writing client is refused at first, and is told of the loss after the replica restarts.
fn lose_writes(cluster: &ContainerCluster, shared: &Metadata) {
    cluster.disconnect(A);
    cluster.await_views(&[B, C]);
    let first = cluster.put(A, "k", "unseen", shared).expect_status(200);
    let second = cluster.put(A, "gone", "unseen", &first.metadata());
    let doomed = second.expect_status(201).metadata();
    let writer = assert_refused(cluster, &doomed);

    // The peers cannot tell a killed replica from a partitioned one, so they still refuse.
    cluster.kill(A);
    assert_eq!(assert_refused(cluster, &doomed), writer);

    // The network returns before the process, as after a power cycle.
    cluster.reconnect(A);
    cluster.restart(A);
    cluster.await_full_views();
    let lost = json!({ &writer: [shared.timestamp() + 1, doomed.timestamp()] });
    let names_writer = |response: &Response| response.metadata().text().contains(&writer);
    for replica in cluster.all() {
        let report = await_served(cluster, replica, &doomed);
        assert_eq!(report.json()["value"], "shared", "{report:?}");
        assert_eq!(report.json()["lost"], lost, "{report:?}");
        assert!(!names_writer(&report), "{report:?}");
        let again = cluster
            .get(replica, "k", &report.metadata())
            .expect_status(200);
        assert!(again.json()["lost"].is_null(), "reported twice: {again:?}");
        let absent = cluster.get(replica, "gone", &doomed).expect_status(404);
        assert_eq!(absent.json()["lost"], lost, "{absent:?}");
        assert!(!names_writer(&absent), "{absent:?}");
    }
    // A write that depends on the lost ones replicates like any other.
    let written = cluster.put(A, "k", "after", &doomed).expect_status(200);
    assert_eq!(written.json()["lost"], lost, "{written:?}");
    for replica in cluster.all() {
        cluster.await_value(replica, "k", "after", &written.metadata());
        let read = cluster.get(replica, "k", shared);
        assert!(!names_writer(&read), "{read:?}");
    }
}

/// Asserts that replicas B and C refuse every request with the metadata `doomed`. All refusals must
/// blame the same writer for the missing writes. Returns the ID of that writer, which identifies
/// one run of a node.
fn assert_refused(cluster: &ContainerCluster, doomed: &Metadata) -> String {
    let refusals = [B, C].into_iter().flat_map(|replica| {
        [
            cluster.get(replica, "k", doomed),
            cluster.get(replica, "gone", doomed),
            cluster.put(replica, "other", "refused", doomed),
            cluster.delete(replica, "k", doomed),
        ]
    });
    let missing: Vec<Value> = refusals
        .map(|refusal| refusal.expect_error(503, UNSATISFIED).json()["missing"].take())
        .collect();
    assert!(missing.iter().all(|it| *it == missing[0]), "{missing:?}");
    let ranges = missing[0]
        .as_object()
        .expect("missing writes by shard range");
    let range = ranges.values().next().and_then(Value::as_object);
    let mut entries = range.into_iter().flatten();
    let (writer, timestamp) = entries.next().expect("a missing writer");
    assert_eq!(*timestamp, doomed.timestamp(), "{ranges:?}");
    assert!(entries.next().is_none() && ranges.len() == 1, "{ranges:?}");
    writer.clone()
}

/// Repeats a GET while it returns 503, and asserts that it then returns 200.
fn await_served(cluster: &ContainerCluster, replica: usize, metadata: &Metadata) -> Response {
    let response = eventually(WATERMARK_TIMEOUT, "the replica stops refusing", || {
        let response = cluster.get(replica, "k", metadata);
        if response.status == 503 {
            Err(response)
        } else {
            Ok(response)
        }
    });
    response.expect_status(200)
}

/// Runs a client that has not seen the lost writes. It writes, reads and deletes at each replica in
/// turn until `stop` is set. Asserts that no response is a refusal or reports a loss. Returns the
/// number of rounds.
fn run_bystander(
    name: &str,
    addresses: &[SocketAddr],
    shared: &Metadata,
    stop: &AtomicBool,
) -> usize {
    let open = |address: &SocketAddr| Connection::open(*address).unwrap();
    let mut connections: Vec<Connection> = addresses.iter().map(open).collect();
    let mut metadata = shared.clone();
    let mut round = 0;
    while !stop.load(Ordering::SeqCst) {
        let value = json!(format!("{name} {round}"));
        let steps = [
            ("PUT", name, 201, None),
            ("GET", name, 200, Some(&value)),
            ("DELETE", name, 200, None),
            ("GET", name, 404, None),
            ("GET", "k", 200, None),
        ];
        for (step, (method, key, status, expected)) in steps.into_iter().enumerate() {
            let request = match method {
                "PUT" => put(key, &value.to_string(), &metadata),
                "GET" => get(key, &metadata),
                _ => delete(key, &metadata),
            };
            let request = request.waiting();
            let connection = &mut connections[(round + step) % addresses.len()];
            let response = connection.request(&request).unwrap();
            let body = response.json();
            let is_normal = response.status == status && body["lost"].is_null();
            assert!(is_normal, "{name}: {request:?}: {response:?}");
            if let Some(expected) = expected {
                assert_eq!(body["value"], *expected, "{name}: {response:?}");
            }
            metadata = response.metadata();
        }
        round += 1;
    }
    round
}

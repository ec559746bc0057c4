//! Batch reads and lists show no effect without its cause, under writers that never pause.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::support::requests::{batch_get, put};
use crate::support::shards::sharded;
use crate::support::waiting::now;
use crate::support::{Cluster, Connection, Metadata, Replica, Request, TIMEOUT, eventually, slots};

/// The number of different states that the reads of each kind must show.
const STATES_MIN: usize = 3;

/// The outcomes of the reads of one kind.
#[derive(Debug, Default)]
struct Tally {
    reads: usize,
    anomalies: usize,
    /// Refusals, and lists that are no snapshot.
    failures: usize,
    /// The first few states that the snapshots have shown.
    states: BTreeSet<String>,
}

impl Tally {
    fn add_snapshot(&mut self, state: String, is_anomaly: bool) {
        self.reads += 1;
        self.anomalies += usize::from(is_anomaly);
        if self.states.len() < STATES_MIN {
            self.states.insert(state);
        }
    }

    fn add_failure(&mut self) {
        self.reads += 1;
        self.failures += 1;
    }

    /// True once `count` reads were snapshots, and the writers have changed the keys meanwhile.
    fn has_judged(&self, count: usize) -> bool {
        self.reads - self.failures >= count && self.states.len() == STATES_MIN
    }
}

/// Sets its flag even if the test fails, so that the writers end.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Returns two keys in ascending order that belong to different shards.
fn keys_apart(replica: &Replica, prefix: &str) -> [String; 2] {
    let shard = |key: &String| replica.get(key, &Metadata::none()).member("shard-id");
    let first = format!("{prefix}0");
    let mut others = (1..100).map(|number| format!("{prefix}{number}"));
    let second = others.find(|key| shard(key) != shard(&first)).unwrap();
    [first, second]
}

/// Makes each write at the next node, with the metadata of the write before.
fn write_on<'a>(
    cluster: &Cluster,
    writes: impl Iterator<Item = (&'a String, Value)>,
    stop: &AtomicBool,
) {
    let mut connections: Vec<Connection> = cluster.iter().map(Replica::connect).collect();
    let mut metadata = Metadata::none();
    for ((key, value), node) in writes.zip((0..connections.len()).cycle()) {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        let request = put(key, &value.to_string(), &metadata).waiting();
        metadata = connections[node].request_with_retries(&request).metadata();
    }
}

/// Reads the album and lists the pair, at all nodes in turn, until `is_done`.
fn read(
    cluster: &Cluster,
    album: &[String],
    tallies: &mut [Tally; 2],
    is_done: impl Fn(&[Tally; 2]) -> bool,
) {
    let mut connections: Vec<Connection> = cluster.iter().map(Replica::connect).collect();
    let batch = batch_get(album, &Metadata::none());
    let list = Request::new("GET", "/kvs?prefix=pair&values=true");
    while !is_done(tallies) {
        let [batches, lists] = tallies;
        let node = batches.reads % connections.len();
        let results = connections[node].request(&batch).unwrap().json()["results"].take();
        let [access, photos] = [0, 1].map(|index| &results[index]["value"]);
        if results.is_array() {
            let is_leaked = access == "open" && photos == "secret";
            batches.add_snapshot(format!("{access} {photos}"), is_leaked);
        } else {
            batches.add_failure();
        }
        let page = connections[node].request(&list).unwrap().json();
        if page["snapshot"] == true {
            let is_ahead = page["values"][1].as_u64() > page["values"][0].as_u64();
            lists.add_snapshot(page["values"].to_string(), is_ahead);
        } else {
            lists.add_failure();
        }
    }
}

/// Reads until `count` snapshots of each kind are judged, first without reshards and then with
/// them. Returns the tallies. Panics after `timeout`.
fn read_under_load(count: usize, timeout: Duration) -> Vec<Tally> {
    slots::HEAVY.take_slot();
    let cluster = &sharded(6, 2);
    let stop = &AtomicBool::new(false);
    let album = keys_apart(&cluster[0], "album");
    let pair = keys_apart(&cluster[0], "pair");
    thread::scope(|scope| {
        let _stop = StopOnDrop(stop);
        let [access, photos] = &album;
        let cycle = [
            (access, "closed"),
            (photos, "secret"),
            (photos, "none"),
            (access, "open"),
        ];
        let cycle = cycle
            .map(|(key, value)| (key, json!(value)))
            .into_iter()
            .cycle();
        let counts =
            (0..u64::MAX).flat_map(|count| pair.iter().map(move |key| (key, json!(count))));
        scope.spawn(move || write_on(cluster, cycle, stop));
        scope.spawn(move || write_on(cluster, counts, stop));
        let [mut before, mut during] = <[[Tally; 2]; 2]>::default();
        let start = now();
        let is_done = |tallies: &[Tally; 2]| {
            assert!(start.elapsed() < timeout, "too few snapshots: {tallies:?}");
            tallies.iter().all(|tally| tally.has_judged(count))
        };
        read(cluster, &album, &mut before, is_done);
        let mut shard_counts = [3, 2].into_iter().cycle();
        while !is_done(&during) {
            let body = json!({"shard-count": shard_counts.next()});
            let reshard = Request::new("PUT", "/shard/reshard").json(&body);
            let reshard = scope.spawn(move || {
                eventually(2 * TIMEOUT, "the reshard ends", || {
                    cluster[0].request(&reshard).check_status(200)
                })
            });
            read(cluster, &album, &mut during, |_| reshard.is_finished());
            reshard.join().unwrap();
        }
        before.into_iter().chain(during).collect()
    })
}

#[test]
fn no_read_shows_an_effect_without_its_cause_even_during_a_reshard() {
    for tally in read_under_load(100, 10 * TIMEOUT) {
        assert_eq!(tally.anomalies, 0, "{tally:?}");
    }
}

#[test]
#[ignore = "takes minutes, and its share of failures needs a machine without other load"]
fn of_ten_thousand_reads_none_is_wrong_and_at_most_ten_fail() {
    let tallies = read_under_load(10_000, 100 * TIMEOUT);
    println!("batches and lists, without reshards and with them: {tallies:?}");
    for tally in tallies {
        assert_eq!(tally.anomalies, 0, "{tally:?}");
        assert!(tally.failures * 1_000 <= tally.reads, "{tally:?}");
    }
}

#[test]
fn an_absent_key_depends_on_its_delete_after_the_tombstone_is_gone() {
    let cluster = Cluster::start(1);
    let created = cluster[0].create("k", "1");
    let deleted = cluster[0]
        .delete("k", &created)
        .expect_status(200)
        .metadata();
    cluster.await_gc_horizon();
    for response in [
        cluster[0].get("k", &Metadata::none()),
        cluster[0].request(&batch_get(&["k"], &Metadata::none())),
        cluster[0].fetch("/kvs?prefix=k"),
    ] {
        assert!(
            response.metadata().base() >= deleted.timestamp(),
            "{response:?}"
        );
    }
}

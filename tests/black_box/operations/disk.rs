//! Persistence with `--data-dir` (contract §1, protocol §14). Replicas keep their data across a
//! restart, even if all of them restart at once.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use serde_json::{Value, json};

use crate::support::directories::{assert_found, cluster_in, lost, persistent};
use crate::support::files::{path_in, read_files, temp_dir};
use crate::support::requests::put;
use crate::support::shards::{key_count, members, shard_of_node, write_chain};
use crate::support::{Cluster, Endpoint, Metadata, Replica, TIMEOUT, eventually, http, until};

/// A setting that makes a starting replica drop an unresponsive address from its view sooner.
const SHORT_GRACE: (&str, &str) = ("startup-grace-ms", "1000");

/// Kills all replicas. It freezes them first, so that no replica notices the failure of another.
fn kill_all(cluster: &mut Cluster) {
    cluster.iter().for_each(Replica::freeze);
    (0..cluster.iter().count()).for_each(|n| cluster[n].kill());
}

fn restart_all(cluster: &mut Cluster) {
    (0..cluster.iter().count()).for_each(|n| cluster[n].restart());
    cluster.await_connected();
}

/// Asserts that the key does not exist and that no write is reported lost.
#[track_caller]
fn assert_absent(replica: &Replica, key: &str, metadata: &Metadata) {
    let absent = replica.get_waiting(key, metadata);
    let absent = absent.expect_error(404, "Key does not exist");
    assert_eq!(lost(&absent), Value::Null, "{absent:?}");
}

#[test]
fn acknowledged_writes_survive_killing_all_replicas_at_once() {
    let dir = temp_dir();
    let mut cluster = cluster_in(&dir, 3, &[]);
    let first = cluster[0].create("old", "1");
    cluster[1].get_waiting("old", &first).expect_status(200);
    let deleted = cluster[1]
        .delete("old", &first)
        .expect_status(200)
        .metadata();
    // Each replica acknowledges a write that the others may not have yet.
    let last = [0, 1, 2].map(|n| {
        let put = cluster[n].put(&format!("k{n}"), &n.to_string(), &Metadata::none());
        put.expect_result(201, "created").metadata()
    });
    kill_all(&mut cluster);
    restart_all(&mut cluster);
    for replica in cluster.iter() {
        for (n, metadata) in last.iter().enumerate() {
            assert_found(replica, &format!("k{n}"), &n.to_string(), metadata);
        }
        assert_absent(replica, "old", &deleted);
        assert_absent(replica, "old", &first);
    }
    cluster.await_convergence(TIMEOUT);
}

/// Creates keys until the replica is killed, and counts them in `total`. Returns the acknowledged
/// keys and the last metadata.
fn write_until_killed(
    endpoint: &Endpoint,
    prefix: &str,
    total: &AtomicUsize,
) -> (Vec<String>, Metadata) {
    let mut keys = Vec::new();
    let mut metadata = Metadata::none();
    loop {
        let key = format!("{prefix}-{}", keys.len());
        let Ok(response) = http::request(endpoint, &put(&key, "1", &metadata)) else {
            return (keys, metadata);
        };
        metadata = response.expect_result(201, "created").metadata();
        keys.push(key);
        total.fetch_add(1, Ordering::Relaxed);
    }
}

#[test]
fn acknowledged_writes_survive_killing_all_replicas_during_concurrent_writes() {
    for sync in ["always", "interval", "never"] {
        let dir = temp_dir();
        let mut cluster = cluster_in(&dir, 3, &[("sync", sync)]);
        let total = Arc::new(AtomicUsize::new(0));
        let writers = [0, 1, 2, 3, 4, 5, 6, 7, 8].map(|n| {
            let endpoint = cluster[n % 3].endpoint();
            let total = Arc::clone(&total);
            thread::spawn(move || write_until_killed(&endpoint, &format!("w{n}"), &total))
        });
        until(TIMEOUT, "100 writes are acknowledged", || {
            total.load(Ordering::Relaxed) >= 100
        });
        kill_all(&mut cluster);
        let written = writers.map(|writer| writer.join().unwrap());
        restart_all(&mut cluster);
        for replica in cluster.iter() {
            for (keys, metadata) in &written {
                for key in keys {
                    assert_found(replica, key, "1", metadata);
                }
            }
        }
    }
}

#[test]
fn all_writes_survive_stopping_all_replicas() {
    let dir = temp_dir();
    let mut cluster = cluster_in(&dir, 2, &[]);
    let metadata = write_chain(&cluster, 20);
    cluster.stop_all();
    restart_all(&mut cluster);
    for replica in cluster.iter() {
        (0..20).for_each(|n| assert_found(replica, &format!("key{n}"), &n.to_string(), &metadata));
    }
}

#[test]
fn a_single_replica_keeps_its_data_after_a_kill_or_a_stop_in_every_sync_mode() {
    for sync in ["always", "interval", "never"] {
        let dir = temp_dir();
        let builder = persistent(&path_in(&dir, "data")).settings(&[("sync", sync)]);
        let mut replica = builder.start();
        let first = replica.create("k", "\"first\"");
        let gone = replica
            .put("gone", "1", &first)
            .expect_status(201)
            .metadata();
        let gone = replica.delete("gone", &gone).expect_status(200).metadata();
        replica.kill();
        replica.restart();
        replica.await_ready();
        assert_found(&replica, "k", "\"first\"", &first);
        assert_absent(&replica, "gone", &gone);
        let second = replica.put("k", "\"second\"", &first);
        let second = second.expect_result(200, "replaced").metadata();
        replica.terminate();
        assert_eq!(replica.await_exit(TIMEOUT).code(), Some(0));
        replica.restart();
        replica.await_ready();
        assert_found(&replica, "k", "\"second\"", &second);
        assert_found(&replica, "k", "\"second\"", &first);
        assert_absent(&replica, "gone", &gone);
    }
}

/// A replica is down during a delete, so it still has the key on its disk when it restarts.
#[test]
fn a_key_deleted_while_a_replica_was_down_stays_deleted_after_all_restart() {
    let dir = temp_dir();
    let mut cluster = cluster_in(&dir, 3, &[]);
    // Only the replica that takes a write has it on its disk by the time of the response.
    let written = cluster[2].create("k", "1");
    cluster[0].get_waiting("k", &written).expect_status(200);
    cluster[2].kill();
    let deleted = cluster[0]
        .delete("k", &written)
        .expect_status(200)
        .metadata();
    cluster[1].get_waiting("k", &deleted).expect_status(404);
    for n in [0, 1] {
        cluster[n].kill();
    }
    restart_all(&mut cluster);
    for replica in cluster.iter() {
        assert_absent(replica, "k", &deleted);
    }
    cluster.await_convergence(TIMEOUT);
    for replica in cluster.iter() {
        replica.await_gauge("causet_tombstones", 0);
        assert_absent(replica, "k", &Metadata::none());
    }
}

/// Waits until the view of every replica in `replicas` is exactly `replicas`.
#[track_caller]
fn await_view(replicas: &[&Replica]) {
    let mut addresses: Vec<_> = replicas.iter().map(|it| it.address()).collect();
    addresses.sort_unstable();
    let expected: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    eventually(TIMEOUT, &format!("all views are {expected:?}"), || {
        let views: Vec<_> = replicas.iter().map(|replica| replica.view()).collect();
        let all = views.iter().all(|view| *view == expected);
        all.ok_or(views)
    });
}

#[test]
fn a_replica_that_moves_to_another_port_keeps_its_data_and_its_old_address_is_dropped() {
    let dir = temp_dir();
    let mut cluster = cluster_in(&dir, 2, &[SHORT_GRACE]);
    let shared = cluster[0].create("shared", "1");
    cluster[1].get_waiting("shared", &shared).expect_status(200);
    // Only the replica that will move gets the next write.
    cluster[0].kill();
    let only = cluster[1]
        .put("only", "2", &shared)
        .expect_status(201)
        .metadata();
    cluster[1].kill();
    cluster[0].restart();
    let moved = persistent(&path_in(&dir, "1"))
        .view(cluster[0].name())
        .joining()
        .start();
    await_view(&[&cluster[0], &moved]);
    for replica in [&cluster[0], &moved] {
        assert_found(replica, "only", "2", &only);
        assert_found(replica, "shared", "1", &shared);
    }
    let deleted = moved.delete("shared", &only).expect_status(200).metadata();
    assert_absent(&cluster[0], "shared", &deleted);
    for replica in [&cluster[0], &moved] {
        replica.await_gauge("causet_tombstones", 0);
    }
}

/// Replicas get new addresses when their containers are recreated.
#[test]
fn replicas_that_all_move_to_other_ports_keep_their_data_and_drop_their_old_addresses() {
    let dir = temp_dir();
    let mut before = cluster_in(&dir, 3, &[]);
    let metadata = write_chain(&before, 12);
    kill_all(&mut before);
    let after = cluster_in(&dir, 3, &[]);
    for replica in after.iter() {
        (0..12).for_each(|n| assert_found(replica, &format!("key{n}"), &n.to_string(), &metadata));
    }
    let deleted = after[0]
        .delete("key0", &metadata)
        .expect_status(200)
        .metadata();
    for replica in after.iter() {
        assert_absent(replica, "key0", &deleted);
        replica.await_gauge("causet_tombstones", 0);
    }
}

/// Returns the path of the largest file in a data directory. That file is a segment of the
/// write-ahead log.
pub(crate) fn longest_segment(directory: &Path) -> PathBuf {
    let files = read_files(directory).into_iter();
    let longest = files.max_by_key(|(_, bytes)| bytes.len());
    directory.join(longest.expect("a segment").0)
}

/// A power cut can leave a log whose last record is incomplete.
#[test]
fn a_log_with_a_truncated_last_record_keeps_all_earlier_records() {
    let dir = temp_dir();
    let directory = path_in(&dir, "data");
    let mut replica = persistent(&directory).start();
    let mut metadata = Metadata::none();
    for n in 0..10 {
        metadata = replica
            .put(&format!("k{n}"), "1", &metadata)
            .expect_status(201)
            .metadata();
    }
    replica.kill();
    let segment = longest_segment(Path::new(&directory));
    let file = File::options().write(true).open(&segment).unwrap();
    file.set_len(file.metadata().unwrap().len() - 5).unwrap();
    // The second round checks that the log still opens with new records after the truncated one.
    for round in 0..2 {
        replica.restart();
        replica.await_ready();
        for n in 0..9 {
            replica
                .get(&format!("k{n}"), &Metadata::none())
                .expect_status(200);
        }
        let written = replica.put(&format!("round{round}"), "1", &Metadata::none());
        written.expect_result(201, "created");
        replica.kill();
    }
}

#[test]
fn a_replica_exits_when_a_disk_write_fails_and_restarts_with_all_acknowledged_writes() {
    let dir = temp_dir();
    let mut replica = persistent(&path_in(&dir, "data")).start();
    replica.kill();
    replica.restart_with_small_files();
    replica.await_ready();
    let value = json!("x".repeat(5_000)).to_string();
    let written = (0..100).map_while(|n| {
        let response = replica.try_request(&put(&format!("k{n}"), &value, &Metadata::none()));
        Some(response.ok()?.check_status(201).ok()?.metadata())
    });
    let written: Vec<Metadata> = written.collect();
    assert!((1..100).contains(&written.len()), "{}", written.len());
    assert_eq!(replica.await_exit(TIMEOUT).code(), Some(1));
    assert!(replica.log().contains("fix the problem and restart"));
    replica.restart();
    replica.await_ready();
    for (n, metadata) in written.iter().enumerate() {
        assert_found(&replica, &format!("k{n}"), &value, metadata);
    }
}

#[test]
fn a_replica_whose_directory_was_emptied_gets_everything_from_the_others() {
    let dir = temp_dir();
    let mut cluster = cluster_in(&dir, 2, &[]);
    let metadata = write_chain(&cluster, 20);
    cluster.await_convergence(TIMEOUT);
    cluster[1].kill();
    fs::remove_dir_all(dir.path().join("1")).unwrap();
    fs::create_dir(dir.path().join("1")).unwrap();
    cluster[1].rejoin();
    cluster.await_ready();
    (0..20).for_each(|n| assert_found(&cluster[1], &format!("key{n}"), &n.to_string(), &metadata));
    // The response to a write waits for a checkpoint, which must also hold the copied keys.
    cluster[1].create("later", "1");
    cluster[0].kill();
    cluster[1].kill();
    cluster[1].restart();
    cluster[1].await_ready();
    (0..20).for_each(|n| assert_found(&cluster[1], &format!("key{n}"), &n.to_string(), &metadata));
}

/// Returns the members and key count of each shard, the shard of each node, and the shard IDs.
fn shard_layout(cluster: &Cluster) -> Value {
    let shards = ["s0", "s1"].map(|shard| {
        let members = members(&cluster[0], shard).expect_status(200).json();
        json!([members, key_count(&cluster[0], shard)])
    });
    let nodes: Vec<Value> = cluster.iter().map(shard_of_node).collect();
    json!([shards, nodes, cluster[0].fetch("/shard/ids").json()])
}

#[test]
fn the_shard_count_setting_is_ignored_at_a_restart_with_data() {
    let dir = temp_dir();
    let mut cluster = cluster_in(&dir, 4, &[("shard-count", "2")]);
    let metadata = write_chain(&cluster, 40);
    cluster.await_convergence(TIMEOUT);
    let before = shard_layout(&cluster);
    for shards in ["2", "1"] {
        kill_all(&mut cluster);
        (0..4).for_each(|n| cluster[n].restart_with(&[("shard-count", shards)]));
        cluster.await_connected();
        cluster.await_convergence(TIMEOUT);
        for replica in cluster.iter() {
            (0..40)
                .for_each(|n| assert_found(replica, &format!("key{n}"), &n.to_string(), &metadata));
        }
        assert_eq!(shard_layout(&cluster), before, "with shard-count {shards}");
    }
}

#[test]
fn a_forgotten_replica_that_returns_with_its_directory_merges_its_writes() {
    let dir = temp_dir();
    let mut cluster = cluster_in(&dir, 2, &[SHORT_GRACE]);
    cluster[0].kill();
    cluster[1].create("only", "[1, 2]");
    cluster[1].kill();
    cluster[0].restart();
    cluster[0].await_ready();
    cluster.await_views(TIMEOUT, &[0], &[0]);
    cluster[0]
        .forget(&cluster[1].name())
        .expect_result(200, "forgotten");
    cluster[1].restart();
    cluster.await_ready();
    for replica in cluster.iter() {
        let found = eventually(TIMEOUT, "the write has merged", || {
            replica.get("only", &Metadata::none()).check_status(200)
        });
        assert_eq!(found.member("value").unwrap(), "[1, 2]");
    }
}

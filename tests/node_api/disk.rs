//! Ours: `--data-dir`. A restart is then no more than a short absence, also of all replicas at
//! once.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::shards::{chain, key_count, members, shard_of_node};
use crate::support::files::{TempDir, path_in, read_files, temp_dir};
use crate::support::requests::put;
use crate::support::{
    Cluster, Metadata, Replica, ReplicaBuilder, Request, Response, TIMEOUT, causet, eventually, run,
};

/// For so long addresses at which nobody answers are in a view.
const SHORT_GRACE: (&str, &str) = ("startup-grace-ms", "1000");

/// A replica that is to keep what it has there.
fn keeping(directory: &str) -> ReplicaBuilder {
    Replica::builder().settings(&[("data-dir", directory)])
}

/// Replicas that have met, each with a directory of its own, named by its number.
fn cluster_in(folder: &TempDir, count: usize, settings: &[(&str, &str)]) -> Cluster {
    let launch = |n: usize| keeping(&path_in(folder, &n.to_string())).settings(settings);
    let cluster = Cluster::spawn((0..count).map(launch).collect());
    cluster.await_ready();
    cluster.await_links(TIMEOUT);
    cluster
}

/// All end at the same moment: nobody hears of it.
fn kill_all(cluster: &mut Cluster) {
    cluster.iter().for_each(Replica::freeze);
    (0..cluster.iter().count()).for_each(|n| cluster[n].kill());
}

fn restart_all(cluster: &mut Cluster) {
    (0..cluster.iter().count()).for_each(|n| cluster[n].restart());
    cluster.await_ready();
}

/// What an answer says to be lost; null if nothing.
fn lost(answer: &Response) -> Value {
    answer.json()["lost"].clone()
}

/// It has this value, and all that the client has seen.
#[track_caller]
fn assert_found(replica: &Replica, key: &str, value: &str, v: &Metadata) {
    let found = replica.get_waiting(key, v).expect_result(200, "found");
    assert_eq!(found.member("value").unwrap(), value, "{key}");
    assert_eq!(lost(&found), Value::Null, "{found:?}");
}

/// It has no such key, and all that the client has seen.
#[track_caller]
fn assert_absent(replica: &Replica, key: &str, v: &Metadata) {
    let absent = replica.get_waiting(key, v);
    let absent = absent.expect_error(404, "Key does not exist");
    assert_eq!(lost(&absent), Value::Null, "{absent:?}");
}

#[test]
fn replicas_that_are_all_killed_at_once_come_back_with_all_that_was_acknowledged() {
    let folder = temp_dir();
    let mut cluster = cluster_in(&folder, 3, &[]);
    let first = cluster[0]
        .put("old", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    cluster[1].get_waiting("old", &first).expect_status(200);
    let deleted = cluster[1]
        .delete("old", &first)
        .expect_status(200)
        .metadata();
    // Each has just acknowledged something that the others need not have.
    let last = [0, 1, 2].map(|n| {
        let put = cluster[n].put(&format!("k{n}"), &n.to_string(), &Metadata::none());
        put.expect_result(201, "created").metadata()
    });
    kill_all(&mut cluster);
    restart_all(&mut cluster);
    for replica in cluster.iter() {
        for (n, v) in last.iter().enumerate() {
            assert_found(replica, &format!("k{n}"), &n.to_string(), v);
        }
        assert_absent(replica, "old", &deleted);
        assert_absent(replica, "old", &first);
    }
    cluster.await_convergence(TIMEOUT);
}

#[test]
fn replicas_that_are_all_stopped_come_back_with_all_that_they_had() {
    let folder = temp_dir();
    let mut cluster = cluster_in(&folder, 2, &[]);
    let v = chain(&cluster, 20);
    cluster.iter().for_each(Replica::terminate);
    for n in [0, 1] {
        assert_eq!(cluster[n].await_exit(TIMEOUT).code(), Some(0));
    }
    restart_all(&mut cluster);
    for replica in cluster.iter() {
        (0..20).for_each(|n| assert_found(replica, &format!("key{n}"), &n.to_string(), &v));
    }
}

#[test]
fn a_replica_that_is_alone_comes_back_with_all_it_had_however_it_ended_and_is_synced() {
    for sync in ["always", "interval", "never"] {
        let folder = temp_dir();
        let launch = keeping(&path_in(&folder, "data")).settings(&[("sync", sync)]);
        let mut replica = launch.start();
        let first = replica
            .put("k", "\"first\"", &Metadata::none())
            .expect_status(201)
            .metadata();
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

/// Else a restart of everybody would bring back what one that was down then still has.
#[test]
fn what_was_deleted_while_a_replica_was_down_stays_deleted_when_all_start_again() {
    let folder = temp_dir();
    let mut cluster = cluster_in(&folder, 3, &[]);
    let written = cluster[0]
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    cluster[2].get_waiting("k", &written).expect_status(200);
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

/// Waits until all see exactly these.
#[track_caller]
fn await_view(replicas: &[&Replica]) {
    let mut addresses: Vec<_> = replicas.iter().map(|it| it.address()).collect();
    addresses.sort_unstable();
    let wanted: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    eventually(TIMEOUT, &format!("all see exactly {wanted:?}"), || {
        let views: Vec<_> = replicas.iter().map(|replica| replica.view()).collect();
        let all = views.iter().all(|view| *view == wanted);
        all.then_some(()).ok_or(views)
    });
}

#[test]
fn a_replica_that_starts_at_another_port_has_its_data_and_is_awaited_at_the_old_one_by_nobody() {
    let folder = temp_dir();
    let mut cluster = cluster_in(&folder, 2, &[SHORT_GRACE]);
    let shared = cluster[0]
        .put("shared", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    cluster[1].get_waiting("shared", &shared).expect_status(200);
    // Only the one that moves has this.
    cluster[0].kill();
    let only = cluster[1]
        .put("only", "2", &shared)
        .expect_status(201)
        .metadata();
    cluster[1].kill();
    cluster[0].restart();
    let moved = keeping(&path_in(&folder, "1"))
        .view(cluster[0].name())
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

/// So it is when containers are made anew.
#[test]
fn replicas_that_all_start_at_other_ports_have_all_they_had_and_wait_for_nobody() {
    let folder = temp_dir();
    let mut before = cluster_in(&folder, 3, &[]);
    let v = chain(&before, 12);
    kill_all(&mut before);
    let after = cluster_in(&folder, 3, &[]);
    for replica in after.iter() {
        (0..12).for_each(|n| assert_found(replica, &format!("key{n}"), &n.to_string(), &v));
    }
    let deleted = after[0].delete("key0", &v).expect_status(200).metadata();
    for replica in after.iter() {
        assert_absent(replica, "key0", &deleted);
        replica.await_gauge("causet_tombstones", 0);
    }
}

/// Starts a replica with this directory. It has to end with code 1 and one line that has all of
/// these words.
#[track_caller]
fn assert_refused(directory: &str, words: &[&str]) {
    let address = Replica::builder().address();
    let mut command = causet(&["replica", "--listen=127.0.0.1", "--log=warn"]);
    command.arg(format!("--socket-address={address}"));
    command.arg(format!("--data-dir={directory}"));
    let output = run(command).expect_code(1);
    let text = output.stdout + &output.stderr;
    assert_eq!(text.lines().count(), 1, "{text}");
    for word in [directory].iter().chain(words) {
        assert!(text.contains(word), "{word:?} is not in {text}");
    }
}

/// The same, and what is in the directory stays as it is.
#[track_caller]
fn assert_refused_unchanged(directory: &str, words: &[&str]) {
    let before = read_files(Path::new(directory));
    assert_refused(directory, words);
    let after = read_files(Path::new(directory));
    assert!(before == after, "now it has {:?}", after.keys());
}

#[test]
fn a_directory_with_other_files_in_it_is_refused_and_left_alone() {
    let folder = temp_dir();
    fs::write(folder.path().join("thesis.txt"), "All of it.").unwrap();
    let words = [
        "is not a causet data directory",
        "thesis.txt",
        "an empty one",
    ];
    assert_refused_unchanged(&path_in(&folder, ""), &words);
}

#[test]
fn a_directory_of_a_later_version_is_refused_and_left_alone() {
    let folder = temp_dir();
    let directory = path_in(&folder, "data");
    let mut replica = keeping(&directory).start();
    replica.put("k", "1", &Metadata::none()).expect_status(201);
    replica.kill();
    fs::write(folder.path().join("data/causet-format"), "99\n").unwrap();
    let words = ["later version", "format 99", "run that version"];
    assert_refused_unchanged(&directory, &words);
}

#[test]
fn a_directory_of_another_cluster_is_refused_and_left_alone() {
    let folder = temp_dir();
    let directory = path_in(&folder, "data");
    let mut replica = keeping(&directory).start();
    let v = replica
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    for name in ["Staging", " 'staging'\r"] {
        replica.kill();
        replica.restart_with(&[("cluster-name", name)]);
        replica.await_ready();
        assert_found(&replica, "k", "1", &v);
    }
    replica.kill();
    let before = read_files(Path::new(&directory));
    replica.restart_with(&[("cluster-name", "live")]);
    assert_eq!(replica.await_exit(TIMEOUT).code(), Some(1));
    let said = r#"belongs to the cluster "staging", and this replica to "live""#;
    assert!(replica.log().contains(said));
    assert_refused(
        &directory,
        &["staging", "without a name", "CAUSET_CLUSTER_NAME"],
    );
    assert!(before == read_files(Path::new(&directory)));
}

#[test]
fn a_directory_that_another_replica_uses_is_refused_and_that_one_goes_on() {
    let folder = temp_dir();
    let directory = path_in(&folder, "data");
    let mut replica = keeping(&directory).start();
    let first = replica
        .put("first", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    let words = ["in use by another process", "a directory of its own"];
    assert_refused(&directory, &words);
    let second = replica
        .put("second", "2", &first)
        .expect_status(201)
        .metadata();
    replica.kill();
    replica.restart();
    replica.await_ready();
    assert_found(&replica, "first", "1", &second);
    assert_found(&replica, "second", "2", &second);
}

/// Root may write even where that is forbidden, but nobody can below a file.
#[test]
fn a_directory_that_cannot_be_made_is_told_and_the_file_in_its_place_is_left_alone() {
    let folder = temp_dir();
    fs::write(folder.path().join("file"), "mine").unwrap();
    for directory in ["file", "file/data"] {
        assert_refused(
            &path_in(&folder, directory),
            &["cannot create the directory"],
        );
        assert_eq!(fs::read(folder.path().join("file")).unwrap(), b"mine");
    }
}

/// The segment with the most in it: all else in a directory is shorter.
fn longest_segment(directory: &Path) -> PathBuf {
    let files = read_files(directory).into_iter();
    let longest = files.max_by_key(|(_, bytes)| bytes.len());
    directory.join(longest.expect("a segment").0)
}

/// Has a replica write with these settings and stop, and flips a bit of what it has written.
#[track_caller]
fn assert_damage_is_told(settings: &[(&str, &str)]) {
    let folder = temp_dir();
    let directory = path_in(&folder, "data");
    let mut replica = keeping(&directory).settings(settings).start();
    for n in 0..50 {
        replica
            .put(&format!("k{n}"), "1", &Metadata::none())
            .expect_status(201);
    }
    replica.terminate();
    assert_eq!(replica.await_exit(TIMEOUT).code(), Some(0));
    let segment = longest_segment(Path::new(&directory));
    let mut bytes = fs::read(&segment).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&segment, &bytes).unwrap();
    let name = segment.file_name().unwrap().to_str().unwrap();
    let words = ["is damaged", name, "move this directory aside"];
    assert_refused_unchanged(&directory, &words);
}

/// It would else come back without what it has acknowledged.
#[test]
fn a_log_that_was_damaged_after_a_stop_is_refused_and_left_alone() {
    assert_damage_is_told(&[]);
}

#[test]
fn a_log_of_synced_writes_that_was_damaged_is_refused_and_left_alone() {
    assert_damage_is_told(&[("sync", "always")]);
}

/// That is what a power cut leaves.
#[test]
fn a_log_that_ends_in_the_middle_of_its_last_record_has_all_before_it() {
    let folder = temp_dir();
    let directory = path_in(&folder, "data");
    let mut replica = keeping(&directory).start();
    let mut v = Metadata::none();
    for n in 0..10 {
        v = replica
            .put(&format!("k{n}"), "1", &v)
            .expect_status(201)
            .metadata();
    }
    replica.kill();
    let segment = longest_segment(Path::new(&directory));
    let file = File::options().write(true).open(&segment).unwrap();
    file.set_len(file.metadata().unwrap().len() - 5).unwrap();
    // Once more, since what is written after it must not hide it.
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
fn a_replica_whose_disk_refuses_a_write_ends_and_comes_back_with_all_that_was_acknowledged() {
    let folder = temp_dir();
    let mut replica = keeping(&path_in(&folder, "data")).start();
    replica.kill();
    replica.restart_with_small_files();
    replica.await_ready();
    let value = json!("x".repeat(5_000)).to_string();
    let written = (0..100).map_while(|n| {
        let answer = replica.try_request(&put(&format!("k{n}"), &value, &Metadata::none()));
        Some(answer.ok()?.check_status(201).ok()?.metadata())
    });
    let written: Vec<Metadata> = written.collect();
    assert!((1..100).contains(&written.len()), "{}", written.len());
    assert_eq!(replica.await_exit(TIMEOUT).code(), Some(1));
    assert!(replica.log().contains("fix the problem and restart"));
    replica.restart();
    replica.await_ready();
    for (n, v) in written.iter().enumerate() {
        assert_found(&replica, &format!("k{n}"), &value, v);
    }
}

#[test]
fn a_replica_whose_directory_was_emptied_gets_everything_from_the_others() {
    let folder = temp_dir();
    let mut cluster = cluster_in(&folder, 2, &[]);
    let v = chain(&cluster, 20);
    cluster.await_convergence(TIMEOUT);
    cluster[1].kill();
    fs::remove_dir_all(folder.path().join("1")).unwrap();
    fs::create_dir(folder.path().join("1")).unwrap();
    cluster[1].restart();
    cluster.await_ready();
    (0..20).for_each(|n| assert_found(&cluster[1], &format!("key{n}"), &n.to_string(), &v));
    // And it keeps that.
    cluster[0].kill();
    cluster[1].kill();
    cluster[1].restart();
    cluster[1].await_ready();
    (0..20).for_each(|n| assert_found(&cluster[1], &format!("key{n}"), &n.to_string(), &v));
}

/// By shard its members and how many keys it has; who is in which.
fn dealt(cluster: &Cluster) -> Value {
    let shards = ["s0", "s1"].map(|shard| {
        let members = members(&cluster[0], shard).expect_status(200).json();
        json!([members, key_count(&cluster[0], shard)])
    });
    let nodes: Vec<Value> = cluster.iter().map(shard_of_node).collect();
    json!([shards, nodes, cluster[0].fetch("/shard/ids").json()])
}

#[test]
fn a_shard_count_that_is_given_again_or_changed_at_a_restart_moves_and_loses_no_key() {
    let folder = temp_dir();
    let mut cluster = cluster_in(&folder, 4, &[("shard-count", "2")]);
    let v = chain(&cluster, 40);
    let before = dealt(&cluster);
    for shards in ["2", "1"] {
        kill_all(&mut cluster);
        (0..4).for_each(|n| cluster[n].restart_with(&[("shard-count", shards)]));
        cluster.await_ready();
        for replica in cluster.iter() {
            (0..40).for_each(|n| assert_found(replica, &format!("key{n}"), &n.to_string(), &v));
        }
        assert_eq!(dealt(&cluster), before, "told of {shards}");
    }
}

#[test]
fn a_forgotten_replica_that_returns_with_its_directory_merges_its_writes() {
    let folder = temp_dir();
    let mut cluster = cluster_in(&folder, 2, &[SHORT_GRACE]);
    cluster[0].kill();
    cluster[1]
        .put("only", "[1, 2]", &Metadata::none())
        .expect_status(201);
    cluster[1].kill();
    cluster[0].restart();
    cluster[0].await_ready();
    cluster.await_views(TIMEOUT, &[0], &[0]);
    let body = json!({"socket-address": cluster[1].name(), "forget": true}).to_string();
    let forget = Request::new("DELETE", "/view").body(body);
    cluster[0].request(&forget).expect_result(200, "forgotten");
    cluster[1].restart();
    cluster.await_ready();
    for replica in cluster.iter() {
        let found = eventually(TIMEOUT, "the write has merged", || {
            replica.get("only", &Metadata::none()).check_status(200)
        });
        assert_eq!(found.member("value").unwrap(), "[1, 2]");
    }
    let mut names = read_files(&folder.path().join("1")).into_keys();
    assert!(!names.any(|name| name.starts_with("given-up")));
}

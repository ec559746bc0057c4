//! A replica refuses a data directory that it cannot use safely, and leaves it unchanged (contract
//! §1, protocol §14).

use std::fs;
use std::path::Path;

use crate::operations::disk::longest_segment;
use crate::support::directories::{assert_found, persistent, segments};
use crate::support::files::{path_in, read_files, temp_dir};
use crate::support::{Replica, TIMEOUT, causet, run};

/// Asserts that a replica with this directory exits with code 1, and prints one line that contains
/// the directory and all of `words`.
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

/// Like [`assert_refused`], and asserts that the directory is unchanged.
#[track_caller]
fn assert_refused_unchanged(directory: &str, words: &[&str]) {
    let before = read_files(Path::new(directory));
    assert_refused(directory, words);
    let after = read_files(Path::new(directory));
    assert!(before == after, "the directory now has {:?}", after.keys());
}

#[test]
fn a_directory_with_unrelated_files_is_refused_and_unchanged() {
    let dir = temp_dir();
    fs::write(dir.path().join("thesis.txt"), "All of it.").unwrap();
    let words = [
        "is not a causet data directory",
        "thesis.txt",
        "an empty one",
    ];
    assert_refused_unchanged(&path_in(&dir, ""), &words);
}

#[test]
fn a_directory_of_a_later_version_is_refused_and_unchanged() {
    let dir = temp_dir();
    let directory = path_in(&dir, "data");
    let mut replica = persistent(&directory).start();
    replica.create("k", "1");
    replica.kill();
    fs::write(dir.path().join("data/causet-format"), "99\n").unwrap();
    let words = ["later version", "format 99", "run that version"];
    assert_refused_unchanged(&directory, &words);
}

#[test]
fn a_directory_of_another_cluster_is_refused_and_unchanged() {
    let dir = temp_dir();
    let directory = path_in(&dir, "data");
    let mut replica = persistent(&directory).start();
    let metadata = replica.create("k", "1");
    for name in ["Staging", " 'staging'\r"] {
        replica.kill();
        replica.restart_with(&[("cluster-name", name)]);
        replica.await_ready();
        assert_found(&replica, "k", "1", &metadata);
    }
    replica.kill();
    let before = read_files(Path::new(&directory));
    replica.restart_with(&[("cluster-name", "live")]);
    assert_eq!(replica.await_exit(TIMEOUT).code(), Some(1));
    let message = r#"belongs to the cluster "staging", and this replica to "live""#;
    assert!(replica.log().contains(message));
    assert_refused(
        &directory,
        &["staging", "without a name", "CAUSET_CLUSTER_NAME"],
    );
    assert_eq!(before, read_files(Path::new(&directory)));
}

#[test]
fn a_directory_in_use_is_refused_and_its_replica_keeps_running() {
    let dir = temp_dir();
    let directory = path_in(&dir, "data");
    let mut replica = persistent(&directory).start();
    let first = replica.create("first", "1");
    let words = ["in use by another process", "a directory of its own"];
    assert_refused(&directory, &words);
    fs::remove_file(dir.path().join("data/lock")).unwrap();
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

/// The test puts a file at the directory's path, because missing permissions would not stop root.
#[test]
fn a_directory_that_cannot_be_created_is_reported_and_the_file_in_its_place_is_unchanged() {
    let dir = temp_dir();
    fs::write(dir.path().join("file"), "mine").unwrap();
    for directory in ["file", "file/data"] {
        assert_refused(&path_in(&dir, directory), &["cannot create the directory"]);
        assert_eq!(fs::read(dir.path().join("file")).unwrap(), b"mine");
    }
}

/// Writes keys, stops the replica, and flips a bit in its write-ahead log. Asserts that the replica
/// then refuses to start.
#[track_caller]
fn assert_damage_is_refused(settings: &[(&str, &str)]) {
    let dir = temp_dir();
    let directory = path_in(&dir, "data");
    let mut replica = persistent(&directory).settings(settings).start();
    for n in 0..50 {
        replica.create(&format!("k{n}"), "1");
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

/// If the replica accepted the damaged log, it would start without some acknowledged writes.
#[test]
fn a_log_that_was_damaged_after_a_stop_is_refused_and_unchanged() {
    assert_damage_is_refused(&[]);
}

#[test]
fn a_damaged_log_of_synced_writes_is_refused_and_unchanged() {
    assert_damage_is_refused(&[("sync", "always")]);
}

#[test]
fn a_directory_that_lacks_segments_is_refused_until_they_are_back() {
    let dir = temp_dir();
    let directory = path_in(&dir, "data");
    let mut replica = persistent(&directory).start();
    replica.create("old", "1");
    replica.kill();
    replica.restart();
    replica.await_ready();
    let written = replica.create("new", "2");
    replica.kill();
    let all = segments(&directory);
    for missing in [&all[1..], &all[..1], &all[..]] {
        for segment in missing {
            fs::rename(segment, segment.with_extension("away")).unwrap();
        }
        let words = ["is damaged", "is missing", "Put the missing files back"];
        assert_refused_unchanged(&directory, &words);
        for segment in missing {
            fs::rename(segment.with_extension("away"), segment).unwrap();
        }
    }
    replica.restart();
    replica.await_ready();
    assert_found(&replica, "new", "2", &written);
}

/// Earlier versions wrote no `log-end` file.
#[test]
fn a_directory_of_an_earlier_version_without_any_segment_is_refused() {
    let dir = temp_dir();
    fs::write(dir.path().join("causet-format"), "2\n0123456789abcdef\n").unwrap();
    fs::write(dir.path().join("lock"), "").unwrap();
    assert_refused_unchanged(&path_in(&dir, ""), &["every segment", "is missing"]);
}

#[test]
fn a_log_that_was_cut_short_after_a_stop_is_refused_and_unchanged() {
    let dir = temp_dir();
    let directory = path_in(&dir, "data");
    let mut replica = persistent(&directory).start();
    replica.create("k", "1");
    replica.stop();
    let segment = longest_segment(Path::new(&directory));
    let bytes = fs::read(&segment).unwrap();
    fs::write(&segment, &bytes[..bytes.len() / 2]).unwrap();
    assert_refused_unchanged(&directory, &["is damaged"]);
}

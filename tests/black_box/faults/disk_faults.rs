//! A replica acknowledges a write only if its directory will open again with that write, whatever
//! the disk or another program does (contract §1, protocol §14).

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use serde_json::json;

use crate::support::directories::{assert_found, persistent, segments};
use crate::support::faulty_disk::{Fault, FaultyDisk};
use crate::support::files::{path_in, temp_dir};
use crate::support::requests::put;
use crate::support::{Metadata, Replica, TIMEOUT, eventually};

const ALWAYS: &[(&str, &str)] = &[("sync", "always")];

fn is_acknowledged(replica: &Replica, key: &str, value: &str) -> bool {
    let response = replica.try_request(&put(key, value, &Metadata::none()));
    response.is_ok_and(|response| response.status < 300)
}

#[test]
fn writes_after_a_failed_sync_and_a_restart_survive_a_remount() {
    let value = json!("x".repeat(300_000)).to_string();
    for fault in [Fault::SyncFails, Fault::SyncOfNewSegmentFails] {
        let Some(disk) = FaultyDisk::new() else {
            return;
        };
        let mut replica = disk.replica().settings(ALWAYS).start();
        let before = replica.create("before", "1");
        disk.begin(fault);
        assert!(!(0..20).all(|n| is_acknowledged(&replica, &format!("k{n}"), &value)));
        assert_eq!(replica.await_exit(TIMEOUT).code(), Some(1));
        disk.end(fault);
        replica.restart();
        replica.await_ready();
        let after = replica.create("after", "2");
        replica.stop();
        disk.remount();
        replica.restart();
        replica.await_ready();
        assert_found(&replica, "before", "1", &before);
        assert_found(&replica, "after", "2", &after);
    }
}

#[test]
fn a_failed_sync_during_the_shutdown_is_an_error() {
    let Some(disk) = FaultyDisk::new() else {
        return;
    };
    let mut replica = disk.replica().settings(&[("sync", "never")]).start();
    replica.create("k", "1");
    disk.begin(Fault::SyncFails);
    replica.terminate();
    assert_eq!(replica.await_exit(TIMEOUT).code(), Some(1));
    assert!(replica.log().contains("cannot write to"));
}

#[test]
fn a_replica_that_cannot_write_at_all_refuses_puts_and_resumes_when_it_can() {
    let Some(disk) = FaultyDisk::new() else {
        return;
    };
    let mut replica = disk.replica().start();
    let before = replica.create("before", "1");
    disk.begin(Fault::QuotaExceeded);
    replica.await_gauge("causet_disk_full", 1);
    let refused = replica.put("after", "2", &before);
    refused.expect_error(507, "Store is full");
    assert_found(&replica, "before", "1", &before);
    disk.end(Fault::QuotaExceeded);
    let after = eventually(TIMEOUT, "PUTs work again", || {
        replica.put("after", "2", &before).check_status(201)
    });
    replica.kill();
    replica.restart();
    replica.await_ready();
    assert_found(&replica, "after", "2", &after.metadata());
}

#[test]
fn a_replica_that_waits_for_room_stops_with_the_cause() {
    let Some(disk) = FaultyDisk::new() else {
        return;
    };
    let mut replica = disk.replica().start();
    disk.begin(Fault::QuotaExceeded);
    replica.await_gauge("causet_disk_full", 1);
    replica.terminate();
    assert_eq!(replica.await_exit(TIMEOUT).code(), Some(1));
    assert!(replica.log().contains("fix the problem and restart"));
}

/// Starts a replica whose log has two segments, and applies `accident` to its directory and those
/// segments. Asserts that the replica acknowledges no further write and exits with an error.
#[track_caller]
fn assert_stops_after(accident: impl Fn(&Path, &[PathBuf])) -> (Replica, tempfile::TempDir) {
    let dir = temp_dir();
    let directory = path_in(&dir, "data");
    let mut replica = persistent(&directory).settings(ALWAYS).start();
    replica.create("old", "1");
    replica.stop();
    replica.restart();
    replica.await_ready();
    replica.create("new", "1");
    accident(Path::new(&directory), &segments(&directory));
    assert!(!is_acknowledged(&replica, "lost", "1"));
    assert_eq!(replica.await_exit(TIMEOUT).code(), Some(1));
    assert!(replica.log().contains("while this replica was running"));
    (replica, dir)
}

fn truncate(path: &Path) {
    let file = File::options().write(true).open(path).unwrap();
    file.set_len(40).unwrap();
}

#[test]
fn a_replica_stops_when_a_file_is_removed() {
    assert_stops_after(|_, all| all.iter().for_each(|it| fs::remove_file(it).unwrap()));
    assert_stops_after(|_, segments| fs::remove_file(&segments[0]).unwrap());
    assert_stops_after(|directory, _| fs::remove_file(directory.join("causet-format")).unwrap());
}

#[test]
fn a_replica_stops_when_a_segment_is_replaced_or_overwritten() {
    assert_stops_after(|directory, segments| {
        fs::copy(&segments[1], directory.join("copy")).unwrap();
        fs::rename(directory.join("copy"), &segments[1]).unwrap();
    });
    assert_stops_after(|_, segments| truncate(&segments[0]));
    assert_stops_after(|_, segments| {
        let length = fs::read(&segments[0]).unwrap().len();
        fs::write(&segments[0], vec![0; length]).unwrap();
    });
}

#[test]
fn a_segment_that_was_truncated_under_a_replica_is_refused_at_the_next_start() {
    let (mut replica, _dir) = assert_stops_after(|_, segments| truncate(&segments[1]));
    replica.restart();
    assert_eq!(replica.await_exit(TIMEOUT).code(), Some(1));
    assert!(replica.log().contains("is damaged"));
}

#[test]
fn a_directory_that_was_renamed_under_a_replica_opens_once_it_is_back() {
    let (mut replica, dir) = assert_stops_after(|directory, _| {
        fs::rename(directory, directory.with_file_name("moved")).unwrap();
    });
    fs::rename(dir.path().join("moved"), dir.path().join("data")).unwrap();
    replica.restart();
    replica.await_ready();
    assert_found(&replica, "new", "1", &Metadata::none());
}

#[test]
fn an_old_segment_that_is_replaced_by_its_copy_stops_nothing() {
    let dir = temp_dir();
    let directory = path_in(&dir, "data");
    let mut replica = persistent(&directory).settings(ALWAYS).start();
    replica.stop();
    replica.restart();
    replica.await_ready();
    let oldest = &segments(&directory)[0];
    let copy = dir.path().join("copy");
    fs::copy(oldest, &copy).unwrap();
    fs::rename(copy, oldest).unwrap();
    replica.create("k", "1");
    replica.stop();
}

#[test]
fn a_crash_loop_does_not_pile_up_segments() {
    let dir = temp_dir();
    let directory = path_in(&dir, "data");
    let mut replica = persistent(&directory).start();
    for n in 0..12 {
        replica.create(&format!("k{n}"), "1");
        replica.kill();
        replica.restart();
        replica.await_ready();
    }
    assert!(segments(&directory).len() <= 8);
    (0..12).for_each(|n| assert_found(&replica, &format!("k{n}"), "1", &Metadata::none()));
}

#[test]
fn a_new_volume_may_hold_the_entries_of_its_file_system_and_tools() {
    let dir = temp_dir();
    for name in [".zfs", ".snapshot", "lost+found", "@eaDir"] {
        fs::create_dir(dir.path().join(name)).unwrap();
    }
    for name in [".gitkeep", ".DS_Store", "aquota.user"] {
        fs::write(dir.path().join(name), "").unwrap();
    }
    let mut replica = persistent(&path_in(&dir, "")).start();
    let written = replica.create("k", "1");
    replica.stop();
    fs::write(dir.path().join("2024.log"), "not a segment").unwrap();
    replica.restart();
    replica.await_ready();
    assert_found(&replica, "k", "1", &written);
}

#[test]
fn new_directories_and_files_are_private_and_existing_ones_keep_their_mode() {
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    let dir = temp_dir();
    let directory = dir.path().join("new/data");
    let shell = ["/bin/sh", "-c", r#"umask 022; exec "$0" "$@""#].map(str::to_owned);
    let builder = persistent(&path_in(&dir, "new/data")).launcher(shell.into());
    let mut replica = builder.start();
    replica.stop();
    assert_eq!(
        [mode(&dir.path().join("new")), mode(&directory)],
        [0o700; 2]
    );
    for entry in fs::read_dir(&directory).unwrap().flatten() {
        assert_eq!(mode(&entry.path()), 0o600, "{entry:?}");
    }
    let shared = [directory.join("causet-format"), directory];
    for path in &shared {
        fs::set_permissions(path, fs::Permissions::from_mode(0o750)).unwrap();
    }
    // The first cluster name makes the replica replace the format file.
    replica.restart_with(&[("cluster-name", "named")]);
    replica.await_ready();
    assert_eq!(shared.map(|path| mode(&path)), [0o750; 2]);
}

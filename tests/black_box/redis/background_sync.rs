//! With the guide's `--sync background`, writes pass a sync that has not returned.

use std::fs;
use std::time::Duration;

use crate::support::faulty_disk::{Fault, FaultyDisk};
use crate::support::redis::{self, Client};
use crate::support::{TIMEOUT, eventually};

const SETTINGS: &[(&str, &str)] = &[("sync", "background"), ("sync-interval-ms", "1")];

#[test]
fn writes_pass_a_sync_into_the_next_segment_and_survive_a_crash() {
    assert!(include_str!("../../../docs/guides/redis-production.md").contains("--sync background"));
    let Some(disk) = FaultyDisk::new() else {
        return;
    };
    let mut node = disk.holding(redis::node(SETTINGS)).start();
    let value = redis::incompressible(200_000);
    // Writes pass for only 2 s, which a busy machine can miss.
    eventually(4 * TIMEOUT, "the writes pass the sync", || {
        let mut client = Client::open(&redis::endpoint(&node), Duration::from_secs(3))?;
        disk.begin(Fault::SyncHangs);
        let written = (0..8).try_for_each(|key| {
            let reply = client.try_call(&["SET", &key.to_string(), &value])?;
            assert_eq!(reply.to_string(), "OK");
            std::io::Result::Ok(())
        });
        written.inspect_err(|_| {
            disk.end(Fault::SyncHangs);
            Client::of(&node).expect("SET synced v", "OK");
        })
    });
    node.kill();
    let mut files = fs::read_dir(disk.data_dir()).unwrap();
    assert!(files.any(|it| {
        it.unwrap()
            .file_name()
            .to_string_lossy()
            .contains(".after-")
    }));
    disk.end(Fault::SyncHangs);
    node.restart();
    node.await_ready();
    Client::of(&node).expect("EXISTS 0 1 2 3 4 5 6 7", "8");
}

#[test]
fn a_failed_sync_stops_the_node() {
    let Some(disk) = FaultyDisk::new() else {
        return;
    };
    let mut node = disk.holding(redis::node(SETTINGS)).start();
    let mut client = Client::of(&node);
    disk.begin(Fault::SyncIsSlow);
    client.expect("SET before v", "OK");
    disk.begin(Fault::SyncFails);
    let _ = client.try_call(&["SET", "k", "v"]);
    assert!(!node.await_exit(TIMEOUT).success());
    assert!(
        node.log().contains("fix the problem and restart"),
        "{}",
        node.log()
    );
}

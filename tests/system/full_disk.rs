//! A replica refuses PUTs exactly while its disk is short of room, survives that time, and makes
//! room when keys are deleted (contract §2, protocol §14).

use std::fs;

use serde_json::json;

use crate::rigs::volume::Volume;
use crate::support::directories::{assert_found, persistent, segments};
use crate::support::files::{path_in, temp_dir};
use crate::support::redis::{self, Client, await_home};
use crate::support::{Cluster, Metadata, Replica, TIMEOUT, eventually, timeouts, until};

fn value_of(bytes: usize) -> String {
    json!("x".repeat(bytes)).to_string()
}

/// Creates the keys `k0`, `k1` and so on until a PUT gets 507, and returns their number.
#[track_caller]
fn put_until_refused(replica: &Replica, value: &str) -> usize {
    let put = |n: usize| replica.put(&format!("k{n}"), value, &Metadata::none());
    let mut responses = (0..2_000).map(put).enumerate();
    let (count, last) = responses.find(|(_, it)| it.status != 201).unwrap();
    last.expect_error(507, "Store is full");
    count
}

#[track_caller]
fn delete(replica: &Replica, keys: impl Iterator<Item = usize>) {
    for n in keys {
        let response = replica.delete(&format!("k{n}"), &Metadata::none());
        response.expect_status(200);
    }
}

#[track_caller]
fn await_put(replica: &Replica, key: &str, value: &str) -> Metadata {
    let created = eventually(TIMEOUT, "PUTs work again", || {
        replica.put(key, value, &Metadata::none()).check_status(201)
    });
    created.metadata()
}

#[track_caller]
fn await_log_below(directory: &str, bytes: u64) {
    eventually(TIMEOUT, "the log shrinks", || {
        let files = segments(directory).into_iter().flat_map(fs::metadata);
        let total: u64 = files.map(|it| it.len()).sum();
        (total < bytes).ok_or(total)
    });
}

#[test]
fn deleting_keys_makes_room_on_a_full_disk_even_after_a_restart() {
    let Some(volume) = Volume::mount("tmpfs", "size=80m") else {
        return;
    };
    let directory = volume.path("data");
    let value = value_of(500_000);
    let mut replica = persistent(&directory).start();
    let count = put_until_refused(&replica, &value);
    replica.kill();
    replica.restart();
    replica.await_ready();
    delete(&replica, (0..count).step_by(2));
    let written = await_put(&replica, "again", &value);
    replica.kill();
    replica.restart();
    replica.await_ready();
    for n in (1..count).step_by(2) {
        assert_found(&replica, &format!("k{n}"), &value, &written);
    }
    delete(&replica, (1..count).step_by(2));
    await_log_below(&directory, 8 << 20);
}

#[test]
fn the_log_shrinks_after_deletes_without_further_writes() {
    let dir = temp_dir();
    let directory = path_in(&dir, "data");
    let value = value_of(200_000);
    let replica = persistent(&directory).start();
    for n in 0..80 {
        replica.create(&format!("k{n}"), &value);
    }
    delete(&replica, 2..80);
    await_log_below(&directory, 6 << 20);
}

#[test]
fn a_disk_that_another_program_has_filled_takes_deletes_and_is_compacted() {
    let Some(volume) = Volume::mount("tmpfs", "size=96m") else {
        return;
    };
    let directory = volume.path("data");
    let value = value_of(200_000);
    let mut replica = persistent(&directory).start();
    for n in 0..20 {
        replica.create(&format!("old{n}"), &value);
    }
    volume.fill("other");
    let count = put_until_refused(&replica, &value);
    let report = replica.cli(&["status"]).stdout;
    assert!(report.contains("is full"), "{report}");
    delete(&replica, 0..count);
    for n in 1..20 {
        let response = replica.delete(&format!("old{n}"), &Metadata::none());
        response.expect_status(200);
    }
    await_log_below(&directory, 2 << 20);
    replica.stop();
    replica.restart();
    replica.await_ready();
    assert_eq!(put_until_refused(&replica, "1"), 0);
    fs::remove_file(volume.path("other")).unwrap();
    let written = await_put(&replica, "again", "1");
    assert_found(&replica, "old0", &value, &written);
}

#[test]
fn a_small_file_system_refuses_only_the_values_that_do_not_fit() {
    let Some(volume) = Volume::mount("tmpfs", "size=8m") else {
        return;
    };
    let replica = persistent(&volume.path("data")).start();
    replica.create("first", "1");
    let refused = replica.put("large", &value_of(7 << 20), &Metadata::none());
    refused.expect_error(507, "Store is full");
    replica.create("second", &value_of(1 << 20));
    replica.cli(&["status"]).expect_code(0);
}

#[test]
fn a_file_system_that_reports_no_sizes_takes_puts() {
    let Some(volume) = Volume::mount("ramfs", "mode=755") else {
        return;
    };
    let replica = persistent(&volume.path("data")).start();
    for n in 0..10 {
        replica.create(&format!("k{n}"), "1");
    }
    replica.cli(&["status"]).expect_code(0);
}

#[test]
fn a_file_system_without_free_inodes_refuses_puts_until_it_has_some() {
    let Some(volume) = Volume::mount("tmpfs", "size=200m,nr_inodes=32") else {
        return;
    };
    let mut replica = persistent(&volume.path("data")).start();
    fs::create_dir(volume.path("other")).unwrap();
    let create = |n: usize| fs::write(volume.path(&format!("other/{n}")), "");
    assert!((0..32).try_for_each(create).is_err());
    let value = value_of(300_000);
    put_until_refused(&replica, &value);
    replica.kill();
    replica.restart();
    replica.await_ready();
    fs::remove_dir_all(volume.path("other")).unwrap();
    let written = await_put(&replica, "again", "1");
    assert_found(&replica, "k0", &value, &written);
}

#[test]
fn a_replica_survives_more_replicated_values_than_fit_and_catches_up_after_their_deletion() {
    let Some(volume) = Volume::mount("tmpfs", "size=8m") else {
        return;
    };
    let small = persistent(&volume.path("data"));
    let cluster = Cluster::spawn(vec![Replica::builder(), small]);
    cluster.await_ready();
    let first = cluster[0].create("first", "1");
    let value = value_of(500_000);
    for n in 0..24 {
        cluster[0].create(&format!("k{n}"), &value);
    }
    until(TIMEOUT, "a repair does not fit", || {
        cluster[1].log().contains("no room for it")
    });
    assert_found(&cluster[1], "first", "1", &first);
    delete(&cluster[0], 0..24);
    let last = cluster[0].create("last", "2");
    assert_found(&cluster[1], "last", "2", &last);
    await_put(&cluster[1], "again", &value);
}

#[test]
fn a_home_whose_disk_is_full_gives_way() {
    let [Some(first), Some(second)] = [(); 2].map(|()| Volume::mount("tmpfs", "size=96m")) else {
        return;
    };
    // Replies wait for the node with the full disk, until it has left the roster.
    timeouts::detect_silence();
    let volumes = [first, second];
    let node = |it: &Volume| redis::site_node("east", &[("data-dir", &it.path("data"))]);
    let cluster = redis::site_of(volumes.iter().map(node));
    let home = await_home(&cluster);
    volumes[home].fill("other");
    let successor = cluster[1 - home].name();
    let series = format!(r#"causet_redis_home{{home="{successor}",scope="site"}}"#);
    until(TIMEOUT, "the home moves", || {
        cluster[home].metrics().value(&series) == Some(1.0)
    });
    Client::of(&cluster[home]).expect_all(&[("SETNX lock a", "1"), ("GET lock", "a")]);
}

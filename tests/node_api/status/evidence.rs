//! The verdict on clusters in which every node is up, but requests fail or data is missing.

use causet::core::wire::link::FORWARD_MAX_BYTES;

use super::await_status;
use crate::support::{Cluster, Metadata, Replica, TIMEOUT, eventually};

fn value_of(bytes: usize) -> String {
    format!("\"{}\"", "v".repeat(bytes))
}

#[cfg(target_os = "linux")]
#[test]
fn a_restarted_node_is_not_well_until_it_has_the_keys_of_all_its_slots() {
    use crate::support::files::{path_in, temp_dir};
    use crate::support::until;
    use crate::support::wan::{Path, Wan};

    let Some(wan) = Wan::two_regions(Path::round_trip_ms(2).megabits_per_second(3)) else {
        return;
    };
    let dir = temp_dir();
    // The small outbox overflows, so the keys arrive by a repair, a few slots at a time.
    let node = |region: usize| {
        let path = path_in(&dir, &region.to_string());
        wan.replica(region).settings(&[
            ("data-dir", &path),
            ("batch-max-bytes", "100000"),
            ("outbox-max-writes", "10"),
            ("batch-max-writes", "10"),
        ])
    };
    let mut cluster = Cluster::spawn(vec![node(0), node(1)]);
    cluster.await_ready();
    // A node that has stored data serves at once after its restart.
    cluster[1].create("key0", "1");
    cluster.await_watermarks();
    cluster[1].stop();
    cluster.await_views(TIMEOUT, &[0], &[0]);
    for number in 1..200 {
        cluster[0].create(&format!("key{number}"), &value_of(20_000));
    }
    cluster[1].restart();
    cluster[1].await_ready();
    until(TIMEOUT, "the repair has begun", || {
        cluster[1].digest()["keys"] != 1
    });

    let mut problems = String::new();
    until(3 * TIMEOUT, "the cluster is well", || {
        let status = cluster[0].fetch("/status").json();
        problems += &status["problems"].to_string();
        status["well"] == true
    });
    assert_eq!(cluster[1].digest()["keys"], 200, "{problems}");
    assert!(problems.contains(" of 200 keys) is "), "{problems}");
}

#[test]
fn full_stores_are_not_well_until_they_have_room() {
    let cluster = Cluster::with_settings(
        2,
        &[("store-max-bytes", "10240"), ("body-max-bytes", "10240")],
    );
    cluster[0].create("first", &value_of(6_200));
    let written = cluster[0].create("large", &value_of(6_200));
    for replica in cluster.iter() {
        eventually(TIMEOUT, "the store is full", || {
            replica.put("small", "1", &written).check_status(507)
        });
    }
    let output = cluster[0].cli(&["status"]).expect_code(1);
    let names = cluster.names().join(" and ");
    let expected = format!("not well: the store of {names} is full (12 KiB of 10 KiB)");
    assert!(output.stdout.starts_with(&expected), "{output:?}");

    cluster[0].delete("large", &written).expect_status(200);
    await_status(&cluster[0], "the cluster is well", |it| it["well"] == true);
    cluster[1].create("next", "1");
}

/// The owners of `s1` listen on another address than they advertise, so only they can dial.
#[cfg(target_os = "linux")]
#[test]
fn a_node_that_has_links_but_cannot_forward_is_named() {
    let node = |index: u8| {
        let ip = [127, 0, 0, 10 + index];
        let listen = if index.is_multiple_of(2) {
            ip
        } else {
            [127, 0, 0, 3]
        };
        Replica::builder()
            .at(ip, Some(listen))
            .settings(&[("shard-count", "2")])
    };
    let cluster = Cluster::spawn((0..4).map(node).collect());
    cluster.iter().for_each(Replica::await_ready);
    let names = cluster.names_of(&[0, 2]).join(" and ");
    let expected = format!("{names} cannot forward requests to s1");
    await_status(&cluster[1], &expected, |it| {
        it["problems"].to_string().contains(&expected)
    });
    // A smaller value would travel on the link.
    let refused = cluster[0].put("soup", &value_of(FORWARD_MAX_BYTES), &Metadata::none());
    refused.expect_error(503, "Cannot forward request");
}

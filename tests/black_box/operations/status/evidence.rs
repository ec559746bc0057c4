//! The verdict on clusters in which every node is up, but requests fail or data is missing.

use causet::core::wire::link::FORWARD_MAX_BYTES;

use super::await_status;
use crate::support::{Cluster, Metadata, Replica, TIMEOUT, eventually, until};

fn value_of(bytes: usize) -> String {
    format!("\"{}\"", "v".repeat(bytes))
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
        // A node takes writes until its store has reported, and a full one still replaces a value.
        let mut keys = (0..).map(|it| format!("small{it}"));
        eventually(TIMEOUT, "the store is full", || {
            let key = keys.next().unwrap();
            replica.put(&key, "1", &written).check_status(507)
        });
    }

    let names = cluster.names().join(" and ");
    let expected = format!("not well: the store of {names} is full (12 KiB of 10 KiB)");
    eventually(TIMEOUT, &expected, || {
        let output = cluster[0].cli(&["status"]).expect_code(1);
        output.stdout.starts_with(&expected).ok_or(output)
    });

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
    cluster.await_ready();
    until(TIMEOUT, "node 0 has all its links", || {
        cluster[0].steady_links() == 3
    });
    let names = cluster.names_of(&[0, 2]).join(" and ");
    let expected = format!("{names} cannot forward requests to s1");
    await_status(&cluster[1], &expected, |it| {
        it["problems"].to_string().contains(&expected)
    });
    // A smaller value would travel on the link.
    let refused = cluster[0].put("soup", &value_of(FORWARD_MAX_BYTES), &Metadata::none());
    refused.expect_error(503, "Cannot forward request");
}

//! A patch needs no other node.

use serde_json::json;

use super::{INCREMENT, patch};
use crate::support::directories::cluster_in;
use crate::support::files::temp_dir;
use crate::support::timeouts::{QUICK_RECOVERY, detect_silence};
use crate::support::{Cluster, Replica, Request, TIMEOUT};

#[test]
fn a_new_cluster_takes_patches_and_touches_in_a_cut() {
    detect_silence();
    let (cluster, proxy) = Cluster::with_proxy_and_settings(3, QUICK_RECOVERY);
    cluster.await_watermarks();
    proxy.partition();
    cluster.await_separation();
    for replica in cluster.iter() {
        patch(replica, "n", INCREMENT).expect_status(201);
        patch(replica, "n", r#""expire":60"#).expect_status(200);
    }
}

#[test]
fn empty_nodes_take_patches_while_a_member_is_down() {
    let mut cluster = Cluster::start(3);
    (0..3).for_each(|node| cluster[node].kill());
    for node in [0, 1] {
        cluster[node].restart();
    }
    for node in [0, 1] {
        cluster[node].await_ready();
        patch(&cluster[node], &node.to_string(), INCREMENT).expect_status(201);
    }
}

#[test]
fn nodes_with_directories_take_patches_while_members_are_down() {
    let dir = temp_dir();
    let mut cluster = cluster_in(&dir, 3, &[]);
    cluster[2].kill();
    cluster.await_views(TIMEOUT, &[0, 1], &[0, 1]);
    patch(&cluster[1], "n", INCREMENT).expect_status(201);

    (0..2).for_each(|node| cluster[node].stop());
    cluster[1].restart();
    cluster[1].await_ready();
    assert_eq!(patch(&cluster[1], "n", INCREMENT).json()["value"], 2);
}

/// Django's library and `causet import` of 0.7.0 ask for the level before they patch.
#[test]
fn the_level_reads_as_5_and_cannot_be_set() {
    let replica = Replica::start();
    let level = replica.fetch("/level").expect_status(200).json();
    assert_eq!(level, json!({"level": 5}));
    let put = Request::new("PUT", "/level").json(&level);
    replica.request(&put).expect_status(405);
}

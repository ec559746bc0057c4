//! `/level` and `--level`. `operations/level_upgrade.rs` tests them with an earlier release.

use serde_json::json;

use super::{INCREMENT, LEVEL_BLOCKED, patch, value};
use crate::support::directories::{format_of, persistent, upgraded_cluster_in};
use crate::support::files::{path_in, temp_dir};
use crate::support::requests::{forced_delete, raise_level, raise_level_to};
use crate::support::timeouts::{QUICK_RECOVERY, detect_silence};
use crate::support::{Cluster, Metadata, Replica, Request, TIMEOUT, until};

#[test]
fn the_level_rises_on_request_and_never_falls() {
    let dir = temp_dir();
    let cluster = upgraded_cluster_in(&dir, 2);
    let replica = &cluster[0];
    let put = |body: &str| replica.request(&Request::new("PUT", "/level").body(body));
    for body in [
        "{}",
        r#"{"level":"2"}"#,
        r#"{"level":1.5}"#,
        r#"{"level":6}"#,
    ] {
        put(body).expect_error(400, "level is missing or malformed");
    }
    assert_eq!(replica.fetch("/level").json(), json!({"level": 1}));
    replica.await_gauge("causet_level", 1);
    for result in ["raised", "unchanged"] {
        let response = replica.request(&raise_level()).expect_status(200);
        assert_eq!(response.json(), json!({"result": result, "level": 2}));
    }
    put(r#"{"level":1}"#).expect_error(400, "Level cannot be lowered");
    assert_eq!(replica.level(), 2);
    replica.await_gauge("causet_level", 2);
    for (wanted, result) in [(3, "raised"), (2, "unchanged")] {
        let response = replica.request(&raise_level_to(wanted)).expect_status(200);
        assert_eq!(response.json(), json!({"result": result, "level": 3}));
    }
    assert_eq!(format_of(&path_in(&dir, "1")), 4);
    for (wanted, result) in [(4, "raised"), (3, "unchanged")] {
        let response = replica.request(&raise_level_to(wanted)).expect_status(200);
        assert_eq!(response.json(), json!({"result": result, "level": 4}));
    }
    assert_eq!(format_of(&path_in(&dir, "1")), 5);
    replica.request(&raise_level_to(5)).expect_status(200);
    assert_eq!(format_of(&path_in(&dir, "1")), 6);
}

#[test]
fn the_first_patch_raises_an_upgraded_cluster_to_level_2_and_the_first_touch_to_3() {
    let dir = temp_dir();
    let cluster = upgraded_cluster_in(&dir, 2);
    cluster.await_links(TIMEOUT);
    let forced = cluster[0].request(&forced_delete("n", &Metadata::none()));
    forced.expect_result(200, "absent");
    assert_eq!(cluster[0].level(), 1);
    for (members, level) in [(INCREMENT, 2), (r#""expire":60"#, 3)] {
        assert!(patch(&cluster[0], "n", members).status < 300);
        cluster.await_level(level);
    }
}

#[test]
fn a_new_cluster_takes_patches_and_touches_in_a_cut_without_any_command() {
    detect_silence();
    let (cluster, proxy) = Cluster::with_proxy_and_settings(3, QUICK_RECOVERY);
    cluster.await_watermarks();
    proxy.partition();
    cluster.await_separation();
    for replica in cluster.iter() {
        patch(replica, "n", INCREMENT).expect_status(201);
        patch(replica, "n", r#""expire":60"#).expect_status(200);
    }
    assert_eq!(Replica::start().level(), 5);
}

#[test]
fn the_setting_is_enough_for_empty_nodes_while_a_member_is_down() {
    let mut cluster = Cluster::with_settings(3, &[("level", "2")]);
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
fn a_node_that_joins_an_existing_cluster_raises_no_level() {
    let dir = temp_dir();
    let cluster = upgraded_cluster_in(&dir, 2);
    let alone = Replica::start();
    cluster[0]
        .change_view("PUT", &alone.name())
        .expect_status(201);
    until(TIMEOUT, "the node has joined", || alone.view().len() == 3);
    alone.create("k", "1");
    cluster.await_watermarks();
    assert_eq!([alone.level(), cluster[0].level()], [1, 1]);
}

#[test]
fn a_member_that_is_down_blocks_the_rise_but_no_patch_after_it() {
    let dir = temp_dir();
    let mut cluster = upgraded_cluster_in(&dir, 3);
    let formats = || [0, 1, 2].map(|node| format_of(&path_in(&dir, &node.to_string())));
    cluster[2].kill();
    cluster.await_views(TIMEOUT, &[0, 1], &[0, 1]);
    let raise = cluster[0].request(&raise_level());
    for refusal in [raise, patch(&cluster[1], "n", INCREMENT)] {
        let body = refusal.expect_error(503, LEVEL_BLOCKED).json();
        assert_eq!(body["nodes"], json!([cluster[2].name()]));
        assert_eq!(body.get("detail"), None);
    }
    assert_eq!((value(&cluster[1], "n"), formats()), (None, [2; 3]));

    cluster[2].restart();
    cluster.await_ready();
    cluster.await_links(TIMEOUT);
    let raised = cluster[0].request(&raise_level());
    raised.expect_result(200, "raised");
    assert!(cluster.iter().all(|replica| replica.level() == 2));
    assert_eq!(formats(), [3; 3]);

    cluster.stop_all();
    cluster[1].restart();
    cluster[1].await_ready();
    patch(&cluster[1], "n", INCREMENT).expect_status(201);
}

#[test]
fn the_setting_of_one_node_raises_the_level_of_all_and_an_empty_node_learns_it() {
    let dir = temp_dir();
    let second = Replica::builder().settings(&[("level", "2")]);
    let mut cluster = Cluster::upgraded(vec![persistent(&path_in(&dir, "0")), second]);
    cluster.await_level(2);
    cluster[1].kill();
    cluster[1].restart_with(&[("level", "1")]);
    cluster[1].await_ready();
    cluster[1].await_gauge("causet_level", 2);

    let alone = Replica::builder().variables(&[("CAUSET_LEVEL", "2")]);
    alone.start().await_gauge("causet_level", 5);
}

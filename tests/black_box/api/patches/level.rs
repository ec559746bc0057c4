//! `/level` and `--level`. `operations/level_upgrade.rs` tests them with an earlier release.

use serde_json::json;

use super::{INCREMENT, LEVEL_BLOCKED, patch, value};
use crate::support::directories::{cluster_in, format_of};
use crate::support::files::{path_in, temp_dir};
use crate::support::requests::raise_level;
use crate::support::{Cluster, Replica, Request, TIMEOUT, until};

#[test]
fn the_level_rises_on_request_and_never_falls() {
    let replica = Replica::start();
    let put = |body: &str| replica.request(&Request::new("PUT", "/level").body(body));
    for body in [
        "{}",
        r#"{"level":"2"}"#,
        r#"{"level":1.5}"#,
        r#"{"level":3}"#,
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
}

#[test]
fn a_member_that_is_down_blocks_the_rise_but_no_patch_after_it() {
    let dir = temp_dir();
    let mut cluster = cluster_in(&dir, 3, &[]);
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
    let first = Replica::builder().settings(&[("level", "2")]);
    let mut cluster = Cluster::spawn(vec![first, Replica::builder()]);
    cluster.await_ready();
    until(TIMEOUT, "both nodes are at level 2", || {
        cluster.iter().all(|replica| replica.level() == 2)
    });
    cluster[1].kill();
    cluster[1].restart();
    cluster[1].await_ready();
    cluster[1].await_gauge("causet_level", 2);

    let alone = Replica::builder().variables(&[("CAUSET_LEVEL", "2")]);
    alone.start().await_gauge("causet_level", 2);
}

//! Reports of lost data and dropped deletes outlast restarts, until `causet dismiss` ends them.

use std::fs;

use serde_json::{Value, json};

use crate::support::directories::cluster_in;
use crate::support::files::{path_in, temp_dir};
use crate::support::outages::{start, stored, until_slowly};
use crate::support::{Cluster, Metadata, Replica, ReplicaBuilder, TIMEOUT};

const AGE: &str = r#"causet_data_loss_age_seconds{shard="s0"}"#;
const DROPPED: &str = "causet_deletes_dropped";
/// The owners of s1.
const WITNESSES: [usize; 2] = [1, 3];

/// Writes keys of both shards. The node has then persisted all that it reported before.
fn write_keys(node: &Replica) {
    for number in 0..20 {
        let key = format!("key{number}");
        let response = node.put_waiting(&key, "1", &Metadata::none());
        assert!(response.status < 300, "{response:?}");
    }
}

fn crash(cluster: &mut Cluster, nodes: [usize; 2], while_down: impl Fn()) {
    for node in nodes {
        cluster[node].kill();
    }
    while_down();
    for node in nodes {
        cluster[node].restart();
    }
    cluster.await_connected();
}

fn ages(cluster: &Cluster) -> [Option<f64>; 2] {
    WITNESSES.map(|node| cluster[node].metrics().value(AGE))
}

#[test]
fn lost_data_is_reported_across_restarts_until_it_is_dismissed() {
    let dir = temp_dir();
    let path = |node: usize| path_in(&dir, &node.to_string());
    let mut nodes = [(); 4].map(|()| Replica::builder());
    nodes.sort_by_key(ReplicaBuilder::address);
    let nodes = nodes.into_iter().enumerate();
    let nodes = nodes.map(|(n, node)| node.settings(&[("data-dir", &path(n))]));
    let mut cluster = start(nodes, &[""; 4]);
    let lose_s0 = |cluster: &mut Cluster| {
        write_keys(&cluster[1]);
        cluster.await_watermarks();
        crash(cluster, [0, 2], || {
            fs::remove_dir_all(path(0)).unwrap();
            fs::remove_dir_all(path(2)).unwrap();
        });
        until_slowly("the loss has an age", || {
            ages(cluster).iter().all(|age| *age > Some(0.0))
        });
    };
    lose_s0(&mut cluster);
    let before = ages(&cluster);
    for node in WITNESSES {
        write_keys(&cluster[node]);
    }
    crash(&mut cluster, WITNESSES, || ());
    let after = ages(&cluster);
    assert!(after[0] >= before[0] && after[1] >= before[1], "{after:?}");
    until_slowly("the status names the loss and the command", || {
        let status = cluster[0].cli(&["status"]).stdout;
        status.contains("shard s0 lost data") && status.contains("causet dismiss")
    });

    let output = cluster[0].cli(&["dismiss"]).expect_code(0);
    assert_eq!(output.stdout, "the reports are dismissed on 4 nodes\n");
    assert_eq!(ages(&cluster), [None; 2]);
    crash(&mut cluster, WITNESSES, || ());
    assert_eq!(ages(&cluster), [None; 2]);
    until_slowly("the request is logged", || {
        cluster[0]
            .log()
            .contains("to dismiss the reports of losses: done")
    });
    lose_s0(&mut cluster);
}

#[test]
fn dropped_deletes_are_reported_across_restarts_until_they_are_dismissed() {
    let dir = temp_dir();
    let mut cluster = cluster_in(&dir, 3, &[("tombstones-max", "4")]);
    cluster[2].kill();
    cluster.await_views(TIMEOUT, &[0, 1], &[0, 1]);
    let drop_deletes = |node: &Replica| {
        for key in ["a", "b", "c", "d", "e", "f"] {
            node.delete(key, &node.create(key, "1")).expect_status(200);
        }
        until_slowly("only the newest deletes are left", || {
            node.gauge(DROPPED) > 0.5 && stored(node, "tombstones") == 2
        });
    };
    let is_reported_after_crash = |node: &mut Replica| {
        node.kill();
        node.restart();
        node.await_ready();
        node.gauge(DROPPED) > 0.5
    };
    drop_deletes(&cluster[0]);
    write_keys(&cluster[0]);
    assert!(is_reported_after_crash(&mut cluster[0]));

    cluster[1].await_gauge("causet_tombstones", 2);
    let output = cluster[1].cli(&["dismiss", "--json"]).expect_code(1);
    let away = cluster[2].name();
    assert!(output.stderr.contains(&format!("{away} (not reached")));
    assert_eq!(
        serde_json::from_str::<Value>(&output.stdout).unwrap(),
        json!({"dismissed": cluster.names_of(&[0, 1]), "unreached": [away]})
    );
    cluster[1].await_gauge(DROPPED, 0);
    assert!(!is_reported_after_crash(&mut cluster[0]));
    drop_deletes(&cluster[0]);
}

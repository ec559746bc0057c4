//! All owners of a shard start empty, while the other shard keeps running or is stopped too.

use std::fs;
use std::path::Path;

use crate::support::files::{path_in, temp_dir};
use crate::support::outages::{await_well, start, until_slowly};
use crate::support::{Cluster, Replica, ReplicaBuilder};

/// Returns a cluster that knows of the loss of s0, whose owners are the nodes 0 and 2.
fn lose_a_shard() -> Cluster {
    let mut cluster = start([(); 4].map(|()| Replica::builder()), &[""; 4]);
    for number in 0..20 {
        let key = format!("key{number}");
        cluster[1].create(&key, "1");
    }
    until_slowly("all nodes know of the writes", || {
        let page = cluster[1].fetch("/kvs").json();
        page["keys"].as_array().unwrap().len() == 20
            && !page["causal-metadata"].to_string().contains('@')
    });
    for node in [0, 2] {
        cluster[node].kill();
    }
    for node in [0, 2] {
        cluster[node].restart();
    }
    until_slowly("both name the loss", || {
        cluster[1].log().contains("shard s0 has just lost data")
            && cluster[0]
                .cli(&["status"])
                .stdout
                .contains("shard s0 lost data")
    });
    cluster
}

#[test]
fn the_log_and_the_status_name_a_shard_that_has_lost_data() {
    let cluster = lose_a_shard();
    assert!(!cluster[1].log().contains("shard s1 has"));
    let status = cluster[0].cli(&["status"]).stdout;
    assert!(status.contains("import --shard s0 --merge"), "{status}");
}

#[test]
fn export_and_import_warn_of_the_loss_even_at_a_node_that_started_empty() {
    let cluster = lose_a_shard();
    cluster.await_connected();
    let dir = temp_dir();
    let export = cluster[0]
        .cli(&["export", "--require-all", "--directory", &path_in(&dir, "")])
        .expect_code(0);
    let file = export.stdout.trim();
    assert!(file.ends_with("-partial.jsonl"), "{export:?}");

    for (shard, is_wrong) in [("s0", false), ("s1", true)] {
        let import = cluster[0]
            .cli(&["import", "--shard", shard, "--merge", "--dry-run", file])
            .expect_code(0)
            .stderr;
        assert!(
            import.contains("from the export: shard s0 has lost data"),
            "{import}"
        );
        assert_eq!(
            import.contains("reports lost data in s0"),
            is_wrong,
            "{import}"
        );
    }
}

#[test]
fn a_shard_that_returns_empty_after_all_nodes_have_stopped_is_reported_until_dismissed() {
    let [dir, backups] = [(); 2].map(|()| temp_dir());
    let mut nodes = [(); 4].map(|()| Replica::builder());
    nodes.sort_by_key(ReplicaBuilder::address);
    let paths = ["0", "1", "2", "3"].map(|it| path_in(&dir, it));
    let nodes = nodes.into_iter().zip(&paths);
    let mut cluster = start(
        nodes.map(|(it, path)| it.settings(&[("data-dir", path)])),
        &[""; 4],
    );
    for number in 0..20 {
        cluster[1].create(&format!("key{number}"), "1");
    }
    until_slowly("all nodes know of the writes", || {
        let page = cluster[1].fetch("/kvs").json();
        !page["causal-metadata"].to_string().contains('@')
    });
    let export = |cluster: &Cluster| {
        let arguments = [
            "export",
            "--keep",
            "1",
            "--directory",
            &path_in(&backups, ""),
        ];
        cluster[1].cli(&arguments).expect_code(0).stdout
    };
    let good = export(&cluster);
    for is_lost in [false, true] {
        for node in [1, 3, 0, 2] {
            cluster[node].stop();
        }
        for node in [0, 2].into_iter().filter(|_| is_lost) {
            fs::remove_dir_all(&paths[node]).unwrap();
        }
        (0..4).for_each(|it| cluster[it].restart());
        cluster.await_connected();
        await_well(&cluster[1]);
        until_slowly("the status tells whether data is lost", || {
            let status = cluster[0].cli(&["status"]).stdout;
            status.contains("shard s0 lost data") == is_lost
        });
    }
    assert!(export(&cluster).contains("-partial") && Path::new(good.trim()).exists());
    cluster[0].cli(&["dismiss"]).expect_code(0);
    assert!(!export(&cluster).contains("-partial"));
}

//! `GET /shard/status` (contract §4).

use serde_json::Value;

use crate::support::{Cluster, Replica, Request, TIMEOUT, eventually, until};

fn status(replica: &Replica) -> Value {
    replica.fetch("/shard/status").expect_status(200).json()
}

#[test]
fn the_status_reports_a_settled_cluster_and_its_map() {
    let cluster = Cluster::with_settings(4, &[("shard-count", "2")]);
    cluster[0].create("k", "1");
    let reshard = Request::new("PUT", "/shard/reshard").body(r#"{"shard-count":1}"#);
    cluster[1].request(&reshard).expect_status(200);
    for replica in cluster.iter() {
        // A node learns the state of the others from their messages, which takes time.
        let status = eventually(TIMEOUT, "the cluster is settled", || {
            let status = status(replica);
            let nodes = status["nodes"].as_array().unwrap();
            let is_on_current_map = |node: &Value| {
                node["shard-id"] == "s0" && node["ready"] == true && node["map"] == status["map"]
            };
            let settled =
                status["settled"] == true && status["this-node"]["keys-held-for-others"] == 0;
            if settled && nodes.len() == 4 && nodes.iter().all(is_on_current_map) {
                Ok(status)
            } else {
                Err(status)
            }
        });
        assert_eq!(status["shard-count"], 1);
    }
}

/// One node is down during a reshard. The reshard completes without it, so that node still has the
/// old shard map.
#[test]
fn the_status_reports_a_node_that_is_down_with_an_older_map() {
    let mut cluster = Cluster::with_settings(5, &[("shard-count", "2")]);
    cluster[0].create("k", "1");
    let down = cluster[4].name();
    cluster[4].kill();
    until(TIMEOUT, "the killed node leaves the views", || {
        (0..4).all(|n| !cluster[n].view().contains(&down))
    });
    let reshard = Request::new("PUT", "/shard/reshard").body(r#"{"shard-count":2}"#);
    cluster[0].request(&reshard).expect_status(200);
    let entry_of_down = |report: &Value| {
        let nodes = report["nodes"].as_array().unwrap();
        let mut found = nodes.iter().filter(|node| node["socket-address"] == down);
        found.next().expect("the node is listed").clone()
    };
    eventually(
        TIMEOUT,
        "the killed node is listed with the old map",
        || {
            let report = status(&cluster[0]);
            let node = entry_of_down(&report);
            let matches =
                report["settled"] == true && node["up"] == false && node["map"] != report["map"];
            if matches { Ok(()) } else { Err(report) }
        },
    );
    cluster[4].rejoin();
    cluster[4].await_ready();
    eventually(TIMEOUT, "the restarted node has the current map", || {
        let report = status(&cluster[0]);
        let node = entry_of_down(&report);
        let matches = node["up"] == true && node["map"] == report["map"];
        if matches { Ok(()) } else { Err(report) }
    });
}

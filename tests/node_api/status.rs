//! GET `/shard/status`, ours.

use serde_json::Value;

use crate::support::{Cluster, Metadata, Replica, Request, TIMEOUT, eventually, until};

fn status(replica: &Replica) -> Value {
    replica.fetch("/shard/status").expect_status(200).json()
}

#[test]
fn the_status_says_that_all_is_settled_and_by_which_map() {
    let cluster = Cluster::with_settings(4, &[("shard-count", "2")]);
    cluster[0]
        .put("k", "1", &Metadata::none())
        .expect_status(201);
    let reshard = Request::new("PUT", "/shard/reshard").body(r#"{"shard-count":1}"#);
    cluster[1].request(&reshard).expect_status(200);
    for replica in cluster.iter() {
        // What it says of others it has heard from them.
        let status = eventually(TIMEOUT, "all is settled", || {
            let status = status(replica);
            let nodes = status["nodes"].as_array().unwrap();
            let by_the_map = |node: &Value| {
                node["shard-id"] == "s0" && node["ready"] == true && node["map"] == status["map"]
            };
            let settled =
                status["settled"] == true && status["this-node"]["keys-held-for-others"] == 0;
            if settled && nodes.len() == 4 && nodes.iter().all(by_the_map) {
                Ok(status)
            } else {
                Err(status)
            }
        });
        assert_eq!(status["shard-count"], 1);
    }
}

/// Who is down is not waited for; what only it keeps by the new map is held for it.
#[test]
fn the_status_says_who_is_down_and_goes_by_an_older_map() {
    let mut cluster = Cluster::with_settings(5, &[("shard-count", "2")]);
    cluster[0]
        .put("k", "1", &Metadata::none())
        .expect_status(201);
    let away = cluster[4].name();
    cluster[4].kill();
    until(TIMEOUT, "it is out of the views", || {
        (0..4).all(|n| !cluster[n].view().contains(&away))
    });
    let reshard = Request::new("PUT", "/shard/reshard").body(r#"{"shard-count":2}"#);
    cluster[0].request(&reshard).expect_status(200);
    let of_it = |now: &Value| {
        let nodes = now["nodes"].as_array().unwrap();
        let mut found = nodes.iter().filter(|node| node["socket-address"] == away);
        found.next().expect("it is named").clone()
    };
    eventually(TIMEOUT, "it alone goes by another map", || {
        let now = status(&cluster[0]);
        let node = of_it(&now);
        let is_told = now["settled"] == true && node["up"] == false && node["map"] != now["map"];
        if is_told { Ok(()) } else { Err(now) }
    });
    cluster[4].restart();
    cluster[4].await_ready();
    eventually(TIMEOUT, "it goes by the same", || {
        let now = status(&cluster[0]);
        let node = of_it(&now);
        let is_told = node["up"] == true && node["map"] == now["map"];
        if is_told { Ok(()) } else { Err(now) }
    });
}

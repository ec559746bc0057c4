//! `causet status`: is all well, and if not, what is it?

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::replicas::Replicas;
use crate::support::{causet, free_ports, loopback, run, text, until};

#[actix_rt::test]
async fn a_healthy_cluster_is_well_and_its_keys_are_counted() {
    let cluster = Replicas::start(3, &[]).await;
    cluster.write(1, "soup").await;
    let well = "well: 3 of 3 replicas are up and agree\n";
    let ended = cluster.ask_until(&["status"], 0, well).await;
    assert!(ended.stdout.starts_with(well), "{ended:?}");
    for place in 0..3 {
        let address = cluster.address(place);
        let mut lines = ended.stdout.lines();
        let line = lines.find(|line| line.starts_with(&address)).unwrap();
        let cells: Vec<&str> = line.split_whitespace().collect();
        assert_eq!(cells[..3], [&address, "up", "1"], "{ended:?}");
    }
    assert!(!ended.stdout.contains('\x1b'), "no colours: {ended:?}");

    let ended = cluster.ask(&["status", "--json"]).await;
    let found: Value = serde_json::from_str(&ended.stdout).unwrap();
    assert_eq!(found["well"], true, "{found}");
    assert_eq!(found["replicas"][2]["keys"], 1, "{found}");
}

#[actix_rt::test]
async fn a_frozen_replica_does_not_answer_and_is_missed_until_it_is_woken() {
    let cluster = Replicas::start(3, &[]).await;
    let frozen = cluster.address(2);
    cluster.send("STOP", 2);
    let says = format!("not well: 1 of 3 replicas is down: {frozen}, missed for ");
    let ended = cluster.ask_until(&["status"], 1, &says).await;
    assert!(ended.stdout.starts_with(&says), "{ended:?}");
    cluster.send("CONT", 2);
    cluster.ask_until(&["status"], 0, "well: 3 of 3").await;
}

#[actix_rt::test]
async fn a_replica_that_lacks_writes_is_behind_who_has_made_them() {
    // Links take so long to be trusted again that it stays behind.
    let slow = [
        ("CAUSET_SETTLE_MS", "600000"),
        ("CAUSET_SETTLE_AT_MOST_MS", "600000"),
    ];
    let cluster = Replicas::start(3, &slow).await;
    let (writer, behind) = (cluster.address(1), cluster.address(2));
    cluster.send("STOP", 2);
    cluster.ask_until(&["status"], 1, "is down").await;
    cluster.write(1, "soup").await;
    cluster.send("CONT", 2);
    let says = format!(" behind {writer}; it catches up by itself");
    let ended = cluster.ask_until(&["status"], 1, &says).await;
    assert!(
        ended.stdout.contains(&format!(" {behind} is ")),
        "{ended:?}"
    );
}

#[actix_rt::test]
async fn a_replica_that_is_down_is_waited_for_until_it_is_forgotten() {
    let cluster = Replicas::start(3, &[]).await;
    let down = cluster.address(2);
    cluster.send("KILL", 2);
    let next = format!("if it is gone for good: causet forget {down}\n");
    cluster.ask_until(&["status"], 1, &next).await;
    let ended = cluster.ask(&["forget", &down, "--yes"]).await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    cluster.ask_until(&["status"], 0, "well: 2 of 2").await;
}

#[actix_rt::test]
async fn a_forgotten_replica_that_has_missed_writes_is_told_the_way_back_and_not_taken_for_a_bug() {
    let cluster = Replicas::start(3, &[]).await;
    let forgotten = cluster.address(2);
    cluster.ask(&["forget", &forgotten, "--yes"]).await;
    cluster.write(0, "soup").await;
    until("the write has left the clock", async || {
        let digest = text(cluster.ports.start, "/internal/v1/digest").await;
        digest.is_some_and(|digest| digest.contains(r#""clock":{}"#))
    })
    .await;
    let ended = run(causet(&["status", "--node", &forgotten])).await;
    let next = format!("causet view add {forgotten} takes it back");
    assert!(ended.stdout.contains(&next), "{ended:?}");
    assert!(!ended.stdout.contains("other values"), "{ended:?}");
}

#[actix_rt::test]
async fn where_nobody_answers_it_says_what_to_try() {
    let port = free_ports(1).start;
    let node = loopback(port).to_string();
    let ended = run(causet(&["status", "--node", &node])).await;
    assert_eq!((ended.code, ended.stdout.as_str()), (Some(1), ""));
    let start = format!("causet: no answer from {node}: ");
    assert!(ended.stderr.starts_with(&start), "{ended:?}");
    assert!(ended.stderr.contains("--node or CAUSET_NODE"), "{ended:?}");
}

/// Answers every request as the first of three replicas, of which the others are at `elsewhere`.
async fn pretend(listener: TcpListener, elsewhere: [String; 2]) {
    let own = listener.local_addr().unwrap().to_string();
    let node = |address: &String| json!({"socket-address": address, "up": true, "shard-id": "s0", "ready": true});
    let nodes: Vec<Value> = [&own, &elsewhere[0], &elsewhere[1]].map(node).into();
    let standing = json!({"settled": true, "shard-count": 1, "nodes": nodes, "this-node": {"socket-address": own}});
    let links = elsewhere.map(|peer| format!("causet_link_state{{peer=\"{peer}\"}} 2\n"));
    let metrics = format!(
        "{}causet_stable_age_seconds 3\ncauset_keys 7\n",
        links.concat()
    );
    loop {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut request = [0; 1_024];
        let length = stream.read(&mut request).await.unwrap();
        let request = String::from_utf8_lossy(&request[..length]);
        let body = match request.split(' ').nth(1).unwrap() {
            "/shard/status" => standing.to_string(),
            "/metrics" => metrics.clone(),
            _ => "{}".to_owned(),
        };
        let answer = format!("HTTP/1.1 200 OK\r\n\r\n{body}");
        stream.write_all(answer.as_bytes()).await.unwrap();
    }
}

/// As with containers behind published ports.
#[actix_rt::test]
async fn where_only_one_can_be_reached_it_says_so_and_shows_what_that_one_knows() {
    let ports = free_ports(3);
    let node = loopback(ports.start);
    let elsewhere = [1, 2].map(|place| loopback(ports.start + place).to_string());
    let listener = TcpListener::bind(node).await.unwrap();
    let pretender = actix_rt::spawn(pretend(listener, elsewhere));
    let ended = run(causet(&["status", "--node", &node.to_string()])).await;
    pretender.abort();
    assert_eq!(ended.code, Some(0), "{ended:?}");
    let well = "well: 3 of 3 replicas are up, and had the same 3 s ago\n";
    assert!(ended.stdout.starts_with(well), "{ended:?}");
    let said = format!("Only {node} can be asked from here");
    assert!(ended.stdout.contains(&said), "{ended:?}");
}

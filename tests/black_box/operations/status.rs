//! `GET /status`, and the files that a node serves to browsers (contract §5).

mod evidence;

use serde_json::{Value, json};

use crate::support::timeouts::{self, NEVER_MS, QUICK_RECOVERY};
use crate::support::{Cluster, Replica, Request, TIMEOUT, eventually};

/// Returns the first status of `replica` that satisfies `condition`.
#[track_caller]
fn await_status(replica: &Replica, what: &str, condition: impl Fn(&Value) -> bool) -> Value {
    eventually(TIMEOUT, what, || {
        let status = replica.fetch("/status").expect_status(200).json();
        if condition(&status) {
            Ok(status)
        } else {
            Err(status)
        }
    })
}

fn entry<'a>(status: &'a Value, replica: &Replica) -> &'a Value {
    let mut all = status["replicas"].as_array().unwrap().iter();
    all.find(|it| it["socket-address"] == replica.name())
        .unwrap()
}

#[test]
fn one_node_reports_the_keys_requests_and_links_of_all_shards() {
    let cluster = Cluster::with_settings(4, &[("shard-count", "2")]);
    for number in 0..20 {
        cluster[3].create(&format!("key{number}"), "1");
    }
    let status = await_status(&cluster[0], "the cluster is well", |it| {
        it["summary"] == "4 of 4 replicas are up and agree"
    });
    let replicas = status["replicas"].as_array().unwrap();
    let keys: u64 = replicas.iter().map(|it| it["keys"].as_u64().unwrap()).sum();
    assert_eq!((keys, &status["reshard"]), (40, &Value::Null), "{status}");
    for (index, replica) in cluster.iter().enumerate() {
        let entry = entry(&status, replica);
        assert_eq!(
            entry["requests"],
            if index == 3 { 20 } else { 0 },
            "{status}"
        );
        assert_eq!(entry["version"], env!("CARGO_PKG_VERSION"));
        assert_eq!(entry["links"].as_array().unwrap().len(), 3, "{status}");
    }
}

#[test]
fn a_clock_keeps_the_latest_write_of_each_node_after_it_is_stable() {
    let cluster = Cluster::start(2);
    let response = cluster[1].request(&Request::new("PUT", "/kvs/k").body(r#"{"value":1}"#));
    let written = response.json()["causal-metadata"]["clocks"]["0/1"].clone();
    let (writer, timestamp) = written.as_object().unwrap().iter().next().unwrap();
    cluster.await_gc_horizon();
    let status = await_status(&cluster[0], "the cluster is well", |it| it["well"] == true);
    for replica in cluster.iter() {
        let clock = &entry(&status, replica)["clock"];
        assert_eq!(clock["range"], "0/1");
        assert_eq!(clock["writers"][writer], *timestamp, "{clock}");
    }
}

#[test]
fn a_frozen_replica_has_no_figures_until_it_resumes() {
    timeouts::detect_silence();
    let cluster = Cluster::with_settings(3, QUICK_RECOVERY);
    cluster[2].freeze();
    let status = cluster[0].fetch("/status").expect_status(200).json();
    assert_eq!(
        (&status["well"], &status["summary"]),
        (&json!(false), &Value::Null)
    );
    assert_eq!(entry(&status, &cluster[2])["clock"], Value::Null);
    await_status(&cluster[0], "the replica is down", |it| {
        entry(it, &cluster[2])["state"] == "down"
    });
    cluster[2].thaw();
    await_status(&cluster[0], "the cluster is well", |it| it["well"] == true);
}

#[test]
fn a_removed_replica_gives_the_reason_of_its_readiness_probe() {
    let cluster = Cluster::start(2);
    let status = await_status(&cluster[1], "the cluster is well", |it| it["well"] == true);
    assert_eq!(entry(&status, &cluster[1])["reason"], Value::Null);
    cluster[1]
        .change_view("DELETE", &cluster[1].name())
        .expect_status(200);
    let status = await_status(&cluster[1], "the replica is not ready", |it| {
        entry(it, &cluster[1])["state"] == "not-ready"
    });
    let error = cluster[1].fetch("/ready").expect_status(503).json();
    let reason = format!("503 {}", error["error"].as_str().unwrap());
    assert_eq!(entry(&status, &cluster[1])["reason"], reason);
}

#[test]
fn concurrent_requests_share_their_calls_to_the_members() {
    const REQUESTS: u32 = 24;
    let mut cluster = Cluster::with_settings(3, &[("suspicion-ms", NEVER_MS)]);
    // A poll lasts a second while a member is in the view but silent, so other requests queue up.
    cluster[2].kill();
    let mut connections: Vec<_> = (0..REQUESTS).map(|_| cluster[0].connect()).collect();
    for connection in &mut connections {
        connection
            .send_request(&Request::new("GET", "/status"))
            .unwrap();
    }
    for connection in &mut connections {
        connection.read_response().unwrap().expect_status(200);
    }
    let calls = r#"causet_http_requests_total{method="POST",route="inspect",status="200"}"#;
    let calls = cluster[1].metrics().value(calls).unwrap();
    assert!((1.0..f64::from(REQUESTS)).contains(&calls), "{calls} calls");
}

#[test]
fn only_a_request_for_html_gets_the_console() {
    let replica = Replica::start();
    let accept = "application/xhtml+xml, text/html;q=0.9, */*;q=0.8";
    let page = replica
        .request(&Request::new("GET", "/").header("Accept", accept))
        .expect_status(200);
    assert_eq!(
        page.header("content-type"),
        Some("text/html; charset=utf-8")
    );
    let policy = page.header("content-security-policy").unwrap();
    assert!(policy.starts_with("default-src 'none'") && !policy.contains("unsafe"));
    for request in [
        Request::new("GET", "/").header("Accept", "*/*"),
        Request::new("PUT", "/").header("Accept", accept),
        Request::new("GET", "/console/"),
        Request::new("GET", "/console/..%2Fmain.rs"),
    ] {
        let response = replica.request(&request).expect_status(404);
        assert_eq!(response.json()["error"], "No such route");
    }
}

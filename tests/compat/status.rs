//! The responses in JSON: a node's status report, and the reports that an export reads. A later
//! release may add members to them.

use std::mem::discriminant;
use std::time::Duration;

use causet::core::gate::Operation;
use causet::core::metadata::Metadata;
use causet::core::replica::recovery::survey::{NodeReport, Survey};
use causet::core::request::ClientWrite;
use causet::core::wire::envelope::EnvelopeIdentity;
use causet::service::peer::handle_call;
use causet::transport::Call;
use causet_simulator::cluster::Cluster;
use causet_simulator::plan::{ClusterConfig, OutageConfig};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::fixture;
use crate::samples::{address, calls, key, value};

fn two_nodes() -> ClusterConfig {
    ClusterConfig {
        nodes: 2,
        starts_ms: vec![0; 2],
        skews_ms: vec![0; 2],
        small_limits: false,
        tiny_budgets: false,
        forget_after_ms: None,
        tombstones_max: None,
        watch_due_max: None,
        shards: None,
        disks: None,
        regions: None,
        slow_heartbeats: false,
        evictable: Vec::new(),
        outages: OutageConfig::default(),
    }
}

async fn running_cluster() -> Cluster {
    tokio::time::pause();
    let mut cluster = Cluster::new(&two_nodes(), 1);
    cluster.start(0);
    cluster.start(1);
    sleep(Duration::from_secs(10)).await;
    cluster
}

/// Returns the report of a simulated node that has a peer and a write, and has rejected a call.
async fn report_of_a_node() -> Value {
    let cluster = running_cluster().await;
    let node = cluster.handle(0).unwrap();
    let put = Operation::from(ClientWrite::put(key(), value()));
    node.execute(put, Metadata::default(), None).await.unwrap();
    let inspect = async |receiver| {
        let packet = EnvelopeIdentity::new(None, address(0)).seal(receiver, &[13]);
        handle_call(&node, Call::Inspect, &packet).await
    };
    inspect(address(1)).await.unwrap_err();
    let response = inspect(node.topology().own_address).await.unwrap();
    serde_json::from_slice(&response.concat()).unwrap()
}

/// Asserts that `sent` has every member of `released`, either with the same type or as `null`.
fn assert_has_members(sent: &Value, released: &Value, path: &str) {
    match (sent, released) {
        (Value::Null, _) => {}
        (Value::Array(sent), Value::Array(released)) => {
            for (sent, released) in sent.iter().zip(released) {
                assert_has_members(sent, released, path);
            }
        }
        (Value::Object(sent), Value::Object(released)) => {
            // A name with a colon is an address or a writer, and therefore data.
            for (name, released) in released.iter().filter(|(name, _)| !name.contains(':')) {
                let path = format!("{path}/{name}");
                assert_has_members(sent.get(name).expect(&path), released, &path);
            }
        }
        _ => assert_eq!(discriminant(sent), discriminant(released), "{path}: {sent}"),
    }
}

#[actix_rt::test]
async fn a_node_sends_every_member_that_a_released_node_reads() {
    let sent = report_of_a_node().await;
    let released = serde_json::from_str(&fixture::read("inspect-response.json")).unwrap();
    assert_has_members(&sent, &released, "");
    // Release 0.7.0 cannot decode a report without this text.
    assert!(sent["metrics"].is_string(), "{sent}");
}

#[actix_rt::test]
async fn a_node_answers_with_13_whichever_known_version_begins_the_call() {
    let cluster = running_cluster().await;
    let node = cluster.handle(0).unwrap();
    let sender = EnvelopeIdentity::new(None, address(0));
    for (version, expected) in [(7, Some(13)), (11, Some(13)), (12, None), (13, Some(13))] {
        let mut packet = sender.seal(node.topology().own_address, &[version]);
        packet[0] = version;
        for call in [Call::Report, Call::Dismiss] {
            let response = handle_call(&node, call, &packet).await.ok();
            assert_eq!(response.map(|it| it.concat()[0]), expected, "{version}");
        }
    }
}

#[test]
fn the_report_for_an_export_keeps_its_text() {
    let text = fixture::read("export-report.json");
    let report = calls::export_report();
    assert_eq!(serde_json::to_string(&report).unwrap(), text);
    assert_eq!(serde_json::from_str::<NodeReport>(&text).unwrap(), report);
}

#[test]
fn a_survey_keeps_its_members_and_an_empty_list_of_outdated_nodes() {
    let text = fixture::read("survey.json");
    let decoded: Survey = serde_json::from_str(&text).unwrap();
    assert_eq!(serde_json::to_string(&decoded).unwrap(), text);

    // In the file, one more member has responded, as an outdated one.
    let mut expected: Value = serde_json::from_str(&text).unwrap();
    expected["responded"] = json!([address(1)]);
    expected["outdated"] = json!([]);
    assert_eq!(serde_json::to_value(calls::survey()).unwrap(), expected);
}

//! The response to the call `inspect`. It is JSON, so a later release may add members to it.

use std::mem::discriminant;
use std::time::Duration;

use causet::core::gate::Operation;
use causet::core::metadata::Metadata;
use causet::core::request::ClientWrite;
use causet::core::wire::envelope::EnvelopeIdentity;
use causet::service::peer::handle_call;
use causet::transport::Call;
use causet_simulator::cluster::Cluster;
use causet_simulator::plan::{ClusterConfig, OutageConfig};
use serde_json::Value;
use tokio::time::sleep;

use super::FIXTURES;
use crate::samples::{address, key, value};

fn two_nodes() -> ClusterConfig {
    ClusterConfig {
        is_new: false,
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
        mixed_versions: false,
        raises_level: false,
        evictable: Vec::new(),
        outages: OutageConfig::default(),
    }
}

/// Returns the report of a simulated node that has a peer and a write, and has rejected a call.
async fn report_of_a_node() -> Value {
    tokio::time::pause();
    let mut cluster = Cluster::new(&two_nodes(), 1);
    cluster.start(0);
    cluster.start(1);
    sleep(Duration::from_secs(10)).await;

    let node = cluster.handle(0).unwrap();
    let put = Operation::Write(ClientWrite::put(key(), value()));
    node.execute(put, Metadata::default(), None).await.unwrap();
    let inspect = async |receiver| {
        let packet = EnvelopeIdentity::new(None, address(0)).seal(receiver, &[FIXTURES.version]);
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
    let released = serde_json::from_str(&FIXTURES.read("inspect-response.json")).unwrap();
    assert_has_members(&sent, &released, "");
}

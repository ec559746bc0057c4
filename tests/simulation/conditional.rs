//! A node forwards all conditional writes of a key to the same owner, which checks their
//! conditions.
//!
//! In these clusters node 0 receives the requests, and nodes 1, 3 and 5 own the shard that node 0
//! does not own.

use std::time::Duration;

use actix_web::test::TestRequest;
use causet::core::id::Key;
use causet::core::wire::forward::KvsMethod;

use crate::cluster::{Cluster, request, run};
use crate::keys::{keys_of, settle, with_keys};

/// Builds a PUT that succeeds only if the key is unchanged. `read` is the metadata of an earlier
/// response about the key.
fn put_if(key: &str, read: &str) -> TestRequest {
    let body = format!(r#"{{"value":2,"if-unchanged":{read}}}"#);
    request(KvsMethod::Put, key, "null").set_payload(body)
}

/// Four clients race to create the same key, and exactly one must win. The race repeats for 20
/// keys, all of which node 0 must forward to another shard.
async fn race(cluster: &Cluster) {
    let topology = cluster.nodes[0].handle().topology();
    let is_remote = |key: &String| !topology.owns(topology.map.shard_of(&Key::new(key).unwrap()));
    for key in (0..).map(|n| format!("race{n}")).filter(is_remote).take(20) {
        let creates = (0..4).map(|_| put_if(&key, "null")).collect();
        let responses = cluster.send_together(0, creates).await;
        let mut statuses: Vec<u16> = responses.iter().map(|(status, _)| *status).collect();
        statuses.sort_unstable();
        assert_eq!(statuses, [201, 409, 409, 409], "{key}");
    }
}

#[test]
fn racing_creates_through_one_node_have_one_winner() {
    run(async { race(&with_keys(2).await.0).await });
}

#[test]
fn with_the_first_owner_down_the_next_one_decides() {
    run(async {
        let (mut cluster, _) = with_keys(2).await;
        cluster.crash(1);
        race(&cluster).await;
    });
}

#[test]
fn a_refusal_by_the_first_owner_is_final_only_for_conditional_writes() {
    run(async {
        let (cluster, _) = with_keys(2).await;
        let key = keys_of(&cluster, 1).remove(0);
        cluster.block_link(1, 3);
        cluster.block_link(1, 5);
        let (_, written) = cluster.send_simple(3, KvsMethod::Put, &key, "null").await;
        let (status, body) = cluster.send(0, put_if(&key, &written)).await;
        assert_eq!(status, 503, "{body}");
        assert!(body.get("missing").is_some(), "{body}");
        let (status, written) = cluster.send_simple(0, KvsMethod::Put, &key, &written).await;
        assert_eq!(status, 200);

        cluster.network.heal();
        settle().await;
        assert_eq!(cluster.send(0, put_if(&key, &written)).await.0, 200);
    });
}

#[test]
fn a_conditional_write_waits_for_a_push_in_flight_unless_the_client_declines() {
    run(async {
        let (cluster, _) = with_keys(2).await;
        let key = keys_of(&cluster, 1).remove(0);
        let delay = Duration::from_millis(40);
        cluster.network.slow_down(cluster.addresses[3], delay);
        let (_, written) = cluster.send_simple(3, KvsMethod::Put, &key, "null").await;
        let impatient = put_if(&key, &written).insert_header(("prefer", "wait=0"));
        assert_eq!(cluster.send(0, impatient).await.0, 503);
        assert_eq!(cluster.send(0, put_if(&key, &written)).await.0, 200);
    });
}

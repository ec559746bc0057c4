//! Patches, in the situations that real replicas of this release do not produce at will.

use std::time::Duration;

use causet_client::{Error, Fate, Rejection, Version};
use tokio::time::sleep;

use super::CREATED;
use super::mock_node::Behavior::{self, HangsUp, Respond};
use super::mock_node::{MockNode, session};

const BLOCKED: Behavior = Respond(
    503,
    r#"{"error":"Nodes must be up and upgraded to raise the level","nodes":["10.0.0.7:8090"]}"#,
);

#[tokio::test(start_paused = true)]
async fn a_counter_beyond_64_bits_is_exact() {
    let body = r#"{"value":-18446744073709551617,"ttl":1.5,"causal-metadata":{"a":1}}"#;
    let node = MockNode::new(&[Respond(200, body)]);
    let counter = session(&[&node]).increment("a", 1).await.unwrap();
    assert_eq!(counter.value, Some(-(1 << 64) - 1));
    assert_eq!(counter.expires_in, Some(Duration::from_millis(1500)));
}

#[tokio::test(start_paused = true)]
async fn an_increment_is_repeated_after_a_request_to_upgrade() {
    let node = MockNode::new(&[BLOCKED, CREATED]);
    session(&[&node]).increment("a", 1).await.unwrap();
    assert_eq!(node.requests().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn the_nodes_to_upgrade_are_named() {
    let node = MockNode::new(&[BLOCKED]);
    let session = session(&[&node]).with_deadline(Duration::from_secs(3));
    match session.increment("a", 1).await {
        Err(Error::NeedsUpgrade { nodes, write, .. }) => {
            assert_eq!(nodes, ["10.0.0.7:8090"]);
            assert_eq!(write, Fate::DidNotHappen);
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejection_ends_the_call_and_reports_an_earlier_attempt() {
    let body = r#"{"error":"Key is full","detail":"8 MiB","causal-metadata":{"a":9}}"#;
    let node = MockNode::new(&[HangsUp, Respond(507, body), CREATED]);
    let session = session(&[&node]);
    match session.add("a/b", ["x"]).await {
        Err(Error::Rejected {
            key,
            cause: Rejection::KeyFull,
            write: Fate::MayHaveHappened,
            ..
        }) => assert_eq!(key, "a/b"),
        other => panic!("{other:?}"),
    }
    assert_eq!(session.save(), r#"[{"a":9}]"#);
}

#[tokio::test(start_paused = true)]
async fn an_id_does_not_make_a_conditional_increment_repeatable() {
    let node = MockNode::new(&[HangsUp]);
    let session = session(&[&node]);
    let absent = Version::absent();
    let single = session.increment("a", 1).if_unchanged(&absent).id("x");
    assert_eq!(single.await.unwrap_err().write(), Fate::MayHaveHappened);
    let batch = session.batch().increment("a", 1).if_unchanged(&absent);
    let error = batch.id("x").await.unwrap_err();
    assert_eq!(error.write(), Fate::MayHaveHappened);
    assert_eq!(node.requests().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn increments_share_a_connection_until_it_has_been_idle_for_a_second() {
    let node = MockNode::new(&[CREATED]);
    let session = session(&[&node]);
    for (idle_ms, connections) in [(0, 1), (899, 1), (899, 1), (900, 2)] {
        sleep(Duration::from_millis(idle_ms)).await;
        session.increment("a", 1).await.unwrap();
        assert_eq!(node.connections(), connections, "after {idle_ms} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn fields_that_are_no_object_are_not_sent() {
    let node = MockNode::new(&[CREATED]);
    let session = session(&[&node]);
    let single = session.update_fields("a", &[1]).await.unwrap_err();
    let batch = session.batch().update_fields("a", &()).await.unwrap_err();
    for error in [single, batch] {
        assert!(matches!(error, Error::Input(_)), "{error:?}");
    }
    assert_eq!(node.requests(), [""; 0]);
}

//! Forced deletes, also at nodes and proxies that refuse them.

use causet_client::{Error, Version};
use serde_json::json;

use super::mock_node::Behavior::{self, Respond};
use super::mock_node::{MockNode, session};

const ABSENT: Behavior = Respond(200, r#"{"result":"absent","causal-metadata":{"a":1}}"#);
const DELETED: Behavior = Respond(200, r#"{"result":"deleted","causal-metadata":{"a":1}}"#);
const COMPLETE: Behavior = Respond(200, r#"{"complete":true,"causal-metadata":{"a":1}}"#);

#[tokio::test(start_paused = true)]
async fn an_absent_key_has_the_result_of_a_plain_delete() {
    let body = r#"{"complete":true,"causal-metadata":{"a":1},
        "results":[{"key":"a","status":200,"result":"absent"},{"key":"a","status":404}]}"#;
    let node = MockNode::new(&[DELETED, ABSENT, ABSENT, Respond(200, body)]);
    let session = session(&[&node]);
    let forced = || session.delete("a").force(true);
    assert!(forced().await.unwrap());
    assert!(!forced().await.unwrap());
    assert_eq!(forced().replicas(2).await.unwrap(), (false, 1));
    assert_eq!(node.bodies(), vec![json!({"force": true}); 3]);
    let batch = session.batch().delete("a").force(true).delete("a");
    let results = batch.await.unwrap();
    assert_eq!(results[0], results[1]);
}

#[tokio::test(start_paused = true)]
async fn a_session_that_prefers_availability_forces_its_unconditional_deletes() {
    let node = MockNode::new(&[DELETED]);
    let session = session(&[&node]);
    session.delete("a").await.unwrap();
    let session = session.prefer_available(true);
    session.delete("a").await.unwrap();
    session.delete("a").force(false).await.unwrap();
    session
        .delete("a")
        .if_unchanged(&Version::absent())
        .await
        .unwrap();
    let expected = json!([{}, {"force": true}, {}, {"if-unchanged": null}]);
    assert_eq!(json!(node.bodies()), expected);
}

#[tokio::test(start_paused = true)]
async fn a_delete_does_without_the_default_force_if_a_proxy_refuses_its_body() {
    let node = MockNode::new(&[Respond(400, "<html>"), DELETED]);
    let session = session(&[&node]).prefer_available(true);
    session.restore(r#"[{"a":1}]"#).unwrap();
    assert!(session.delete("a").await.unwrap());
    let requests = node.requests();
    assert_eq!(requests.len(), 2);
    assert!(requests[1].ends_with("\r\n\r\n"), "{requests:?}");
}

#[tokio::test(start_paused = true)]
async fn a_refused_batch_loses_only_the_force_that_the_session_has_added() {
    let node = MockNode::new(&[Respond(507, r#"{"error":"Store is full"}"#)]);
    let session = session(&[&node]).prefer_available(true);
    let batch = session.batch().delete("a").delete("b").force(true);
    let batch = batch.delete("c").force(false).put("d", &1);
    let batch = batch.delete("e").if_unchanged(&Version::absent());
    let error = batch.await.unwrap_err();
    assert!(
        matches!(error, Error::Refused { status: 507, .. }),
        "{error:?}"
    );
    let mut expected = json!([
        {"key": "a", "delete": true, "force": true},
        {"key": "b", "delete": true, "force": true},
        {"key": "c", "delete": true},
        {"key": "d", "value": 1},
        {"key": "e", "delete": true, "if-unchanged": null},
    ]);
    assert_eq!(node.bodies()[0]["writes"], expected);
    expected[0] = json!({"key": "a", "delete": true});
    assert_eq!(node.bodies()[1]["writes"], expected);
}

#[tokio::test(start_paused = true)]
async fn the_deletes_of_a_prefix_are_forced_like_others() {
    let page = Respond(200, r#"{"keys":["a"],"causal-metadata":{"a":1}}"#);
    let results = r#"{"complete":true,"causal-metadata":{"a":1},
        "results":[{"key":"a","status":200,"result":"deleted"}]}"#;
    for (prefers, force, is_forced) in [
        (false, None, false),
        (false, Some(true), true),
        (true, None, true),
        (true, Some(false), false),
    ] {
        let node = MockNode::new(&[page, Respond(200, results)]);
        let session = session(&[&node]).prefer_available(prefers);
        let deleted = match force {
            Some(force) => session.delete_prefix_with_force("a", force, |_| {}).await,
            None => session.delete_prefix("a", |_| {}).await,
        };
        assert_eq!(deleted.unwrap(), 1);
        assert_eq!(
            node.bodies()[1]["writes"][0].get("force").is_some(),
            is_forced
        );
    }
}

#[tokio::test(start_paused = true)]
async fn force_after_another_write_is_not_sent() {
    let node = MockNode::new(&[COMPLETE]);
    let session = session(&[&node]);
    let error = session.batch().put("a", &1).force(true).await.unwrap_err();
    assert!(matches!(error, Error::Input(_)), "{error:?}");
    assert_eq!(node.requests(), [""; 0]);
}

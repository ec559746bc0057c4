//! Touches, and the options `expire` and `if_exists` of patches.

use std::time::Duration;

use causet_client::{Error, Fate, Rejection};
use serde_json::json;

use super::mock_node::Behavior::{self, HangsUp, Respond};
use super::mock_node::{MockNode, session};

const TTL: Duration = Duration::from_millis(1500);

const UPDATED: Behavior = Respond(
    200,
    r#"{"result":"updated","ttl":1.5,"causal-metadata":{"a":1}}"#,
);
const NO_KEY: Behavior = Respond(
    404,
    r#"{"error":"Key does not exist","causal-metadata":{"a":9}}"#,
);

#[tokio::test(start_paused = true)]
async fn a_touch_is_repeated_and_tells_whether_the_key_exists() {
    let node = MockNode::new(&[HangsUp, UPDATED, NO_KEY]);
    let session = session(&[&node]);
    let touched = session.touch("a", TTL).await.unwrap();
    assert_eq!(touched.unwrap().expires_in, Some(TTL));
    assert_eq!(session.touch("a", None).await.unwrap(), None);
    let expected = json!([{"expire": 1.5}, {"expire": 1.5}, {"expire": null}]);
    assert_eq!(json!(node.bodies()), expected);
}

#[tokio::test(start_paused = true)]
async fn a_patch_has_only_the_options_that_were_given() {
    let node = MockNode::new(&[UPDATED]);
    let session = session(&[&node]);
    session.add("a", ["x"]).await.unwrap();
    session.add("a", ["x"]).expire(None).await.unwrap();
    session
        .increment("a", 1)
        .expire(TTL)
        .if_exists()
        .await
        .unwrap();
    let expected = [
        json!({"add": ["x"]}),
        json!({"add": ["x"], "expire": null}),
        json!({"increment": 1, "expire": 1.5, "if-exists": true}),
    ];
    assert_eq!(node.bodies(), expected);
}

#[tokio::test(start_paused = true)]
async fn a_patch_that_finds_no_key_is_rejected_and_reports_an_earlier_attempt() {
    let node = MockNode::new(&[HangsUp, NO_KEY]);
    let session = session(&[&node]);
    match session.add("a/b", ["x"]).if_exists().await {
        Err(Error::Rejected {
            key,
            cause: Rejection::KeyAbsent,
            write: Fate::MayHaveHappened,
            ..
        }) => assert_eq!(key, "a/b"),
        other => panic!("{other:?}"),
    }
    assert_eq!(session.save(), r#"[{"a":9}]"#);
}

#[tokio::test(start_paused = true)]
async fn a_batch_has_touches_and_reports_the_remaining_time() {
    let body = r#"{"complete":true,"causal-metadata":{"a":1},
        "results":[{"key":"a","status":200,"ttl":1.5},{"key":"b","status":404}]}"#;
    let node = MockNode::new(&[Respond(200, body)]);
    let session = session(&[&node]);
    let batch = session.batch().touch("a", TTL);
    let results = batch
        .increment("b", 1)
        .expire(None)
        .if_exists()
        .await
        .unwrap();
    let facts: Vec<_> = results
        .iter()
        .map(|it| (it.status, it.expires_in))
        .collect();
    assert_eq!(facts, [(200, Some(TTL)), (404, None)]);
    let expected = json!([
        {"key": "a", "expire": 1.5},
        {"key": "b", "increment": 1, "expire": null, "if-exists": true},
    ]);
    assert_eq!(node.bodies()[0]["writes"], expected);
}

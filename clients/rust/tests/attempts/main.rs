//! Tests retries and failover against mock nodes with scripted responses, in virtual time.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod force;
mod mock_node;
mod patch;
mod touch;
mod watch;

use std::time::Duration;

use causet_client::{Error, Fate, Session, Version};
use tokio::time::{Instant, sleep};

use mock_node::Behavior::{self, HangsUp, Respond, RetryAfter, Silent, Truncated};
use mock_node::{MockNode, builder, session};

const FOUND: Behavior = Respond(
    200,
    r#"{"result":"found","value":7,"causal-metadata":{"a":1}}"#,
);
const CREATED: Behavior = Respond(201, r#"{"result":"created","causal-metadata":{"a":1}}"#);

#[tokio::test(start_paused = true)]
async fn after_a_node_fails_the_next_one_is_tried_and_then_preferred() {
    let behind = RetryAfter(503, r#"{"error":"Causal dependencies not satisfied"}"#);
    for behavior in [behind, HangsUp, Truncated] {
        let one = MockNode::new(&[behavior]);
        let other = MockNode::new(&[FOUND]);
        let session = session(&[&one, &other]);
        for _ in 0..3 {
            assert_eq!(session.get::<u8>("a").await.unwrap().unwrap().value, 7);
        }
        assert_eq!(
            (one.requests().len(), other.requests().len()),
            (1, 3),
            "{behavior:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_unconditional_write_is_retried_even_if_it_may_have_been_applied() {
    let unknown = Respond(503, r#"{"error":"Replica is stopping or has failed"}"#);
    for behavior in [unknown, HangsUp, Truncated] {
        let one = MockNode::new(&[behavior]);
        let other = MockNode::new(&[CREATED]);
        session(&[&one, &other]).put("a", &7).await.unwrap();
        assert_eq!(
            (one.requests().len(), other.requests().len()),
            (1, 1),
            "{behavior:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_conditional_write_is_retried_only_if_the_attempt_had_no_effect() {
    let starting = RetryAfter(503, r#"{"error":"Replica is starting"}"#);
    let stopping = Respond(503, r#"{"error":"Replica is stopping or has failed"}"#);
    for (behavior, fate) in [
        (starting, None),
        (stopping, Some(Fate::MayHaveHappened)),
        (HangsUp, Some(Fate::MayHaveHappened)),
        (Truncated, Some(Fate::Happened)),
    ] {
        let one = MockNode::new(&[behavior]);
        let other = MockNode::new(&[CREATED]);
        let session = session(&[&one, &other]);
        let put = session.put("a", &7).if_unchanged(&Version::absent());
        let result = put.await;
        assert_eq!(
            result.err().map(|error| error.write()),
            fate,
            "{behavior:?}"
        );
        assert_eq!(
            other.requests().len(),
            usize::from(fate.is_none()),
            "{behavior:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_timeout_reports_the_fate_of_the_write_and_the_error_of_each_node() {
    let closed = MockNode::down();
    let silent = MockNode::new(&[Silent]);
    let deadline = Duration::from_millis(300);
    let refused = session(&[&closed]).with_deadline(deadline);
    let error = refused.put("a", &7).await.unwrap_err();
    assert_eq!(error.write(), Fate::DidNotHappen);
    let refusal = format!("http://{}: connection refused", closed.address);
    let expected = format!("no answer, and the write did not happen: {refusal}");
    assert_eq!(error.to_string(), expected);

    let both = session(&[&closed, &silent]).with_deadline(deadline);
    let start = Instant::now();
    let error = both.put("a", &7).await.unwrap_err();
    assert_eq!(start.elapsed(), deadline);
    assert_eq!(error.write(), Fate::MayHaveHappened);
    let end = format!("{refusal}; http://{}: no answer in time", silent.address);
    assert!(error.to_string().ends_with(&end), "{error}");
    let error = both.get::<u8>("a").await.unwrap_err();
    assert!(
        error.to_string().starts_with("no answer: http://"),
        "{error}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_rejected_request_fails_at_once_with_the_error_text_of_the_node() {
    let one = MockNode::new(&[Respond(
        400,
        r#"{"error":"ttl is malformed","detail":"it is 0"}"#,
    )]);
    let other = MockNode::new(&[CREATED]);
    let session = session(&[&one, &other]);
    let error = session.put("a", &7).ttl(Duration::ZERO).await.unwrap_err();
    let expected = format!(
        "http://{} answers 400 ttl is malformed: it is 0, and the write did not happen",
        one.address
    );
    assert_eq!(error.to_string(), expected);
    assert_eq!(other.requests(), [""; 0]);
    for empty in [
        session.put("", &7).await.map(drop),
        session.get::<u8>("").await.map(drop),
    ] {
        assert_eq!(empty.unwrap_err().to_string(), "the key is empty");
    }
}

const UNKNOWN_TOKEN: Behavior = Respond(401, r#"{"error":"Token is missing or unknown"}"#);

#[tokio::test(start_paused = true)]
async fn a_denied_call_tries_each_node_once_and_keeps_the_order_of_nodes() {
    let one = MockNode::new(&[UNKNOWN_TOKEN, FOUND]);
    let other = MockNode::new(&[HangsUp]);
    let builder = builder(&[&one, &other]).token("s3cret\n");
    let session = builder.clone().build().unwrap();
    let error = session.put("a", &7).await.unwrap_err();
    assert!(
        matches!(error, Error::Denied { status: 401, .. }),
        "{error}"
    );
    assert_eq!(error.write(), Fate::MayHaveHappened);
    session.get::<u8>("a").await.unwrap();
    assert_eq!((one.requests().len(), other.requests().len()), (2, 1));
    assert!(one.requests()[0].contains("\r\nauthorization: Bearer s3cret\r\n"));
    let shown = format!("{builder:?} {session:?} {error:?} {}", session.save());
    assert!(!shown.contains("s3cret"), "{shown}");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_denies_what_another_serves_is_avoided() {
    let one = MockNode::new(&[UNKNOWN_TOKEN]);
    let other = MockNode::new(&[FOUND]);
    let session = session(&[&one, &other]);
    for _ in 0..3 {
        session.get::<u8>("a").await.unwrap();
    }
    assert_eq!((one.requests().len(), other.requests().len()), (1, 3));
}

#[tokio::test(start_paused = true)]
async fn a_changed_token_file_is_followed_without_a_denial() {
    let node = MockNode::new(&[FOUND]);
    let name = format!("token-{}", std::process::id());
    let file = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    std::fs::write(&file, "old").unwrap();
    let session = builder(&[&node]).token_file(&file);
    let session = session.build().unwrap();
    std::fs::write(&file, "new").unwrap();
    for is_missing in [false, true] {
        if is_missing {
            std::fs::remove_file(&file).unwrap();
        }
        sleep(Duration::from_secs(1)).await;
        session.get::<u8>("a").await.unwrap();
        assert!(node.requests().pop().unwrap().contains("Bearer new\r\n"));
    }
}

#[test]
fn an_https_node_needs_the_feature_and_a_usable_ca_file() {
    let builder = |node| Session::builder([node]).ca_file("Cargo.toml");
    let error = builder("https://a:1").build().unwrap_err().to_string();
    let expected = if cfg!(feature = "tls") {
        "the CA file Cargo.toml has no certificate"
    } else {
        "an https:// node needs the cargo feature \"tls\""
    };
    assert!(error.starts_with(expected), "{error}");
    builder("http://a:1").build().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_closed_idle_connection_does_not_count_against_the_node() {
    let one = MockNode::new(&[FOUND, HangsUp, FOUND]);
    let other = MockNode::new(&[FOUND]);
    let session = session(&[&one, &other]);
    for _ in 0..2 {
        session.get::<u8>("a").await.unwrap();
    }
    assert_eq!((one.requests().len(), other.requests().len()), (3, 0));
}

#[tokio::test(start_paused = true)]
async fn each_request_carries_the_observed_and_the_merged_context() {
    let node = MockNode::new(&[
        FOUND,
        Respond(
            404,
            r#"{"error":"Key does not exist","causal-metadata":{"a":2}}"#,
        ),
        FOUND,
    ]);
    let session = session(&[&node]);
    session.get::<u8>("a").await.unwrap();
    assert!(session.get::<u8>("b").await.unwrap().is_none());
    let other = session.another();
    other.restore(r#"[{"b":1}]"#).unwrap();
    session.merge(&other);
    assert_eq!(session.save(), r#"[{"a":2},{"b":1}]"#);
    session.get::<u8>("a").await.unwrap();
    let requests = node.requests();
    assert!(!requests[0].contains("causal-metadata"));
    assert!(requests[1].contains("\r\ncausal-metadata: {\"a\":1}\r\n"));
    assert!(requests[2].contains("\r\ncausal-metadata: {\"a\":2},{\"b\":1}\r\n"));
    assert_eq!(session.save(), r#"[{"a":1}]"#);
}

#[tokio::test(start_paused = true)]
async fn a_context_too_large_for_one_request_is_merged_by_extra_requests_first() {
    let node = MockNode::new(&[FOUND]);
    let session = session(&[&node]);
    let tokens: Vec<String> = (0..200).map(|n| format!(r#"{{"s{n:01000}":1}}"#)).collect();
    session.restore(&format!("[{}]", tokens.join(","))).unwrap();
    session.put("k", &7).await.unwrap();
    let requests = node.requests();
    assert_eq!(requests.len(), 3);
    let was_sent = |token: &String| requests.iter().any(|request| request.contains(token));
    assert!(tokens.iter().all(was_sent));
    assert!(requests.iter().all(|request| request.len() < 128 << 10));
    assert_eq!(session.save(), r#"[{"a":1}]"#);
}

#[tokio::test(start_paused = true)]
async fn a_conflict_returns_the_current_value_and_version() {
    let changed = r#"{"error":"Key has changed","value":[1],"causal-metadata":{"a":3}}"#;
    let gone = r#"{"error":"Key has changed","causal-metadata":{"a":4}}"#;
    let node = MockNode::new(&[Respond(409, changed), Respond(409, gone)]);
    let session = session(&[&node]);
    let version: Version = r#"{"a":1}"#.parse().unwrap();
    let put = session.put("a", &7).if_unchanged(&version);
    let Err(Error::Changed(changed)) = put.await else {
        panic!("expected a conflict with the new value");
    };
    assert_eq!(changed.value::<Vec<u8>>().unwrap(), Some(vec![1]));
    let delete = session.delete("a").if_unchanged(&changed.version);
    let Err(Error::Changed(gone)) = delete.await else {
        panic!("expected a conflict with the deleted key");
    };
    assert_eq!(gone.value::<Vec<u8>>().unwrap(), None);
    assert!(node.requests()[1].contains(r#""if-unchanged":{"a":3},"#));
}

#[tokio::test(start_paused = true)]
async fn a_list_is_fetched_page_by_page() {
    let node = MockNode::new(&[
        Respond(
            200,
            r#"{"keys":["u/1","u/2"],"values":[1,null],"after":"u/2","causal-metadata":{"a":1}}"#,
        ),
        Respond(
            200,
            r#"{"keys":[],"values":[],"after":"u/5","causal-metadata":{"a":1}}"#,
        ),
        Respond(
            200,
            r#"{"keys":["u/6"],"values":["x"],"after":null,"causal-metadata":{"a":1}}"#,
        ),
    ]);
    let session = session(&[&node]);
    let mut entries = session.list("u/").page_size(2).with_values();
    assert_eq!(entries.next().await.unwrap(), Some(("u/1".to_owned(), 1)));
    assert_eq!(entries.next().await.unwrap(), Some(("u/2".to_owned(), ())));
    assert_eq!(node.requests().len(), 1);
    let wrong = entries.next::<u8>().await.unwrap_err().to_string();
    assert!(
        wrong.starts_with(r#"the value of "u/6" is not of the type"#),
        "{wrong}"
    );
    assert_eq!(entries.next::<u8>().await.unwrap(), None);
    let requests = node.requests();
    assert!(requests[0].starts_with("GET /kvs?prefix=u%2F&limit=2&values=true "));
    assert!(requests[2].starts_with("GET /kvs?prefix=u%2F&after=u%2F5&limit=2&values=true "));
}

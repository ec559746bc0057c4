//! Watches and mirrors against mock nodes.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;

use causet_client::{Error, Event, Session, Watch};
use futures_core::Stream;
use tokio::time::{Instant, timeout};

use super::UNKNOWN_TOKEN;
use super::mock_node::Behavior::{self, Events, Respond, RetryAfter, Streams};
use super::mock_node::{MockNode, session};

const TIMEOUT: Duration = Duration::from_secs(60);

const RESET: &str = "event: reset\nid: r\ndata: {}\n\n";
const SYNCED: &str = "event: synced\nid: s\ndata: {\"unreachable\":0}\n\n";
const ONE_UNREACHABLE: &str = "event: synced\nid: s1\ndata: {\"unreachable\":1}\n\n";
const TWO_UNREACHABLE: &str = "event: synced\nid: s2\ndata: {\"unreachable\":2}\n\n";
const BEHIND: Behavior = RetryAfter(503, r#"{"error":"Causal dependencies not satisfied"}"#);
const NO_ROUTE: Behavior = Respond(404, r#"{"error":"No such route"}"#);

/// Returns a `put` event whose cursor is the key.
fn put(key: &str, value: &str) -> String {
    let data = format!(r#"{{"key":"{key}","value":{value},"causal-metadata":{{"{key}":1}}}}"#);
    format!("event: put\nid: {key}\ndata: {data}\n\n")
}

fn joined(parts: &[&str]) -> &'static str {
    parts.concat().leak()
}

fn nodes<const N: usize>(scripts: [&[Behavior]; N]) -> (Session, [MockNode; N]) {
    let nodes = scripts.map(MockNode::new);
    (session(&nodes.each_ref()), nodes)
}

async fn soon<T>(future: impl Future<Output = T>) -> T {
    timeout(TIMEOUT, future).await.unwrap()
}

/// Returns the next event as text.
async fn next(watch: &mut Watch) -> String {
    match soon(watch.next()).await.unwrap() {
        Event::Reset => "reset".to_owned(),
        Event::Put(update) => match update.value::<serde_json::Value>().unwrap() {
            Some(value) => format!("put {} {value}", update.key),
            None => format!("put {}", update.key),
        },
        Event::Delete(update) => format!("delete {}", update.key),
        Event::Synced { unreachable } => format!("synced {unreachable}"),
        other => panic!("{other:?}"),
    }
}

async fn expect(watch: &mut Watch, events: &[&str]) {
    for event in events {
        assert_eq!(next(watch).await, *event);
    }
}

/// Skips the events that equal `skipped`, and returns the first other one.
async fn next_besides(watch: &mut Watch, skipped: &str) -> String {
    soon(async {
        loop {
            let event = next(watch).await;
            if event != skipped {
                return event;
            }
        }
    })
    .await
}

fn targets(node: &MockNode) -> Vec<String> {
    let target = |request: &String| request.split(' ').nth(1).unwrap().to_owned();
    node.requests().iter().map(target).collect()
}

#[tokio::test(start_paused = true)]
async fn events_are_decoded_and_recorded_in_the_cursor_and_the_session() {
    let delete = "event: delete\r\nid: d\r\ndata: {\"key\":\"b\",\r\ndata: \"causal-metadata\":{\"b\":2}}\r\n\r\n";
    let unknown = ":\nevent: merge\nid: m\ndata: ?\n\n";
    let events = joined(&[RESET, &put("a", "null"), unknown, delete]);
    let (session, [node]) = nodes([&[Streams(events, SYNCED)]]);
    let mut watch = session.watch("a&/");
    assert_eq!(watch.cursor(), None);
    expect(&mut watch, &["reset", "put a null"]).await;
    assert_eq!(watch.cursor(), Some("a"));
    assert_eq!(session.save(), r#"[{"a":1}]"#);
    expect(&mut watch, &["delete b", "synced 0"]).await;
    assert_eq!(watch.cursor(), Some("s"));
    assert_eq!(session.save(), r#"[{"a":1},{"b":2}]"#);
    assert_eq!(targets(&node), ["/watch?prefix=a%26%2F&values=true"]);
}

#[tokio::test(start_paused = true)]
async fn the_session_s_metadata_is_sent_only_without_a_cursor() {
    let (session, [node]) = nodes([&[Streams(SYNCED, "")]]);
    session.restore(r#"{"a":1}"#).unwrap();
    next(&mut session.watch("").after("")).await;
    next(&mut session.watch("").without_values().after("c")).await;
    let requests = node.requests();
    assert!(requests[0].contains("\r\ncausal-metadata: {\"a\":1}\r\n"));
    assert!(!requests[1].contains("causal-metadata"));
    assert_eq!(targets(&node)[1], "/watch?prefix=&cursor=c");
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_listing_starts_again_with_the_session_s_metadata() {
    let (session, [_, other]) = nodes([&[Events(RESET)], &[Streams(SYNCED, "")]]);
    session.restore(r#"{"a":1}"#).unwrap();
    expect(&mut session.watch(""), &["reset", "synced 0"]).await;
    assert!(other.requests()[0].contains("\r\ncausal-metadata: {\"a\":1}\r\n"));
}

#[tokio::test(start_paused = true)]
async fn a_cut_off_or_malformed_event_is_dropped_and_another_node_resumes_before_it() {
    let a = put("a", "1");
    let b = put("b", "2");
    let cut_off = Events(joined(&[&a, &b[..b.len() - 1]]));
    let malformed = Streams(joined(&[&a, "event: put\nid: x\ndata: {}\n\n"]), SYNCED);
    for fault in [cut_off, malformed] {
        let (session, [_, other]) = nodes([&[fault], &[Streams(SYNCED, "")]]);
        expect(&mut session.watch(""), &["put a 1", "synced 0"]).await;
        assert_eq!(targets(&other), ["/watch?prefix=&values=true&cursor=a"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_is_left_even_if_the_calls_are_cancelled_but_comments_keep_a_stream() {
    let (alive, [scanning]) = nodes([&[Streams(RESET, ":\n")]]);
    let (frozen, _nodes) = nodes([&[Streams(RESET, "")], &[Streams(SYNCED, "")]]);
    let mut alive = alive.watch("");
    let mut frozen = frozen.watch("");
    expect(&mut alive, &["reset"]).await;
    expect(&mut frozen, &["reset"]).await;
    let start = Instant::now();
    let moment = Duration::from_millis(10);
    let event = soon(async {
        loop {
            assert!(timeout(moment, alive.next()).await.is_err());
            if let Ok(event) = timeout(moment, frozen.next()).await {
                return event.unwrap();
            }
        }
    });
    assert!(matches!(event.await, Event::Synced { unreachable: 0 }));
    assert_eq!(start.elapsed().as_secs(), 3);
    // The other stream outlasts many more such silences.
    assert!(timeout(TIMEOUT, alive.next()).await.is_err());
    assert_eq!(scanning.requests().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn only_the_first_connection_has_a_deadline() {
    let deadline = Duration::from_millis(200);
    let nowhere = session(&[&MockNode::down()]);
    let error = nowhere.with_deadline(deadline).watch("").next().await;
    assert!(matches!(error, Err(Error::NoAnswer { .. })), "{error:?}");

    let odd = Respond(418, "teapot");
    let recovered = Streams(SYNCED, "");
    let script = [&[Events(RESET), odd], &[BEHIND; 12][..], &[recovered]].concat();
    let (session, _nodes) = nodes([&script]);
    let mut watch = session.with_deadline(5 * deadline).watch("");
    expect(&mut watch, &["reset", "synced 0"]).await;
    assert!(watch.interruption().is_none());
}

#[tokio::test(start_paused = true)]
async fn streams_that_end_at_once_are_reopened_after_growing_pauses() {
    let (session, _nodes) = nodes([&[Events(RESET)], &[Events(RESET)]]);
    let mut watch = session.watch("");
    let start = Instant::now();
    expect(&mut watch, &["reset"; 4]).await;
    assert_eq!(start.elapsed(), Duration::from_millis(100 + 200 + 400));
}

#[tokio::test(start_paused = true)]
async fn an_isolated_node_is_left_for_the_one_that_reaches_most_replicas() {
    let isolated: &[_] = &[Streams("", TWO_UNREACHABLE)];
    // The survey must not deliver the events of a node that it rejects.
    let other_isolated: &[_] = &[Streams(joined(&[&put("x", "1")]), TWO_UNREACHABLE)];
    let best: &[_] = &[Streams("", ONE_UNREACHABLE)];
    let (session, nodes) = nodes([isolated, other_isolated, best]);
    let mut watch = session.watch("");
    assert_eq!(next_besides(&mut watch, "synced 2").await, "synced 1");
    expect(&mut watch, &["synced 1"; 10]).await;
    assert_eq!(nodes.map(|node| node.requests().len()), [1, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_working_stream_is_kept_if_the_other_nodes_refuse_or_are_no_better() {
    let outage: &[_] = &[Streams("", ONE_UNREACHABLE)];
    let (session, nodes) = nodes([outage, &[BEHIND], &[NO_ROUTE], &[UNKNOWN_TOKEN], outage]);
    let mut watch = session.watch("");
    soon(async {
        while nodes[4].requests().is_empty() {
            expect(&mut watch, &["synced 1"]).await;
        }
    })
    .await;
    expect(&mut watch, &["synced 1"; 10]).await;
    assert_eq!(nodes.map(|node| node.requests().len()), [1; 5]);
}

#[tokio::test(start_paused = true)]
async fn a_rejection_ends_the_stream_and_a_further_call_resumes() {
    let malformed = Respond(400, r#"{"error":"Cursor is malformed"}"#);
    let forbidden = Respond(403, r#"{"error":"Token lacks a grant"}"#);
    let rejections = [malformed, UNKNOWN_TOKEN, forbidden, NO_ROUTE];
    for (rejection, status) in rejections.into_iter().zip([400, 401, 403, 404]) {
        let (session, [node]) = nodes([&[Events(RESET), rejection]]);
        // A denial must last for the deadline.
        let mut watch = session.with_deadline(Duration::from_secs(3)).watch("");
        let mut items = Vec::new();
        while let Some(item) = soon(poll_fn(|cx| Pin::new(&mut watch).poll_next(cx))).await {
            items.push(item.map(drop).map_err(|error| error.status()));
        }
        assert_eq!(items, [Ok(()), Err(Some(status))]);
        let count = targets(&node).len();
        assert!(soon(watch.next()).await.is_err());
        assert!(targets(&node)[count].ends_with("&cursor=r"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_outlasts_the_refusal_of_a_proxy_and_a_short_denial() {
    for refusal in [Respond(404, r#"{"error":"Not Found"}"#), UNKNOWN_TOKEN] {
        let (session, _nodes) = nodes([&[Events(RESET), refusal, refusal, Events(SYNCED)]]);
        expect(&mut session.watch(""), &["reset", "synced 0"]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_metadata_of_many_events_is_merged_by_few_requests() {
    let listed = Respond(200, r#"{"keys":[],"causal-metadata":{"merged":1}}"#);
    let events: String = (0..600).map(|n| put(&format!("k{n}"), "0")).collect();
    let (session, [node]) = nodes([&[Streams(events.leak(), SYNCED), listed]]);
    let mut watch = session.watch("k");
    while next(&mut watch).await != "synced 0" {}
    next(&mut watch).await;
    assert_eq!(session.save(), r#"[{"merged":1}]"#);
    assert_eq!(targets(&node)[1..], ["/kvs?prefix=k&limit=1"; 3]);
    let requests = node.requests().concat();
    assert!((0..600).all(|n| requests.contains(&format!(r#"{{"k{n}":1}}"#))));
}

#[tokio::test(start_paused = true)]
async fn a_mirror_starts_complete_and_follows_a_reset_at_another_node() {
    let first = Events(joined(&[RESET, &put("a", "1"), &put("b", "2"), SYNCED]));
    let second = Streams(joined(&[RESET, &put("b", "3")]), SYNCED);
    let (session, _nodes) = nodes([&[first], &[second]]);
    let mut mirror = soon(session.mirror("")).await.unwrap();
    assert_eq!(mirror.get("a").unwrap(), Some(1));
    assert!(mirror.is_current());
    let other_type = mirror.get::<String>("a");
    assert!(matches!(other_type, Err(Error::OtherType { .. })));
    soon(mirror.changed()).await.unwrap();
    let expected = BTreeMap::from([("b".to_owned(), 3)]);
    assert_eq!(mirror.snapshot().unwrap(), expected);
    let unchanged = timeout(Duration::from_millis(100), mirror.changed());
    assert!(unchanged.await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_mirror_reports_the_error_that_stopped_it() {
    let (session, _nodes) = nodes([&[Events(joined(&[RESET, SYNCED])), UNKNOWN_TOKEN]]);
    let mirror = soon(session.mirror("")).await.unwrap();
    let error = soon(mirror.wait_for(|_| Ok(false))).await.unwrap_err();
    assert!(matches!(error, Error::Denied { .. }), "{error}");
    assert_eq!(mirror.get::<u8>("a").unwrap_err().status(), Some(401));
    assert!(!mirror.is_current());
}

#[tokio::test(start_paused = true)]
async fn a_mirror_whose_first_listing_cannot_be_completed_fails() {
    let (session, _nodes) = nodes([&[Events(RESET), BEHIND]]);
    let session = session.with_deadline(Duration::from_millis(500));
    let error = soon(session.mirror("")).await.unwrap_err();
    assert!(matches!(error, Error::NoAnswer { .. }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn dropping_the_last_handle_of_a_mirror_ends_its_tasks() {
    let (session, _nodes) = nodes([&[Streams(RESET, SYNCED)]]);
    let metrics = tokio::runtime::Handle::current().metrics();
    let before = metrics.num_alive_tasks();
    let mirror = soon(session.mirror("")).await.unwrap();
    let clone = mirror.clone();
    drop(mirror);
    soon(tokio::spawn(async move {
        clone.wait_for(|it| Ok(it.is_current())).await
    }))
    .await
    .unwrap()
    .unwrap();
    // The mock's task for the connection ends only when the connection is closed.
    soon(async {
        while metrics.num_alive_tasks() > before {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

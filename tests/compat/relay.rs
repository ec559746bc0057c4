//! The messages between the Redis ports of sites.

mod groups;
mod queues;

use causet::core::id::Scope;
use causet::core::wire::link::Frame;
use causet::core::wire::relay::{
    CLOSED, Chunk, Condition, DELAYED, DetourId, DetourStep, HomeRole, Publication, QueueReport,
    RelayFrame, RelayRequest, RelayResponse, RelayedClient, RelayedHistory, ScriptUse, Seniority,
    SiteMember, SiteReport, SubscriptionQuery, WatchedKey, encode_head,
};
use causet::security::tokens::{Grant, Grants};

use crate::fixture;
use crate::samples::{address, key, metadata};
use crate::variants::every_variant;

fn report((condition, role): (Condition, HomeRole)) -> RelayFrame {
    RelayFrame::Report(Box::new(SiteReport {
        member: SiteMember {
            site: "east".parse().unwrap(),
            has_global_keys: true,
            endpoint: ("east-1".to_owned(), 6379),
            sentinel_port: None,
            assigns_keys: false,
        },
        seniority: Seniority {
            condition,
            since_ms: 300,
        },
        roles: [role, HomeRole::Sender],
        queues: QueueReport::default(),
    }))
}

fn watched() -> Vec<WatchedKey> {
    vec![WatchedKey {
        key: key(),
        token: 400,
    }]
}

#[test]
fn the_frames_keep_their_bytes() {
    let chunk = Chunk {
        id: 1,
        offset: 2,
        rest: 3,
        bytes: "+OK".into(),
    };
    let states = [
        (Condition::Healthy, HomeRole::Home),
        (Condition::Behind, HomeRole::Successor),
        (Condition::SlowDisk, HomeRole::Sender),
        (Condition::Starting, HomeRole::Sender),
        (Condition::Stopping, HomeRole::Sender),
    ];
    let frames = states.into_iter().map(report).chain([
        RelayFrame::Request(chunk.clone()),
        RelayFrame::Handover(4, Scope::Site),
        RelayFrame::Response(chunk),
        RelayFrame::Busy(5),
        RelayFrame::Abandoned(6),
    ]);
    fixture::assert_call(
        "relay-frames",
        &[frames.map(Frame::Relay).collect::<Vec<_>>()],
    );
}

#[test]
fn a_request_keeps_its_bytes() {
    let grants = Grants::from_iter([
        Grant::Read("a".to_owned()),
        Grant::ReadAll,
        Grant::Write("b".to_owned()),
        Grant::WriteAll,
        Grant::Monitor,
        Grant::Admin,
    ]);
    let request = RelayRequest {
        scope: Scope::Global,
        client: RelayedClient {
            id: 7,
            address: ([10, 0, 0, 9], 50_000).into(),
            database: 15,
            name: b"web".to_vec(),
            is_resp3: true,
            grants: Some(encode_head(&grants, 0).into()),
        },
        history: RelayedHistory {
            metadata: metadata(),
            decided: metadata().deps.clock.clone(),
        },
        transaction: Some(watched()),
    };
    fixture::assert_call("relay-request", &[request]);
}

#[test]
fn a_response_keeps_its_bytes() {
    let response = RelayResponse {
        answered: 8,
        refusal: Some(("OOM".to_owned(), "full".to_owned())),
        metadata: metadata(),
        written: metadata().deps.clock.clone(),
        watched: watched(),
        database: 9,
        name: b"job".to_vec(),
    };
    fixture::assert_call("relay-response", &[response]);
}

#[test]
fn scripts_and_publications_keep_their_bytes() {
    let chunk = Chunk {
        id: 1,
        offset: 2,
        rest: 3,
        bytes: "return".into(),
    };
    let frames = [
        RelayFrame::Script(chunk.clone()),
        RelayFrame::FlushScripts,
        RelayFrame::Publication(chunk),
    ];
    let uses = [ScriptUse::Evaluated, ScriptUse::Loaded, ScriptUse::Called];
    let head = Publication {
        site: "east".parse().unwrap(),
        run: 4,
        number: 5,
        metadata: metadata(),
        channel: Some("news".into()),
    };
    fixture::assert_call("relay-scripts", &[(frames, uses, head, Grant::Script)]);
}

#[test]
fn detours_delegations_and_sentinel_ports_keep_their_bytes() {
    let id = DetourId {
        opener: address(1),
        target: address(2),
        number: 300,
    };
    let steps = every_variant([
        DetourStep::Open,
        DetourStep::Accept,
        DetourStep::Decline,
        DetourStep::Carry(encode_head(&RelayFrame::Busy(5), 0).into()),
        DetourStep::Close,
    ]);
    let chunk = Chunk {
        id: 1,
        offset: 2,
        rest: 3,
        bytes: "INCR".into(),
    };
    let frames = steps
        .map(|step| RelayFrame::Detour(id.into(), step))
        .chain([
            RelayFrame::Delegation(chunk),
            RelayFrame::SentinelPort(26_379),
        ]);
    fixture::assert_call(
        "detour-frames",
        &[frames.map(Frame::Relay).collect::<Vec<_>>()],
    );
}

#[test]
fn the_questions_about_subscriptions_keep_their_bytes() {
    let queries = every_variant([
        SubscriptionQuery::Channels(vec!["news".into()]),
        SubscriptionQuery::Prefix("n".into()),
        SubscriptionQuery::Patterns,
    ]);
    fixture::assert_call("subscription-queries", &[queries.collect::<Vec<_>>()]);
}

#[test]
fn the_codes_of_refusals_keep_their_text() {
    assert_eq!([DELAYED, CLOSED], ["DELAYED", "CLOSED"]);
}

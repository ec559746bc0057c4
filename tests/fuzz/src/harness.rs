//! Runs one node with the real actors on the current thread, in virtual time.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::{Future, ready};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix_rt::{System, SystemRunner};
use bytes::Bytes;
use causet::config::Settings;
use causet::core::id::Address;
use causet::core::wire::envelope::{EnvelopeIdentity, OpenedPacket};
use causet::core::wire::{self, ForwardRequest, RepairRequest, WriteRequest};
use causet::node::{Environment, Node};
use causet::time::WallClock;
use causet::transport::{Call, CallError, CallTimeout, LinkStream, PeerTransport};
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use tokio::time::Instant;

/// The time that the test's wall clock always shows, in milliseconds since the Unix epoch.
const WALL_MS: u64 = 1_800_000_000_000;

/// Returns the address of node `n`, counting from 0.
///
/// # Panics
/// If `n` is 255.
pub fn address(n: u8) -> Address {
    format!("10.0.0.{}:8090", n + 1)
        .parse()
        .expect("an address")
}

/// A wall clock that never advances.
#[derive(Debug)]
struct FrozenClock;

impl WallClock for FrozenClock {
    fn now_ms(&self) -> u64 {
        WALL_MS
    }
}

/// A transport that answers each call with the next response scripted for that kind of call. If
/// none is left, the peer is unreachable.
#[derive(Debug, Default)]
pub struct ScriptedPeers(RefCell<[VecDeque<Bytes>; Call::ALL.len()]>);

impl ScriptedPeers {
    /// Adds a response to the script for `call`.
    pub fn push_response(&self, call: Call, response: Vec<u8>) {
        self.0.borrow_mut()[call as usize].push_back(response.into());
    }
}

/// Removes a packet's envelope (the header that names sender and receiver) as the receiver would,
/// and returns the payload.
fn payload(to: Address, bytes: &[u8]) -> &[u8] {
    match EnvelopeIdentity::new(None, to).open(bytes) {
        Ok(OpenedPacket::Accepted(payload)) => payload,
        other => panic!("not accepted by its receiver: {other:?}"),
    }
}

/// Asserts that a receiver can decode a message that the node sends.
fn check_sent(call: Call, body: &[u8]) {
    match call {
        Call::Write => drop(wire::decode::<WriteRequest>(body).expect("a request for a write")),
        Call::Join => drop(wire::decode::<RepairRequest>(body).expect("a repair request")),
        Call::Forward => drop(wire::decode::<ForwardRequest>(body).expect("a forwarded request")),
        Call::Feeds => drop(wire::decode::<causet::core::watch::FeedPoll>(body).expect("a poll")),
        Call::Dismiss => wire::decode::<()>(body).expect("a dismissal"),
        Call::Report | Call::Inspect => wire::decode::<()>(body).expect("a request for a report"),
    }
}

impl PeerTransport for ScriptedPeers {
    fn call(
        &self,
        to: Address,
        call: Call,
        body: Bytes,
        _: CallTimeout,
    ) -> LocalBoxFuture<'static, Result<Bytes, CallError>> {
        check_sent(call, payload(to, &body));
        let response = self.0.borrow_mut()[call as usize].pop_front();
        async move {
            tokio::time::sleep(Duration::from_millis(1)).await;
            response.ok_or_else(|| CallError::Unreachable("no scripted response".to_owned()))
        }
        .boxed_local()
    }

    fn connect(&self, _: Address) -> LocalBoxFuture<'static, io::Result<Box<dyn LinkStream>>> {
        ready(Err(io::ErrorKind::ConnectionRefused.into())).boxed_local()
    }

    fn last_response_bytes(&self, _: Address) -> Option<Instant> {
        None
    }

    fn is_causet_node(&self, _: Address) -> LocalBoxFuture<'static, bool> {
        ready(false).boxed_local()
    }

    fn disconnect(&self, _: Address) {}
}

/// Returns the settings of node 0, with limits low enough for short inputs to reach them.
pub fn settings(view: &[Address]) -> Settings {
    let mut settings = Settings::new(address(0), view.to_vec());
    settings.limits.body_max_bytes = 2_048;
    settings.limits.parked_max = 2;
    settings.limits.store_max_bytes = 8_192;
    settings.replication.buffer_max_writes = 4;
    settings.replication.outbox_max_writes = 3;
    settings.replication.batch_max_writes = 2;
    settings.replication.batch_max_bytes = 1_024;
    settings.membership.members_max = 3;
    settings
}

/// Starts a node that keeps its data in memory only. Its wall clock never advances.
pub fn start(settings: &Settings, peers: Rc<ScriptedPeers>) -> Node {
    let environment = Environment {
        tap: None,
        transport: peers,
        wall_clock: Arc::new(FrozenClock),
        seed: 7,
        recovered: None,
    };
    Node::start(settings, environment)
}

/// Runs a scenario to completion. All scenarios on a thread share one actix system, so each
/// scenario must call [`end`] on the nodes that it starts.
pub fn run(scenario: impl Future<Output = ()> + 'static) {
    thread_local! {
        static SYSTEM: SystemRunner = System::with_tokio_rt(|| {
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .start_paused(true)
                .build()
                .expect("a runtime")
        });
    }
    SYSTEM.with(|system| system.block_on(scenario));
}

/// Halts a node, and advances time until its timers and actors are gone.
pub async fn end(node: Node) {
    node.halt();
    drop(node);
    tokio::time::sleep(Duration::from_secs(21)).await;
}

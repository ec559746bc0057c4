//! A [`PeerTransport`] that records outgoing traffic and lets the test respond to calls.

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use causet::core::id::Address;
use causet::core::wire;
use causet::transport::handshake::{HandshakeError, SecretMismatch};
use causet::transport::{Call, CallError, CallTimeout, LinkStream, PeerTransport};
use futures::future::LocalBoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::fake_link::{RemoteEnd, connection};

type DialResult = io::Result<Box<dyn LinkStream>>;

#[derive(Debug, Default)]
pub(crate) struct FakeTransport {
    pub(crate) disconnects: RefCell<Vec<Address>>,
    pub(crate) last_response_bytes: Rc<Cell<Option<Instant>>>,
    pub(crate) is_causet_node: Cell<bool>,
    /// The time that the TLS handshake of a link takes.
    pub(crate) securing_time: Cell<Duration>,
    /// The result of that handshake, if it fails.
    pub(crate) secret_mismatch: RefCell<Option<SecretMismatch>>,
    pending: RefCell<Vec<PendingCall>>,
    /// The dials that the test has not answered, oldest first.
    dials: RefCell<Vec<oneshot::Sender<DialResult>>>,
}

/// A call to a peer that the test has not answered yet. If the test does not answer, the call times
/// out.
#[derive(Debug)]
pub(crate) struct PendingCall {
    pub(crate) to: Address,
    kind: Call,
    body: Bytes,
    response: oneshot::Sender<Result<Bytes, CallError>>,
}

impl FakeTransport {
    /// Returns for each unanswered dial whether its caller still waits.
    pub(crate) fn dials(&self) -> Vec<bool> {
        self.dials
            .borrow()
            .iter()
            .map(|it| !it.is_closed())
            .collect()
    }

    /// Gives the latest dial a connection, and returns its other end.
    pub(crate) fn accept_dial(&self) -> RemoteEnd {
        let (local, remote) = connection();
        self.finish_dial(Ok(local));
        remote
    }

    pub(crate) fn refuse_dial(&self) {
        self.finish_dial(Err(io::ErrorKind::ConnectionRefused.into()));
    }

    fn finish_dial(&self, result: DialResult) {
        let dial = self.dials.borrow_mut().pop().expect("a dial");
        dial.send(result).expect("the caller still waits");
    }

    /// Removes and returns the calls of one kind that have not timed out, oldest first.
    pub(crate) fn take_calls(&self, kind: Call) -> Vec<PendingCall> {
        let mut pending = self.pending.borrow_mut();
        pending.retain(|call| !call.response.is_closed());
        pending.extract_if(.., |call| call.kind == kind).collect()
    }

    /// Removes and returns the pending call of one kind. Panics unless there is exactly one.
    pub(crate) fn take_call(&self, kind: Call) -> PendingCall {
        let mut calls = self.take_calls(kind);
        assert_eq!(calls.len(), 1, "{calls:?}");
        calls.remove(0)
    }
}

impl PendingCall {
    pub(crate) fn decode<M: DeserializeOwned>(&self) -> M {
        wire::decode(&self.body).unwrap()
    }

    pub(crate) fn respond(self, message: &impl Serialize) {
        self.finish(Ok(wire::encode(message).into()));
    }

    pub(crate) fn respond_with_garbage(self) {
        self.finish(Ok(Bytes::from("<html>")));
    }

    pub(crate) fn fail(self) {
        self.finish(Err(CallError::Unreachable("failed by the test".to_owned())));
    }

    fn finish(self, result: Result<Bytes, CallError>) {
        self.response.send(result).expect("the caller still waits");
    }
}

impl PeerTransport for FakeTransport {
    fn call(
        &self,
        to: Address,
        kind: Call,
        body: Bytes,
        timeout: CallTimeout,
    ) -> LocalBoxFuture<'static, Result<Bytes, CallError>> {
        let (response, receiver) = oneshot::channel();
        let call = PendingCall {
            to,
            kind,
            body,
            response,
        };
        self.pending.borrow_mut().push(call);
        let sent_at = Instant::now();
        let received_at = self.last_response_bytes.clone();
        let last_progress = move || received_at.get().map_or(sent_at, |at| at.max(sent_at));
        Box::pin(timeout.watch(last_progress, async {
            match receiver.await {
                Ok(result) => result,
                Err(_) => std::future::pending().await,
            }
        }))
    }

    fn connect(&self, _: Address) -> LocalBoxFuture<'static, DialResult> {
        let (dial, result) = oneshot::channel();
        self.dials.borrow_mut().push(dial);
        Box::pin(async { result.await.map_err(io::Error::other)? })
    }

    fn secure(
        &self,
        stream: Box<dyn LinkStream>,
    ) -> LocalBoxFuture<'static, Result<Box<dyn LinkStream>, HandshakeError>> {
        let time = self.securing_time.get();
        let mismatch = self.secret_mismatch.borrow().clone();
        Box::pin(async move {
            if !time.is_zero() {
                tokio::time::sleep(time).await;
            }
            mismatch.map_or(Ok(stream), |mismatch| Err(mismatch.into()))
        })
    }

    fn last_response_bytes(&self, _: Address) -> Option<Instant> {
        self.last_response_bytes.get()
    }

    fn is_causet_node(&self, _: Address) -> LocalBoxFuture<'static, bool> {
        Box::pin(std::future::ready(self.is_causet_node.get()))
    }

    fn disconnect(&self, peer: Address) {
        self.disconnects.borrow_mut().push(peer);
    }
}

//! A transport that adds an envelope to every outgoing call. The envelope is a header by which the
//! receiver checks that the call has reached the right node and cluster.

use std::rc::Rc;
use std::{fmt, io};

use bytes::Bytes;
use futures::future::LocalBoxFuture;
use futures::{FutureExt, TryFutureExt};

use tokio::time::Instant;

use super::handshake::HandshakeError;
use super::{Call, CallError, CallTimeout, LinkStream, PeerTransport};
use crate::core::id::Address;
use crate::core::wire::envelope::{EnvelopeIdentity, Rejection};

/// The node on whose behalf a [`SealedTransport`] sends.
pub trait Sender: fmt::Debug {
    /// Returns the node's identity, which goes into the envelope (the header) of each call.
    fn identity(&self) -> &EnvelopeIdentity;

    /// Records that a receiver has rejected a call as meant for another node or cluster.
    fn note_returned(&self, rejection: &Rejection);
}

/// Adds an envelope, a header that names the intended node and cluster, to each call, and passes
/// the call to another transport. Clones share that transport.
#[derive(Debug, Clone)]
pub struct SealedTransport {
    inner: Rc<dyn PeerTransport>,
    sender: Rc<dyn Sender>,
}

impl SealedTransport {
    /// Sends over `inner` in the name of `sender`.
    pub fn new(inner: Rc<dyn PeerTransport>, sender: Rc<dyn Sender>) -> Self {
        Self { inner, sender }
    }

    fn seal(&self, to: Address, payload: &[u8]) -> Bytes {
        self.sender.identity().seal(to, payload).into()
    }
}

impl PeerTransport for SealedTransport {
    fn call(
        &self,
        to: Address,
        call: Call,
        body: Bytes,
        timeout: CallTimeout,
    ) -> LocalBoxFuture<'static, Result<Bytes, CallError>> {
        let response = self.inner.call(to, call, self.seal(to, &body), timeout);
        let transport = self.clone();
        let note = move |error: &CallError| {
            if let CallError::Rejected(rejection) = error {
                transport.sender.note_returned(rejection);
                // A pooled connection would keep leading to the wrong node after DNS is corrected.
                transport.disconnect(to);
            }
        };
        response.inspect_err(note).boxed_local()
    }

    fn connect(&self, to: Address) -> LocalBoxFuture<'static, io::Result<Box<dyn LinkStream>>> {
        self.inner.connect(to)
    }

    fn secure(
        &self,
        stream: Box<dyn LinkStream>,
    ) -> LocalBoxFuture<'static, Result<Box<dyn LinkStream>, HandshakeError>> {
        self.inner.secure(stream)
    }

    fn last_response_bytes(&self, from: Address) -> Option<Instant> {
        self.inner.last_response_bytes(from)
    }

    fn is_causet_node(&self, address: Address) -> LocalBoxFuture<'static, bool> {
        self.inner.is_causet_node(address)
    }

    fn disconnect(&self, to: Address) {
        self.inner.disconnect(to);
    }
}

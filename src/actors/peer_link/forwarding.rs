//! Tracks the client requests that are forwarded on a link: the reply channels of this node's
//! requests, and the futures that execute the peer's requests.
//!
//! Both are dropped when the connection ends. A dropped channel tells the requester that the
//! outcome is unknown, and a dropped future cancels the peer's request.

use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::task::{self, Poll};

use actix::{Context, Handler};
use futures::future::LocalBoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};

use super::PeerLink;
use crate::core::id::Address;
use crate::core::link::session::LinkSession;
use crate::core::membership::liveness::Contact;
use crate::core::wire::ForwardResponse;
use crate::core::wire::link::{ForwardFrame, LinkRequest, RequestId};
use crate::messages::mailbox::{Mail, Reply};
use crate::messages::peers::{ForwardOnLink, LinkRole};

type Execution = LocalBoxFuture<'static, ForwardResponse>;

/// Executes the requests that peers send on their links. Each execution must end in bounded time,
/// because the sender has no timeout.
#[derive(Clone)]
pub struct RequestExecutor(Rc<dyn Fn(Address, LinkRequest) -> Execution>);

impl RequestExecutor {
    /// Wraps a function that takes the sender's address and its request.
    pub fn new<F>(execute: impl Fn(Address, LinkRequest) -> F + 'static) -> Self
    where
        F: Future<Output = ForwardResponse> + 'static,
    {
        Self(Rc::new(move |from, it| execute(from, it).boxed_local()))
    }
}

impl fmt::Debug for RequestExecutor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RequestExecutor").finish_non_exhaustive()
    }
}

/// The forwarded client requests that are in progress on one connection, in both directions.
#[derive(Debug, Default)]
pub(super) struct PendingForwards {
    replies: BTreeMap<RequestId, Reply<Option<ForwardResponse>>>,
    executions: FuturesUnordered<LocalBoxFuture<'static, (RequestId, ForwardResponse)>>,
}

impl PendingForwards {
    /// Handles a frame from `peer`: starts to execute a request, or passes a response to the caller
    /// that waits for it.
    pub(super) fn receive(&mut self, frame: ForwardFrame, peer: Address, by: &RequestExecutor) {
        match frame {
            ForwardFrame::Request(id, request) => {
                let execution = by.0(peer, *request).map(move |response| (id, response));
                self.executions.push(execution.boxed_local());
            }
            ForwardFrame::Response(id, response) => {
                if let Some(reply) = self.replies.remove(&id) {
                    let _ = reply.send(response.map(|it| *it));
                }
            }
        }
    }

    /// Advances the peer's requests, and gives their responses to `session`.
    pub(super) fn poll(&mut self, session: &mut LinkSession, context: &mut task::Context<'_>) {
        while !self.executions.is_empty()
            && let Poll::Ready(Some((id, response))) = self.executions.poll_next_unpin(context)
        {
            session.send_response(id, response);
        }
    }
}

impl Handler<Mail<ForwardOnLink>> for PeerLink {
    type Result = ();

    fn handle(&mut self, mail: Mail<ForwardOnLink>, _: &mut Context<Self>) {
        let ForwardOnLink { request, reply, .. } = mail.open();
        let may_send = self.role == LinkRole::Member && self.is_steady() && !reply.is_closed();
        if let Some(connection) = self.connection.as_mut().filter(|_| may_send)
            && let Some(id) = connection.session.send_request(request)
        {
            connection.forwards.replies.insert(id, reply);
            self.parts.metrics.link_forwards.inc();
        } else {
            // A peer that has announced its shutdown is reported as not serving, so the caller does
            // not fall back to HTTP. An HTTP call could reach the peer just as the peer closes its
            // TCP port, which would leave the request's outcome unknown.
            let has_left = self.link.status(self.now()).contact == Contact::Left;
            let _ = reply.send(has_left.then_some(ForwardResponse::NotServing));
        }
    }
}

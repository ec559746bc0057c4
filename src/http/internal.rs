//! Between replicas: one message in, one out, undecoded by this layer.

use actix_web::{HttpRequest, HttpResponse};
use bytes::Bytes;

use super::answer::Problem;
use super::gateway::Gateway;
use crate::core::wire::WireError;
use crate::core::wire::envelope::Rejection;
use crate::messages::mailbox::MailboxError;
use crate::transport::Call;

/// Why a peer's message has no answer; nothing was changed by it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerProblem {
    /// It is no message of this protocol.
    #[error(transparent)]
    NotUnderstood(#[from] WireError),
    /// It is meant for another node or cluster.
    #[error("{0}")]
    Rejected(Box<Rejection>),
    /// Nobody has taken it.
    #[error(transparent)]
    Refused(#[from] MailboxError),
}

/// The call of this name.
pub(super) fn call_named(name: &str) -> Option<Call> {
    Call::ALL.into_iter().find(|call| call.name() == name)
}

pub(super) async fn answer(
    call: Call,
    request: &HttpRequest,
    body: Bytes,
    gateway: &Gateway,
) -> Result<HttpResponse, Problem> {
    match gateway.peer_call(call, &body).await {
        Ok(answer) => Ok(HttpResponse::Ok().body(answer)),
        Err(PeerProblem::NotUnderstood(error)) => {
            let peer = request.peer_addr().map(|address| address.ip());
            gateway.complaints().about_message(call, peer, &error);
            let detail = error.to_string();
            Err(Problem::BadPeerMessage { detail })
        }
        Err(PeerProblem::Rejected(rejection)) => {
            Ok(HttpResponse::MisdirectedRequest().body(rejection.encode()))
        }
        Err(PeerProblem::Refused(refused)) => Err(refused.into()),
    }
}

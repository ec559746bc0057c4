//! A client's request to the `Causality` actor, and the channel of its response.

use crate::core::gate::{ClientOutcome, ClientResponse, GateRequest, ReplyChannel, ReplyTo};
use crate::messages::mailbox::Reply;

/// Service → `Causality`: a client's request. Either `Causality` or `Store` sends the one response.
/// `Causality` skips the request if the client has already disconnected.
pub type ClientRequest = GateRequest<ClientChannel>;

/// The reply channel of a [`ClientRequest`]. Actors pass it along with the request until one of
/// them responds.
pub type ClientReply = ReplyTo<ClientChannel>;

/// The sending ends of the channels on which the service waits for the response to a client's
/// request.
#[derive(Debug)]
pub struct ClientChannel {
    response: Reply<ClientResponse>,
    /// If set, a write is answered before it is on disk, and this channel is signalled once the
    /// write is on disk.
    persisted: Option<Reply<()>>,
}

impl ReplyChannel for ClientChannel {
    fn is_closed(&self) -> bool {
        self.response.is_closed()
    }
}

impl ClientReply {
    /// Wraps the sending end of a reply channel.
    pub fn new(response: Reply<ClientResponse>) -> Self {
        Self::over(ClientChannel {
            response,
            persisted: None,
        })
    }

    /// Like `new`, but a write is answered as soon as it is applied in memory. The caller's next
    /// write can then go to disk in the same checkpoint. `persisted` is signalled once the write is
    /// on disk.
    pub fn before_persisting(response: Reply<ClientResponse>, persisted: Reply<()>) -> Self {
        Self::over(ClientChannel {
            response,
            persisted: Some(persisted),
        })
    }

    /// Takes the `persisted` channel, if the reply was created by `before_persisting`.
    pub fn take_persisted(&mut self) -> Option<Reply<()>> {
        self.channel.persisted.take()
    }

    /// Sends the response. If the client has disconnected, this drops the response but does not
    /// undo the client's write.
    pub fn send(self, outcome: ClientOutcome) {
        let _ = self.channel.response.send(ClientResponse {
            outcome,
            earlier: self.earlier,
            admitted: self.admitted,
            shard: self.shard,
        });
    }
}

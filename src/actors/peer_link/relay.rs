//! Passes the frames of relayed Redis commands between a link's connection and this node's Redis
//! server.

use std::task::{Context, Poll};

use tokio::sync::mpsc;

use crate::core::id::Address;
use crate::core::link::session::LinkSession;
use crate::core::wire::relay::RelayFrame;
use crate::messages::peers::RelayOpened;

/// The maximum number of frames that wait to be sent. While the queue is full, the Redis port's
/// commands wait.
const QUEUED_FRAMES_MAX: usize = 64;

/// The two channels between a link's connection and this node's Redis server, one for each
/// direction. The other ends are in a [`RelayOpened`].
#[derive(Debug)]
pub(super) struct RelayChannels {
    outgoing: mpsc::Receiver<RelayFrame>,
    urgent: mpsc::UnboundedReceiver<RelayFrame>,
    incoming: mpsc::UnboundedSender<RelayFrame>,
}

impl RelayChannels {
    /// Creates the channels for a new connection, and sends their other ends to the Redis `port`.
    /// Returns `None` if `port` is closed, which is the case if the node has no Redis port.
    pub(super) fn open(peer: Address, port: &mpsc::UnboundedSender<RelayOpened>) -> Option<Self> {
        let (sender, outgoing) = mpsc::channel(QUEUED_FRAMES_MAX);
        let (incoming, receiver) = mpsc::unbounded_channel();
        let (urgent_sender, urgent) = mpsc::unbounded_channel();
        let opened = RelayOpened {
            peer,
            urgent: Some(urgent_sender),
            outgoing: sender,
            incoming: receiver,
        };
        port.send(opened).ok()?;
        Some(Self {
            outgoing,
            urgent,
            incoming,
        })
    }

    pub(super) fn deliver(&self, frame: RelayFrame) {
        // The send can fail, because the Redis port stops before the links do.
        let _ = self.incoming.send(frame);
    }

    /// Moves queued frames from the Redis port to `session`, for as long as the session has room.
    pub(super) fn poll(&mut self, session: &mut LinkSession, context: &mut Context<'_>) {
        while let Poll::Ready(Some(frame)) = self.urgent.poll_recv(context) {
            session.send_relay(frame);
        }
        while session.takes_relay()
            && let Poll::Ready(Some(frame)) = self.outgoing.poll_recv(context)
        {
            session.send_relay(frame);
        }
    }
}

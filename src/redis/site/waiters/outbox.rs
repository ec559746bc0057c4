//! Sends the messages about blocked commands in order. Each peer has its own queue, so that a
//! frozen peer holds up no other.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::task::spawn_local;

use super::WaiterNews;
use crate::core::id::Address;
use crate::core::wire::relay::{RelayFrame, WaiterMessage};
use crate::redis::exec::Executor;
use crate::service::site::RelayChannel;

/// A connection to a peer, with its queue of outgoing messages. The queue has no bound, but grows
/// only until the link to a frozen peer times out.
type Queue = (Arc<RelayChannel>, UnboundedSender<WaiterMessage>);

/// The outgoing messages about blocked commands, with one queue for each peer.
pub(super) struct Outbox {
    executor: Rc<Executor>,
    pub(super) own_address: Address,
    own: UnboundedSender<WaiterNews>,
    peers: RefCell<BTreeMap<Address, Queue>>,
}

impl Outbox {
    pub(super) fn new(executor: Rc<Executor>, own: UnboundedSender<WaiterNews>) -> Self {
        Self {
            own_address: executor.store.handle().topology().own_address,
            executor,
            own,
            peers: RefCell::default(),
        }
    }

    /// Returns the present connection to `peer`.
    pub(super) fn channel_to(&self, peer: Address) -> Option<Arc<RelayChannel>> {
        let site = &self.executor.port.site.handle;
        site.read(|view, _| view.channels.get(&peer).cloned())
    }

    /// Queues a message for `node`, or drops it if there is no connection. Dropping is safe,
    /// because all blocked commands register again on a new connection.
    pub(super) fn send(&self, node: Address, message: WaiterMessage) {
        if node == self.own_address {
            let _ = self.own.send(WaiterNews::Message(node, message));
        } else if let Some(channel) = self.channel_to(node) {
            let mut peers = self.peers.borrow_mut();
            if peers
                .get(&node)
                .is_none_or(|it| !Arc::ptr_eq(&it.0, &channel))
            {
                peers.retain(|_, it| !it.0.has_ended());
                peers.insert(node, start_queue(channel));
            }
            let _ = peers[&node].1.send(message);
        }
    }
}

fn start_queue(channel: Arc<RelayChannel>) -> Queue {
    let (sender, mut messages) = unbounded_channel::<WaiterMessage>();
    let queue = (channel.clone(), sender);
    spawn_local(async move {
        while let Some(message) = messages.recv().await
            && channel.send([RelayFrame::Waiter(message.into())]).await
        {}
    });
    queue
}

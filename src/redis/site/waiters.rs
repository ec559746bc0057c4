//! Wakes blocked commands, such as BLPOP (protocol §30). This module runs on the actors' thread.
//!
//! A command waits at the node to which its client is connected. For each of the command's keys,
//! that node's [`Blocked`] *lists* (registers) the command in the [`WaiterTable`] of one owner of
//! the key. The owner learns of every write from its own store. The home keeps no state for the
//! command, so the wait survives a change of the home.

mod blocked;
pub(crate) mod hold;
mod room;

use std::rc::Rc;

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio::time::{MissedTickBehavior, interval};

use self::blocked::Blocked;
use self::room::WaiterTable;
use super::TICK;
use crate::core::id::Address;
use crate::core::wire::relay::{RelayFrame, WaiterMessage};
use crate::redis::exec::Executor;
use crate::redis::state::tickets::TicketEvent;
use crate::service::site::SiteHandle;

/// An event for the task that serves blocked commands, from a peer or from this node itself.
#[derive(Debug)]
pub(super) enum WaiterNews {
    Message(Address, WaiterMessage),
    /// There is a new connection to this peer, over which the peer will register its blocked
    /// commands again.
    Linked(Address),
}

/// Sends the messages about blocked commands, in order for each node.
struct Outbox {
    site: SiteHandle,
    own_address: Address,
    own: UnboundedSender<WaiterNews>,
}

impl Outbox {
    /// Drops the message if there is no connection. That is safe, because all blocked commands
    /// register again on a new connection.
    fn send(&self, node: Address, message: WaiterMessage) {
        if node == self.own_address {
            let _ = self.own.send(WaiterNews::Message(node, message));
        } else if let Some(channel) = self.site.channel_to(node) {
            channel.post(RelayFrame::Waiter(message.into()), None);
        }
    }
}

/// Serves this node's blocked commands, and the commands of any node that wait for keys which this
/// node owns. `own` is the sending end of `news`, for this node's messages to itself.
pub(super) async fn serve(
    executor: Rc<Executor>,
    own: UnboundedSender<WaiterNews>,
    mut news: UnboundedReceiver<WaiterNews>,
) {
    let Some(mut tickets) = executor.port.site.tickets.take_events() else {
        return;
    };
    let outbox = Outbox {
        site: executor.port.site.handle.clone(),
        own_address: executor.store.handle().topology().own_address,
        own,
    };
    let mut room = WaiterTable::new(&executor, &outbox);
    let mut blocked = Blocked::new(&executor, &outbox);
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            _ = ticks.tick(), if !blocked.is_empty() || !room.is_empty() => {
                blocked.review();
                room.tick();
            }
            Some(news) = news.recv() => match news {
                WaiterNews::Linked(peer) => room.remove_node(peer),
                WaiterNews::Message(node, message) => match message {
                    WaiterMessage::Wake(ticket) => blocked.wake(ticket),
                    WaiterMessage::Hold(ms) => executor.port.site.tickets.hold_pops(ms),
                    WaiterMessage::List { ticket, part, keys, waited_us } => {
                        room.list(((node, ticket), part), keys, waited_us);
                    }
                    WaiterMessage::Unlist(ticket, part) => room.unlist(((node, ticket), part)),
                },
            },
            () = room.step() => {}
            Some(event) = tickets.recv() => match event {
                TicketEvent::Blocked(ticket, wait) => blocked.add(ticket, wait),
                TicketEvent::Ended(ticket) => blocked.remove(ticket),
            },
        }
    }
}

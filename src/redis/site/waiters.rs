//! Wakes blocked commands, such as BLPOP (protocol §30). This module runs on the actors' thread.
//!
//! A command waits at the node to which its client is connected. That node's [`Blocked`] *lists*
//! (registers) the command at one [`KeyOwner`] of each of its keys. The owner learns of every write
//! from its own store. The home keeps no state for the command, so the wait survives a change of
//! the home.

mod blocked;
pub(crate) mod hold;
mod owner;

use std::rc::Rc;
use std::time::Duration;

use tokio::time::{Interval, MissedTickBehavior, interval};

use self::blocked::Blocked;
use self::owner::KeyOwner;
use super::TICK;
use crate::core::id::Address;
use crate::core::wire::relay::{RelayFrame, WaiterMessage};
use crate::redis::exec::Executor;
use crate::redis::state::tickets::WaiterEvent;

/// The interval at which a key is reviewed while it has both elements and sleeping waiters.
const BACKLOG_TICK: Duration = Duration::from_millis(20);

/// Sends the messages about blocked commands, in order for each node.
#[derive(Clone, Copy)]
struct Outbox<'a> {
    executor: &'a Executor,
}

impl Outbox<'_> {
    /// Drops the message if there is no connection. That is safe, because all blocked commands
    /// are listed again on a new connection.
    fn send(self, node: Address, message: WaiterMessage) {
        let site = &self.executor.port.site;
        if node == self.executor.store.handle().topology().own_address {
            site.tickets.tell(WaiterEvent::Message(node, message));
        } else if let Some(channel) = site.handle.channel_to(node) {
            channel.post(RelayFrame::Waiter(message.into()), None);
        }
    }
}

/// Serves this node's blocked commands, and the commands of any node that wait for keys which this
/// node owns.
pub(super) async fn serve(executor: Rc<Executor>) {
    let tickets = &executor.port.site.tickets;
    let Some(mut events) = tickets.take_events() else {
        return;
    };
    let executor = &*executor;
    let mut owner = KeyOwner::new(Outbox { executor });
    let mut blocked = Blocked::new(Outbox { executor });
    let mut ticks = ticks_of(TICK);
    let mut backlog_ticks = ticks_of(BACKLOG_TICK);
    loop {
        tokio::select! {
            biased;
            _ = ticks.tick() => {
                blocked.tick();
                owner.tick();
            }
            _ = backlog_ticks.tick(), if owner.clients.has_backlog() => owner.clients.tick(),
            () = owner.step() => {}
            Some(event) = events.recv() => match event {
                WaiterEvent::Blocked(ticket, wait) => blocked.add(ticket, wait),
                WaiterEvent::Ended(ticket) => drop(blocked.remove(ticket)),
                WaiterEvent::Linked(peer) => owner.clients.retain_nodes(|it| it != peer),
                WaiterEvent::Message(node, message) => match message {
                    WaiterMessage::List { ticket, keys, waited_us } => {
                        owner.list(node, ticket, keys, waited_us);
                    }
                    WaiterMessage::Unlist(ticket) => owner.clients.unlist((node, ticket)),
                    WaiterMessage::Wake(ticket) => blocked.wake(ticket),
                    WaiterMessage::NoRoom(ticket) => blocked.poll(ticket),
                    WaiterMessage::Hold(ms) => tickets.hold_pops(ms),
                    WaiterMessage::JobDatabases(it) => executor.port.site.job_databases.merge(it),
                },
            },
        }
    }
}

fn ticks_of(period: Duration) -> Interval {
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

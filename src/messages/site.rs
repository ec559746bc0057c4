//! The messages of the `Site` actor, its events for the Redis port, and the view that it publishes.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use super::mailbox::Reply;
use super::relay_channel::{RelayChannel, RelayMessage};
use crate::budget::ResponseBudget;
use crate::core::Millis;
use crate::core::clock::Clock;
use crate::core::id::{Address, Scope, Zone};
use crate::core::redis::home::{Homes, NextHop, TakeoverRefusal};
use crate::core::wire::relay::{RelayId, RelayedHistory, WaiterMessage};

/// Service → `Site`: keeps plain commands from a home for a while, because it has refused one that
/// this node could run.
#[derive(Debug)]
pub struct AvoidHome {
    /// The scope of the refused command.
    pub scope: Scope,
    /// The node that has refused it.
    pub home: Address,
    /// Signalled once the view shows the change.
    pub reply: Reply<()>,
}

/// Service → `Site`: gives up the node's homes, before a planned stop.
#[derive(Debug)]
pub struct LeaveSite {
    /// Signalled once the successors serve, or the time for a handover has passed.
    pub reply: Reply<()>,
}

/// Service → `Site`: lets the node's site stand in for the queues of a site that is out of reach.
#[derive(Debug)]
pub struct TakeOver {
    /// The lost site.
    pub site: Zone,
    /// Receives the result, once the view shows it.
    pub reply: Reply<Result<(), TakeoverRefusal>>,
}

/// The right to run commands as a home. A handover waits until all its clones are dropped.
#[derive(Debug, Clone)]
pub struct HomePermit {
    _in_use: Arc<oneshot::Sender<Infallible>>,
}

impl HomePermit {
    /// Returns a permit, and a channel that closes when its last clone is dropped.
    pub(crate) fn new() -> (Self, oneshot::Receiver<Infallible>) {
        let (sender, returned) = oneshot::channel();
        (
            Self {
                _in_use: Arc::new(sender),
            },
            returned,
        )
    }
}

/// The state of the `Site` actor after its latest step. A reader must not keep it across a wait,
/// because it holds the permits.
#[derive(Debug)]
pub struct SiteView {
    /// The choice of the homes.
    pub homes: Homes,
    /// True if a detour of two other nodes leads through this one.
    pub(crate) carries_detours: bool,
    /// The present connection to each peer.
    pub channels: BTreeMap<Address, Arc<RelayChannel>>,
    /// One for each scope in which this node takes itself for the home.
    pub(crate) permits: [Option<HomePermit>; Scope::ALL.len()],
}

impl SiteView {
    /// Returns the view of an actor that has not started.
    pub fn initial(homes: Homes) -> Self {
        Self {
            homes,
            carries_detours: false,
            channels: BTreeMap::new(),
            permits: Default::default(),
        }
    }

    /// Admits a command if this node is its home. A view from before a pause admits none.
    ///
    /// # Errors
    /// The way that the command must take instead.
    pub fn admit(
        &self,
        scope: Scope,
        is_decision: bool,
        now: Millis,
    ) -> Result<HomePermit, NextHop> {
        self.permit_after(self.homes.next_hop(scope, is_decision, now), scope, now)
    }

    /// Like [`SiteView::admit`], for keys that are assigned to `site`.
    ///
    /// # Errors
    /// The way that the command must take instead.
    pub fn admit_assigned(
        &self,
        site: &Zone,
        is_decision: bool,
        now: Millis,
    ) -> Result<HomePermit, NextHop> {
        let hop = self.homes.hop_for_assigned(site, is_decision, now);
        self.permit_after(hop, Scope::Assigned, now)
    }

    fn permit_after(&self, hop: NextHop, scope: Scope, now: Millis) -> Result<HomePermit, NextHop> {
        match hop {
            _ if self.homes.is_outdated(now) => Err(NextHop::Unknown),
            NextHop::Here => self.permits[scope as usize].clone().ok_or(NextHop::Unknown),
            hop => Err(hop),
        }
    }
}

/// The Redis port, as the `Site` actor knows it.
#[derive(Debug, Clone)]
pub struct SitePort {
    /// The port empties this channel on the actors' thread, so it holds only a few reads.
    pub events: mpsc::UnboundedSender<SiteEvent>,
    /// The budget for the messages that are arriving.
    pub budget: ResponseBudget,
    /// The size of the largest request or response.
    pub relay_max_bytes: usize,
    /// A response up to this size is taken even beyond the budget, because a dropped one leaves its
    /// writes in doubt.
    pub assured_response_bytes: usize,
    /// The size of the largest script.
    pub script_max_bytes: usize,
    /// The size of the largest published message.
    pub publication_max_bytes: usize,
}

impl SitePort {
    pub(crate) fn tell(&self, event: SiteEvent) {
        // The port's task ends only with its thread.
        let _ = self.events.send(event);
    }
}

/// `Site` → the Redis port. The events of one connection come in the order of its frames.
#[derive(Debug)]
pub enum SiteEvent {
    /// A new connection has shown that its peer has a site, with this name.
    PeerLinked(Arc<RelayChannel>, Zone),
    /// A peer has ended its connection in a planned stop.
    PeerStopped(Address),
    /// The port must run commands, and respond.
    CommandsRelayed(RelayedCommands),
    /// A peer has sent a script.
    ScriptShared(RelayMessage),
    /// A peer's client has sent SCRIPT FLUSH.
    ScriptsFlushed,
    /// A peer has published a message. It is empty if it was too large.
    MessagePublished(Arc<RelayChannel>, RelayId, Bytes),
    /// A peer has sent a step of a blocked command.
    WaiterSignalled(Address, WaiterMessage),
    /// A peer has sent the writes that their site has made in place of another.
    StandInsShared(Clock),
    /// A peer's request for a handover is due. The port must respond with its history.
    HomeReleased(Arc<RelayChannel>, RelayId, Scope),
    /// A peer has handed over. That counts once the port has adopted its history, and replies.
    HistoryReceived(Scope, RelayedHistory, Reply<()>),
}

/// A peer's request to run commands.
#[derive(Debug)]
pub struct RelayedCommands {
    /// The connection for the response.
    pub channel: Arc<RelayChannel>,
    /// The peer's number for the request.
    pub id: RelayId,
    /// The head and the commands.
    pub message: RelayMessage,
    /// A pause after this time ends the commands.
    pub received_at: Millis,
    /// True if the peer is the commands' home, and this node an owner of their keys.
    pub is_delegated: bool,
}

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

/// Service → `Site`: stops sending plain commands (those that cannot grant a lock) to a home for a
/// while, because the home has refused a command that this node could run.
#[derive(Debug)]
pub struct AvoidHome {
    /// The scope of the refused command.
    pub scope: Scope,
    /// The home that has refused the command.
    pub home: Address,
    /// Signalled once the view shows the change.
    pub reply: Reply<()>,
}

/// Service → `Site`: makes this node stop being a home (the node that runs a site's Redis
/// commands), before a planned stop.
#[derive(Debug)]
pub struct LeaveSite {
    /// Signalled once the new homes serve, or the time for a handover has passed.
    pub reply: Reply<()>,
}

/// Service → `Site`: lets this node's site take over the queues of another site, which is
/// unreachable.
#[derive(Debug)]
pub struct TakeOver {
    /// The unreachable site.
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

/// A snapshot of the `Site` actor's state, published after each of its steps. A reader must not
/// keep it across a wait, because the permits in it would delay a handover.
#[derive(Debug)]
pub struct SiteView {
    /// The state machine that chooses the home of each scope.
    pub homes: Homes,
    /// True if this node passes on the frames of two other nodes whose own link is broken.
    pub(crate) carries_detours: bool,
    /// The present connection to each peer.
    pub channels: BTreeMap<Address, Arc<RelayChannel>>,
    /// A permit for each scope in which this node considers itself the home.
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

    /// Returns a permit to run a command, if this node is the command's home. A view from before a
    /// pause of the process admits no command.
    ///
    /// # Errors
    /// The next hop of the command, if this node may not run it.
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
    /// The next hop of the command, if this node may not run it.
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

/// The `Site` actor's channel to the Redis port, and the port's limits on incoming messages.
#[derive(Debug, Clone)]
pub struct SitePort {
    /// The events for the port. The channel is unbounded, but the port empties it on the actors'
    /// thread, so it holds only the events of a few socket reads.
    pub events: mpsc::UnboundedSender<SiteEvent>,
    /// The budget for the messages that are arriving.
    pub budget: ResponseBudget,
    /// The size of the largest request or response.
    pub relay_max_bytes: usize,
    /// A response up to this size is accepted even beyond the budget, because dropping it would
    /// leave the outcome of its writes unknown.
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
    /// A peer has relayed commands. The port must run them, and respond.
    CommandsRelayed(RelayedCommands),
    /// A peer has sent a script.
    ScriptShared(RelayMessage),
    /// A peer's client has sent SCRIPT FLUSH.
    ScriptsFlushed,
    /// A peer has published a message. It is empty if it was too large.
    MessagePublished(Arc<RelayChannel>, RelayId, Bytes),
    /// A peer has sent a message about a blocked command, such as BLPOP.
    WaiterSignalled(Address, WaiterMessage),
    /// A peer of this site has reported the writes that the site has made while standing in for
    /// another site.
    StandInsShared(Clock),
    /// This node is ready to hand a scope over to the peer that asked for it. The port must respond
    /// with its causal history.
    HomeReleased(Arc<RelayChannel>, RelayId, Scope),
    /// A peer has handed a scope over, and sent its causal history. The handover is complete once
    /// the port has adopted that history and replied.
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
    /// When the request arrived. The commands are dropped if the process is paused after this time.
    pub received_at: Millis,
    /// True if the peer is the commands' home, and this node an owner of their keys.
    pub is_delegated: bool,
}

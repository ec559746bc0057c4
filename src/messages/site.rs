//! The messages of the `Site` actor, its events for the Redis port, and the snapshot of its state
//! that it publishes.

use std::collections::BTreeMap;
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

/// Service → `Site`: makes this node avoid a home (the node that runs a site's Redis commands) for
/// a while. Only the commands that can grant a lock still go to that home. The message is sent
/// after the home has refused a command that this node could run itself.
#[derive(Debug)]
pub struct AvoidHome {
    /// The scope of the refused command: site, global or assigned keys.
    pub scope: Scope,
    /// The home that has refused the command.
    pub home: Address,
    /// Signalled once the published `SiteView` includes the change.
    pub reply: Reply<()>,
}

/// Service → `Site`: makes this node stop being a home (the node that runs a site's Redis
/// commands), before a planned stop.
#[derive(Debug)]
pub struct LeaveSite {
    /// Signalled once other nodes have taken over as homes, or the handover has timed out.
    pub reply: Reply<()>,
}

/// Service → `Site`: lets this node's site take over the Redis job queues of another site, which is
/// unreachable.
#[derive(Debug)]
pub struct TakeOver {
    /// The unreachable site.
    pub site: Zone,
    /// Receives the result, once the published `SiteView` includes the change.
    pub reply: Reply<Result<(), TakeoverRefusal>>,
}

/// A permit that a Redis command holds while this node, as the home of its site, runs the command.
/// A handover of that role to another node waits until all clones of the permit are dropped.
#[derive(Debug, Clone)]
pub struct HomePermit {
    _in_use: Arc<oneshot::Sender<!>>,
}

impl HomePermit {
    /// Returns a permit, and a channel that closes when its last clone is dropped.
    pub(crate) fn new() -> (Self, oneshot::Receiver<!>) {
        let (sender, returned) = oneshot::channel();
        (
            Self {
                _in_use: Arc::new(sender),
            },
            returned,
        )
    }
}

/// A snapshot of the `Site` actor's state, published after each event. A reader must not keep the
/// snapshot across a wait. The snapshot holds permits, and a handover to another node waits until
/// those permits are dropped.
#[derive(Debug)]
pub struct SiteView {
    /// The state machine that chooses the homes: the nodes that run this node's Redis commands.
    pub homes: Homes,
    /// True if this node passes on the frames of two other nodes whose own link is broken.
    pub(crate) carries_detours: bool,
    /// The present connection to each peer.
    pub channels: BTreeMap<Address, Arc<RelayChannel>>,
    /// For each scope (a class of keys), the permit to run that scope's Redis commands. `None`
    /// unless this node considers itself the scope's home.
    pub(crate) permits: [Option<HomePermit>; Scope::ALL.len()],
}

impl SiteView {
    /// Returns the state to publish before the `Site` actor has started.
    pub fn initial(homes: Homes) -> Self {
        Self {
            homes,
            carries_detours: false,
            channels: BTreeMap::new(),
            permits: Default::default(),
        }
    }

    /// Returns a permit to run a Redis command, if this node is the command's home (the node chosen
    /// to run it). No permit is given if the process has been paused since this snapshot was taken.
    ///
    /// # Errors
    /// Where to send the command instead, if this node may not run it.
    pub fn admit(
        &self,
        scope: Scope,
        is_decision: bool,
        now: Millis,
    ) -> Result<HomePermit, NextHop> {
        self.permit_after(self.homes.next_hop(scope, is_decision, now), scope, now)
    }

    /// Like [`SiteView::admit`], for a command whose keys are assigned to `site`.
    ///
    /// # Errors
    /// Where to send the command instead, if this node may not run it.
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

/// The `Site` actor's channel to the Redis port, and the Redis port's limits on incoming messages.
#[derive(Debug, Clone)]
pub struct SitePort {
    /// The events for the Redis port. The channel is unbounded, but the Redis port empties it on
    /// the actors' thread, so the channel holds only the events of a few socket reads.
    pub events: mpsc::UnboundedSender<SiteEvent>,
    /// The memory budget for incoming messages while they are reassembled from chunks.
    pub budget: ResponseBudget,
    /// The size limit for a relayed request or response, in bytes.
    pub relay_max_bytes: usize,
    /// A response up to this size is accepted even beyond the budget, because dropping the response
    /// would leave the outcome of the request's writes unknown.
    pub assured_response_bytes: usize,
    /// The size limit for a script from a peer, in bytes.
    pub script_max_bytes: usize,
    /// The size limit for a Pub/Sub message from a peer, in bytes.
    pub publication_max_bytes: usize,
}

impl SitePort {
    pub(crate) fn tell(&self, event: SiteEvent) {
        // The error can be ignored: the receiving task ends only when its thread does.
        let _ = self.events.send(event);
    }
}

/// An event that the `Site` actor sends to the Redis port. The events of one connection arrive in
/// the order of its frames.
#[derive(Debug)]
pub enum SiteEvent {
    /// The first report on a new connection has arrived. The report names the peer's site.
    PeerLinked(Arc<RelayChannel>, Zone),
    /// A peer has closed its connection during a graceful shutdown.
    PeerStopped(Address),
    /// A peer has relayed commands. The Redis port must run them, and respond.
    CommandsRelayed(RelayedCommands),
    /// A peer has sent a script.
    ScriptShared(RelayMessage),
    /// A peer's client has sent SCRIPT FLUSH.
    ScriptsFlushed,
    /// A peer has sent a Pub/Sub message. The bytes are empty if the message was too large.
    MessagePublished(Arc<RelayChannel>, RelayId, Bytes),
    /// A peer has sent a message about a blocked command, such as BLPOP.
    WaiterSignalled(Address, WaiterMessage),
    /// A peer in this node's site has reported the writes that the site made while it ran another
    /// site's commands in that site's place.
    StandInsShared(Clock),
    /// A peer has asked to take over the Redis commands of a scope (a class of keys), and this node
    /// is ready to give those commands up. The Redis port must respond with this node's causal
    /// history.
    HomeReleased(Arc<RelayChannel>, RelayId, Scope),
    /// A peer has handed over the Redis commands of a scope (a class of keys), and has sent its
    /// causal history. The handover is complete once this node's Redis port has adopted that
    /// history and replied.
    HistoryReceived(Scope, RelayedHistory, Reply<()>),
}

/// A peer's request to run commands.
#[derive(Debug)]
pub struct RelayedCommands {
    /// The connection for the response.
    pub channel: Arc<RelayChannel>,
    /// The peer's number for the request.
    pub id: RelayId,
    /// The encoded request: a header, followed by the commands.
    pub message: RelayMessage,
    /// When the request arrived. The commands are dropped if the process is paused after this time.
    pub received_at: Millis,
    /// True if the peer, as the home that is responsible for the commands, has delegated the
    /// commands to this node because this node owns the commands' keys.
    pub is_delegated: bool,
}

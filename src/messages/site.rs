//! The messages of the `Site` actor, its events for the Redis port, and the snapshot of its state
//! that it publishes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::mpsc;

use super::mailbox::Reply;
use super::relay_channel::{RelayChannel, RelayMessage};
use super::shared_value::SharedValue;
use super::term::{HomePermit, HomeTerm};
use crate::budget::ResponseBudget;
use crate::core::Millis;
use crate::core::clock::Clock;
use crate::core::id::{Address, Zone};
use crate::core::metadata::waiver::WriterCaps;
use crate::core::redis::home::{Homes, PromotionRefusal, ResumptionRefusal, TakeoverRefusal};
use crate::core::redis::serving::ServingOwners;
use crate::core::wire::election::Term;
use crate::core::wire::relay::{MessageKind, RelayId, WaiterMessage};

/// Redis port → `Site`: this node has gathered its site's writes, and can take commands as the
/// home.
#[derive(Debug)]
pub struct BeginServing {
    /// The term for which the node has prepared. The message has no effect in another term.
    pub term: Term,
}

/// Service → `Site`: makes this node its site's home without an election.
#[derive(Debug)]
pub struct Promote {
    /// Receives a refusal, or `Ok` once the node has begun to ask its peers whether they hear a
    /// home. The published `SiteView` then shows the result.
    pub reply: Reply<Result<(), PromotionRefusal>>,
}

/// Service → `Site`: makes this node leave its site's roster before a planned stop, and hand over
/// if it is the home. The published `SiteView` shows the progress.
#[derive(Debug)]
pub struct LeaveSite;

/// Service → `Site`: lets this node's site take over the Redis job queues and global keys of
/// another site, which is unreachable.
#[derive(Debug)]
pub struct TakeOver {
    /// The unreachable site.
    pub site: Zone,
    /// Receives the result, once the published `SiteView` and the disk have the change.
    pub reply: Reply<Result<(), TakeoverRefusal>>,
}

/// Service → `Site`: lets this node's site serve its job queues and global keys, although it has
/// not heard all other sites since it was down.
#[derive(Debug)]
pub struct Resume {
    /// Receives the sites that were unheard. The published `SiteView` shows the end of the wait.
    pub reply: Reply<Result<BTreeSet<Zone>, ResumptionRefusal>>,
}

/// A snapshot of the `Site` actor's state, published after each event. A reader must not keep the
/// snapshot across a wait. The snapshot holds a permit, and a handover to another node waits until
/// that permit is dropped.
#[derive(Debug)]
pub struct SiteView {
    /// The state machine that elects the homes.
    pub homes: Homes,
    /// True if this node passes on the frames of two other nodes whose own link is broken.
    pub(crate) carries_detours: bool,
    /// The present connection to each peer.
    pub channels: BTreeMap<Address, Arc<RelayChannel>>,
    /// This node's term as the home; `None` if it is not the home.
    pub term: Option<Arc<HomeTerm>>,
    /// The permit to run commands in `term`; `None` while the home takes no new commands.
    pub permit: Option<HomePermit>,
}

impl SiteView {
    /// Returns the state to publish before the `Site` actor has started.
    pub fn initial(homes: Homes) -> Self {
        Self {
            homes,
            carries_detours: false,
            channels: BTreeMap::new(),
            term: None,
            permit: None,
        }
    }
}

/// The `Site` actor's channel to the Redis port, and the Redis port's limits on incoming messages.
#[derive(Debug, Clone)]
pub struct SitePort {
    /// The events for the Redis port. The channel is unbounded, but the Redis port empties it on
    /// the actors' thread, so the channel holds only the events of a few socket reads.
    pub events: mpsc::UnboundedSender<SiteEvent>,
    /// The writes that this node's site has made in place of unreachable sites.
    pub stand_ins: SharedValue<Clock>,
    /// The owners to which the Redis port sends its requests; `None` while this node is not the
    /// home. The actor sets this value.
    pub serving: SharedValue<Option<ServingOwners>>,
    /// The memory budget for incoming messages while they are reassembled from chunks.
    pub budget: ResponseBudget,
    /// The size limits of these messages.
    pub limits: MessageLimits,
}

/// The limits on the size of one kind of message, in bytes.
#[derive(Debug, Clone, Copy)]
pub struct SizeLimit {
    /// A message up to this size is accepted even beyond the budget.
    pub assured: usize,
    /// A larger message is discarded.
    pub max: usize,
}

/// The limits on the size of the messages from peers, in bytes.
#[derive(Debug, Clone, Copy)]
pub struct MessageLimits {
    /// The limit for a relayed request or response.
    pub relay: usize,
    /// A response up to this size needs no room in the budget, because dropping the response would
    /// leave the outcome of the request's writes unknown. A larger one is offered first.
    pub assured_response: usize,
    /// The limit for a script.
    pub script: usize,
    /// The limit for a Pub/Sub message.
    pub publication: usize,
}

impl MessageLimits {
    /// Scripts and published messages need no room in the budget. Their memory stays bounded,
    /// because a peer sends only one of each at a time.
    pub(crate) fn of(self, kind: MessageKind) -> SizeLimit {
        let (assured, max) = match kind {
            MessageKind::Request | MessageKind::Callback(_) => (0, self.relay),
            MessageKind::Response => (self.assured_response, self.relay),
            MessageKind::Script => (self.script, self.script),
            MessageKind::Publication => (self.publication, self.publication),
        };
        SizeLimit { assured, max }
    }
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
    /// A client of another site has sent SCRIPT KILL for a script that runs here.
    ScriptsKilled,
    /// A peer has sent a Pub/Sub message. The bytes are empty if the message was too large.
    MessagePublished(Arc<RelayChannel>, RelayId, Bytes),
    /// A peer has sent a message about a blocked command, such as BLPOP.
    WaiterSignalled(Address, WaiterMessage),
    /// A new home asks what this node has. The Redis port must respond with its holdings.
    Surveyed(Arc<RelayChannel>, RelayId),
    /// This node has been elected. The Redis port must gather the site's writes, and then send
    /// [`BeginServing`].
    TermBegan(Arc<HomeTerm>),
    /// A serving owner has failed before its last writes were confirmed. The site's causal history
    /// must drop each of these writers' writes after the given timestamp.
    WritesDropped(WriterCaps),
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
}

//! The messages between the Redis ports of nodes with a site (protocol §27), from protocol 11 on.
//!
//! A request or a response is a head in postcard format, followed by commands or replies in RESP.
//! It travels in [`Chunk`]s, so that no heartbeat waits behind a large value.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{DETOUR_VERSION, QUEUE_VERSION, SPAN_VERSION, STRINGS_VERSION};
use crate::core::clock::Clock;
use crate::core::id::{Address, Key, Scope, Zone};
use crate::core::metadata::Metadata;
use crate::core::metadata::binary::MetadataFields;
use crate::core::write::element::StreamId;

/// The most bytes of a message that one frame carries.
pub const CHUNK_BYTES: usize = 16 << 10;

/// The number of a request. Each end of a connection numbers its own requests.
pub type RelayId = u64;

/// A node's fitness to be a home, the node that runs a site's Redis commands. The best comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Condition {
    /// None of the other conditions applies.
    Healthy,
    /// The node has not caught up since a pause, or since a time in which it lacked links.
    Behind,
    /// A checkpoint is or just was overdue, or the disk is full.
    SlowDisk,
    /// The node has not caught up since its start.
    Starting,
    /// The node is shutting down.
    Stopping,
}

/// A node's rank among the candidates for a home. The node with the smallest value becomes the
/// home.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Seniority {
    /// The node's present condition.
    pub condition: Condition,
    /// The wall time at which the condition began, raised above the times of all known peers.
    pub since_ms: u64,
}

/// Whether a node is the home of one [`Scope`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum HomeRole {
    /// The node does not consider itself the home, and sends commands to the node that is.
    Sender,
    /// The node considers itself the home, and waits for its peers to hand over.
    Successor,
    /// The node runs the scope's commands.
    Home,
}

/// The settings by which a node takes part in a site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteMember {
    /// The name of the site.
    pub site: Zone,
    /// True if the node has a `--redis-global` prefix, whose keys have one home for all sites.
    pub has_global_keys: bool,
    /// The host and the port at which Redis clients reach the node.
    pub endpoint: (String, u16),
    /// The sentinel's port at that host. It travels as [`RelayFrame::SentinelPort`].
    #[serde(skip)]
    pub sentinel_port: Option<u16>,
    /// True if the node assigns keys to sites. It travels as [`RelayFrame::AssignsKeys`].
    #[serde(skip)]
    pub assigns_keys: bool,
}

/// The state of a node's Redis port, from which its peers choose their home. It is sent on each
/// connection, and again whenever it has changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteReport {
    /// The node's settings.
    pub member: SiteMember,
    /// The node's rank among the candidates for a home.
    pub seniority: Seniority,
    /// Its role in each [chosen](Scope::CHOSEN) scope.
    pub roles: [HomeRole; 2],
    /// Its queues. They travel as [`RelayFrame::Queues`].
    #[serde(skip)]
    pub queues: QueueReport,
}

/// A node's databases with the role `queue`, and its take-overs (protocol §30). The default is the
/// report of a node without queues.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct QueueReport {
    /// The site and the prefix of each database with the role `queue`, sorted.
    pub roles: Arc<[(Zone, String)]>,
    /// For each other site, the latest permission for this node's site to serve its queues.
    pub takeovers: BTreeMap<Zone, Takeover>,
}

/// An operator's permission to serve the queues of a site that is out of reach. Of two for one
/// site, the greater holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Takeover {
    /// The wall time of the permission, raised above that of the previous one.
    pub began_ms: u64,
    /// True once a node has had a link to the lost site again, or has seen a third site's earlier
    /// take-over.
    pub has_ended: bool,
}

impl SiteReport {
    /// Returns the node's role. The commands for assigned keys go to the site's home.
    pub fn role(&self, scope: Scope) -> HomeRole {
        match scope {
            Scope::Site | Scope::Assigned => self.roles[Scope::Site as usize],
            Scope::Global => self.roles[Scope::Global as usize],
        }
    }
}

/// A message between two Redis ports. Each request ends with a response, `Busy` or `Abandoned`, or
/// with its connection.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RelayFrame {
    /// The sender's state.
    Report(Box<SiteReport>),
    /// A part of a [`RelayRequest`] and its commands.
    Request(Chunk),
    /// Asks for the receiver's [`RelayedHistory`], once the receiver has ceased to act as the home
    /// of this scope.
    Handover(RelayId, Scope),
    /// A part of a [`RelayResponse`] and its replies, or of the response to a handover.
    Response(Chunk),
    /// The receiver of the request had no room for it, and has run nothing.
    Busy(RelayId),
    /// The receiver has given the request up. Its commands may have run.
    Abandoned(RelayId),
    /// A part of a script's [`ScriptUse`] and its source. It gets no response.
    Script(Chunk),
    /// A client has sent SCRIPT FLUSH.
    FlushScripts,
    /// A part of a [`Publication`] and its payload. A node of the same site responds with the
    /// number of its subscriptions that match.
    Publication(Chunk),
    /// A message of a detour, a connection through a third node. Either the sender or the receiver
    /// is that third node. Only from protocol 12 on, like all later frames.
    Detour(Box<DetourId>, DetourStep),
    /// Like `Request`, from a home to an owner of the commands' keys, which runs them itself.
    Delegation(Chunk),
    /// The sender's `--redis-sentinel-port`, which serves only Sentinel commands. This frame
    /// precedes the first report.
    SentinelPort(u16),
    /// A part of a [`Callback`], from the owner that runs the receiver's `Delegation` request with
    /// this number.
    Callback(RelayId, Chunk),
    /// The sender takes part in [`Scope::Assigned`]. This precedes its first report.
    AssignsKeys,
    /// A message about a blocked command, such as BLPOP. It gets no response.
    Waiter(Box<WaiterMessage>),
    /// The writes that the homes of the sender's site have made to keys that are assigned to
    /// another site, while that site was out of reach.
    StandIns(Box<Clock>),
    /// The sender's queues. This precedes each report in which they have changed. Only from
    /// protocol 13 on.
    Queues(Box<QueueReport>),
}

impl RelayFrame {
    /// Returns the first protocol version that has the frame.
    pub fn oldest_version(&self) -> u8 {
        match self {
            Self::Queues(_) => QUEUE_VERSION,
            Self::Detour(..) | Self::Delegation(_) | Self::SentinelPort(_) => DETOUR_VERSION,
            Self::Callback(..) | Self::AssignsKeys | Self::Waiter(_) | Self::StandIns(_) => {
                SPAN_VERSION
            }
            _ => STRINGS_VERSION,
        }
    }
}

/// The code of a [refusal](RelayResponse::refusal) after a wait for a long span. The sender repeats
/// the commands at once if their client is still there. Only from protocol 13 on.
pub const DELAYED: &str = "DELAYED";

/// The code of a [refusal](RelayResponse::refusal) whose text names the cause of an outage. The
/// last reply may be incomplete, and the client's connection must close after it. Only for a sender
/// that has reported [queues](QueueReport).
pub const CLOSED: &str = "CLOSED";

/// The number of a blocked command at its client's node.
pub type TicketId = u64;

/// The kind of data for which a blocked command waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AwaitedParts {
    /// An element of a list.
    Element,
    /// A member of a sorted set.
    Member,
    /// An entry of a stream with a greater ID than this one.
    EntryAfter(StreamId),
}

/// A message between the node of a blocked command and an owner of its key (protocol §30).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WaiterMessage {
    /// The command waits for the key, or waits again after a wake-up.
    Wait {
        /// The command.
        ticket: TicketId,
        /// One of its keys.
        key: Key,
        /// The parts that end the wait.
        wanted: AwaitedParts,
        /// The time since the command has blocked. The longest waiter is woken first.
        waited_us: u64,
    },
    /// Ends the wait of the command for the key.
    Leave(TicketId, Key),
    /// The receiver's command should try again.
    Wake(TicketId),
    /// The sender is stopping, and the receiver's blocking pops must take nothing for now.
    Hold {
        /// The remaining time, which replaces that of an earlier message.
        ms: u16,
    },
    /// Like `Wait`, for many keys. Only from protocol 13 on, like `Unlist`.
    List {
        /// The command.
        ticket: TicketId,
        /// Distinguishes the `List` messages of one command. A message replaces the earlier one
        /// with the same number.
        part: u64,
        /// The keys, each with the parts that end the wait.
        keys: Vec<(Key, AwaitedParts)>,
        /// The time since the command has blocked.
        waited_us: u64,
    },
    /// Ends the wait for the keys of the command's `List` message with this `part` number.
    Unlist(TicketId, u64),
}

/// Names a connection between two Redis ports that leads through a third node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DetourId {
    /// The node that has asked for it.
    pub opener: Address,
    /// The other end.
    pub target: Address,
    /// Counts the opener's attempts.
    pub number: u64,
}

impl DetourId {
    /// Returns the end that is not `node`, or `None` if `node` is no end.
    pub fn other_end(self, node: Address) -> Option<Address> {
        if node == self.opener {
            Some(self.target)
        } else {
            (node == self.target).then_some(self.opener)
        }
    }
}

/// One message of a detour.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DetourStep {
    /// The opener asks for the detour.
    Open,
    /// The target agrees to the detour.
    Accept,
    /// The target runs, but still has another connection to the opener.
    Decline,
    /// A [`RelayFrame`] in postcard format. Before protocol 13, a node ignores any bytes behind the
    /// frame, so a newer frame is [hidden behind a `Busy`](DetourStep::carrying).
    Carry(Bytes),
    /// Any of the three nodes has refused or ended the detour.
    Close,
}

impl DetourStep {
    /// Wraps `frame` for a detour. The two ends do not know each other's version, and an older node
    /// would close the detour at an unknown frame. A newer frame therefore follows a harmless
    /// `Busy`, behind which an older node does not read.
    pub fn carrying(frame: &RelayFrame) -> Self {
        let bytes = if frame.oldest_version() > DETOUR_VERSION {
            // No request has the number 0.
            encode_head(&(RelayFrame::Busy(0), frame), 0)
        } else {
            encode_head(frame, 0)
        };
        Self::Carry(bytes.into())
    }
}

/// Reverses [`DetourStep::carrying`], unless the bytes are malformed.
pub fn carried_frame(bytes: &[u8]) -> Option<RelayFrame> {
    match decode_head(bytes)? {
        (first, []) => Some(first),
        (first, rest) => Some(decode_head(rest).map_or(first, |it| it.0)),
    }
}

/// The way in which clients have used a script. Each kind of use has its own share of a node's
/// script cache.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ScriptUse {
    /// Only by EVAL.
    Evaluated,
    /// By SCRIPT LOAD.
    Loaded,
    /// By EVALSHA.
    Called,
}

/// The head of a published message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Publication {
    /// The site of the node that has published it.
    pub site: Zone,
    /// A random number that identifies the publishing node's present run.
    pub run: u64,
    /// The number of messages that the node has published in this run. From protocol 12 on, zero
    /// with a channel publishes nothing, and only asks for the count of the channel's
    /// subscriptions.
    pub number: u64,
    /// The writes that precede the message.
    #[serde(with = "MetadataFields")]
    pub metadata: Metadata,
    /// `None` in the first head on a connection, which only tells the number.
    pub channel: Option<Bytes>,
}

impl Publication {
    /// True if the sender only asks for the count of subscriptions.
    pub fn is_question(&self) -> bool {
        self.number == 0 && self.channel.is_some()
    }
}

/// The payload of a [question](Publication::is_question) for PUBSUB. The response lists names, each
/// with its number of subscribers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SubscriptionQuery {
    /// These channels.
    Channels(Vec<Bytes>),
    /// The channels that begin with these bytes.
    Prefix(Bytes),
    /// All patterns.
    Patterns,
}

/// Consecutive bytes of a message. The chunks of different messages may alternate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chunk {
    /// The number of the request to which the message belongs.
    pub id: RelayId,
    /// The number of the message's bytes in earlier chunks.
    pub offset: usize,
    /// The number of its bytes in later chunks.
    pub rest: usize,
    /// At most [`CHUNK_BYTES`].
    pub bytes: Bytes,
}

impl Chunk {
    /// Divides a message, which must not be empty.
    pub fn split(id: RelayId, message: Bytes) -> impl Iterator<Item = Self> {
        (0..message.len()).step_by(CHUNK_BYTES).map(move |offset| {
            let end = message.len().min(offset + CHUNK_BYTES);
            Self {
                id,
                offset,
                rest: message.len() - end,
                bytes: message.slice(offset..end),
            }
        })
    }
}

/// The writes on which a node's Redis clients depend.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RelayedHistory {
    /// All writes that the clients have observed.
    #[serde(with = "MetadataFields")]
    pub metadata: Metadata,
    /// The writes of the scope's decisions (commands that can grant a lock), which no later
    /// decision may skip.
    pub decided: Clock,
}

/// The state of a key at a WATCH.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchedKey {
    /// The stored key.
    pub key: Key,
    /// A hash of its version, its deadline and its [stamp](crate::core::store::WatchStamps).
    pub token: u64,
}

/// The connection from which relayed commands stem.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RelayedClient {
    /// The reply to CLIENT ID.
    pub id: u64,
    /// The client's address, for the log.
    pub address: SocketAddr,
    /// The selected database.
    pub database: u8,
    /// The connection's name; empty if it has none.
    pub name: Vec<u8>,
    /// True after HELLO 3.
    pub is_resp3: bool,
    /// The grants of its token in postcard format; `None` if its node needs no token.
    pub grants: Option<Bytes>,
}

/// The head of a message with Redis commands. The receiver runs them in order, for as long as it is
/// their home.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RelayRequest {
    /// The scope of which the sender considers the receiver the home.
    pub scope: Scope,
    /// The client.
    pub client: RelayedClient,
    /// The writes that the commands must see.
    pub history: RelayedHistory,
    /// The watched keys, if the commands are a transaction without its MULTI.
    pub transaction: Option<Vec<WatchedKey>>,
}

/// The head of a message with the replies to the first commands of a request. The remaining
/// commands have had no effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RelayResponse {
    /// The number of replies. A transaction has one.
    pub answered: usize,
    /// The code and the text of the error with which the home has refused the next command.
    pub refusal: Option<(String, String)>,
    /// The home's metadata afterwards, which includes that of the request.
    #[serde(with = "MetadataFields")]
    pub metadata: Metadata,
    /// The writes of the commands.
    pub written: Clock,
    /// The keys that the commands have begun to watch.
    pub watched: Vec<WatchedKey>,
    /// The connection's database, which a transaction can change.
    pub database: u8,
    /// The connection's name, which a transaction can change too.
    pub name: Vec<u8>,
}

/// A request to the home from an owner that runs a transaction or a script for it (protocol §29).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Callback {
    /// Asks for exclusive use of keys that a script has not declared. The response is the
    /// [`RelayedHistory`] that the script must see at these keys, or `None` if its transaction or
    /// script must start again.
    Claim {
        /// The script's SHA-1 hash.
        script: [u8; 20],
        /// The stored keys.
        keys: Vec<Key>,
        /// True if the group has had no effect yet.
        may_restart: bool,
    },
    /// Asks for the number of the site's subscriptions that match a channel.
    CountSubscribers(Bytes),
    /// Publishes payloads on channels, after the writes of a history. The response is `true`.
    Publish(RelayedHistory, Vec<(Bytes, Bytes)>),
    /// Asks whether SCRIPT KILL has named the script. The response is a `bool`. A home before
    /// protocol 13 declines it.
    CheckKill,
}

/// Begins a message, with room for `body_bytes` more.
///
/// # Panics
/// If the head cannot be serialized, which never happens.
pub fn encode_head(head: &impl Serialize, body_bytes: usize) -> Vec<u8> {
    let message = Vec::with_capacity(256 + body_bytes);
    postcard::to_extend(head, message).expect("heads are always serializable")
}

/// Returns the head and the body of a message, unless it is malformed.
pub fn decode_head<H: DeserializeOwned>(message: &[u8]) -> Option<(H, &[u8])> {
    postcard::take_from_bytes(message).ok()
}

//! [`NodeHandle`]: the interface to one node's actors, with one method for each actor message.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prometheus::proto::MetricFamily;
use serde::Serialize;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};

use super::error::ServiceError;
use super::identity::IdentityCheck;
use super::last_probe::LastProbe;
use crate::config::Limits;
use crate::core::causality::metadata::Metadata;
use crate::core::causality::waiver::Waiver;
use crate::core::causality::write::{Dependencies, Write};
use crate::core::id::writer::WriteId;
use crate::core::id::{Address, Key};
use crate::core::replication::replica::{CatchUpStatus, MemberProgress};
use crate::core::sharding::map::{MapId, ShardMap};
use crate::core::sharding::routing::{Distance, Topology};
use crate::core::store::StoreSnapshot;
use crate::core::watch::{FeedPoll, PollResponse};
use crate::core::wire::envelope::EnvelopeIdentity;
use crate::core::wire::forward::{Wait, WriteConcern};
use crate::core::wire::link::{LinkRequest, VersionRange};
use crate::core::wire::{
    self, ForwardResponse, RepairRequest, RepairResponse, ServingStatus, WriteRequest,
};
use crate::messages::causality::{
    AwaitCondition, AwaitCopies, ClientReply, ClientRequest, ClientResponse, ClusterCondition,
    DigestReport, ExportSnapshot, NodeStatus, Operation, ReadCatchUp, ReadDigest,
    ReadMemberProgress, ReadRepair, ReadStatus, ReadWaiver,
};
use crate::messages::mailbox::{Edge, MailboxError, Reply};
use crate::messages::peers::{ForwardOnLink, ReadLargeWrite};
use crate::messages::shared_value::SharedValue;
use crate::messages::store::PollFeeds;
use crate::messages::view::{
    AddMember, AddOutcome, ChangeMap, MapChange, MapLearned, MapOutcome, ReadView, RemoveMember,
    RemoveOutcome, SharedTopology,
};
use crate::metrics::{Metrics, as_gauge};
use crate::time::Uptime;
use crate::transport::handshake::OfferedLink;
use crate::transport::sealed::{SealedTransport, Sender};
use crate::transport::{Call, LinkStream, PeerTransport};

/// The number of exports whose readers may pause for any length of time. Each keeps its snapshot in
/// memory meanwhile. Further exports are cut off like any client that does not read.
const PAUSABLE_EXPORTS_MAX: usize = 4;

/// The channels that a [`NodeHandle`] uses to reach the actors, one for each message type.
#[derive(Debug, Clone)]
pub(crate) struct HandleEdges {
    // To `Causality`.
    pub(crate) client_request: Edge<ClientRequest>,
    pub(crate) read_status: Edge<ReadStatus>,
    pub(crate) read_catch_up: Edge<ReadCatchUp>,
    pub(crate) read_waiver: Edge<ReadWaiver>,
    pub(crate) read_digest: Edge<ReadDigest>,
    pub(crate) export_snapshot: Edge<ExportSnapshot>,
    pub(crate) await_condition: Edge<AwaitCondition>,
    pub(crate) read_member_progress: Edge<ReadMemberProgress>,
    pub(crate) await_copies: Edge<AwaitCopies>,
    pub(crate) read_repair: Edge<ReadRepair>,
    // To `Store`.
    pub(crate) poll_feeds: Edge<PollFeeds>,
    // To `Broadcaster`.
    pub(crate) read_large_write: Edge<ReadLargeWrite>,
    pub(crate) forward_on_link: Edge<ForwardOnLink>,
    // To `View`.
    pub(crate) read_view: Edge<ReadView>,
    pub(crate) add_member: Edge<AddMember>,
    pub(crate) remove_member: Edge<RemoveMember>,
    pub(crate) map_learned: Edge<MapLearned>,
    pub(crate) change_map: Edge<ChangeMap>,
}

/// The arguments of [`NodeHandle::new`].
#[derive(Debug, Clone)]
pub(crate) struct HandleParts {
    pub(crate) edges: HandleEdges,
    /// The cluster name and address that inbound peer messages must be addressed to.
    pub(crate) identity: EnvelopeIdentity,
    /// The protocol versions in which the node accepts calls.
    pub(crate) versions: VersionRange,
    /// The shard map and the list of live nodes. The `View` actor keeps both up to date.
    pub(crate) topology: SharedTopology,
    /// The ID of the node's data directory. Two directories have the same ID only if one was copied
    /// from the other. `None` if the node keeps no data on disk.
    pub(crate) directory_id: Option<Arc<str>>,
    pub(crate) limits: Limits,
    /// The timeout of a forwarded request in milliseconds, not counting the time that the owner may
    /// wait for dependencies or replicas, nor the allowance for distance.
    pub(crate) forward_timeout_ms: u64,
    /// The timeout for connecting to a node on a fast network, in milliseconds.
    pub(crate) connect_timeout_ms: u64,
    pub(crate) metrics: Metrics,
    pub(crate) uptime: Uptime,
}

/// Sends messages to the actors of one node and awaits their replies. Each thread uses its own
/// clone.
///
/// A method that returns a `Result` fails with [`ServiceError::Overloaded`] if the actor's mailbox
/// is full, and with [`ServiceError::ActorStopped`] if the actor has stopped.
#[derive(Debug, Clone)]
pub struct NodeHandle {
    parts: HandleParts,
    is_stopping: SharedValue<bool>,
    identity: IdentityCheck,
    last_probe: LastProbe,
    pausable_exports: Arc<Semaphore>,
    watchers: Arc<Semaphore>,
}

/// Methods that send a message to an actor.
#[expect(
    clippy::missing_errors_doc,
    reason = "all methods fail in the same two ways, which the type's comment lists"
)]
impl NodeHandle {
    /// Executes a client's operation on this node, waiting for its dependencies as `wait` allows.
    /// `None` selects the default wait.
    pub async fn execute(
        &self,
        operation: Operation,
        metadata: Metadata,
        wait: Option<Wait>,
    ) -> Result<ClientResponse, ServiceError> {
        let message = |reply| ClientRequest {
            operation,
            metadata,
            wait,
            reply: ClientReply::new(reply),
        };
        self.ask(&self.parts.edges.client_request, message).await
    }

    /// Returns the addresses of the nodes that are believed to be up, sorted.
    pub async fn view(&self) -> Result<Vec<Address>, ServiceError> {
        let message = |reply| ReadView { reply };
        self.ask(&self.parts.edges.read_view, message).await
    }

    /// Adds a node to the view (the list of live nodes).
    pub async fn add_member(&self, address: Address) -> Result<AddOutcome, ServiceError> {
        let message = |reply| AddMember { address, reply };
        self.ask(&self.parts.edges.add_member, message).await
    }

    /// Removes a node from the view (the list of live nodes). With `forget`, the other members also
    /// stop waiting for that node to receive or send writes.
    pub async fn remove_member(
        &self,
        address: Address,
        forget: bool,
    ) -> Result<RemoveOutcome, ServiceError> {
        let message = |reply| RemoveMember {
            address,
            forget,
            reply,
        };
        self.ask(&self.parts.edges.remove_member, message).await
    }

    /// Returns this node's replication progress (vector clocks and watermarks) and a summary of its
    /// stored data. Both describe the same moment.
    pub async fn digest(&self) -> Result<DigestReport, ServiceError> {
        let message = |reply| ReadDigest { reply };
        self.ask(&self.parts.edges.read_digest, message).await
    }

    /// Returns each member's progress in switching to the newest shard map, sorted by address.
    pub async fn member_progress(&self) -> Result<Vec<MemberProgress>, ServiceError> {
        let message = |reply| ReadMemberProgress { reply };
        self.ask(&self.parts.edges.read_member_progress, message)
            .await
    }

    pub(super) async fn status(&self) -> Result<ServingStatus, ServiceError> {
        Ok(self.node_status().await?.serving)
    }

    pub(super) async fn node_status(&self) -> Result<NodeStatus, ServiceError> {
        let message = |reply| ReadStatus { reply };
        self.ask(&self.parts.edges.read_status, message).await
    }

    pub(super) async fn catch_up_status(&self) -> Result<CatchUpStatus, ServiceError> {
        let message = |reply| ReadCatchUp { reply };
        self.ask(&self.parts.edges.read_catch_up, message).await
    }

    pub(super) async fn waiver(&self, deps: Arc<Dependencies>) -> Result<Waiver, ServiceError> {
        let message = |reply| ReadWaiver { deps, reply };
        self.ask(&self.parts.edges.read_waiver, message).await
    }

    /// Creates a new shard map by applying `change`. Returns before other nodes learn of the new
    /// map.
    pub(super) async fn change_map(&self, change: MapChange) -> Result<MapOutcome, ServiceError> {
        let message = |reply| ChangeMap { change, reply };
        self.ask(&self.parts.edges.change_map, message).await
    }

    /// Tells the `View` actor that a peer uses this newer shard map.
    pub(super) fn learn_map(&self, map: ShardMap) {
        // If the mailbox is full, the peer's next heartbeat delivers the map instead.
        let _ = self.parts.edges.map_learned.offer(MapLearned { map });
    }

    /// Waits until `condition` holds for all nodes that are up.
    pub(super) async fn await_condition(
        &self,
        condition: ClusterCondition,
    ) -> Result<(), ServiceError> {
        let message = |reply| AwaitCondition { condition, reply };
        match self.ask(&self.parts.edges.await_condition, message).await {
            // The actor also drops the reply when its list of waiters is full.
            Err(ServiceError::ActorStopped) if !self.is_stopping() => Err(ServiceError::Overloaded),
            result => result,
        }
    }

    /// Waits until one of this node's writes has reached as many replicas as `concern` requests.
    /// Stops early if no more replicas can confirm the write, or if the timeout in `concern`
    /// expires. Returns the number of replicas that are known to have the write, including this
    /// node.
    pub(super) async fn await_copies(
        &self,
        key: Key,
        write_id: WriteId,
        concern: WriteConcern,
    ) -> usize {
        let (copies, mut confirmed) = watch::channel(1);
        let message = AwaitCopies {
            key,
            write_id,
            wanted: concern.replicas,
            copies,
        };
        if self.parts.edges.await_copies.offer(message).is_ok() {
            // The actor drops the sender after its last update.
            let finished = async { while confirmed.changed().await.is_ok() {} };
            let timeout = Duration::from_millis(concern.timeout_ms);
            let _ = tokio::time::timeout(timeout, finished).await;
        }
        *confirmed.borrow()
    }

    /// Returns a snapshot of the keys that this node owns. Fails with [`ServiceError::Starting`]
    /// while the node is not serving or is in the middle of a repair.
    pub async fn export(&self) -> Result<StoreSnapshot, ServiceError> {
        let message = |reply| ExportSnapshot { reply };
        match self.ask(&self.parts.edges.export_snapshot, message).await {
            // The actor declines by dropping the reply.
            Err(ServiceError::ActorStopped) => Err(ServiceError::Starting),
            result => result,
        }
    }

    /// Waits for updates of this node's feeds. A full mailbox does not refuse the poll, because that
    /// would end all watches of the reader, and a reader has at most two polls in flight.
    pub(super) async fn poll_feeds(&self, poll: FeedPoll) -> Result<PollResponse, ServiceError> {
        let (reply, response) = oneshot::channel();
        self.parts.edges.poll_feeds.tell(PollFeeds { poll, reply });
        response.await.map_err(|_| ServiceError::ActorStopped)
    }

    pub(super) async fn read_large_write(
        &self,
        request: WriteRequest,
    ) -> Result<Option<Write>, ServiceError> {
        let message = |reply| ReadLargeWrite { request, reply };
        self.ask(&self.parts.edges.read_large_write, message).await
    }

    /// Sends a request on the link to `peer`, and waits until the peer responds or the connection
    /// ends. Returns `None` if the request has had no effect and must travel as a call.
    pub(super) async fn forward_on_link(
        &self,
        peer: Address,
        request: LinkRequest,
    ) -> Option<ForwardResponse> {
        let (reply, response) = oneshot::channel();
        let message = ForwardOnLink {
            peer,
            request: Box::new(request),
            reply,
        };
        self.parts.edges.forward_on_link.offer(message).ok()?;
        response.await.unwrap_or(Some(ForwardResponse::Abandoned))
    }

    pub(super) async fn read_repair(
        &self,
        request: RepairRequest,
    ) -> Result<RepairResponse, ServiceError> {
        let message = |reply| ReadRepair { request, reply };
        self.ask(&self.parts.edges.read_repair, message).await
    }

    /// Creates a reply channel and passes it to `message`, which builds the message. Sends that
    /// message and waits for the reply.
    async fn ask<M: Send + 'static, T>(
        &self,
        edge: &Edge<M>,
        message: impl FnOnce(Reply<T>) -> M,
    ) -> Result<T, ServiceError> {
        let (reply, response) = oneshot::channel();
        edge.offer(message(reply)).inspect_err(|error| {
            if *error == MailboxError::Full {
                self.count_overload();
            }
        })?;
        response.await.map_err(|_| ServiceError::ActorStopped)
    }
}

/// Methods that use shared state directly, without sending a message to an actor.
impl NodeHandle {
    pub(crate) fn new(parts: HandleParts) -> Self {
        let (identity, metrics) = (parts.identity.clone(), parts.metrics.clone());
        Self {
            is_stopping: SharedValue::new(false),
            identity: IdentityCheck::new(identity, metrics, parts.uptime),
            last_probe: LastProbe::default(),
            pausable_exports: Arc::new(Semaphore::new(PAUSABLE_EXPORTS_MAX)),
            watchers: Arc::new(Semaphore::new(parts.limits.watchers())),
            parts,
        }
    }

    /// Counts a request that was refused because the node is overloaded.
    pub(crate) fn count_overload(&self) {
        let refused = &self.parts.metrics.refused;
        refused.with_label_values(&["overloaded"]).inc();
    }

    /// Returns the current shard map and the list of live nodes.
    pub fn topology(&self) -> Arc<Topology> {
        self.parts.topology.get()
    }

    /// Waits, without a time limit, until the topology satisfies `condition`.
    pub(crate) async fn await_topology(&self, condition: impl Fn(&Topology) -> bool) {
        self.parts.topology.wait_for(condition).await;
    }

    /// Waits up to `timeout_ms` until the topology satisfies `condition`. Returns false on a
    /// timeout.
    pub(super) async fn await_topology_within(
        &self,
        timeout_ms: u64,
        condition: impl Fn(&Topology) -> bool,
    ) -> bool {
        if condition(&self.topology()) {
            return true;
        }
        let timeout = Duration::from_millis(timeout_ms);
        let satisfied = self.await_topology(condition);
        tokio::time::timeout(timeout, satisfied).await.is_ok()
    }

    /// Waits until a shard map newer than `id` is active on this node. Waits no longer than the
    /// timeout for a request that is forwarded to the farthest peer.
    pub(super) async fn await_map_after(&self, id: MapId) {
        let timeout_ms = self.forward_timeout_ms(self.topology().longest_distance());
        let is_newer = |topology: &Topology| topology.map.id() > id;
        self.await_topology_within(timeout_ms, is_newer).await;
    }

    /// Marks the node as stopping. It forwards no more requests, and clients that are waiting for a
    /// forwarded request or a reshard get an error.
    pub(crate) fn begin_shutdown(&self) {
        self.is_stopping.set(true);
    }

    pub(super) fn is_stopping(&self) -> bool {
        *self.is_stopping.get()
    }

    /// Waits until [`NodeHandle::begin_shutdown`] has been called.
    pub(super) async fn await_shutdown(&self) {
        self.is_stopping.wait_for(|is_stopping| *is_stopping).await;
    }

    /// Wraps a transport so that it adds a header, the envelope, to each message. The receiver uses
    /// the envelope to check that the message has reached the right node and cluster.
    pub(crate) fn seal(&self, transport: Rc<dyn PeerTransport>) -> Rc<dyn PeerTransport> {
        Rc::new(SealedTransport::new(transport, self.sender()))
    }

    /// Returns this node's identity as the sender of calls and hellos.
    pub(crate) fn sender(&self) -> Rc<dyn Sender> {
        Rc::new(self.identity.clone())
    }

    /// Reads the hello of an inbound link, and checks that it is meant for this node and cluster.
    /// Otherwise closes the connection and returns `None`.
    pub(crate) async fn open_link(&self, stream: Box<dyn LinkStream>) -> Option<OfferedLink> {
        self.identity.open_link(stream).await
    }

    /// Returns the permit that lets an export's reader pause, or `None` if all are in use.
    pub fn permit_pauses(&self) -> Option<OwnedSemaphorePermit> {
        self.pausable_exports.clone().try_acquire_owned().ok()
    }

    /// Returns the permit for one watch, which the caller must hold while its client is connected.
    ///
    /// # Errors
    /// [`ServiceError::TooManyWatchers`] if all are in use.
    pub fn permit_watch(&self) -> Result<OwnedSemaphorePermit, ServiceError> {
        let permit = self.watchers.clone().try_acquire_owned();
        permit.map_err(|_| ServiceError::TooManyWatchers)
    }

    /// Returns the node's metrics in the Prometheus text format.
    pub fn metrics_text(&self) -> String {
        self.update_gauges();
        self.parts.metrics.to_text()
    }

    pub(super) fn gather_metrics(&self) -> Vec<MetricFamily> {
        self.update_gauges();
        self.parts.metrics.gather()
    }

    fn update_gauges(&self) {
        let watchers = self.limits().watchers() - self.watchers.available_permits();
        self.parts.metrics.watchers.set(as_gauge(watchers));
        self.identity.update_gauge();
        self.last_probe.update_gauge(&self.parts.metrics);
    }

    /// Counts a peer message of kind `call` that could not be decoded or failed validation.
    pub(super) fn count_malformed(&self, call: Call) {
        let malformed = &self.parts.metrics.peer_messages_malformed;
        malformed.with_label_values(&[call.name()]).inc();
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        &self.parts.metrics
    }

    pub(super) fn last_probe(&self) -> &LastProbe {
        &self.last_probe
    }

    pub(super) fn identity(&self) -> &IdentityCheck {
        &self.identity
    }

    pub(super) fn versions(&self) -> VersionRange {
        self.parts.versions
    }

    /// Encodes the message of a call to `peer`.
    pub(super) fn encode_for(&self, peer: Address, message: &impl Serialize) -> Bytes {
        let version = self.topology().version_for(peer);
        wire::encode_in(version.unwrap_or(wire::PROTOCOL), message).into()
    }

    pub(crate) fn directory_id(&self) -> Option<Arc<str>> {
        self.parts.directory_id.clone()
    }

    pub(super) fn limits(&self) -> &Limits {
        &self.parts.limits
    }

    /// Returns how long a forwarded request may make no progress. The distance counts twice: once
    /// for a new connection, and once for the request and its response.
    pub(super) fn forward_timeout_ms(&self, distance: Distance) -> u64 {
        distance.extend(distance.extend(self.parts.forward_timeout_ms))
    }

    pub(super) fn connect_timeout_ms(&self, distance: Distance) -> u64 {
        distance.extend(self.parts.connect_timeout_ms)
    }
}

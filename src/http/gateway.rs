//! The actors as the HTTP layer sees them: one method for each thing that can be asked.
//!
//! A simulation uses the same gateway in place of HTTP.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{oneshot, watch};

use super::answer::Problem;
use super::budget::Budget;
use super::complaints::Complaints;
use super::forward;
use super::identity::{IdentityCheck, InboundDatagram};
use super::internal::PeerProblem;
use super::shard;
use crate::config::Limits;
use crate::core::causality::metadata::Metadata;
use crate::core::id::writer::WriteId;
use crate::core::id::{Address, Key, ShardId};
use crate::core::replication::replica::MemberProgress;
use crate::core::sharding::map::ShardMap;
use crate::core::sharding::routing::Topology;
use crate::core::store::StoreSnapshot;
use crate::core::wire::envelope::EnvelopeIdentity;
use crate::core::wire::{
    self, ForwardRequest, Heartbeat, RepairRequest, ServingStatus, WireError, WriteBatch,
};
use crate::messages::causality::{
    AwaitCondition, AwaitCopies, ClientRefusal, ClientReply, ClientRequest, ClientResponse,
    ClusterCondition, DigestReport, ExportSnapshot, Operation, ReadDigest, ReadMemberProgress,
    ReadRepair, ReadStatus,
};
use crate::messages::mailbox::{Edge, MailboxError, Reply};
use crate::messages::peers::ReceiveBatch;
use crate::messages::shown::SharedValue;
use crate::messages::view::{
    AddMember, AddOutcome, ChangeMap, MapChange, MapLearned, MapOutcome, ReadView,
    ReceiveHeartbeat, RemoveMember, RemoveOutcome, SharedTopology,
};
use crate::metrics::{Metrics, as_gauge};
use crate::time::Uptime;
use crate::transport::sealed::SealedTransport;
use crate::transport::{Call, PeerTransport};

/// Edges into the actor graph from outside.
#[derive(Debug, Clone)]
pub struct GatewayEdges {
    /// To `Causality`.
    pub client: Edge<ClientRequest>,
    /// To `Causality`.
    pub status: Edge<ReadStatus>,
    /// To `Causality`.
    pub digest: Edge<ReadDigest>,
    /// To `Causality`.
    pub export: Edge<ExportSnapshot>,
    /// To `Causality`.
    pub await_nodes: Edge<AwaitCondition>,
    /// To `Causality`.
    pub standing: Edge<ReadMemberProgress>,
    /// To `Causality`.
    pub copies: Edge<AwaitCopies>,
    /// To `Causality`.
    pub join: Edge<ReadRepair>,
    /// To `View`.
    pub heartbeat: Edge<ReceiveHeartbeat>,
    /// To `Broadcaster`.
    pub batch: Edge<ReceiveBatch>,
    /// To `View`.
    pub view: Edge<ReadView>,
    /// To `View`.
    pub add: Edge<AddMember>,
    /// To `View`.
    pub remove: Edge<RemoveMember>,
    /// To `View`.
    pub learned: Edge<MapLearned>,
    /// To `View`.
    pub change_map: Edge<ChangeMap>,
}

/// What a [`Gateway`] is made of.
#[derive(Debug, Clone)]
pub struct GatewayParts {
    /// Into the actor graph.
    pub edges: GatewayEdges,
    /// The cluster and address that peer messages must name.
    pub identity: EnvelopeIdentity,
    /// What requests are routed by.
    pub routes: SharedTopology,
    /// Tells this replica's data directory from all others but its copies, if it has one.
    pub directory: Option<Arc<str>>,
    /// What clients may use up.
    pub limits: Limits,
    /// Longest body of a peer's message.
    pub peer_body_max: usize,
    /// Longest wait for the answer to a forwarded request, its parked time excluded, in milliseconds.
    pub forward_timeout_ms: u64,
    /// Longest wait for a connection to another node, in milliseconds.
    pub connect_timeout_ms: u64,
    /// Where it counts.
    pub metrics: Metrics,
    /// Its time.
    pub uptime: Uptime,
}

/// The entrance to one replica. Cheap to clone; one for each thread.
#[derive(Debug, Clone)]
pub struct Gateway {
    parts: GatewayParts,
    /// Whether this node is stopping.
    stopping: SharedValue<bool>,
    client_bodies: Budget,
    peer_bodies: Budget,
    complaints: Complaints,
    identity: IdentityCheck,
}

#[expect(clippy::missing_errors_doc, reason = "an error names itself")]
impl Gateway {
    /// An entrance made of these.
    pub fn new(parts: GatewayParts) -> Self {
        Self {
            stopping: SharedValue::new(false),
            client_bodies: Budget::with_limit(parts.limits.bodies_max_bytes),
            peer_bodies: Budget::with_limit(parts.limits.bodies_max_bytes),
            complaints: Complaints::new(parts.uptime),
            identity: IdentityCheck::new(
                parts.identity.clone(),
                parts.metrics.clone(),
                parts.uptime,
            ),
            parts,
        }
    }

    /// What requests are routed by now.
    pub fn topology(&self) -> Arc<Topology> {
        self.parts.routes.get()
    }

    /// The same, to wait for changes with.
    pub(super) fn routes(&self) -> &SharedTopology {
        &self.parts.routes
    }

    /// This node is stopping: no more requests are passed on to other nodes; clients whose requests wait there, or whose reshard is not over, are told.
    pub fn stop_forwarding(&self) {
        self.stopping.set(true);
    }

    /// Whether that has happened, to wait for it with.
    pub(super) fn stopping(&self) -> &SharedValue<bool> {
        &self.stopping
    }

    pub(super) fn forward_timeout_ms(&self) -> u64 {
        self.parts.forward_timeout_ms
    }

    pub(super) fn connect_timeout_ms(&self) -> u64 {
        self.parts.connect_timeout_ms
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        &self.parts.metrics
    }

    /// A peer goes by this map.
    pub(super) fn learn_map(&self, map: ShardMap) {
        // If too much waits there, the next heartbeat brings it.
        let _ = self.parts.edges.learned.offer(MapLearned { map });
    }

    pub(super) fn directory(&self) -> Option<&str> {
        self.parts.directory.as_deref()
    }

    pub(super) fn limits(&self) -> &Limits {
        &self.parts.limits
    }

    /// Clients and peers have a budget each, so that neither can starve the other.
    pub(super) fn body_budget(&self, for_peer: bool) -> &Budget {
        if for_peer {
            &self.peer_bodies
        } else {
            &self.client_bodies
        }
    }

    pub(super) fn peer_body_max(&self) -> usize {
        self.parts.peer_body_max
    }

    /// Asks for a client's operation; waits as long as it may be parked, as [`ClientRequest`] has it.
    pub async fn client(
        &self,
        operation: Operation,
        metadata: Metadata,
        wait_ms: Option<u64>,
    ) -> Result<ClientResponse, MailboxError> {
        let request = |reply| ClientRequest {
            operation,
            metadata,
            wait_ms,
            reply: ClientReply::new(reply),
        };
        self.ask(&self.parts.edges.client, request).await
    }

    /// The replicas believed up.
    pub async fn view(&self) -> Result<Vec<Address>, MailboxError> {
        let read = |reply| ReadView { reply };
        self.ask(&self.parts.edges.view, read).await
    }

    /// Takes a replica into the view.
    pub async fn add(&self, address: Address) -> Result<AddOutcome, MailboxError> {
        let add = |reply| AddMember { address, reply };
        self.ask(&self.parts.edges.add, add).await
    }

    /// Takes a replica out of the view, and has it forgotten where that is wanted.
    pub async fn remove(
        &self,
        address: Address,
        forget: bool,
    ) -> Result<RemoveOutcome, MailboxError> {
        let remove = |reply| RemoveMember {
            address,
            forget,
            reply,
        };
        self.ask(&self.parts.edges.remove, remove).await
    }

    /// Asks for a member to be added to a shard, and waits until it is so at every node in the view; `None` if this node
    /// stops meanwhile, or has too much to do.
    pub async fn add_member(&self, node: Address, shard: ShardId) -> Option<MapOutcome> {
        shard::add(node, shard, self).await.ok()
    }

    /// Asks for shards to be dealt anew, and waits until the nodes in the view have settled under that map; `None` if another number was
    /// asked for at the same time, or as for [`Gateway::add_member`].
    pub async fn reshard(&self, shards: usize) -> Option<MapOutcome> {
        shard::deal(shards, self).await.ok()
    }

    pub(super) async fn change_map(&self, change: MapChange) -> Result<MapOutcome, MailboxError> {
        let make = |reply| ChangeMap { change, reply };
        self.ask(&self.parts.edges.change_map, make).await
    }

    /// Waits until something is so of all nodes in the view.
    ///
    /// # Errors
    /// When too many wait, or the actors have stopped.
    pub(super) async fn until(&self, what: ClusterCondition) -> Result<(), Problem> {
        let awaited = self.ask(&self.parts.edges.await_nodes, |reply| AwaitCondition {
            condition: what,
            reply,
        });
        match awaited.await {
            // Where too many wait the reply is dropped.
            Err(MailboxError::Stopped) if !*self.stopping.get() => Err(Problem::OVERLOADED),
            awaited => Ok(awaited?),
        }
    }

    /// How many replicas have a write that was made here: once that are enough, or all there are, or when the time is over.
    pub(super) async fn copies(
        &self,
        (key, name): (Key, WriteId),
        wanted: usize,
        wait_ms: u64,
    ) -> usize {
        let (copies, mut known) = watch::channel(1);
        let awaited = AwaitCopies {
            key,
            write_id: name,
            wanted,
            copies,
        };
        if self.parts.edges.copies.offer(awaited).is_ok() {
            let enough = async { while known.changed().await.is_ok() {} };
            let _ = tokio::time::timeout(Duration::from_millis(wait_ms), enough).await;
        }
        *known.borrow()
    }

    pub(super) async fn status(&self) -> Result<ServingStatus, MailboxError> {
        let read = |reply| ReadStatus { reply };
        self.ask(&self.parts.edges.status, read).await
    }

    /// What this replica has.
    pub async fn digest(&self) -> Result<DigestReport, MailboxError> {
        let read = |reply| ReadDigest { reply };
        self.ask(&self.parts.edges.digest, read).await
    }

    /// All that this replica keeps.
    ///
    /// # Errors
    /// While it does not serve, or lacks something that others have.
    pub(super) async fn export(&self) -> Result<StoreSnapshot, Problem> {
        match self
            .ask(&self.parts.edges.export, |reply| ExportSnapshot { reply })
            .await
        {
            Err(MailboxError::Stopped) => Err(Problem::Refused(ClientRefusal::Starting)),
            all => Ok(all?),
        }
    }

    /// How far the nodes of the cluster are.
    pub async fn standing(&self) -> Result<Vec<MemberProgress>, MailboxError> {
        let read = |reply| ReadMemberProgress { reply };
        self.ask(&self.parts.edges.standing, read).await
    }

    /// Wraps a transport so that its messages carry this node's envelope.
    pub(crate) fn seal(&self, transport: Rc<dyn PeerTransport>) -> Rc<dyn PeerTransport> {
        let sender = Rc::new(self.identity.clone());
        Rc::new(SealedTransport::new(transport, sender))
    }

    /// Checks the envelope of a datagram.
    pub(crate) fn open_datagram(&self, bytes: &Bytes) -> InboundDatagram {
        self.identity.open_datagram(bytes).unwrap_or_else(|error| {
            let malformed = &self.parts.metrics.peer_messages_malformed;
            let malformed = malformed.with_label_values(&["swim"]);
            malformed.inc();
            self.complaints.about_datagram(malformed.get(), &error);
            InboundDatagram::Discard
        })
    }

    /// Answers a peer's message, which is still in its envelope.
    ///
    /// # Errors
    /// [`PeerProblem`]; the message has changed nothing.
    pub async fn peer_call(&self, call: Call, body: &[u8]) -> Result<Bytes, PeerProblem> {
        let body = self.identity.open_call(body).inspect_err(|problem| {
            if matches!(problem, PeerProblem::NotUnderstood(_)) {
                self.count_malformed(call);
            }
        })?;
        match call {
            Call::Heartbeat => {
                let heartbeat: Heartbeat = self.understand(call, body)?;
                let (from, own) = (heartbeat.from.member.address(), self.topology().own_address);
                if from == own {
                    return Err(WireError::FromOwnAddress(own).into());
                }
                let take = |reply| ReceiveHeartbeat { heartbeat, reply };
                Ok(encoded(&self.ask(&self.parts.edges.heartbeat, take).await?))
            }
            Call::Push => {
                let batch: WriteBatch = self.understand(call, body)?;
                let batch = batch
                    .validate()
                    .inspect_err(|_| self.count_malformed(call))?;
                let take = |reply| ReceiveBatch { batch, reply };
                Ok(encoded(&self.ask(&self.parts.edges.batch, take).await?))
            }
            Call::Join => {
                let request: RepairRequest = self.understand(call, body)?;
                let read = |reply| ReadRepair { request, reply };
                let answer = encoded(&self.ask(&self.parts.edges.join, read).await?);
                self.parts.metrics.repair_bytes.inc_by(answer.len() as u64);
                Ok(answer)
            }
            Call::Forward => {
                let forward: ForwardRequest = self.understand(call, body)?;
                Ok(encoded(&forward::answer(forward, self).await))
            }
        }
    }

    /// Sends a message with a place for its answer, and waits for that.
    async fn ask<M: Send + 'static, T>(
        &self,
        edge: &Edge<M>,
        message: impl FnOnce(Reply<T>) -> M,
    ) -> Result<T, MailboxError> {
        let (reply, answer) = oneshot::channel();
        edge.offer(message(reply)).inspect_err(|refused| {
            if *refused == MailboxError::Full {
                let refused = &self.parts.metrics.refused;
                refused.with_label_values(&["overloaded"]).inc();
            }
        })?;
        answer.await.map_err(|_| MailboxError::Stopped)
    }

    fn understand<M: DeserializeOwned>(&self, call: Call, body: &[u8]) -> Result<M, WireError> {
        wire::decode(body).inspect_err(|_| self.count_malformed(call))
    }

    pub(super) fn count_malformed(&self, call: Call) {
        let malformed = &self.parts.metrics.peer_messages_malformed;
        malformed.with_label_values(&[call.name()]).inc();
    }

    pub(super) fn complaints(&self) -> &Complaints {
        &self.complaints
    }

    pub(super) fn count(&self, route: &str, method: &str, status: &str) {
        // Methods are free text: unknown ones share a label, so that nobody can grow the metrics.
        let known = ["GET", "PUT", "DELETE", "POST", "HEAD", "OPTIONS", "PATCH"];
        let method = known.into_iter().find(|m| *m == method).unwrap_or("other");
        let requests = &self.parts.metrics.requests;
        requests.with_label_values(&[route, method, status]).inc();
    }

    pub(super) fn time(&self, route: &str, took: Duration) {
        let latency = self.parts.metrics.latency.with_label_values(&[route]);
        latency.observe(took.as_secs_f64());
    }

    /// Everything that is counted, in Prometheus text.
    pub fn metrics_text(&self) -> String {
        let budgets = [("client", &self.client_bodies), ("peer", &self.peer_bodies)];
        for (whose, budget) in budgets {
            let gauge = self.parts.metrics.body_bytes.with_label_values(&[whose]);
            gauge.set(as_gauge(budget.held()));
        }
        self.identity.update_gauge();
        self.parts.metrics.to_text()
    }
}

fn encoded(answer: &impl Serialize) -> Bytes {
    wire::encode(answer).into()
}

impl From<MailboxError> for Problem {
    fn from(refused: MailboxError) -> Self {
        match refused {
            MailboxError::Full => Self::OVERLOADED,
            MailboxError::Stopped => Self::Gone,
        }
    }
}

//! A node without actors, for all tests that run several replicas.
//!
//! A [`Node`] is a [`Replica`] with its [`Gate`] and its [`Store`]. It passes events to the first
//! two and performs their effects, as the actors do, and keeps the messages for peers as values. It
//! has no timers and no network, so each test decides when a message arrives:
//!
//! - `replicas` scripts single scenarios, with the exchanges in `scripted`.
//! - `histories` generates sequences of requests, pushes and repairs.
//! - `model` adds timers, membership and a faulty network.
//!
//! The harness uses only the library's public interface. The actors themselves are tested in
//! `tests/actors/` and `tests/simulation/`.

mod effects;
pub(crate) mod scripted;

use std::cell::Cell;
use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

use causet::core::Millis;
use causet::core::crdt::PatchContext;
use causet::core::gate::{
    Commit, Gate, GateConfig, GateEffect, GateEvent, GateRequest, Operation, ReplyChannel, ReplyTo,
    Sequel,
};
use causet::core::id::Key;
use causet::core::id::writer::{Generation, Member};
use causet::core::membership::cluster::ClusterState;
use causet::core::membership::liveness::LinkStatus;
use causet::core::membership::view::MembershipSnapshot;
use causet::core::metadata::Metadata;
use causet::core::replica::durability::persistence::{DiskRoom, SyncPolicy, WrittenCheckpoint};
use causet::core::replica::{
    Admission, AdmitError, EndedRepair, Replica, ReplicaCheckpoint, ReplicaEvent, ReplicaOptions,
    RequestScope,
};
use causet::core::request::{Change, ClientWrite};
use causet::core::roles::KeyRoles;
use causet::core::sharding::slots::SlotSet;
use causet::core::store::{PageLimits, Store};
use causet::core::wire::{
    Digest, DigestScope, Heartbeat, RepairRequest, RepairResponse, ServingStatus, WriteBatch,
};
use causet::core::write::patch::Patch;
use causet::core::write::{Content, Version};

use self::effects::Outcome;
use crate::testing::{CONFIG, FixedClocks, Format};

/// A client with one run of writes.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) writes: Vec<ClientWrite>,
    /// The number of `writes` that the store has applied.
    pub(crate) applied: Cell<usize>,
    pub(crate) has_gone: Cell<bool>,
    pub(crate) is_answered: Cell<bool>,
}

impl Client {
    pub(crate) fn new(writes: Vec<ClientWrite>) -> Rc<Self> {
        Rc::new(Self {
            writes,
            applied: Cell::new(0),
            has_gone: Cell::new(false),
            is_answered: Cell::new(false),
        })
    }
}

#[derive(Debug)]
pub(crate) struct Channel(pub(crate) Rc<Client>);

impl ReplyChannel for Channel {
    fn is_closed(&self) -> bool {
        self.0.has_gone.get()
    }
}

pub(crate) fn reply_of(commit: &Commit<Channel>) -> &ReplyTo<Channel> {
    match &commit.sequel {
        Sequel::Check(check) => &check.run.reply,
        Sequel::Respond(reply, _) => reply,
    }
}

/// A replica, its gate and its store.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) replica: Replica,
    pub(crate) gate: Gate<Channel>,
    pub(crate) store: Store,
    /// The time of the next event.
    pub(crate) clocks: FixedClocks,
    /// The generation that the next change of the membership names.
    pub(crate) generation: Generation,
    /// The heartbeats that the node has sent, and that the test has not taken.
    pub(crate) heartbeats: Vec<Heartbeat>,
    /// The same for repair requests, each with its receiver.
    pub(crate) repairs: VecDeque<(Member, RepairRequest)>,
    /// True if the test plays the store's part for the effects in `to_store`.
    pub(crate) has_lagging_store: bool,
    /// The gate's effects, each with the replica's open context when it was sent.
    pub(crate) to_store: VecDeque<(GateEffect<Channel>, Option<PatchContext>)>,
    /// The format whose cells the node writes, in place of those that its gate has planned.
    pub(crate) format: Format,
    /// The limits of a page for which the peer names no size.
    page_limits: PageLimits,
    /// True if the node persists its state before each scripted heartbeat.
    persists: bool,
}

impl Node {
    /// Returns a node with an empty store. Its gate refuses the requests that would have to wait.
    pub(crate) fn new(replica: Replica) -> Self {
        let config = GateConfig {
            parked_max: 0,
            wait_max_ms: 0,
            wait_default_ms: Some(0),
            max_drift_ms: CONFIG.max_drift_ms,
            tick_ms: 250,
            roles: KeyRoles::default(),
        };
        Self {
            generation: replica.identity().generation,
            replica,
            gate: Gate::new(config, 0),
            store: Store::default(),
            clocks: FixedClocks::at(0),
            heartbeats: Vec::new(),
            repairs: VecDeque::new(),
            has_lagging_store: false,
            to_store: VecDeque::new(),
            format: Format::Current,
            page_limits: scripted::LARGE_PAGES,
            persists: false,
        }
    }

    pub(crate) fn with_options(mut self, options: ReplicaOptions) -> Self {
        self.replica = self.replica.with_options(options, self.clocks.now);
        self
    }

    /// Gives the node a disk, which holds only the states of [`Self::persist`].
    pub(crate) fn with_disk(self) -> Self {
        self.with_options(ReplicaOptions {
            sync: Some(SyncPolicy::Never),
            ..ReplicaOptions::default()
        })
    }

    /// Lets both clocks run until the monotonic one has reached `now`.
    pub(crate) fn at(&mut self, now: Millis) -> &mut Self {
        let elapsed_ms = now.saturating_sub(self.clocks.now);
        self.clocks.now += elapsed_ms;
        self.clocks.wall_ms += elapsed_ms;
        self
    }

    pub(crate) fn member(&self) -> Member {
        self.replica.identity().member
    }

    /// Admits a client's request for `key`, and returns the key's current version.
    pub(crate) fn read(
        &self,
        key: &Key,
        metadata: &Metadata,
    ) -> Result<(Admission, Option<Arc<Version>>), AdmitError> {
        let admission = self.replica.admit(RequestScope::Key(key), metadata)?;
        Ok((admission, self.store.get(key)))
    }

    pub(crate) fn checkpoint(&self, wall_ms: u64) -> ReplicaCheckpoint {
        self.replica.checkpoint(ServingStatus::Serving, wall_ms)
    }

    pub(crate) fn request(&mut self, client: Rc<Client>, metadata: &Metadata) -> Outcome {
        self.pass_to_gate(GateEvent::Request(GateRequest {
            operation: Operation::Write(client.writes.clone()),
            metadata: metadata.clone(),
            wait: None,
            reply: ReplyTo::over(Channel(client)),
        }))
    }

    /// Makes a PUT or a forced DELETE, and returns its push for the other owners. Returns `None` if
    /// the gate refuses it.
    pub(crate) fn write(
        &mut self,
        key: &Key,
        content: Content,
        metadata: &Metadata,
    ) -> Option<WriteBatch> {
        let change = match content {
            Content::Value(value) => Change::Put(value),
            Content::Tombstone => Change::Delete,
            other => panic!("neither a PUT nor a DELETE writes {other:?}"),
        };
        let mut write = ClientWrite::new(key.clone(), change);
        write.options.force = matches!(write.change, Change::Delete);
        self.request(Client::new(vec![write]), metadata).push
    }

    /// Like [`Self::write`], for a patch from a client without metadata.
    pub(crate) fn write_patch(&mut self, key: &Key, patch: &Patch) -> Option<WriteBatch> {
        let write = ClientWrite::new(key.clone(), Change::Patch(patch.clone().into()));
        self.request(Client::new(vec![write]), &Metadata::default())
            .push
    }

    pub(crate) fn set_link(&mut self, peer: Member, status: Option<LinkStatus>) {
        self.pass(ReplicaEvent::LinkChanged(peer, status));
    }

    /// Receives a peer's push, and stores the writes whose causes have arrived.
    pub(crate) fn deliver(&mut self, batch: WriteBatch) -> Outcome {
        self.pass(ReplicaEvent::Pushed {
            batch,
            has_room: true,
            reply: (),
        })
    }

    /// Receives a heartbeat, without merging its membership state.
    pub(crate) fn hear(&mut self, heartbeat: Arc<Heartbeat>, now: Millis) {
        self.at(now).pass(ReplicaEvent::PeerReported(heartbeat));
    }

    /// Installs the membership state, and the set of members that are up.
    pub(crate) fn set_cluster(&mut self, cluster: ClusterState, up: BTreeSet<Member>, now: Millis) {
        let shard_peers = cluster.shard_peers(self.member()).into_iter();
        let membership = MembershipSnapshot {
            unreached: Vec::new(),
            generation: self.generation,
            shard_peers: shard_peers.map(Member::address).collect(),
            cluster: Arc::new(cluster),
            view: up.into_iter().map(Member::address).collect(),
            removed: false,
            links: Vec::new(),
            is_upgraded: true,
        };
        self.at(now)
            .pass(ReplicaEvent::MembershipChanged(Box::new(membership)));
    }

    /// Hashes the values in `slots`, for the next heartbeats.
    pub(crate) fn compute_digest(&mut self, scope: DigestScope, slots: &SlotSet) {
        let hash = self.store.digest(slots, scope.expiring_before);
        self.pass(ReplicaEvent::DigestComputed(Digest { scope, hash }));
    }

    /// Answers a peer's repair request. `limits` are those of a page for which the peer names no
    /// size.
    pub(crate) fn serve_repair(
        &mut self,
        request: RepairRequest,
        limits: PageLimits,
        now: Millis,
    ) -> RepairResponse {
        self.page_limits = limits;
        let event = ReplicaEvent::RepairRequested(Box::new(request), ());
        self.at(now).pass(event).response.unwrap()
    }

    /// Receives the response to the repair request with this number. Returns the number of writes
    /// that the node has stored, or `None` if it has applied no page.
    pub(crate) fn finish_repair(
        &mut self,
        number: u64,
        response: RepairResponse,
        now: Millis,
    ) -> Option<usize> {
        let id = (self.generation, number);
        let outcome = self.at(now).end_repair(id, Ok(Some(response)));
        outcome.has_applied_page.then_some(outcome.stored)
    }

    /// Ends the repair request with this number without a response.
    pub(crate) fn fail_repair(&mut self, number: u64, now: Millis) {
        let id = (self.generation, number);
        self.at(now).end_repair(id, Err("no response".to_owned()));
    }

    pub(crate) fn end_repair(
        &mut self,
        request_id: (Generation, u64),
        result: Result<Option<RepairResponse>, String>,
    ) -> Outcome {
        // The peer's name serves only the log and the metrics.
        let peer = self.member();
        let ended = EndedRepair {
            peer,
            request_id,
            result,
        };
        self.pass(ReplicaEvent::RepairEnded(Box::new(ended)))
    }

    /// Treats the present state as durable. Heartbeats report that state until the next call.
    pub(crate) fn persist(&mut self, wall_ms: u64) {
        let checkpoint = self.checkpoint(wall_ms);
        self.pass(ReplicaEvent::Persisted(WrittenCheckpoint {
            report: checkpoint.report,
            room: DiskRoom::UNLIMITED,
            is_compacting: false,
        }));
    }

    /// Replaces the replica with one that has resumed from a checkpoint. The store stays.
    pub(crate) fn resume(&mut self, resumed: Replica) {
        *self = Self {
            store: std::mem::take(&mut self.store),
            persists: true,
            ..Self::new(resumed).with_disk()
        };
    }
}

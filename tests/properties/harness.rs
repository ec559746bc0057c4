//! A node without actors, for all tests that run several replicas.
//!
//! A [`Node`] is a [`Replica`] with its [`Store`]. It performs the work that the actors do between
//! the two, and takes and returns the messages for peers as values. It has no timers and no
//! network, so each test decides when a message arrives:
//!
//! - `replicas` scripts single scenarios, with the exchanges in `scripted`.
//! - `histories` generates sequences of requests, pushes and repairs.
//! - `model` adds timers, membership and a faulty network.
//!
//! The harness uses only the library's public interface. The actors themselves are tested in
//! `tests/actors/` and `tests/simulation/`.

pub(crate) mod scripted;

use std::collections::BTreeSet;
use std::sync::Arc;

use causet::core::Millis;
use causet::core::clock::wall_time::WallTime;
use causet::core::id::Key;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::{Member, WriteId};
use causet::core::membership::cluster::ClusterState;
use causet::core::metadata::Metadata;
use causet::core::replica::{
    Admission, AdmitError, Delivery, Maintenance, RepairOutcome, RepairPlan, Replica,
    ReplicaCheckpoint, RequestScope,
};
use causet::core::request::WriteOptions;
use causet::core::sharding::slots::SlotSet;
use causet::core::store::{PageLimits, PatchQuery, Store, StoreLimits};
use causet::core::wire::{
    Digest, DigestScope, Heartbeat, RepairPage, RepairRequest, RepairResponse, ServingStatus,
    WriteBatch,
};
use causet::core::write::patch::Patch;
use causet::core::write::{Content, Version};

/// The budget of tombstones is small, so that a few deletes exhaust it while a member is away.
const STORE_LIMITS: StoreLimits = StoreLimits {
    bytes: 1 << 30,
    tombstones: 8,
};

/// A replica and its store.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) replica: Replica,
    pub(crate) store: Store,
    /// True if the node persists a checkpoint before each heartbeat. A replica that has resumed
    /// from a checkpoint reports only its persisted state.
    persists: bool,
}

impl Node {
    /// Returns a node with an empty store.
    pub(crate) fn new(replica: Replica) -> Self {
        Self {
            replica,
            store: Store::default(),
            persists: false,
        }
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

    /// Makes a client's write, and returns its push for the other owners. Returns `None` if the key
    /// is outside the node's shard.
    pub(crate) fn write(
        &mut self,
        key: &Key,
        content: Content,
        metadata: &Metadata,
        wall_ms: u64,
    ) -> Option<WriteBatch> {
        self.write_with(key, |_| content, metadata, wall_ms)
    }

    /// Like [`Self::write`], for a patch from a client without metadata.
    pub(crate) fn write_patch(
        &mut self,
        key: &Key,
        patch: &Patch,
        wall_ms: u64,
    ) -> Option<WriteBatch> {
        let query = PatchQuery {
            patch: Some(patch),
            ttl_ms: None,
            options: WriteOptions::default(),
            now: Timestamp::from_ms(wall_ms),
            context: self.replica.patch_context(0)?,
        };
        let plan = self.store.plan_patch(key, query).unwrap();
        let content = |id| Content::Patch(plan.changes(Some(patch), id));
        self.write_with(key, content, &Metadata::default(), wall_ms)
    }

    fn write_with(
        &mut self,
        key: &Key,
        content: impl FnOnce(WriteId) -> Content,
        metadata: &Metadata,
        wall_ms: u64,
    ) -> Option<WriteBatch> {
        let written = self
            .replica
            .write_with(key.clone(), content, metadata, wall_ms);
        let (write, previous_timestamp) = written?;
        self.store.apply(write.clone());
        Some(WriteBatch {
            writer: write.id().writer,
            previous_timestamp,
            writes: vec![write],
        })
    }

    /// Receives a peer's push, and stores the writes whose causes have arrived.
    pub(crate) fn deliver(&mut self, batch: WriteBatch) -> Delivery {
        let delivery = self.replica.deliver(batch);
        self.store.apply_all(delivery.ready.clone());
        delivery
    }

    /// Installs the membership state, and the set of members that are up.
    pub(crate) fn set_cluster(&mut self, cluster: ClusterState, up: BTreeSet<Member>, now: Millis) {
        self.replica.set_cluster(Arc::new(cluster), up, now);
    }

    /// Returns the heartbeat of a serving node.
    pub(crate) fn heartbeat(&mut self, wall: WallTime) -> Heartbeat {
        if self.persists {
            self.persist(wall.ms);
        }
        self.replica.heartbeat(ServingStatus::Serving, wall)
    }

    /// Advances the replica's progress, and does the store's part of the work that becomes due. The
    /// caller may compute the digest and activate the map that the result names.
    pub(crate) fn maintain(&mut self, now: Millis, wall: WallTime) -> Maintenance {
        let due = self.replica.tick(now, wall);
        let store = &mut self.store;
        store.expire(due.expire_upto);
        store.collect_garbage(due.collect_upto, due.delete_retention, STORE_LIMITS);
        store.prune_dependencies(due.collect_upto, self.replica.stable());
        store.retain_collected(&due.recent_writers);
        store.release(&due.released_slots);
        due
    }

    /// Hashes the values in `slots`, for the next heartbeats.
    pub(crate) fn compute_digest(&mut self, scope: DigestScope, slots: &SlotSet) {
        let hash = self.store.digest(slots, scope.expiring_before);
        self.replica.set_digest(Digest { scope, hash });
    }

    /// Answers a peer's repair request. `limits` are those of a page for which the peer names no
    /// size.
    pub(crate) fn serve_repair(
        &mut self,
        request: RepairRequest,
        limits: PageLimits,
        now: Millis,
    ) -> RepairResponse {
        let limits = limits.granting(request.page_bytes);
        match self.replica.plan_repair(request, now) {
            RepairPlan::Respond(response) => response,
            RepairPlan::ReadPage(queries) => RepairResponse::Page(RepairPage {
                merge_mark: self.replica.pending_merge().unwrap_or_default(),
                ..self.store.read_page(queries, limits)
            }),
        }
    }

    /// Receives the response to the repair request with this number. Returns the number of writes
    /// that the node has stored, or `None` if it has applied no page.
    pub(crate) fn finish_repair(
        &mut self,
        number: u64,
        response: RepairResponse,
        now: Millis,
    ) -> Option<usize> {
        let outcome = self.replica.receive_repair(number, Some(response), now);
        let RepairOutcome::Apply(page, released) = outcome else {
            return None;
        };
        let stored = page.writes.len() + released.len();
        self.store.apply_page(page);
        self.store.apply_all(released);
        Some(stored)
    }

    /// Ends the repair request with this number without a response.
    pub(crate) fn fail_repair(&mut self, number: u64, now: Millis) {
        self.replica.receive_repair(number, None, now);
    }

    pub(crate) fn checkpoint(&self, wall_ms: u64) -> ReplicaCheckpoint {
        self.replica.checkpoint(ServingStatus::Serving, wall_ms)
    }

    /// Treats the present state as durable. Heartbeats report that state until the next call.
    pub(crate) fn persist(&mut self, wall_ms: u64) {
        let checkpoint = self.checkpoint(wall_ms);
        self.replica.mark_level_persisted(checkpoint.level);
        self.replica.mark_persisted(checkpoint.report);
    }

    /// Replaces the replica with one that has resumed from a checkpoint. The store stays.
    pub(crate) fn resume(&mut self, resumed: Replica) {
        self.replica = resumed;
        self.persists = true;
    }
}

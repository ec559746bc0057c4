//! A model node: the core state machines, wired together without actors.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::model::world::SILENCE_MS;
use causet::core::Millis;
use causet::core::causality::buffer::BufferLimits;
use causet::core::id::writer::{Generation, Member};
use causet::core::membership::cluster::{ClusterState, NodeIdentity};
use causet::core::membership::liveness::LinkStatus;
use causet::core::replication::replica::{RepairOutcome, RepairPlan, Replica, ReplicaConfig};
use causet::core::sharding::map::ShardMap;
use causet::core::store::{PageLimits, Store, StoreLimits};
use causet::core::wire::{Heartbeat, RepairRequest, RepairResponse, ServingStatus, WriteBatch};

/// A message between nodes.
#[derive(Debug, Clone)]
pub(crate) enum Message {
    Heartbeat(Arc<Heartbeat>),
    /// The cluster state that a link sends to a node whose generation has ended.
    Table(NodeIdentity, Arc<ClusterState>),
    Push(WriteBatch),
    RepairRequest(RepairRequest),
    RepairResponse(Generation, u64, RepairResponse),
}

/// An outgoing message and its receiver.
pub(crate) type Outgoing = (Member, Message);

pub(crate) const CONFIG: ReplicaConfig = ReplicaConfig {
    margin_ms: 60,
    bootstrap_ms: 200,
    pending_max_ms: 200,
    silence_ms: SILENCE_MS,
    handoff_hold_ms: 150,
    max_drift_ms: 60_000,
    clock_page_entries: 4,
    buffer: BufferLimits {
        writes: 50,
        bytes: 1 << 20,
    },
};

/// A running node. A crash discards it with all its data.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) own: Member,
    pub(crate) generation: Generation,
    pub(crate) cluster: ClusterState,
    pub(crate) replica: Replica,
    pub(crate) store: Store,
    /// When each peer's last heartbeat arrived.
    last_heard: BTreeMap<Member, Millis>,
    page: PageLimits,
    /// The number and the deadline of each repair request that may still be in flight. A real link
    /// fails a request that makes no progress.
    repair_deadlines: Vec<(u64, Millis)>,
    /// How often the node has switched to a new generation while it was running. A generation
    /// normally identifies one run of a node.
    pub(crate) renewals: u64,
}

impl Node {
    pub(crate) fn start(
        (own, generation): (Member, Generation),
        view: &[Member],
        map: ShardMap,
        page_bytes: usize,
        now: Millis,
    ) -> Self {
        let cluster = ClusterState::new(own, generation, view, map);
        let mut replica = Replica::new(own, generation, Arc::new(cluster.clone()), CONFIG, now);
        // Half of all generations take their peers to be distant, and so repair with several
        // requests at a time.
        let link = LinkStatus {
            round_trip_ms: 15 * (generation.as_u64() % 2),
            ..LinkStatus::default()
        };
        for peer in view {
            replica.set_link(*peer, Some(link));
        }
        Self {
            own,
            generation,
            cluster,
            replica,
            store: Store::default(),
            last_heard: BTreeMap::new(),
            page: PageLimits { bytes: page_bytes },
            repair_deadlines: Vec::new(),
            renewals: 0,
        }
    }

    pub(crate) fn up(&self, now: Millis) -> BTreeSet<Member> {
        let recent = |(_, at): &(&Member, &Millis)| now - **at < SILENCE_MS;
        let up = self
            .last_heard
            .iter()
            .filter(recent)
            .map(|(member, _)| *member);
        let up = up.filter(|member| self.cluster.is_member(*member));
        up.chain([self.own]).collect()
    }

    pub(crate) fn sync_cluster(&mut self, now: Millis) {
        let cluster = Arc::new(self.cluster.clone());
        self.replica.set_cluster(cluster, self.up(now), now);
    }

    fn renew(&mut self, wall_ms: u64) {
        self.generation = self
            .cluster
            .generation(self.own)
            .max(self.generation)
            .successor(wall_ms, 7);
        self.cluster.record_generation(self.own, self.generation);
        self.replica.renew(self.generation);
        self.renewals += 1;
    }

    pub(crate) fn tick(&mut self, now: Millis, wall_ms: u64) -> Vec<Outgoing> {
        self.sync_cluster(now);
        let wall = self.replica.wall_time(wall_ms, now);
        let due = self.replica.tick(now, wall);
        let limits = StoreLimits {
            bytes: 1 << 30,
            tombstones: 8,
        };
        (self.store).collect_garbage(due.collect_upto, due.delete_retention, limits);
        self.store
            .prune_dependencies(due.collect_upto, self.replica.stable());
        self.store.retain_collected(&due.recent_writers);
        self.store.release(&due.released_slots);
        if let Some(map) = due.activate_map {
            self.cluster.activate_map(map);
            self.sync_cluster(now);
        }
        let mut sent = self.repair_request(now);
        sent.extend(self.heartbeats(now, wall_ms));
        sent
    }

    fn heartbeats(&mut self, now: Millis, wall_ms: u64) -> impl Iterator<Item = Outgoing> + use<> {
        let wall = self.replica.wall_time(wall_ms, now);
        let heartbeat = Arc::new(self.replica.heartbeat(ServingStatus::Serving, wall));
        let others = self
            .cluster
            .known_members()
            .filter(|other| *other != self.own);
        let others: Vec<Member> = others.collect();
        others
            .into_iter()
            .map(move |other| (other, Message::Heartbeat(heartbeat.clone())))
    }

    fn repair_request(&mut self, now: Millis) -> Vec<Outgoing> {
        for (number, _) in (self.repair_deadlines).extract_if(.., |(_, at)| *at <= now) {
            self.replica.receive_repair(number, None, now);
        }
        let mut sent = Vec::new();
        while let Some((peer, request)) = self.replica.next_repair(now) {
            // Some requests outlast the slowest message, so that very old pages are applied too.
            let patience_ms = if request.number % 8 == 0 { 650 } else { 150 };
            (self.repair_deadlines).push((request.number, now + patience_ms));
            sent.push((peer, Message::RepairRequest(request)));
        }
        sent
    }

    /// Merges a peer's membership state into this node's. Returns false if the message is outdated
    /// because it comes from an earlier run (generation) of the peer.
    fn merge_cluster(
        &mut self,
        from: NodeIdentity,
        theirs: &ClusterState,
        (now, wall_ms): (Millis, u64),
    ) -> bool {
        let known = self.cluster.clone();
        self.cluster.merge(theirs);
        self.cluster.record_generation(from.member, from.generation);
        if self.cluster.has_ended(self.replica.identity()) {
            self.renew(wall_ms);
        }
        if self.cluster != known {
            self.sync_cluster(now);
        }
        !self.cluster.has_ended(from)
    }

    pub(crate) fn receive(
        &mut self,
        message: Message,
        (now, wall_ms): (Millis, u64),
    ) -> Vec<Outgoing> {
        let respond = |node: &Self, to: Member| {
            let cluster = node.replica.cluster().clone();
            vec![(to, Message::Table(node.replica.identity(), cluster))]
        };
        match message {
            Message::Heartbeat(heartbeat) => {
                let from = heartbeat.from;
                let known = self.cluster.clone();
                if !self.merge_cluster(from, &heartbeat.cluster, (now, wall_ms)) {
                    return respond(self, from.member);
                }
                self.last_heard.insert(from.member, now);
                self.replica.receive_heartbeat(heartbeat, now);
                let mut sent = self.repair_request(now);
                if self.cluster != known {
                    sent.extend(self.heartbeats(now, wall_ms));
                }
                sent
            }
            Message::Table(from, cluster) => {
                self.merge_cluster(from, &cluster, (now, wall_ms));
                Vec::new()
            }
            Message::Push(batch) => {
                let delivery = self.replica.deliver(batch);
                for write in delivery.ready {
                    self.store.apply(write);
                }
                Vec::new()
            }
            Message::RepairRequest(request) => {
                let (to, number) = (request.from, request.number);
                let limits = self.page.granting(request.page_bytes);
                let response = match self.replica.plan_repair(request, now) {
                    RepairPlan::ReadPage(queries) => {
                        let mut page = self.store.read_page(queries, limits);
                        page.merge_mark = self.replica.pending_merge().unwrap_or_default();
                        RepairResponse::Page(page)
                    }
                    RepairPlan::Respond(response) => response,
                };
                vec![(
                    to.member,
                    Message::RepairResponse(to.generation, number, response),
                )]
            }
            Message::RepairResponse(to, number, response) => {
                if to != self.generation {
                    return Vec::new();
                }
                let is_answered = !matches!(response, RepairResponse::Refused(_));
                let outcome = self.replica.receive_repair(number, Some(response), now);
                if let RepairOutcome::Apply(page, released) = outcome {
                    self.store.apply_page(page);
                    for write in released {
                        self.store.apply(write);
                    }
                }
                if is_answered {
                    self.repair_request(now)
                } else {
                    Vec::new()
                }
            }
        }
    }
}

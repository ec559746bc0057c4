//! The surroundings of a model's node: its membership state, its failure detector and the
//! deadlines of its repairs. A host reacts to each message and tick with the messages to send.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use causet::core::Millis;
use causet::core::id::writer::{Generation, Member};
use causet::core::membership::cluster::{ClusterState, NodeIdentity};
use causet::core::membership::liveness::LinkStatus;
use causet::core::replica::delivery::buffer::BufferLimits;
use causet::core::replica::{Replica, ReplicaConfig, ReplicaEvent};
use causet::core::sharding::map::ShardMap;
use causet::core::store::PageLimits;
use causet::core::wire::{Heartbeat, RepairRequest, RepairResponse, WriteBatch};

use crate::harness::Node;
use crate::model::world::SILENCE_MS;
use crate::testing::FixedClocks;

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
pub(crate) struct Host {
    pub(crate) own: Member,
    pub(crate) generation: Generation,
    /// The membership state. The node learns of a change with [`Self::sync_cluster`].
    pub(crate) cluster: ClusterState,
    pub(crate) node: Node,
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

impl Host {
    pub(crate) fn start(
        own: Member,
        generation: Generation,
        view: &[Member],
        map: ShardMap,
        page_bytes: usize,
        now: Millis,
    ) -> Self {
        let cluster = ClusterState::new(own, generation, view, map);
        let replica = Replica::new(own, generation, Arc::new(cluster.clone()), CONFIG, now);
        let mut node = Node::new(replica);
        // Half of all generations take their peers to be distant, and so repair with several
        // requests at a time.
        let link = LinkStatus {
            round_trip_ms: 15 * (generation.as_u64() % 2),
            ..LinkStatus::default()
        };
        for peer in view {
            node.set_link(*peer, Some(link));
        }
        Self {
            own,
            generation,
            cluster,
            node,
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
        self.node
            .set_cluster(self.cluster.clone(), self.up(now), now);
    }

    fn renew(&mut self, wall_ms: u64) {
        self.generation = self
            .cluster
            .generation(self.own)
            .max(self.generation)
            .successor(wall_ms, 7);
        self.cluster.record_generation(self.own, self.generation);
        self.node.generation = self.generation;
        self.renewals += 1;
    }

    pub(crate) fn tick(&mut self, now: Millis, wall_ms: u64) -> Vec<Outgoing> {
        self.set_time(now, wall_ms);
        self.sync_cluster(now);
        // The model computes no digest, because the repair after a mismatch would hide the fault
        // that made the replicas differ.
        if let Some(map) = self.node.pass(ReplicaEvent::Tick).activate_map {
            self.cluster.activate_map(map);
            self.sync_cluster(now);
        }
        self.take_sent(now)
    }

    /// Sets the node's clocks, and fails the repair requests that are overdue.
    pub(crate) fn set_time(&mut self, now: Millis, wall_ms: u64) {
        self.node.clocks = FixedClocks { now, wall_ms };
        for (number, _) in (self.repair_deadlines).extract_if(.., |(_, at)| *at <= now) {
            self.node.fail_repair(number, now);
        }
    }

    /// Takes the repair requests and the heartbeats that the node has sent.
    fn take_sent(&mut self, now: Millis) -> Vec<Outgoing> {
        let mut sent = Vec::new();
        for (peer, request) in self.node.repairs.drain(..) {
            // Some requests outlast the slowest message, so that very old pages are applied too.
            let patience_ms = if request.number % 8 == 0 { 650 } else { 150 };
            (self.repair_deadlines).push((request.number, now + patience_ms));
            sent.push((peer, Message::RepairRequest(request)));
        }
        for heartbeat in self.node.heartbeats.drain(..).map(Arc::new) {
            let others = self.cluster.known_members().filter(|it| *it != self.own);
            sent.extend(others.map(|other| (other, Message::Heartbeat(heartbeat.clone()))));
        }
        sent
    }

    /// Merges a peer's membership state into this node's. Returns false if the message is outdated
    /// because it comes from an earlier run (generation) of the peer.
    fn merge_cluster(
        &mut self,
        from: NodeIdentity,
        theirs: &ClusterState,
        now: Millis,
        wall_ms: u64,
    ) -> bool {
        let known = self.cluster.clone();
        self.cluster.merge(theirs);
        self.cluster.record_generation(from.member, from.generation);
        if self.cluster.has_ended(self.node.replica.identity()) {
            self.renew(wall_ms);
        }
        if self.cluster != known {
            self.sync_cluster(now);
        }
        !self.cluster.has_ended(from)
    }

    pub(crate) fn receive(&mut self, message: Message, now: Millis, wall_ms: u64) -> Vec<Outgoing> {
        self.set_time(now, wall_ms);
        let mut sent = Vec::new();
        match message {
            Message::Heartbeat(heartbeat) => {
                let from = heartbeat.from;
                if self.merge_cluster(from, &heartbeat.cluster, now, wall_ms) {
                    self.last_heard.insert(from.member, now);
                    self.node.hear(heartbeat, now);
                } else {
                    let replica = &self.node.replica;
                    let table = Message::Table(replica.identity(), replica.cluster().clone());
                    sent.push((from.member, table));
                }
            }
            Message::Table(from, cluster) => {
                self.merge_cluster(from, &cluster, now, wall_ms);
            }
            Message::Push(batch) => {
                self.node.deliver(batch);
            }
            Message::RepairRequest(request) => {
                let to = request.from;
                let number = request.number;
                let response = self.node.serve_repair(request, self.page, now);
                sent.push((
                    to.member,
                    Message::RepairResponse(to.generation, number, response),
                ));
            }
            Message::RepairResponse(to, number, response) => {
                self.node.end_repair((to, number), Ok(Some(response)));
            }
        }
        sent.extend(self.take_sent(now));
        sent
    }
}

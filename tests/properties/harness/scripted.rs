//! Steps for tests that say exactly what happens to each node.
//!
//! A message arrives at once. It is encoded and decoded on its way, so that its receiver gets only
//! the ID of a vector clock's stable part, as in production. One value serves as both the monotonic
//! time and the wall time.

use std::collections::BTreeSet;
use std::sync::Arc;

use causet::core::Millis;
use causet::core::clock::wall_time::WallTime;
use causet::core::id::Key;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::{Generation, Member, WriteId};
use causet::core::membership::cluster::{ClusterState, ForgetDecision};
use causet::core::metadata::Metadata;
use causet::core::replica::{Replica, ReplicaCheckpoint, ReplicaEvent};
use causet::core::sharding::map::ShardMap;
use causet::core::store::PageLimits;
use causet::core::wire::{
    Heartbeat, ProgressReport, RepairPage, RepairQuery, RepairRequest, RepairResponse, decode,
    encode,
};
use causet::core::write::{Content, Value};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::harness::Node;
use crate::harness::effects::Outcome;
use crate::testing::{CONFIG, member, replica, wall};

/// The limits of a page that holds all writes of a test.
pub(crate) const LARGE_PAGES: PageLimits = PageLimits { bytes: 1 << 20 };

pub(crate) fn key(text: &str) -> Key {
    Key::new(text).unwrap()
}

/// Returns a set of keys, for a comparison with [`Node::keys`].
pub(crate) fn set(keys: &[&str]) -> BTreeSet<String> {
    keys.iter().map(|key| (*key).to_owned()).collect()
}

/// Returns an automatic decision of member 1 to forget a member.
pub(crate) fn forget_decision() -> ForgetDecision {
    ForgetDecision {
        decided_at: Timestamp::from_ms(5_000),
        decided_by: member(1),
        by_operator: false,
    }
}

fn round_trip<M: Serialize + DeserializeOwned>(message: &M) -> M {
    decode(&encode(message)).unwrap()
}

/// Runs ten rounds in which each node ticks and then repairs from every other node. Returns the
/// time at which the last round ends.
pub(crate) fn run(nodes: &mut [Node], mut now: Millis) -> Millis {
    for _ in 0..10 {
        for at in 0..nodes.len() {
            nodes[at].tick(now);
            for other in (0..nodes.len()).filter(|other| *other != at) {
                // Only one peer counts as reachable at a time.
                now += CONFIG.silence_ms;
                let [node, peer] = nodes.get_disjoint_mut([at, other]).unwrap();
                node.repair_from(peer, now);
            }
        }
    }
    now
}

impl Node {
    /// Returns an empty node for member `n`, whose peers are `others`. The node has given up
    /// looking for a peer to copy data from.
    pub(crate) fn empty(n: u16, others: &[u16]) -> Self {
        // A node that has read its clock while it was alone does not wait for its peers' clocks.
        let mut node = Self::new(replica(n, &[]));
        node.pass(ReplicaEvent::SummaryRequested(()));
        // Members that no node has ever heard can have no data.
        let members: Vec<_> = others.iter().copied().map(member).collect();
        let unheard =
            ClusterState::new(member(n), node.generation, &members, ShardMap::unsharded());
        node.set_cluster(unheard, BTreeSet::new(), 0);
        assert_eq!(node.repair_at_tick(CONFIG.bootstrap_ms), None);
        let cluster = ClusterState::clone(replica(n, others).cluster());
        node.set_cluster(cluster, BTreeSet::new(), CONFIG.bootstrap_ms);
        node
    }

    /// Returns member 1, which has just started and still has to copy its data from `others`.
    pub(crate) fn newcomer(others: &[u16]) -> Self {
        Self::new(replica(1, others))
    }

    pub(crate) fn put(&mut self, text: &str, now: Millis) -> WriteId {
        self.write_for_new_client(text, Content::Value(Value::new("1").unwrap()), now)
    }

    pub(crate) fn delete(&mut self, text: &str, now: Millis) -> WriteId {
        self.write_for_new_client(text, Content::Tombstone, now)
    }

    fn write_for_new_client(&mut self, text: &str, content: Content, now: Millis) -> WriteId {
        let push = self
            .at(now)
            .write(&key(text), content, &Metadata::default());
        push.unwrap().writes[0].id()
    }

    /// Returns the keys that have a value.
    pub(crate) fn keys(&self) -> BTreeSet<String> {
        let live = self.store.writes();
        let live = live.filter(|it| it.version.content.value().is_some());
        live.map(|it| it.key.as_str().to_owned()).collect()
    }

    /// Returns the replica's present progress, whether it is persisted or not.
    pub(crate) fn report(&self) -> Arc<ProgressReport> {
        self.checkpoint(0).report
    }

    /// Returns the heartbeat that the node would send now, without the work of a tick.
    pub(crate) fn heartbeat(&mut self, wall: WallTime) -> Heartbeat {
        if self.persists {
            self.persist(wall.ms);
        }
        self.replica.heartbeat(self.replica.status(), wall)
    }

    /// Takes the oldest repair request that the node has sent.
    pub(crate) fn next_repair(&mut self) -> Option<(Member, RepairRequest)> {
        self.repairs.pop_front()
    }

    /// Fails the repair requests that the test has not taken.
    pub(crate) fn lose_repairs(&mut self, now: Millis) {
        while let Some((_, request)) = self.next_repair() {
            self.fail_repair(request.number, now);
        }
    }

    /// Takes the first repair request of a tick. Earlier ones that the test has not taken are lost.
    pub(crate) fn repair_at_tick(&mut self, now: Millis) -> Option<(Member, RepairRequest)> {
        self.lose_repairs(now);
        self.tick(now);
        self.next_repair()
    }

    /// Does the periodic work, including the store's digest.
    pub(crate) fn tick(&mut self, now: Millis) -> Outcome {
        let due = self.at(now).pass(ReplicaEvent::Tick);
        if let Some((scope, slots)) = &due.digest {
            self.compute_digest(*scope, slots);
        }
        due
    }

    /// Receives a heartbeat of `peer`, and merges its membership state. All members count as up.
    pub(crate) fn receive_heartbeat(&mut self, peer: &mut Self, now: Millis) {
        let heartbeat = round_trip(&peer.heartbeat(wall(now)));
        let mut cluster = self.cluster();
        cluster.merge(&heartbeat.cluster);
        let up = cluster.members().collect();
        self.set_cluster(cluster, up, now);
        self.hear(Arc::new(heartbeat), now);
    }

    /// Receives two heartbeats of `peer`. A write counts as missing once both have reported it.
    /// Earlier requests that the test has not taken are lost, since they may be for another peer.
    pub(crate) fn notice_missing_writes(&mut self, peer: &mut Self, now: Millis) {
        self.lose_repairs(now);
        self.receive_heartbeat(peer, now);
        self.receive_heartbeat(peer, now);
    }

    /// Answers a repair request.
    pub(crate) fn respond(
        &mut self,
        request: &RepairRequest,
        limits: PageLimits,
        now: Millis,
    ) -> RepairResponse {
        round_trip(&self.serve_repair(round_trip(request), limits, now))
    }

    /// Sends the next repair request to `peer` and applies the response. Returns the request's
    /// query, or `None` if no repair is due.
    pub(crate) fn request_repair(
        &mut self,
        peer: &mut Self,
        limits: PageLimits,
        now: Millis,
    ) -> Option<RepairQuery> {
        let (receiver, request) = self.next_repair()?;
        assert_eq!(receiver, peer.member());
        let response = peer.respond(&request, limits, now);
        self.finish_repair(request.number, response, now);
        Some(request.query)
    }

    /// Receives an empty page for the repair request with this number. Returns true if the node
    /// has applied it.
    pub(crate) fn uses_response(&mut self, number: u64, now: Millis) -> bool {
        let response = RepairResponse::Page(RepairPage::default());
        self.finish_repair(number, response, now).is_some()
    }

    /// Receives two heartbeats from `peer`, then requests repairs from `peer` until none is due.
    /// Returns the requests.
    pub(crate) fn repair_from(&mut self, peer: &mut Self, now: Millis) -> Vec<RepairQuery> {
        self.notice_missing_writes(peer, now);
        let requests = std::iter::from_fn(|| self.request_repair(peer, LARGE_PAGES, now));
        let requests: Vec<RepairQuery> = requests.take(100).collect();
        assert!(requests.len() < 100, "the repair does not end");
        requests
    }

    fn cluster(&self) -> ClusterState {
        ClusterState::clone(self.replica.cluster())
    }

    /// Changes the membership state. The members `up` count as up afterwards.
    pub(crate) fn change_cluster(
        &mut self,
        up: &[u16],
        now: Millis,
        change: impl FnOnce(&mut ClusterState),
    ) {
        let mut cluster = self.cluster();
        change(&mut cluster);
        self.set_cluster(cluster, up.iter().copied().map(member).collect(), now);
    }

    /// Makes member 1 forget member `n` at 20 ms.
    pub(crate) fn forget(&mut self, n: u16, by_operator: bool) {
        let decision = ForgetDecision {
            by_operator,
            ..forget_decision()
        };
        self.change_cluster(&[1], 20, |it| it.forget(member(n), decision));
    }

    /// Switches the node to a later generation (run), in a cluster whose other members are
    /// `others`.
    pub(crate) fn renew(&mut self, others: &[u16], now: Millis) {
        let generation = Generation::new(10_000 + now, 0);
        let mut cluster = ClusterState::clone(replica(9, others).cluster());
        let for_good = ForgetDecision {
            by_operator: true,
            ..forget_decision()
        };
        cluster.forget(member(9), for_good);
        cluster.record_generation(self.member(), generation);
        self.generation = generation;
        self.set_cluster(cluster, BTreeSet::new(), now);
    }

    /// Restarts the node from `checkpoint`, as the run `generation`. The store stays.
    pub(crate) fn restart(&mut self, checkpoint: &ReplicaCheckpoint, generation: Generation) {
        let own = checkpoint.member;
        let cluster = ClusterState::clone(&checkpoint.cluster).resumed(own, generation, &[]);

        self.resume(Replica::resume(
            checkpoint,
            own,
            generation,
            cluster.into(),
            CONFIG,
            0,
        ));
    }

    /// Puts the replica into a state that would take a long history to reach, by resuming its
    /// present run from a changed checkpoint. The replica loses what a checkpoint omits, such as
    /// its links, its buffered writes and its peers' heartbeats.
    pub(crate) fn amend(&mut self, now: Millis, change: impl FnOnce(&mut ReplicaCheckpoint)) {
        let mut checkpoint = self.checkpoint(now);
        change(&mut checkpoint);

        let cluster = checkpoint.cluster.clone();
        self.resume(Replica::resume(
            &checkpoint,
            checkpoint.member,
            checkpoint.generation,
            cluster,
            CONFIG,
            now,
        ));
    }

    /// [Amends](Self::amend) the replica, so that it waits for no write of member `n` up to
    /// `upto_ms`.
    pub(crate) fn raise_watermark(&mut self, n: u16, upto_ms: u64, now: Millis) {
        self.amend(now, |checkpoint| {
            for state in &mut Arc::make_mut(&mut checkpoint.report).range_states {
                let watermark = &mut state.coverage.watermark;
                watermark.raise(member(n), Timestamp::from_ms(upto_ms));
            }
        });
    }
}

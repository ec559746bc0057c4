//! Replicas with their stores, driven by random client requests, pushes and repairs. The replicas
//! never run their timers, so their watermarks stay at zero. `tests/properties/model` tests watermarks,
//! crashes and reshards.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use causet::core::Millis;
use causet::core::causality::buffer::BufferLimits;
use causet::core::causality::metadata::Metadata;
use causet::core::causality::vector_clock::VectorClock;
use causet::core::causality::write::{Content, Value, Write};
use causet::core::id::Key;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::WriteId;
use causet::core::membership::cluster::ClusterState;
use causet::core::replication::replica::{
    RepairOutcome, RepairPlan, Replica, ReplicaConfig, RequestScope,
};
use causet::core::sharding::map::ShardMap;
use causet::core::store::{PageLimits, Store};
use causet::core::wire::{RepairResponse, ServingStatus, WriteBatch};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;

use crate::strategies::{member, writer};

/// The number of nodes that the random steps of a test act on.
pub(super) const WRITERS: usize = 3;
/// The index of an extra node. The random steps never touch it, so it stays empty.
pub(super) const OBSERVER: usize = WRITERS;
const CLIENTS: usize = 3;
const KEYS: [&str; 3] = ["a", "b", "c"];

const CONFIG: ReplicaConfig = ReplicaConfig {
    margin_ms: 0,
    bootstrap_ms: 0,
    pending_max_ms: 0,
    silence_ms: 10,
    handoff_hold_ms: 10,
    max_drift_ms: 60_000,
    clock_page_entries: 4,
    buffer: BufferLimits {
        writes: 1_000,
        bytes: 1 << 20,
    },
};

#[derive(Debug, Clone)]
pub(super) enum Step {
    /// A client reads a key, or writes `content` at a node whose wall clock shows `wall_ms`.
    Request {
        client: usize,
        node: usize,
        key: usize,
        content: Option<Content>,
        wall_ms: u64,
    },
    /// One node receives a write that another node made earlier.
    Push {
        from: usize,
        to: usize,
        write: Index,
    },
    Repair {
        from: usize,
        to: usize,
    },
}

pub(super) fn any_steps() -> impl Strategy<Value = Vec<Step>> {
    let content = prop_oneof![
        3 => Just(Some(Content::Value(Value::new("1").unwrap()))),
        1 => Just(Some(Content::Tombstone)),
        2 => Just(None),
    ];
    let request = (0..CLIENTS, 0..WRITERS, 0..KEYS.len(), content, 1..50_u64);
    let pair = || (0..WRITERS, 1..WRITERS).prop_map(|(from, by)| (from, (from + by) % WRITERS));
    let step = prop_oneof![
        6 => request.prop_map(|(client, node, key, content, wall_ms)| {
            Step::Request { client, node, key, content, wall_ms }
        }),
        4 => (pair(), any::<Index>()).prop_map(|((from, to), write)| Step::Push { from, to, write }),
        1 => pair().prop_map(|(from, to)| Step::Repair { from, to }),
    ];
    vec(step, 1..50)
}

/// A node's vector clock and the ID of each key's current version.
pub(super) type NodeState = (VectorClock, BTreeMap<Key, WriteId>);

pub(super) struct Node {
    pub(super) replica: Replica,
    store: Store,
    /// The node's own writes, in order.
    pub(super) log: Vec<Write>,
}

impl Node {
    /// Returns node `index` with no data, ready to serve clients.
    pub(super) fn new(index: usize) -> Self {
        let own = writer(u8::try_from(index).unwrap());
        let members = [0, 1, 2, 3].map(member);
        let mut cluster =
            ClusterState::new(own.member, own.generation, &members, ShardMap::unsharded());
        for peer in [0, 1, 2, 3].map(writer) {
            cluster.record_generation(peer.member, peer.generation);
        }
        let mut replica = Replica::new(own.member, own.generation, Arc::new(cluster), CONFIG, 0);
        assert_eq!(replica.next_repair(0), None);
        Self {
            replica,
            store: Store::default(),
            log: Vec::new(),
        }
    }

    pub(super) fn state(&self) -> NodeState {
        let clock = &self.replica.range_states().get(0).unwrap().coverage.clock;
        let current = KEYS.into_iter().filter_map(|key| {
            let key = Key::new(key).unwrap();
            self.store
                .get(&key)
                .map(|version| (key.clone(), version.id))
        });
        (clock.clone(), current.collect())
    }

    /// Returns a batch of the node's own writes at the positions `range` in its log.
    pub(super) fn batch(&self, range: std::ops::Range<usize>) -> WriteBatch {
        let previous = self.log[..range.start].last();
        WriteBatch {
            writer: self.log[0].id().writer,
            previous_timestamp: previous.map_or(Timestamp::ZERO, |write| write.id().timestamp),
            writes: self.log[range].to_vec(),
        }
    }

    pub(super) fn deliver(&mut self, batch: WriteBatch) {
        for write in self.replica.deliver(batch).ready {
            self.store.apply(write);
        }
    }
}

#[derive(Default, Clone)]
struct Client {
    metadata: Metadata,
    observed: BTreeSet<WriteId>,
}

pub(super) struct Cluster {
    pub(super) nodes: Vec<Node>,
    /// For each write, all writes that its client had observed, directly or transitively.
    pub(super) causes: BTreeMap<WriteId, BTreeSet<WriteId>>,
    clients: Vec<Client>,
    now: Millis,
}

impl Cluster {
    /// Returns a new cluster that has run `steps`. After each step, checks the invariants of the
    /// node that the step affected.
    pub(super) fn after(steps: Vec<Step>) -> Self {
        let mut cluster = Self {
            nodes: (0..=OBSERVER).map(Node::new).collect(),
            causes: BTreeMap::new(),
            clients: vec![Client::default(); CLIENTS],
            now: 0,
        };
        for step in steps {
            let affected = cluster.perform(step);
            cluster.check(affected);
        }
        cluster
    }

    /// Performs a step and returns the index of the node that it may have changed.
    fn perform(&mut self, step: Step) -> usize {
        match step {
            Step::Request {
                client,
                node,
                key,
                content,
                wall_ms,
            } => {
                let key = Key::new(KEYS[key]).unwrap();
                self.request(
                    client,
                    node,
                    &key,
                    content.map(|content| (content, wall_ms)),
                );
                node
            }
            Step::Push { from, to, write } => {
                if !self.nodes[from].log.is_empty() {
                    let at = write.index(self.nodes[from].log.len());
                    let batch = self.nodes[from].batch(at..at + 1);
                    self.nodes[to].deliver(batch);
                }
                to
            }
            Step::Repair { from, to } => {
                self.repair(from, to);
                to
            }
        }
    }

    fn request(&mut self, client: usize, node: usize, key: &Key, write: Option<(Content, u64)>) {
        let (client, node) = (&mut self.clients[client], &mut self.nodes[node]);
        let (clock, _) = node.state();
        let admission = node.replica.admit(RequestScope::Key(key), &client.metadata);
        let has_causes = client.observed.iter().all(|id| clock.covers(id));
        assert_eq!(admission.is_ok(), has_causes, "{admission:?}");
        let Ok(admission) = admission else { return };
        let mut version = node.store.get(key);
        if let Some((content, wall_ms)) = write {
            let written = node
                .replica
                .write(key.clone(), content, &client.metadata, wall_ms);
            let (write, _) = written.unwrap();
            self.causes.insert(write.id(), client.observed.clone());
            version = Some(write.version.clone());
            node.log.push(write.clone());
            node.store.apply(write);
        }
        client.metadata = admission.response_metadata(client.metadata.clone(), version.as_deref());
        if let Some(version) = version {
            client.observed.extend(&self.causes[&version.id]);
            client.observed.insert(version.id);
        }
    }

    /// Makes node `to` request its missing writes from node `from`. Returns the request's number
    /// and the response, or `None` if `to` lacks no write.
    pub(super) fn begin_repair(&mut self, from: usize, to: usize) -> Option<(u64, RepairResponse)> {
        // The peers of earlier repairs become unreachable, so the request goes to `from`.
        self.now += CONFIG.silence_ms;
        let now = self.now;
        let [peer, node] = self.nodes.get_disjoint_mut([from, to]).unwrap();
        let wall = peer.replica.wall_time(now, now);
        let heartbeat = Arc::new(peer.replica.heartbeat(ServingStatus::Serving, wall));
        // A write counts as missing only once two heartbeats have reported it.
        node.replica.receive_heartbeat(heartbeat.clone(), now);
        node.replica.receive_heartbeat(heartbeat, now);
        let (_, request) = node.replica.next_repair(now)?;
        let number = request.number;
        let response = match peer.replica.plan_repair(request, now) {
            RepairPlan::Respond(response) => response,
            RepairPlan::ReadPage(queries) => {
                RepairResponse::Page(peer.store.read_page(queries, PageLimits { bytes: 1 << 20 }))
            }
        };
        Some((number, response))
    }

    /// Passes a repair response to node `to`, and returns the number of writes that it applied.
    pub(super) fn finish_repair(
        &mut self,
        to: usize,
        (number, response): (u64, RepairResponse),
    ) -> usize {
        let node = &mut self.nodes[to];
        let outcome = node
            .replica
            .receive_repair(number, Some(response), self.now);
        let RepairOutcome::Apply(page, released) = outcome else {
            return 0;
        };
        let applied = page.writes.len() + released.len();
        node.store.apply_page(page);
        for write in released {
            node.store.apply(write);
        }
        applied
    }

    pub(super) fn repair(&mut self, from: usize, to: usize) {
        if let Some(response) = self.begin_repair(from, to) {
            self.finish_repair(to, response);
        }
    }

    /// Returns the state of a node that has applied exactly the writes that `is_applied` selects.
    pub(super) fn expected_state(&self, is_applied: impl Fn(&WriteId) -> bool) -> NodeState {
        let (mut clock, mut current) = NodeState::default();
        let writes = self.nodes.iter().flat_map(|node| &node.log);
        for write in writes.filter(|write| is_applied(&write.id())) {
            let id = write.id();
            clock.raise(id.writer, id.timestamp);
            let latest = current.entry(write.key.clone()).or_insert(id);
            *latest = id.max(*latest);
        }
        (clock, current)
    }

    /// Checks a node against the writes that its vector clock covers. The node must hold the latest
    /// of those writes for each key. The clock must also cover all dependencies of those writes.
    pub(super) fn check(&self, node: usize) {
        let state = self.nodes[node].state();
        let covers = |id: &WriteId| state.0.covers(id);
        assert_eq!(state, self.expected_state(covers), "node {node}");
        for (id, causes) in self.causes.iter().filter(|(id, _)| covers(id)) {
            assert!(
                causes.iter().all(covers),
                "node {node} lacks a cause of {id}"
            );
        }
    }
}

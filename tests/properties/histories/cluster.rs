//! Nodes that are driven by random client requests, pushes and repairs. They tick only at their
//! start, so their watermarks stay at zero. `model` tests watermarks, crashes and reshards.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use causet::core::Millis;
use causet::core::clock::vector_clock::VectorClock;
use causet::core::clock::wall_time::PENDING_MAX_MS;
use causet::core::id::Key;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::WriteId;
use causet::core::metadata::Metadata;
use causet::core::replica::ReplicaConfig;
use causet::core::replica::delivery::buffer::BufferLimits;
use causet::core::wire::{RepairResponse, WriteBatch};
use causet::core::write::{Content, Value, Write};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;

use crate::harness::Node;
use crate::harness::scripted::{LARGE_PAGES, key};
use crate::testing::{self, replica_with};

/// The number of nodes that the random steps of a test act on.
pub(super) const WRITERS: usize = 3;
/// The index of an extra node. The random steps never touch it, so it stays empty.
pub(super) const OBSERVER: usize = WRITERS;
const CLIENTS: usize = 3;
const KEYS: [&str; 3] = ["a", "b", "c"];

const CONFIG: ReplicaConfig = ReplicaConfig {
    bootstrap_ms: 0,
    pending_max_ms: 0,
    buffer: BufferLimits {
        writes: 1_000,
        bytes: 1 << 20,
    },
    ..testing::CONFIG
};

#[derive(Debug, Clone)]
pub(super) enum Step {
    /// A client reads a key, or writes `content` at a node whose wall clock shows `wall_ms`.
    Request {
        client: usize,
        node: usize,
        key: Key,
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
    let any_key = (0..KEYS.len()).prop_map(|index| key(KEYS[index]));
    let request = (0..CLIENTS, 0..WRITERS, any_key, content, 1..50_u64);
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

/// Returns the node with this index. It has no data, and is ready to serve clients.
pub(super) fn empty_node(index: usize) -> Node {
    let mut others = vec![1, 2, 3, 4];
    let own = others.remove(index);
    let mut node = Node::new(replica_with(CONFIG, own, &others));
    assert_eq!(node.repair_at_tick(PENDING_MAX_MS), None);
    node
}

#[derive(Default, Clone)]
struct Client {
    metadata: Metadata,
    observed: BTreeSet<WriteId>,
}

pub(super) struct Cluster {
    pub(super) nodes: Vec<Node>,
    /// Each node's own writes, in order.
    pub(super) logs: [Vec<Write>; WRITERS],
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
            nodes: (0..=OBSERVER).map(empty_node).collect(),
            logs: Default::default(),
            causes: BTreeMap::new(),
            clients: vec![Client::default(); CLIENTS],
            now: PENDING_MAX_MS,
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
                self.request(client, node, &key, content, wall_ms);
                node
            }
            Step::Push { from, to, write } => {
                if !self.logs[from].is_empty() {
                    let at = write.index(self.logs[from].len());
                    let batch = self.batch(from, at..at + 1);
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

    fn request(
        &mut self,
        client: usize,
        at: usize,
        key: &Key,
        content: Option<Content>,
        wall_ms: u64,
    ) {
        let (clock, _) = self.state(at);
        let client = &mut self.clients[client];
        let node = &mut self.nodes[at];
        let read = node.read(key, &client.metadata);
        let has_causes = client.observed.iter().all(|id| clock.covers(id));
        assert_eq!(read.is_ok(), has_causes, "{read:?}");
        let Ok((admission, mut version)) = read else {
            return;
        };
        if let Some(content) = content {
            node.clocks.wall_ms = wall_ms;
            let push = node.write(key, content, &client.metadata);
            let write = push.unwrap().writes.remove(0);
            self.causes.insert(write.id(), client.observed.clone());
            version = Some(write.version.clone());
            self.logs[at].push(write);
        }
        client.metadata = admission.response_metadata(client.metadata.clone(), version.as_deref());
        if let Some(version) = version {
            client.observed.extend(&self.causes[&version.id]);
            client.observed.insert(version.id);
        }
    }

    /// Returns a batch of node `from`'s own writes, at the positions `range` in its log.
    pub(super) fn batch(&self, from: usize, range: Range<usize>) -> WriteBatch {
        let log = &self.logs[from];
        let previous = log[..range.start].last();
        WriteBatch {
            writer: log[0].id().writer,
            previous_timestamp: previous.map_or(Timestamp::ZERO, |write| write.id().timestamp),
            writes: log[range].to_vec(),
            continued: Vec::new(),
        }
    }

    /// Makes node `to` request its missing writes from node `from`. Returns the request's number
    /// and the response, or `None` if `to` lacks no write.
    pub(super) fn begin_repair(&mut self, from: usize, to: usize) -> Option<(u64, RepairResponse)> {
        // The peers of earlier repairs become unreachable, so the request goes to `from`.
        self.now += CONFIG.silence_ms;
        let now = self.now;
        let [peer, node] = self.nodes.get_disjoint_mut([from, to]).unwrap();
        node.notice_missing_writes(peer, now);
        let (_, request) = node.next_repair()?;
        Some((request.number, peer.respond(&request, LARGE_PAGES, now)))
    }

    /// Passes a repair response to node `to`, and returns the number of writes that it applied.
    pub(super) fn finish_repair(
        &mut self,
        to: usize,
        number: u64,
        response: RepairResponse,
    ) -> usize {
        let applied = self.nodes[to].finish_repair(number, response, self.now);
        applied.unwrap_or(0)
    }

    pub(super) fn repair(&mut self, from: usize, to: usize) {
        if let Some((number, response)) = self.begin_repair(from, to) {
            self.finish_repair(to, number, response);
        }
    }

    pub(super) fn state(&self, at: usize) -> NodeState {
        let node = &self.nodes[at];
        let clock = &node.replica.range_states().get(0).unwrap().coverage.clock;
        let current = KEYS.map(key).into_iter().filter_map(|key| {
            let version = node.store.get(&key)?;
            Some((key, version.id))
        });
        (clock.clone(), current.collect())
    }

    /// Returns the state of a node that has applied exactly the writes that `is_applied` selects.
    pub(super) fn expected_state(&self, is_applied: impl Fn(&WriteId) -> bool) -> NodeState {
        let (mut clock, mut current) = NodeState::default();
        let writes = self.logs.iter().flatten();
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
        let state = self.state(node);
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

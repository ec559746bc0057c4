//! Three replicas of one key, with their gates, in which a test decides what arrives when.

use std::sync::Arc;

use causet::core::Millis;
use causet::core::accounting::summary::StoreSummary;
use causet::core::id::Key;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::Generation;
use causet::core::membership::cluster::{ClusterState, ForgetDecision};
use causet::core::metadata::Metadata;
use causet::core::replica::ReplicaCheckpoint;
use causet::core::request::{ClientWrite, KeyOutcome};
use causet::core::store::Store;
use causet::core::wire::WriteBatch;
use causet::core::write::Write;

use crate::harness::scripted::{self, forget_decision};
use crate::harness::{Client, Node};
use crate::testing::{CONFIG, Format, member, text_at, write_id};

pub(super) const ALL: &[usize] = &[0, 1, 2];

pub(super) fn key() -> Key {
    scripted::key("redis/0/k")
}

/// The content of a data directory.
pub(super) struct Disk(ReplicaCheckpoint, Vec<Write>);

pub(super) struct Story {
    pub(super) nodes: [Node; 3],
    pub(super) now: Millis,
    /// Has every write, and collects nothing.
    pub(super) ideal: Store,
    /// For each node, the pushes that it has not received.
    pushes: [Vec<WriteBatch>; 3],
}

fn number(at: usize) -> u16 {
    u16::try_from(at).unwrap() + 1
}

impl Story {
    /// Returns a cluster whose nodes know each other.
    pub(super) fn new() -> Self {
        let nodes =
            [(1, [2, 3]), (2, [1, 3]), (3, [1, 2])].map(|(n, others)| Node::empty(n, &others));
        let mut story = Self {
            nodes,
            now: 100_000,
            ideal: Store::default(),
            pushes: Default::default(),
        };
        story.settle(ALL);
        story
    }

    /// Passes a request of a new client through the node's gate and store.
    pub(super) fn write(&mut self, at: usize, write: ClientWrite) -> KeyOutcome {
        self.now += 1;
        let node = self.nodes[at].at(self.now);
        let outcome = node.request(Client::new(vec![write]), &Metadata::default());
        if let Some(push) = &outcome.push {
            self.ideal.apply_all(push.writes.clone());
        }
        for other in ALL.iter().filter(|it| **it != at) {
            self.pushes[*other].extend(outcome.push.clone());
        }
        outcome.answer.expect("the write is not refused")
    }

    /// Like [`Self::write`], with the cells of `format`. Does nothing if that format has no write
    /// for the request.
    pub(super) fn write_in(&mut self, format: Format, at: usize, write: ClientWrite) {
        let id = write_id(number(at), self.now + 1);
        let store = &self.nodes[at].store;
        if format == Format::Current || format.write_for(store, &write, id, id.timestamp).is_some()
        {
            self.nodes[at].format = format;
            self.write(at, write);
            self.nodes[at].format = Format::Current;
        }
    }

    /// Delivers the pushes of `from` to `to`.
    pub(super) fn deliver(&mut self, from: usize, to: usize) {
        let is_selected = |it: &mut WriteBatch| it.writer.member == member(number(from));
        for push in self.pushes[to].extract_if(.., is_selected) {
            self.nodes[to].deliver(push);
        }
    }

    /// Lets `to` hear `from` and fetch what it lacks. A node that learns that it was forgotten
    /// takes a new generation.
    pub(super) fn repair(&mut self, to: usize, from: usize) {
        // Only one peer counts as reachable at a time.
        self.now += CONFIG.silence_ms;
        let [node, peer] = self.nodes.get_disjoint_mut([to, from]).unwrap();
        let mut cluster = ClusterState::clone(node.replica.cluster());
        cluster.merge(peer.replica.cluster());
        if cluster.has_ended(node.replica.identity()) {
            let generation = Generation::new(self.now, 0);
            cluster.record_generation(node.member(), generation);
            node.generation = generation;
        }
        let up = cluster.members().collect();
        node.set_cluster(cluster, up, self.now);
        if !node.replica.cluster().has_ended(peer.replica.identity()) {
            node.repair_from(peer, self.now);
        }
    }

    /// Lets these nodes exchange all their writes, advance their watermarks, and collect.
    pub(super) fn settle(&mut self, group: &[usize]) {
        for _ in 0..12 {
            for &to in group {
                self.nodes[to].tick(self.now);
                for &from in group.iter().filter(|it| **it != to) {
                    self.repair(to, from);
                }
            }
        }
    }

    /// Lets time pass without any message. Each node removes the values that have expired.
    pub(super) fn wait(&mut self, seconds: u64) {
        self.now += seconds * 1_000;
        for node in &mut self.nodes {
            node.tick(self.now);
        }
    }

    /// Makes nodes 0 and 1 forget node 2, as an operator does, so that they collect everything.
    pub(super) fn forget_last(&mut self) {
        let decision = ForgetDecision {
            decided_at: Timestamp::from_ms(self.now),
            by_operator: true,
            ..forget_decision()
        };
        for node in &mut self.nodes[..2] {
            node.change_cluster(&[1, 2], self.now, |it| it.forget(member(3), decision));
        }
    }

    pub(super) fn disk(&self, at: usize) -> Disk {
        let node = &self.nodes[at];
        Disk(node.checkpoint(self.now), node.store.writes().collect())
    }

    pub(super) fn restart(&mut self, at: usize, disk: &Disk) {
        self.now += 1;
        let node = &mut self.nodes[at];
        node.store = Store::default();
        node.store.apply_all(disk.1.clone());
        node.restart(&disk.0, Generation::new(self.now, 0));
        node.tick(self.now);
        self.pushes[at].clear();
        self.wait(1);
    }

    /// Returns the value at a node, or an empty text if the key is absent.
    pub(super) fn text(&self, at: usize) -> String {
        text_at(&self.nodes[at].store, &key(), self.now)
    }

    pub(super) fn summary(&self, at: usize) -> StoreSummary {
        self.nodes[at].store.summary()
    }

    /// Reunites the nodes, and returns the value on which they agree. An absent key must have left
    /// no trace.
    #[track_caller]
    pub(super) fn outcome(&mut self) -> String {
        self.settle(ALL);
        self.settle(ALL);
        let text = self.text(0);
        for &at in ALL {
            assert_eq!(self.text(at), text, "node {at} differs from node 0");
            assert_eq!(self.nodes[at].replica.pending_merge(), None);
            let writes: Vec<Arc<_>> = self.nodes[at].store.writes().map(|it| it.version).collect();
            assert!(!text.is_empty() || writes.is_empty(), "{writes:?}");
        }
        text
    }
}

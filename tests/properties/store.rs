//! Stores copy writes from each other and discard tombstones, in any order. For each key, a store
//! must hold the latest write that its vector clock covers. A replay of the store's change log must
//! reproduce its contents.

use std::collections::BTreeMap;
use std::sync::Arc;

use causet::core::clock::range_state::RangeState;
use causet::core::clock::vector_clock::VectorClock;
use causet::core::id::Key;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::WriteId;
use causet::core::sharding::slots::SlotSet;
use causet::core::store::{PageLimits, PageQuery, Store, StoreReplay};
use causet::core::write::{Content, Value, Version, Write};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::strategies::writer;

const NODES: u8 = 3;
const KEYS: u8 = 4;

#[derive(Debug, Clone, Copy)]
enum Step {
    Write { node: u8, key: u8, delete: bool },
    Repair { from: u8, to: u8 },
    Collect { node: u8 },
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => (0..NODES, 0..KEYS, any::<bool>())
            .prop_map(|(node, key, delete)| Step::Write { node, key, delete }),
        2 => (0..NODES, 0..NODES).prop_map(|(from, to)| Step::Repair { from, to }),
        2 => (0..NODES).prop_map(|node| Step::Collect { node }),
    ]
}

fn key(n: u8) -> Key {
    Key::new(&format!("k{n}")).unwrap()
}

struct Node {
    store: Store,
    clock: VectorClock,
}

struct Cluster {
    nodes: Vec<Node>,
    /// Every write that was made, in timestamp order.
    writes: Vec<Write>,
}

impl Cluster {
    fn new() -> Self {
        let node = |_| {
            let mut store = Store::default();
            let clock = VectorClock::default();
            store.start_change_log(0);
            Node { store, clock }
        };
        Self {
            nodes: (0..NODES).map(node).collect(),
            writes: Vec::new(),
        }
    }

    fn run(&mut self, step: Step) {
        match step {
            Step::Write { node, key, delete } => self.write(node, key, delete),
            Step::Repair { from, to } => self.repair(usize::from(from), usize::from(to)),
            Step::Collect { node } => self.collect(usize::from(node)),
        }
    }

    fn write(&mut self, n: u8, key_number: u8, delete: bool) {
        let id = WriteId {
            timestamp: Timestamp::from_ms(self.writes.len() as u64 + 1),
            writer: writer(n),
        };
        let content = if delete {
            Content::Tombstone
        } else {
            Content::Value(Value::new("1").unwrap())
        };
        let deps = Arc::default();
        let write = Write {
            key: key(key_number),
            version: Arc::new(Version { id, deps, content }),
        };
        let node = &mut self.nodes[usize::from(n)];
        node.store.apply(write.clone());
        node.clock.raise(id.writer, id.timestamp);
        self.writes.push(write);
    }

    /// Copies to store `to` the writes that it lacks and that store `from` has. Each page of the
    /// transfer holds only one or two writes.
    fn repair(&mut self, from: usize, to: usize) {
        let mut remaining = RangeState {
            slots: SlotSet::all(),
            ..RangeState::default()
        };
        remaining.coverage.clock = self.nodes[from].clock.clone();
        while !remaining.slots.is_empty() {
            let query = PageQuery {
                range_state: remaining.clone(),
                peer_clock: self.nodes[to].clock.clone(),
                full: false,
            };
            let limits = PageLimits { bytes: 32 };
            let page = self.nodes[from].store.read_page(vec![query], limits);
            remaining.slots = remaining.slots.difference(&page.parts[0].range_state.slots);
            self.nodes[to].store.apply_page(page);
        }
        self.nodes[to].clock.merge(&remaining.coverage.clock);
    }

    /// Makes node `n` discard the tombstones that precede the first write that it lacks. Another
    /// node may not have received those tombstones yet, and then needs a full repair.
    fn collect(&mut self, n: usize) {
        let node = &mut self.nodes[n];
        let ids = self.writes.iter().map(Write::id);
        if let Some(last) = ids.take_while(|id| node.clock.covers(id)).last() {
            node.store.collect_tombstones(last.timestamp);
        }
    }

    /// Checks each key of each store against the latest write that the store's vector clock covers.
    /// The store must hold the value of that write, or no value if the write is a delete.
    fn check(&self) -> Result<(), TestCaseError> {
        for node in &self.nodes {
            let covered = self
                .writes
                .iter()
                .filter(|write| node.clock.covers(&write.id()));
            let latest: BTreeMap<_, _> =
                covered.map(|write| (&write.key, &write.version)).collect();
            let has_value = |version: &&Arc<Version>| version.content.value().is_some();
            for key in (0..KEYS).map(key) {
                let expected = latest.get(&key).copied().filter(has_value);
                let stored = node.store.get(&key);
                prop_assert_eq!(stored.as_ref().filter(has_value), expected);
            }
        }
        Ok(())
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: crate::seeded().cases / 4, ..crate::seeded() })]

    #[test]
    fn each_store_has_the_latest_covered_values_and_all_converge(steps in vec(any_step(), 1..30)) {
        let mut cluster = Cluster::new();
        let exchange = [(1, 0), (2, 0), (0, 1), (0, 2)].map(|(from, to)| Step::Repair { from, to });
        for step in steps.into_iter().chain(exchange) {
            cluster.run(step);
            cluster.check()?;
        }
        let hash = |node: &Node| node.store.summary().hash;
        prop_assert!(cluster.nodes.iter().all(|node| hash(node) == hash(&cluster.nodes[0])));
    }

    #[test]
    fn replaying_the_change_log_reproduces_a_store(steps in vec(any_step(), 1..30)) {
        let mut cluster = Cluster::new();
        let mut copy = StoreReplay::default();
        for step in steps {
            cluster.run(step);
            let store = &mut cluster.nodes[0].store;
            copy.apply(&store.take_changes().take_bytes(), |_| true).unwrap();
            prop_assert_eq!(copy.store().summary(), store.summary());
        }
        prop_assert!(copy.store().writes().eq(cluster.nodes[0].store.writes()));
    }
}

//! The gate alone, with a store that lags behind it by any number of messages.
//!
//! A random history mixes plain, conditional and patching writes with pushes, repairs and map
//! changes. The judge is the store: when it gets a client's write, it checks the request again.
//! That check must succeed and lead to the same write, or the gate has relied on an outdated one.

use std::cell::Cell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

use causet::core::Millis;
use causet::core::gate::{
    Commit, Gate, GateConfig, GateEffect, GateEvent, GateRequest, NodeState, Operation,
    ReplyChannel, ReplyTo,
};
use causet::core::id::Key;
use causet::core::id::timestamp::Timestamp;
use causet::core::membership::cluster::ClusterState;
use causet::core::membership::liveness::LinkStatus;
use causet::core::metadata::{Metadata, token_at};
use causet::core::replica::RepairOutcome;
use causet::core::request::{Change, ClientWrite};
use causet::core::sharding::map::{MapOrigin, ShardMap};
use causet::core::store::{Detail, EvictablePrefixes, PatchContext};
use causet::core::wire::{Level, ServingStatus, WriteBatch};
use causet::core::write::{Content, Value};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::harness::Node;
use crate::harness::scripted::LARGE_PAGES;
use crate::testing::{bootstrapped, increment, member, members, text_at};

/// The index of the key that holds a set. The other keys hold counters.
const SET: usize = 2;

/// With two shards, the node keeps the first key and the set, and loses the second key.
fn keys() -> [Key; 3] {
    let map = ShardMap::unsharded();
    let origin = MapOrigin {
        author: member(1),
        wall_ms: 0,
    };
    let map = map.resharded((1..=4).map(member), 2, origin).unwrap();
    let mut keys = (0..).map(|n| Key::new(&format!("k{n}")).unwrap());
    [true, false, true].map(|is_kept| {
        keys.find(|key| map.is_owner(member(1), map.shard_of(key)) == is_kept)
            .unwrap()
    })
}

#[derive(Debug, Clone, Copy)]
enum Kind {
    Put,
    Delete,
    /// An increment, or the addition or removal of the set's one member.
    Patch,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    /// A client writes a key. A condition expects the state that the store has now.
    Request {
        key: usize,
        kind: Kind,
        is_conditional: bool,
    },
    /// The client of the latest request disconnects.
    Disconnect,
    /// The store handles its oldest message.
    Store,
    /// The gate gets the store's oldest verdict.
    Verdict,
    /// A peer writes a key. If its push is lost, only a repair brings the write.
    PeerWrite {
        key: usize,
        kind: Kind,
        is_pushed: bool,
    },
    Repair,
    /// The number of shards changes between one and two, which gives the node a new writer.
    Reshard,
    Stop,
}

fn any_step() -> impl Strategy<Value = Step> {
    let key = || prop_oneof![5 => Just(0), 1 => Just(1), 3 => Just(SET)];
    let kind =
        || prop_oneof![1 => Just(Kind::Put), 1 => Just(Kind::Delete), 4 => Just(Kind::Patch)];
    let request = (key(), kind(), prop::bool::weighted(0.3));
    let request = request.prop_map(|(key, kind, is_conditional)| Step::Request {
        key,
        kind,
        is_conditional,
    });
    let peer_write = (key(), kind(), prop::bool::weighted(0.8));
    let peer_write = peer_write.prop_map(|(key, kind, is_pushed)| Step::PeerWrite {
        key,
        kind,
        is_pushed,
    });
    prop_oneof![
        40 => request,
        4 => Just(Step::Disconnect),
        90 => Just(Step::Store),
        50 => Just(Step::Verdict),
        16 => peer_write,
        12 => Just(Step::Repair),
        6 => Just(Step::Reshard),
        1 => Just(Step::Stop),
    ]
}

#[derive(Debug)]
struct Client {
    write: ClientWrite,
    has_gone: Cell<bool>,
    is_answered: Cell<bool>,
}

#[derive(Debug)]
struct Channel(Rc<Client>);

impl ReplyChannel for Channel {
    fn is_closed(&self) -> bool {
        self.0.has_gone.get()
    }
}

struct World {
    gate: Gate<Channel>,
    node: Node,
    peer: Node,
    status: ServingStatus,
    keys: [Key; 3],
    /// The messages to the store, each with the replica's open context when it was sent.
    to_store: VecDeque<(GateEffect<Channel>, Option<PatchContext>)>,
    verdicts: VecDeque<GateEvent<Channel>>,
    clients: Vec<Rc<Client>>,
    /// Both the monotonic and the wall time.
    now: Millis,
}

impl World {
    fn new() -> Self {
        let config = GateConfig {
            parked_max: 10,
            wait_max_ms: 0,
            wait_default_ms: None,
            max_drift_ms: 60_000,
            tick_ms: 250,
            evictable: EvictablePrefixes::default(),
        };
        let mut node = Node::new(bootstrapped(1, &[2, 3, 4]));
        let link = LinkStatus {
            version: Some(Level::Mergeable.oldest_version()),
            ..LinkStatus::default()
        };
        for n in 2..=4 {
            node.replica.set_link(member(n), Some(link));
        }
        Self {
            gate: Gate::new(config, 0),
            node,
            peer: Node::new(bootstrapped(2, &[1, 3, 4])),
            status: ServingStatus::Serving,
            keys: keys(),
            to_store: VecDeque::new(),
            verdicts: VecDeque::new(),
            clients: Vec::new(),
            // The node has stopped waiting for its peers' clocks.
            now: 1_000,
        }
    }

    fn run(&mut self, step: Step) {
        self.now += 1;
        match step {
            Step::Request {
                key,
                kind,
                is_conditional,
            } => self.request(key, kind, is_conditional),
            Step::Disconnect => self
                .clients
                .last()
                .into_iter()
                .for_each(|it| it.has_gone.set(true)),
            Step::Store => self.run_store(),
            Step::Verdict => {
                if let Some(verdict) = self.verdicts.pop_front() {
                    self.pass(verdict);
                }
            }
            Step::PeerWrite {
                key,
                kind,
                is_pushed,
            } => {
                let push = self.write_at_peer(key, kind);
                if is_pushed {
                    let delivery = self.node.replica.deliver(push);
                    self.pass(GateEvent::Delivered(delivery.ready));
                }
            }
            Step::Repair => self.repair(),
            Step::Reshard => self.reshard(),
            Step::Stop => {
                self.status = ServingStatus::Stopping;
                self.pass(GateEvent::Closed);
            }
        }
    }

    /// Passes an event to the gate, and sends its effects on.
    fn pass(&mut self, event: GateEvent<Channel>) {
        let mut node = NodeState {
            has_tombstone_room: true,
            replica: &mut self.node.replica,
            disk: None,
            status: self.status,
            room: usize::MAX,
            now: self.now,
            raw_wall_ms: self.now,
        };
        self.gate.handle(event, &mut node);
        while let Some(effect) = self.gate.next_effect() {
            if let GateEffect::Commit(commit) = &effect {
                assert_eq!(
                    self.status,
                    ServingStatus::Serving,
                    "a write after the stop"
                );
                assert!(
                    !commit.reply.channel.is_closed(),
                    "a write for a client that has gone"
                );
            }
            self.to_store
                .push_back((effect, self.node.replica.patch_context(self.now)));
        }
    }

    fn request(&mut self, key: usize, kind: Kind, is_conditional: bool) {
        let change = self.change_of(key, kind);
        let key = self.keys[key].clone();
        let now = Timestamp::from_ms(self.now);
        let state = self.node.store.read(&key, now, Detail::Outline);
        let write = ClientWrite {
            if_unchanged: is_conditional.then(|| token_at(&key, state.as_ref(), now)),
            ..ClientWrite::new(key, change)
        };
        let client = Rc::new(Client {
            write: write.clone(),
            has_gone: Cell::new(false),
            is_answered: Cell::new(false),
        });
        self.clients.push(client.clone());
        self.pass(GateEvent::Request(GateRequest {
            operation: Operation::Write(write),
            metadata: Metadata::default(),
            wait: None,
            reply: ReplyTo::over(Channel(client)),
        }));
    }

    fn change_of(&self, key: usize, kind: Kind) -> Change {
        match (kind, key) {
            (Kind::Put, SET) => Change::Put(Value::new(r#"["a"]"#).unwrap()),
            (Kind::Put, _) => Change::Put(Value::new("100").unwrap()),
            (Kind::Delete, _) => Change::Delete,
            (Kind::Patch, SET) if self.now.is_multiple_of(2) => {
                Change::Patch(members(&["a"]).into())
            }
            (Kind::Patch, SET) => Change::Patch(members(&["-a"]).into()),
            (Kind::Patch, _) => Change::Patch(increment(1).into()),
        }
    }

    fn run_store(&mut self) {
        let Some((effect, context)) = self.to_store.pop_front() else {
            return;
        };
        let store = &mut self.node.store;
        match effect {
            GateEffect::Check(check) => {
                let pending = &check.pending;
                let verdict = store.check_write(&pending.write, check.context, pending.reply.now());
                self.verdicts.push_back(GateEvent::Checked(check, verdict));
            }
            GateEffect::Commit(commit) => self.judge_and_apply(commit, context.unwrap()),
            GateEffect::ApplyWrites(writes) => store.apply_all(writes),
            GateEffect::ApplyPage(page) => store.apply_page(page),
            GateEffect::Respond(reply, _) => reply.channel.0.is_answered.set(true),
            other => panic!("no write causes {other:?}"),
        }
    }

    fn judge_and_apply(&mut self, commit: Commit<Channel>, context: PatchContext) {
        let client = &commit.reply.channel.0;
        let write = commit.pushed.write;
        let now = commit.reply.now();
        let plan = self.node.store.check_write(&client.write, context, now);
        let plan =
            plan.unwrap_or_else(|result| panic!("{client:?} was written despite {result:?}"));
        let expected = match &client.write.change {
            Change::Put(value) => Content::Value(value.clone()),
            Change::Delete => Content::Tombstone,
            Change::Patch(patch) => Content::Patch(plan.patch.changes(Some(patch), write.id())),
            Change::Touch => Content::Patch(plan.patch.changes(None, write.id())),
        };
        assert_eq!(write.version.content, expected, "{client:?}");
        let result = self.node.store.apply_local(write, commit.outcome, now);
        assert!(result.outcome.is_write(), "{client:?} gave {result:?}");
        client.is_answered.set(true);
    }

    fn write_at_peer(&mut self, key: usize, kind: Kind) -> WriteBatch {
        let change = self.change_of(key, kind);
        let key = &self.keys[key];
        let fresh = Metadata::default();
        let push = match change {
            Change::Put(value) => self
                .peer
                .write(key, Content::Value(value), &fresh, self.now),
            Change::Delete => self.peer.write(key, Content::Tombstone, &fresh, self.now),
            Change::Patch(patch) => self.peer.write_patch(key, &patch, self.now),
            Change::Touch => unreachable!("the peer makes no touch"),
        };
        push.unwrap()
    }

    fn repair(&mut self) {
        self.node.notice_missing_writes(&mut self.peer, self.now);
        let Some((_, request)) = self.node.replica.next_repair(self.now) else {
            return;
        };
        let response = Some(self.peer.respond(&request, LARGE_PAGES, self.now));
        let outcome = self
            .node
            .replica
            .receive_repair(request.number, response, self.now);
        if let RepairOutcome::Apply(page, released) = outcome {
            self.pass(GateEvent::Repaired(page, released));
        }
    }

    fn reshard(&mut self) {
        let mut cluster = ClusterState::clone(self.node.replica.cluster());
        let shards = if cluster.active_map().shard_count() == 2 {
            1
        } else {
            2
        };
        let origin = MapOrigin {
            author: member(1),
            wall_ms: self.now,
        };
        let map = cluster
            .active_map()
            .resharded((1..=4).map(member), shards, origin)
            .unwrap();
        cluster.merge_map(&map);
        cluster.activate_map(map.id());
        self.node
            .replica
            .set_cluster(Arc::new(cluster), [].into(), self.now);
        self.pass(GateEvent::MapChanged);
    }

    /// Lets the store and the gate work until neither has a message left.
    fn settle(&mut self) {
        while !self.to_store.is_empty() || !self.verdicts.is_empty() {
            self.run(Step::Store);
            self.run(Step::Verdict);
        }
    }
}

proptest! {
    #![proptest_config(crate::seeded())]

    #[test]
    fn every_write_follows_from_the_state_in_which_the_store_gets_it(
        steps in vec(any_step(), 0..200),
    ) {
        let mut world = World::new();
        for step in steps {
            world.run(step);
        }
        world.settle();
        for client in &world.clients {
            prop_assert!(client.is_answered.get() || client.has_gone.get(), "{client:?}");
        }
        prop_assert_eq!(world.gate.waiting_patches(), 0);
    }
}

#[test]
fn concurrent_increments_of_one_key_all_count_and_share_their_checks() {
    let mut world = World::new();
    let increment = Step::Request {
        key: 0,
        kind: Kind::Patch,
        is_conditional: false,
    };
    for _ in 0..50 {
        world.run(increment);
    }
    for _ in 0..2 {
        while !world.to_store.is_empty() {
            world.run(Step::Store);
        }
        assert_eq!(world.verdicts.len(), 1);
        world.run(Step::Verdict);
    }
    assert_eq!(world.gate.waiting_patches(), 0);
    world.settle();
    assert_eq!(text_at(&world.node.store, &world.keys[0], world.now), "50");
}

//! The gate and its replica, with a store that lags behind it by any number of messages.
//!
//! A random history mixes runs of plain, conditional and patching writes with pushes, repairs and
//! map changes. The judge is the store: when it gets a client's write, it checks the next request
//! of that run again. That check must succeed and lead to the same write, or the gate has relied on
//! an outdated one, or has left the run's order.
//!
//! The gate does not repeat the check of an unconditional patch for a peer's patch (protocol §22).
//! The two are concurrent, and may begin an incarnation each. Such a patch must therefore follow
//! from the store without the patches that were pushed since its check.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use causet::core::Millis;
use causet::core::crdt::{Detail, PatchContext};
use causet::core::gate::{CommittedWrite, GateEffect, GateEvent, Sequel, WriteCheck};
use causet::core::id::Key;
use causet::core::id::timestamp::Timestamp;
use causet::core::membership::cluster::ClusterState;
use causet::core::metadata::{Metadata, token_at};
use causet::core::replica::ReplicaEvent;
use causet::core::request::{Change, ClientWrite, KeyOutcome, KeyResult};
use causet::core::sharding::map::{MapOrigin, ShardMap};
use causet::core::store::Store;
use causet::core::wire::WriteBatch;
use causet::core::write::{Content, Value};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::harness::scripted::LARGE_PAGES;
use crate::harness::{Channel, Client, Node, reply_of};
use crate::testing::{increment, member, members, text_at};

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

/// A client's write. A condition expects the state that the store has when the run begins.
#[derive(Debug, Clone, Copy)]
struct Request {
    key: usize,
    kind: Kind,
    is_conditional: bool,
}

#[derive(Debug, Clone)]
enum Step {
    /// A client sends a run of writes.
    Run(Vec<Request>),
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
    let request = request.prop_map(|(key, kind, is_conditional)| Request {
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
        25 => vec(request.clone(), 1).prop_map(Step::Run),
        15 => vec(request, 2..6).prop_map(Step::Run),
        4 => Just(Step::Disconnect),
        90 => Just(Step::Store),
        50 => Just(Step::Verdict),
        16 => peer_write,
        12 => Just(Step::Repair),
        6 => Just(Step::Reshard),
        1 => Just(Step::Stop),
    ]
}

struct World {
    node: Node,
    peer: Node,
    keys: [Key; 3],
    verdicts: VecDeque<GateEvent<Channel>>,
    /// For each key, the store without the peer's patches since the key's last check of a patch.
    /// A peer's version or a repair removes the entry, because the gate must then check again.
    checked_stores: BTreeMap<Key, Store>,
    clients: Vec<Rc<Client>>,
    /// Both the monotonic and the wall time.
    now: Millis,
}

impl World {
    fn new() -> Self {
        let mut node = Node::empty(1, &[2, 3, 4]);
        node.has_lagging_store = true;
        Self {
            node,
            peer: Node::empty(2, &[1, 3, 4]),
            keys: keys(),
            verdicts: VecDeque::new(),
            checked_stores: BTreeMap::new(),
            clients: Vec::new(),
            now: 1_000,
        }
    }

    fn run(&mut self, step: Step) {
        self.now += 1;
        self.node.at(self.now);
        self.peer.at(self.now);
        match step {
            Step::Run(requests) => self.request(&requests),
            Step::Disconnect => self
                .clients
                .last()
                .into_iter()
                .for_each(|it| it.has_gone.set(true)),
            Step::Store => self.run_store(),
            Step::Verdict => {
                if let Some(verdict) = self.verdicts.pop_front() {
                    self.node.pass_to_gate(verdict);
                }
            }
            Step::PeerWrite {
                key,
                kind,
                is_pushed,
            } => {
                let push = self.write_at_peer(key, kind);
                if is_pushed {
                    self.node.deliver(push);
                }
            }
            Step::Repair => self.repair(),
            Step::Reshard => self.reshard(),
            Step::Stop => {
                self.node.pass(ReplicaEvent::Stopping);
            }
        }
    }

    fn request(&mut self, requests: &[Request]) {
        let now = Timestamp::from_ms(self.now);
        let write = |it: &Request| {
            let key = self.keys[it.key].clone();
            let state = self.node.store.read(&key, now, Detail::Outline);
            ClientWrite {
                if_unchanged: (it.is_conditional).then(|| token_at(&key, state.as_ref(), now)),
                ..ClientWrite::new(key, self.change_of(it.key, it.kind))
            }
        };
        let client = Client::new(requests.iter().map(write).collect());
        self.clients.push(client.clone());
        self.node.request(client, &Metadata::default());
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
        let Some((effect, context)) = self.node.to_store.pop_front() else {
            return;
        };
        let store = &mut self.node.store;
        match effect {
            GateEffect::Check(check) => self.check(check),
            GateEffect::Commit(commit) => {
                let client = reply_of(&commit).channel.0.clone();
                for write in commit.writes {
                    self.judge_and_apply(&client, write, commit.now, context.unwrap());
                }
                self.go_on(commit.sequel);
            }
            GateEffect::ApplyWrites(writes) => {
                for write in writes.iter().filter(|it| !it.is_patch()) {
                    self.checked_stores.remove(&write.key);
                }
                store.apply_all(writes);
            }
            GateEffect::ApplyPage(page) => {
                self.checked_stores.clear();
                store.apply_page(page);
            }
            GateEffect::Respond(reply, _) => {
                assert_eq!(reply.channel.0.applied.get(), 0, "a refusal hides a write");
                reply.channel.0.is_answered.set(true);
            }
            other => panic!("no write causes {other:?}"),
        }
    }

    fn check(&mut self, check: WriteCheck<Channel>) {
        let store = &mut self.node.store;
        let verdicts = check.verdicts(store);
        for write in check.writes().filter(|it| it.change.as_patch().is_some()) {
            let mut copy = Store::default();
            copy.apply_all(store.writes().collect());
            self.checked_stores.insert(write.key.clone(), copy);
        }
        self.verdicts.push_back(GateEvent::Checked(check, verdicts));
    }

    fn go_on(&mut self, sequel: Sequel<Channel>) {
        match sequel {
            Sequel::Check(mut check) => {
                let applied = check.run.reply.channel.0.applied.get();
                let result = KeyResult {
                    outcome: KeyOutcome::Created,
                    state: None,
                };
                check.run.reply.earlier.resize(applied, result);
                self.check(check);
            }
            Sequel::Respond(reply, _) => reply.channel.0.is_answered.set(true),
        }
    }

    fn judge_and_apply(
        &mut self,
        client: &Client,
        committed: CommittedWrite,
        now: Timestamp,
        context: PatchContext,
    ) {
        let request = &client.writes[client.applied.get()];
        let write = committed.pushed.write;
        assert_eq!(write.key, request.key, "{client:?}");
        let check = |store: &Store| {
            let plan = store.check_write(request, context, now);
            plan.unwrap_or_else(|result| panic!("{client:?} was written despite {result:?}"))
        };
        let mut plan = check(&self.node.store);
        if let Some(checked) = self.checked_stores.get_mut(&write.key) {
            if write.is_patch() && request.if_unchanged.is_none() {
                plan = check(checked);
            }
            checked.apply(write.clone());
        }
        let expected = match &request.change {
            Change::Put(value) => Content::Value(value.clone()),
            Change::Delete => Content::Tombstone,
            Change::Patch(patch) => Content::Patch(plan.patch.changes(Some(patch), write.id())),
            Change::Touch => Content::Patch(plan.patch.changes(None, write.id())),
            Change::Save(_) | Change::Edit(_) | Change::Copy(_) => {
                unreachable!("no client saves or edits")
            }
        };
        assert_eq!(write.version.content, expected, "{client:?}");
        let result = self.node.store.apply_local(write, committed.outcome, now);
        assert!(result.outcome.is_write(), "{client:?} gave {result:?}");
        client.applied.update(|it| it + 1);
    }

    fn write_at_peer(&mut self, key: usize, kind: Kind) -> WriteBatch {
        let change = self.change_of(key, kind);
        let key = &self.keys[key];
        let fresh = Metadata::default();
        let push = match change {
            Change::Put(value) => self.peer.write(key, Content::Value(value), &fresh),
            Change::Delete => self.peer.write(key, Content::Tombstone, &fresh),
            Change::Patch(patch) => self.peer.write_patch(key, &patch),
            Change::Touch | Change::Save(_) | Change::Edit(_) | Change::Copy(_) => {
                unreachable!("the peer only puts, patches and deletes")
            }
        };
        push.unwrap()
    }

    fn repair(&mut self) {
        self.node.notice_missing_writes(&mut self.peer, self.now);
        self.node
            .request_repair(&mut self.peer, LARGE_PAGES, self.now);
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
        self.node.set_cluster(cluster, [].into(), self.now);
    }

    /// Lets the store and the gate work until neither has a message left.
    fn settle(&mut self) {
        while !self.node.to_store.is_empty() || !self.verdicts.is_empty() {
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
        prop_assert_eq!(world.node.gate.waiting_patches(), 0);
    }
}

#[test]
fn concurrent_increments_of_one_key_all_count_and_share_their_checks() {
    let mut world = World::new();
    let increment = Request {
        key: 0,
        kind: Kind::Patch,
        is_conditional: false,
    };
    for _ in 0..50 {
        world.run(Step::Run(vec![increment]));
    }
    for _ in 0..2 {
        while !world.node.to_store.is_empty() {
            world.run(Step::Store);
        }
        assert_eq!(world.verdicts.len(), 1);
        world.run(Step::Verdict);
    }
    assert_eq!(world.node.gate.waiting_patches(), 0);
    world.settle();
    assert_eq!(text_at(&world.node.store, &world.keys[0], world.now), "50");
}

//! Tests of repairs and merges between a few replicas, each with a store. The tests encode and
//! decode the messages. As in production, a receiver therefore gets only the ID of a vector clock's
//! stable part.

mod bootstrap;
mod catch_up;
mod coverage;
mod distance;
mod lag;
mod merging;
mod missing;
mod origins;
mod outages;
mod patches;
mod time;
mod watching;

use super::*;
use crate::core::causality::metadata::Metadata;
use crate::core::causality::wall_time::{TimeSupport, WallTime};
use crate::core::causality::write::{Content, Value};
use crate::core::id::Key;
use crate::core::id::writer::WriteId;
use crate::core::membership::cluster::ForgetDecision;
use crate::core::membership::liveness::Contact;
use crate::core::sharding::placement::slot_of;
use crate::core::store::{PageLimits, Store, StoreLimits};
use crate::core::testing::{
    CONFIG, batch, bootstrapped, heartbeat, member, replica, wall, write_after, write_id,
};
use crate::core::wire::{
    Digest, RepairPage, RepairQuery, RepairRequest, RepairResponse, decode, encode,
};

/// A replica and its store. The tests use one value for both its monotonic time and its wall time.
struct Node {
    replica: Replica,
    store: Store,
}

fn key(text: &str) -> Key {
    Key::new(text).unwrap()
}

fn round_trip<M: serde::Serialize + serde::de::DeserializeOwned>(message: &M) -> M {
    decode(&encode(message)).unwrap()
}

impl Node {
    /// Returns an empty node for member `n`, whose peers are `others`. The node has given up
    /// looking for a peer to copy data from.
    fn empty(n: u16, others: &[u16]) -> Self {
        let replica = bootstrapped(n, others);
        let store = Store::default();
        Self { replica, store }
    }

    fn write(&mut self, text: &str, content: Content, now: Millis) -> WriteId {
        let written = (self.replica).write(key(text), content, &Metadata::default(), now);
        let (write, _) = written.unwrap();
        self.store.apply(write.clone());
        write.id()
    }

    fn put(&mut self, text: &str, now: Millis) -> WriteId {
        self.write(text, Content::Value(Value::new("1").unwrap()), now)
    }

    fn keys(&self) -> BTreeSet<String> {
        let live = self.store.writes();
        let live = live.filter(|it| it.version.content.value().is_some());
        live.map(|it| it.key.as_str().to_owned()).collect()
    }

    fn tick(&mut self, now: Millis) -> Maintenance {
        let wall = WallTime {
            support: TimeSupport::Majority,
            ..self.replica.wall_time(now, now)
        };
        let due = self.replica.tick(now, wall);
        let limits = StoreLimits {
            bytes: 1 << 30,
            tombstones: 100,
        };
        (self.store).collect_garbage(due.collect_upto, due.delete_retention, limits);
        self.store.retain_collected(&due.recent_writers);
        if let Some((scope, slots)) = due.digest.clone() {
            let hash = self.store.digest(&slots, scope.expiring_before);
            self.replica.set_digest(Digest { scope, hash });
        }
        due
    }

    fn receive_heartbeat(&mut self, peer: &Self, now: Millis) {
        let heartbeat = round_trip(&peer.replica.heartbeat(ServingStatus::Serving, wall(now)));
        let mut cluster = ClusterState::clone(self.replica.cluster());
        cluster.merge(&heartbeat.cluster);
        let up = cluster.members().collect();
        self.replica.set_cluster(Arc::new(cluster), up, now);
        self.replica.receive_heartbeat(Arc::new(heartbeat), now);
    }

    /// Sends the next repair request to `peer` and applies the response. Returns the request's
    /// query, or `None` if no repair is due.
    fn request_repair(
        &mut self,
        peer: &mut Self,
        limits: PageLimits,
        now: Millis,
    ) -> Option<RepairQuery> {
        let (receiver, request) = self.replica.next_repair(now)?;
        assert_eq!(receiver, peer.replica.own);
        let response = peer.respond(&request, limits, now);
        self.finish_repair(request.number, response, now);
        Some(request.query)
    }

    fn respond(
        &mut self,
        request: &RepairRequest,
        limits: PageLimits,
        now: Millis,
    ) -> RepairResponse {
        round_trip(&match self.replica.plan_repair(round_trip(request), now) {
            RepairPlan::Respond(response) => response,
            RepairPlan::ReadPage(queries) => RepairResponse::Page(RepairPage {
                merge_mark: self.replica.pending_merge().unwrap_or_default(),
                ..(self.store).read_page(queries, limits.granting(request.page_bytes))
            }),
        })
    }

    fn finish_repair(&mut self, number: u64, response: RepairResponse, now: Millis) {
        let outcome = self.replica.receive_repair(number, Some(response), now);
        if let RepairOutcome::Apply(page, released) = outcome {
            self.store.apply_page(page);
            for write in released {
                self.store.apply(write);
            }
        }
    }

    /// Receives two heartbeats from `peer`, then requests repairs from `peer` until none is due.
    /// Returns the requests.
    fn repair_from(&mut self, peer: &mut Self, now: Millis) -> Vec<RepairQuery> {
        self.receive_heartbeat(peer, now);
        self.receive_heartbeat(peer, now);
        let limits = PageLimits { bytes: 1 << 20 };
        let requests = std::iter::from_fn(|| self.request_repair(peer, limits, now));
        let requests: Vec<RepairQuery> = requests.take(100).collect();
        assert!(requests.len() < 100, "the repair does not end");
        requests
    }

    /// Switches the node to a later generation (run), in a cluster whose other members are
    /// `others`.
    fn renew(&mut self, others: &[u16], now: Millis) {
        let (own, generation) = (self.replica.own, Generation::new(10_000 + now, 0));
        let mut cluster = ClusterState::clone(replica(9, others).cluster());
        let for_good = ForgetDecision {
            by_operator: true,
            ..forget_decision()
        };
        cluster.forget(member(9), for_good);
        cluster.record_generation(own, generation);
        self.replica.renew(generation);
        (self.replica).set_cluster(Arc::new(cluster), BTreeSet::new(), now);
    }
}

/// Sets the link to member `n`. The link may be silent for ten round trips.
fn connect(replica: &mut Replica, n: u16, contact: Contact, round_trip_ms: u64) {
    let status = LinkStatus {
        contact,
        round_trip_ms,
        silence_ms: 10 * round_trip_ms,
        version: None,
    };
    replica.set_link(member(n), Some(status));
}

fn forget_decision() -> ForgetDecision {
    ForgetDecision {
        decided_at: Timestamp::from_ms(5_000),
        decided_by: member(1),
        by_operator: false,
    }
}

/// Runs ten rounds in which each node ticks and then repairs from every other node. Returns the
/// time at which the last round ends.
fn run(nodes: &mut [Node], mut now: Millis) -> Millis {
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

fn set(keys: &[&str]) -> BTreeSet<String> {
    keys.iter().map(|key| (*key).to_owned()).collect()
}

/// Returns an empty replica that sent a repair request at 20 ms and has no response yet. Also
/// returns the request's number.
fn repairing() -> (Replica, u64) {
    let (mut newcomer, source) = (replica(1, &[2]), Node::empty(2, &[1]));
    let heartbeat = source.replica.heartbeat(ServingStatus::Serving, wall(20));
    newcomer.receive_heartbeat(Arc::new(heartbeat), 20);
    let (_, request) = newcomer.next_repair(20).unwrap();
    (newcomer, request.number)
}

fn is_used(replica: &mut Replica, number: u64, now: Millis) -> bool {
    let outcome = replica.receive_repair(
        number,
        Some(RepairResponse::Page(RepairPage::default())),
        now,
    );
    matches!(outcome, RepairOutcome::Apply(..))
}

fn newcomer(others: &[u16]) -> Node {
    Node {
        replica: replica(1, others),
        store: Store::default(),
    }
}

#[test]
fn a_replica_is_bootstrapped_once_it_has_copied_a_peers_writes() {
    let (mut newcomer, mut source) = (newcomer(&[2]), Node::empty(2, &[1]));
    source.put("x", 15);
    assert!(!newcomer.replica.is_bootstrapped());
    newcomer.repair_from(&mut source, 20);
    assert!(newcomer.replica.is_bootstrapped());
    assert_eq!(newcomer.keys(), set(&["x"]));
}

#[test]
fn only_the_response_to_the_latest_repair_request_is_used() {
    let (mut newcomer, first) = repairing();
    newcomer.receive_repair(first, None, 21);
    let (_, second) = newcomer.next_repair(22).unwrap();
    assert!(!is_used(&mut newcomer, first, 23));
    assert!(is_used(&mut newcomer, second.number, 23));
}

#[test]
fn the_response_of_a_peer_that_has_restarted_since_is_discarded() {
    let (mut newcomer, number) = repairing();
    let mut cluster = ClusterState::clone(newcomer.cluster());
    cluster.record_generation(member(2), Generation::new(9_000, 0));
    newcomer.set_cluster(Arc::new(cluster), BTreeSet::new(), 21);
    assert!(!is_used(&mut newcomer, number, 22));
}

#[test]
fn writes_are_reported_as_lost_if_their_only_source_dies_during_a_bootstrap() {
    let (mut newcomer, mut source) = (newcomer(&[2]), Node::empty(2, &[1]));
    let mut keys = [key("a"), key("b")];
    keys.sort_by_key(slot_of);
    source.put(keys[0].as_str(), 15);
    let newest = source.put(keys[1].as_str(), 16);
    newcomer.receive_heartbeat(&source, 20);
    newcomer.request_repair(&mut source, PageLimits { bytes: 1 }, 20);

    let alone = replica(1, &[]).cluster;
    newcomer.replica.set_cluster(alone, BTreeSet::new(), 40);
    assert_eq!(newcomer.replica.next_repair(60), None);
    newcomer.tick(60);
    newcomer.tick(70);
    let mut metadata = Metadata::default();
    metadata.observe(&source.store.get(&keys[1]).unwrap());
    let lost = keys.map(|key| {
        let admission = newcomer.replica.admit(RequestScope::Key(&key), &metadata);
        admission.unwrap().lost.get(&newest.writer).copied()
    });
    assert_eq!(lost, [None, Some((Timestamp::ZERO, newest.timestamp))]);
}

#[test]
fn a_watermark_that_rose_on_an_empty_node_deletes_nothing() {
    let mut old = Node::empty(1, &[]);
    let before = old.put("before", 15);
    old.tick(20);
    let mut metadata = Metadata::default();
    metadata.observe(&old.store.get(&key("before")).unwrap());

    // This node knows the first one only as a forgotten member, so its watermark passes the write.
    let mut fresh = Node::empty(2, &[]);
    let mut cluster = ClusterState::clone(fresh.replica.cluster());
    cluster.forget(member(1), forget_decision());
    (fresh.replica).set_cluster(Arc::new(cluster), BTreeSet::new(), 20);
    fresh.put("meanwhile", 25);
    fresh.tick(30);
    let lost = |node: &Node| {
        node.replica
            .admit(RequestScope::Any, &metadata)
            .unwrap()
            .lost
    };
    assert!(lost(&fresh).contains_key(&before.writer));

    old.renew(&[], 30);
    let mut nodes = [old, fresh];
    run(&mut nodes, 40);
    for node in &nodes {
        assert_eq!(node.keys(), set(&["before", "meanwhile"]));
        assert!(lost(node).is_empty());
    }
}

#[test]
fn a_replica_that_missed_a_collected_tombstone_drops_the_key_and_does_not_spread_it() {
    let (mut stale, mut deleter) = (newcomer(&[2]), Node::empty(2, &[1]));
    deleter.put("x", 15);
    deleter.put("y", 16);
    stale.repair_from(&mut deleter, 20);
    deleter.write("x", Content::Tombstone, 25);
    deleter.store.collect_tombstones(Timestamp::from_ms(25));
    deleter.repair_from(&mut stale, 30);
    stale.repair_from(&mut deleter, 30);
    assert_eq!((stale.keys(), deleter.keys()), (set(&["y"]), set(&["y"])));
}

#[test]
fn a_bootstrap_fetches_the_stable_clock_in_pages_and_sets_no_merge_mark() {
    let mut source = Node::empty(2, &[]);
    for round in 0..5 {
        let now = 20 + 10 * round;
        source.put("x", now);
        source.renew(&[], now);
        source.tick(now + 5);
    }
    assert_eq!(source.replica.clock_entries(), 5);
    let mut newcomer = newcomer(&[2]);
    let requests = newcomer.repair_from(&mut source, 80);
    let is_fetch = |query: &&RepairQuery| matches!(query, RepairQuery::StableClock { .. });
    assert_eq!(requests.iter().filter(is_fetch).count(), 3, "two in a page");
    assert_eq!(newcomer.replica.clock_entries(), 5);
    assert_eq!(newcomer.keys(), set(&["x"]));
    assert_eq!(newcomer.replica.pending_merge(), None);
}

#[test]
fn replicas_with_equal_clocks_and_different_values_report_it_and_repair_once_a_minute() {
    let mut nodes = [Node::empty(1, &[2]), Node::empty(2, &[1])];
    nodes[0].put("x", 15);
    run(&mut nodes, 20);
    let [one, two] = &mut nodes;
    let mut corrupt_and_compare = |text: &str, now: Millis| {
        let mut stray = write_after(1, 1, &[]);
        (stray.key, Arc::make_mut(&mut stray.version).id) = (key(text), write_id(1, 2));
        one.store.apply(stray);
        one.replica.comparisons.discard_own_digest();
        for at in [now, now + 1_000] {
            one.tick(at);
            two.tick(at);
        }
        one.receive_heartbeat(two, now + 1_000);
        assert_eq!(*one.replica.differing_peers(), [member(2)].into());
        one.repair_from(two, now + 1_000);
        (one.keys(), one.replica.differing_peers().len())
    };
    assert_eq!(corrupt_and_compare("stray", 1_000), (set(&["x"]), 0));
    assert_eq!(
        corrupt_and_compare("again", 3_000),
        (set(&["again", "x"]), 1)
    );
    assert_eq!(corrupt_and_compare("again", 63_000), (set(&["x"]), 0));
}

#[test]
fn a_missing_write_starts_a_repair_only_after_a_second_heartbeat_reports_it() {
    let (mut node, mut peer) = (Node::empty(1, &[2]), Node::empty(2, &[1]));
    node.receive_heartbeat(&peer, 12);
    peer.put("x", 15);
    node.receive_heartbeat(&peer, 20);
    assert_eq!(
        node.replica.next_repair(20),
        None,
        "the push may be in flight"
    );
    node.receive_heartbeat(&peer, 21);
    assert!(node.replica.next_repair(21).is_some() && node.replica.is_repairing());
    assert_eq!(node.replica.next_repair(22), None, "one request at a time");
}

#[test]
fn a_repair_releases_the_buffered_writes_that_waited_for_it() {
    let (mut node, mut peer) = (Node::empty(1, &[2]), Node::empty(2, &[1]));
    let cause = peer.put("cause", 15);
    let push = batch(0, vec![write_after(3, 16, &[cause])]);
    assert_eq!(node.replica.deliver(push).waiting, 1);
    node.repair_from(&mut peer, 20);
    assert_eq!(node.keys(), set(&["cause", "k16"]));
    assert_eq!(node.replica.buffer().writes(), 0);
}

#[test]
fn a_repair_has_no_time_limit() {
    let (mut newcomer, number) = repairing();
    assert_eq!(newcomer.next_repair(30_000), None);
    assert!(!newcomer.is_bootstrapped());
    assert!(is_used(&mut newcomer, number, 30_000));
}

#[test]
fn stopping_takes_precedence_over_removed_and_both_over_the_bootstrap_state() {
    assert_eq!(status_of(false, false, false), ServingStatus::Starting);
    assert_eq!(status_of(true, false, false), ServingStatus::Serving);
    for is_bootstrapped in [false, true] {
        assert_eq!(
            status_of(is_bootstrapped, true, false),
            ServingStatus::Removed
        );
        assert_eq!(
            status_of(is_bootstrapped, true, true),
            ServingStatus::Stopping
        );
    }
}

#[test]
fn a_peer_that_is_still_bootstrapping_is_no_source_and_the_slots_start_empty() {
    let (mut node, peer) = (newcomer(&[2]), replica(2, &[1]));
    let starting = peer.heartbeat(ServingStatus::Starting, wall(5));
    node.replica.receive_heartbeat(Arc::new(starting), 5);
    for (now, is_bootstrapped) in [(9, false), (CONFIG.bootstrap_ms, true)] {
        assert_eq!(node.replica.next_repair(now), None);
        assert_eq!(node.replica.is_bootstrapped(), is_bootstrapped);
    }
}

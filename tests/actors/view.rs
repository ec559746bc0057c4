//! Tests of `View` alone, on node 1. Its peers are SWIM state machines that the test drives through
//! a fake transport. Probes, which only record messages, replace `Broadcaster` and `Causality`.

mod forgetting;
mod heartbeats;
mod maps;
mod members;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use actix::Actor;
use bytes::Bytes;
use causet::actors::view::{View, ViewParts};
use causet::core::Millis;
use causet::core::id::Address;
use causet::core::id::writer::{Generation, Member};
use causet::core::membership::cluster::{ClusterState, NodeIdentity};
use causet::core::membership::swim::{Datagram, Identity, Swim, Timing};
use causet::core::membership::view::{Membership, MembershipConfig, MembershipSnapshot};
use causet::core::sharding::map::ShardMap;
use causet::core::sharding::routing::Topology;
use causet::core::wire::Heartbeat;
use causet::messages::causality::PeerReported;
use causet::messages::peers::LinksChanged;
use causet::messages::view::{
    AddMember, AddOutcome, DatagramReceived, ReadView, ReceiveHeartbeat, RemoveMember,
    RemoveOutcome, SharedTopology, ViewChanged,
};
use causet::metrics::Metrics;
use causet::time::Uptime;
use rand::SeedableRng;
use rand::rngs::ChaCha8Rng;

use crate::builders::{address, addresses, generation, identity, member, report};
use crate::fake_transport::FakeTransport;
use crate::support::{Mailbox, Received, SetClock, pass, probe};

const CONFIG: MembershipConfig = MembershipConfig {
    timing: Timing {
        probe_period_ms: 250,
        probe_rtt_ms: 80,
        suspicion_ms: 1_000,
    },
    grace_ms: 10_000,
    forget_after_ms: 0,
    members_max: 128,
};

/// The time that the wall clock shows throughout every test. It is later than the first start of
/// every node.
const WALL_MS: u64 = 1_000_000;

/// The time between two exchanges of datagrams. It is well below the round-trip timeout of a SWIM
/// probe.
const STEP_MS: Millis = 10;

/// The initial state of the actor under test.
struct Setup {
    /// Nodes 1 to `size` are configured as members.
    size: u8,
    config: MembershipConfig,
    map: ShardMap,
    /// The identity that node 1 saved in a checkpoint before it restarted; `None` if it starts
    /// without a checkpoint.
    previous_identity: Option<(Member, Generation)>,
}

impl Setup {
    fn of(size: u8) -> Self {
        Self {
            size,
            config: CONFIG,
            map: ShardMap::unsharded(),
            previous_identity: None,
        }
    }

    fn membership(self) -> Membership {
        let members: Vec<Member> = (1..=self.size).map(member).collect();
        let view: Vec<Address> = (1..=self.size).map(address).collect();
        let cluster = ClusterState::new(member(1), generation(1), &members, self.map);
        let own = Identity::new(address(1), generation(1));
        let (state, rng) = (
            (cluster, self.previous_identity),
            ChaCha8Rng::seed_from_u64(1),
        );
        Membership::new(self.config, own, &view, state, rng, 0)
    }
}

/// A running `View` with its transport, probes and simulated peers.
struct Fixture {
    actor: Mailbox<View>,
    uptime: Uptime,
    transport: Rc<FakeTransport>,
    /// The peers that are running. Datagrams to other addresses are lost.
    peers: BTreeMap<Address, Swim>,
    links: Received<LinksChanged>,
    changes: Received<ViewChanged>,
    reports: Received<PeerReported>,
    topology: SharedTopology,
    metrics: Metrics,
}

impl Fixture {
    /// Starts the actor. None of its peers is running.
    fn start(setup: Setup) -> Self {
        let topology = SharedTopology::new(Topology {
            own_address: address(1),
            map: setup.map.clone(),
            view: Vec::new(),
            unreachable: Vec::new(),
            round_trips_ms: std::collections::BTreeMap::new(),
        });
        let (links_changed, links) = probe();
        let (view_changed, changes) = probe();
        let (peer_reported, reports) = probe();
        let (transport, metrics) = (Rc::new(FakeTransport::default()), Metrics::new());
        let (uptime, wall) = (Uptime::starting(), SetClock::default());
        wall.set(WALL_MS);
        let parts = ViewParts {
            membership: setup.membership(),
            topology: topology.clone(),
            uptime,
            wall_clock: Arc::new(wall),
            transport: transport.clone(),
            links_changed,
            view_changed,
            peer_reported,
            metrics: metrics.clone(),
        };
        Self {
            actor: Mailbox::of(View::new(parts).start()),
            uptime,
            transport,
            peers: BTreeMap::new(),
            links,
            changes,
            reports,
            topology,
            metrics,
        }
    }

    /// Starts the actor and its peers. Waits until the actor has discovered each peer through SWIM
    /// and received one heartbeat from it. Then discards the recorded messages that those
    /// heartbeats caused.
    async fn connected(setup: Setup) -> Self {
        let peers = 2..=setup.size;
        let mut view = Self::start(setup);
        view.peers = peers.clone().map(|it| (address(it), swim(it))).collect();
        view.run_for(2_000).await;
        for peer in peers {
            view.heartbeat(identity(peer), view.cluster()).await;
        }
        view.reports.take();
        view
    }

    async fn of(size: u8) -> Self {
        Self::connected(Setup::of(size)).await
    }

    async fn read(&self) -> Vec<Address> {
        self.actor.ask(|reply| ReadView { reply }).await
    }

    async fn add(&self, node: u8) -> AddOutcome {
        let address = address(node);
        let outcome = self.actor.request(|reply| AddMember { address, reply });
        pass(1).await;
        outcome.await.unwrap()
    }

    async fn remove(&self, node: u8) -> RemoveOutcome {
        self.remove_member(node, false).await
    }

    async fn forget(&self, node: u8) -> RemoveOutcome {
        self.remove_member(node, true).await
    }

    async fn remove_member(&self, node: u8, forget: bool) -> RemoveOutcome {
        let outcome = self.actor.request(|reply| RemoveMember {
            address: address(node),
            forget,
            reply,
        });
        pass(1).await;
        outcome.await.unwrap()
    }

    /// Sends a peer's heartbeat with this cluster state.
    async fn heartbeat(&self, from: NodeIdentity, cluster: ClusterState) {
        let heartbeat = heartbeat(from, cluster);
        self.actor.tell(ReceiveHeartbeat { heartbeat });
        pass(1).await;
    }

    /// Returns the membership that `Causality` received last.
    fn membership(&self) -> MembershipSnapshot {
        self.changes.borrow().last().unwrap().membership.clone()
    }

    /// Returns the cluster state that `Causality` received last.
    fn cluster(&self) -> ClusterState {
        Arc::unwrap_or_clone(self.membership().cluster)
    }

    /// Returns the members in the cluster state, whether they are up or down.
    fn members(&self) -> Vec<Address> {
        self.cluster().members().map(Member::address).collect()
    }

    /// Returns the peer list that `Broadcaster` received last. The flag is true for a removed peer.
    fn latest_links(&self) -> Vec<(Address, bool)> {
        self.links.borrow().last().unwrap().links.clone()
    }

    /// Stops a peer, and advances time until the actor drops that peer from its view.
    async fn crash(&mut self, node: u8) {
        self.peers.remove(&address(node));
        let is_gone = |view: &Self| !view.membership().view.contains(&address(node));
        self.run_until(5_000, is_gone).await;
    }

    async fn run_for(&mut self, ms: Millis) {
        let end = self.uptime.now() + ms;
        while self.uptime.now() < end {
            self.step().await;
        }
    }

    /// Runs until `condition` holds. Panics if that takes longer than `limit_ms`.
    async fn run_until(&mut self, limit_ms: Millis, condition: impl Fn(&Self) -> bool) {
        let end = self.uptime.now() + limit_ms;
        while !condition(self) {
            assert!(self.uptime.now() < end, "not within {limit_ms} ms");
            self.step().await;
        }
    }

    /// Delivers the actor's datagrams, runs the peers' timers, and advances time by one step.
    async fn step(&mut self) {
        for (to, bytes) in self.transport.datagrams.take() {
            self.deliver(to, bytes);
        }
        for address in self.peers.keys().copied().collect::<Vec<_>>() {
            self.peers
                .get_mut(&address)
                .unwrap()
                .advance(self.uptime.now());
            self.deliver_from(address);
        }
        pass(STEP_MS).await;
    }

    fn deliver(&mut self, to: Address, bytes: Bytes) {
        if to == address(1) {
            self.actor.tell(DatagramReceived { bytes });
        } else if let Some(peer) = self.peers.get_mut(&to) {
            let datagram = Datagram::parse(&bytes).unwrap();
            peer.receive(&datagram, self.uptime.now()).unwrap();
            self.deliver_from(to);
        }
    }

    fn deliver_from(&mut self, peer: Address) {
        for (to, bytes) in self.peers.get_mut(&peer).unwrap().take_datagrams() {
            self.deliver(to, bytes);
        }
    }
}

fn swim(node: u8) -> Swim {
    let identity = Identity::new(address(node), generation(node));
    Swim::new(
        identity,
        CONFIG.timing,
        ChaCha8Rng::seed_from_u64(node.into()),
    )
}

fn heartbeat(from: NodeIdentity, cluster: ClusterState) -> Heartbeat {
    Heartbeat {
        from,
        cluster: Arc::new(cluster),
        report: report(WALL_MS),
        raw_wall_ms: WALL_MS,
        digest: None,
    }
}

/// Returns these nodes as a peer list for `Broadcaster`, with none marked as removed.
fn links_to(nodes: &[u8]) -> Vec<(Address, bool)> {
    addresses(nodes).into_iter().map(|it| (it, false)).collect()
}

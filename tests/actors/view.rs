//! Tests of `View` alone, on node 1. The tests send the messages of its links. Probes, which only
//! record messages, replace `Broadcaster` and `Causality`.

mod forgetting;
mod heartbeats;
mod links;
mod maps;
mod members;
mod notes;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use actix::Actor;
use causet::actors::view::{View, ViewParts};
use causet::core::Millis;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::{Generation, Member};
use causet::core::id::{Address, Zone};
use causet::core::membership::cluster::{ClusterState, NodeIdentity};
use causet::core::membership::liveness::{Contact, LinkStatus};
use causet::core::membership::view::{
    MemberNotes, Membership, MembershipConfig, MembershipSnapshot,
};
use causet::core::sharding::map::ShardMap;
use causet::core::sharding::routing::Topology;
use causet::core::wire::Heartbeat;
use causet::core::wire::link::VersionRange;
use causet::messages::causality::PeerReported;
use causet::messages::peers::{AnnounceLiveness, LinkChanged, LinksChanged, ProbePeer};
use causet::messages::shared_value::SharedValue;
use causet::messages::view::{
    AddMember, AddOutcome, ReadView, ReceiveHeartbeat, RemoveMember, RemoveOutcome, SharedTopology,
    ViewChanged,
};
use causet::metrics::Metrics;
use causet::time::Uptime;
use rand::SeedableRng;
use rand::rngs::ChaCha8Rng;

use self::notes::NotesDisk;
use crate::builders::{address, addresses, generation, identity, member, report};
use crate::support::{Mailbox, Received, SetClock, pass, probe};

const CONFIG: MembershipConfig = MembershipConfig {
    zone: None,
    site: None,
    suspicion_ms: 1_000,
    grace_ms: 10_000,
    forget_after_ms: 0,
    members_max: 128,
};

/// The time that the wall clock shows throughout every test. It is later than the first start of
/// every node.
const WALL_MS: u64 = 1_000_000;

/// The time between two checks of a condition.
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
    /// The table `[regions]`.
    regions: BTreeMap<Address, Zone>,
    /// The notes in the data directory.
    notes: MemberNotes,
}

impl Setup {
    fn of(size: u8) -> Self {
        Self {
            size,
            config: CONFIG,
            map: ShardMap::unsharded(),
            previous_identity: None,
            regions: BTreeMap::new(),
            notes: MemberNotes::default(),
        }
    }

    fn membership(self) -> Membership {
        let members: Vec<Member> = (1..=self.size).map(member).collect();
        let view: Vec<Address> = (1..=self.size).map(address).collect();
        let cluster = ClusterState::new(member(1), generation(1), &members, self.map);
        let rng = ChaCha8Rng::seed_from_u64(1);
        Membership::new(
            self.config,
            identity(1),
            &view,
            cluster,
            self.previous_identity,
            rng,
            0,
        )
        .with_notes(self.regions, self.notes)
    }
}

/// A running `View` with its probes.
struct Fixture {
    actor: Mailbox<View>,
    uptime: Uptime,
    links: Received<LinksChanged>,
    announcements: Received<AnnounceLiveness>,
    probes: Received<ProbePeer>,
    changes: Received<ViewChanged>,
    reports: Received<PeerReported>,
    topology: SharedTopology,
    offered_versions: SharedValue<VersionRange>,
    disk: Rc<NotesDisk>,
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
            round_trips_ms: BTreeMap::new(),
            versions: BTreeMap::new(),
            without_port: std::collections::BTreeSet::new(),
            zones: BTreeMap::new(),
            sites: BTreeMap::new(),
            down_since: BTreeMap::new(),
        });
        let (links_changed, links) = probe();
        let (announce_liveness, announcements) = probe();
        let (probe_peer, probes) = probe();
        let (view_changed, changes) = probe();
        let (peer_reported, reports) = probe();
        let metrics = Metrics::new();
        let uptime = Uptime::starting();
        let wall = SetClock::default();
        wall.set(WALL_MS);
        let offered_versions = SharedValue::new(VersionRange::SUPPORTED);
        let disk = Rc::<NotesDisk>::default();
        let parts = ViewParts {
            offered_versions: offered_versions.clone(),
            disk: Some(disk.clone()),
            membership: setup.membership(),
            topology: topology.clone(),
            uptime,
            wall_clock: Arc::new(wall),
            links_changed,
            announce_liveness,
            probe_peer,
            view_changed,
            peer_reported,
            metrics: metrics.clone(),
        };
        Self {
            actor: Mailbox::of(View::new(parts).start()),
            uptime,
            links,
            announcements,
            probes,
            changes,
            reports,
            topology,
            offered_versions,
            disk,
            metrics,
        }
    }

    /// Starts the actor, connects its peers, and delivers one heartbeat from each. Then discards
    /// the heartbeats that reached `Causality`.
    async fn connected(setup: Setup) -> Self {
        let peers = 2..=setup.size;
        let view = Self::start(setup);
        for peer in peers {
            view.set_contact(peer, Contact::Steady).await;
            view.heartbeat(identity(peer), view.cluster()).await;
        }
        view.reports.take();
        view
    }

    async fn of(size: u8) -> Self {
        Self::connected(Setup::of(size)).await
    }

    /// Like [`Fixture::of`], and waits for the upgrade check, whose result changes the membership.
    async fn settled(size: u8) -> Self {
        let view = Self::of(size).await;
        pass(causet::core::membership::view::ROUND_MS).await;
        assert!(view.membership().is_upgraded);
        view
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

    async fn set_link(&self, node: u8, status: Option<LinkStatus>) {
        let peer = address(node);
        self.actor.tell(LinkChanged { peer, status });
        pass(1).await;
    }

    async fn set_contact(&self, node: u8, contact: Contact) {
        let status = LinkStatus {
            contact,
            ..LinkStatus::default()
        };
        self.set_link(node, Some(status)).await;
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

    /// Breaks the link to a peer, and advances time until the actor drops that peer from its view.
    async fn crash(&self, node: u8) {
        self.set_contact(node, Contact::Absent).await;
        let is_gone = |view: &Self| !view.membership().view.contains(&address(node));
        self.run_until(5_000, is_gone).await;
    }

    /// Runs until `condition` holds. Panics if that takes longer than `limit_ms`.
    async fn run_until(&self, limit_ms: Millis, condition: impl Fn(&Self) -> bool) {
        let end = self.uptime.now() + limit_ms;
        while !condition(self) {
            assert!(self.uptime.now() < end, "not within {limit_ms} ms");
            pass(STEP_MS).await;
        }
    }
}

fn heartbeat(from: NodeIdentity, cluster: ClusterState) -> Heartbeat {
    Heartbeat {
        from,
        cluster: Arc::new(cluster),
        report: report(WALL_MS),
        raw_wall_ms: WALL_MS,
        merge_mark: Timestamp::ZERO,
        digest: None,
    }
}

/// Returns these nodes as a peer list for `Broadcaster`, with none marked as removed.
fn links_to(nodes: &[u8]) -> Vec<(Address, bool)> {
    addresses(nodes).into_iter().map(|it| (it, false)).collect()
}

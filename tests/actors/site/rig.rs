//! The actor with its probes, and the peer's end of a connection.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use actix::Actor;
use causet::actors::site::{Site, SiteParts};
use causet::budget::ResponseBudget;
use causet::core::clock::Clock;
use causet::core::id::Zone;
use causet::core::redis::election::{Election, Surroundings, Timing};
use causet::core::redis::home::SiteNotes;
use causet::core::redis::home::{Homes, Place, Scope};
use causet::core::replica::ReplicaHealth;
use causet::core::roles::KeyHome;
use causet::core::sharding::map::ShardMap;
use causet::core::sharding::routing::Topology;
use causet::core::wire::election::{ElectionMessage, Voter};
use causet::core::wire::relay::{Condition, RelayFrame, SiteMember, SiteReport};
use causet::messages::causality::{AwaitWrites, ReadHealth};
use causet::messages::peers::RelayOpened;
use causet::messages::shared_value::SharedValue;
use causet::messages::site::{BeginServing, MessageLimits, SiteEvent, SitePort, SiteView};
use causet::messages::term::HomePermit;
use causet::metrics::Metrics;
use causet::time::{LeaseClock, Uptime};
use tokio::sync::mpsc;

use crate::builders::{address, addresses, at, generation};
use crate::support::{Mailbox, Received, pass, probe};

pub(super) const LINK_BREAK_MS: u64 = 1_000;
pub(super) const RELAY_MAX_BYTES: usize = 100_000;

pub(super) fn zone(name: &str) -> Zone {
    name.parse().unwrap()
}

pub(super) fn voter(node: u8) -> Voter {
    Voter {
        address: address(node),
        run: generation(node),
    }
}

fn site_member(site: &str) -> SiteMember {
    SiteMember {
        site: zone(site),
        endpoint: ("host".into(), 6379),
        sentinel_port: None,
    }
}

/// Returns the initial state of node 1, whose site is east.
pub(super) fn homes() -> Homes {
    Homes::new(address(1), site_member("east"), LINK_BREAK_MS)
}

/// Returns the topology in which node 2 belongs to `site`.
fn topology(site: &str) -> Topology {
    Topology {
        own_address: address(1),
        map: ShardMap::unsharded(),
        view: addresses(&[1, 2]),
        unreachable: Vec::new(),
        round_trips_ms: BTreeMap::new(),
        versions: BTreeMap::new(),
        without_port: BTreeSet::new(),
        zones: BTreeMap::new(),
        sites: [(address(2), zone(site))].into(),
        down_since: BTreeMap::new(),
    }
}

pub(super) struct Rig {
    pub(super) site: Mailbox<Site>,
    pub(super) view: SharedValue<SiteView>,
    pub(super) clock: LeaseClock,
    pub(super) events: mpsc::UnboundedReceiver<SiteEvent>,
    /// The answer of `Causality`.
    pub(super) health: Rc<RefCell<ReplicaHealth>>,
    pub(super) awaited: Received<AwaitWrites>,
    /// The port's record of its writes as a stand-in.
    pub(super) stand_ins: SharedValue<Clock>,
    topology: SharedValue<Topology>,
    links: mpsc::UnboundedSender<RelayOpened>,
}

impl Rig {
    pub(super) fn start() -> Self {
        Self::start_with(homes())
    }

    pub(super) fn start_with(homes: Homes) -> Self {
        let (read_health, asked) = probe::<ReadHealth>();
        let health = Rc::new(RefCell::new(ReplicaHealth {
            generation: generation(1),
            clock: at(1_000_000),
            is_serving: true,
            steady: [address(2)].into(),
            ..ReplicaHealth::default()
        }));
        let reported = health.clone();
        actix_rt::spawn(async move {
            loop {
                pass(1).await;
                for request in asked.take() {
                    let _ = request.reply.send(reported.borrow().clone());
                }
            }
        });
        let (await_writes, awaited) = probe();
        let (links, connections) = mpsc::unbounded_channel();
        let (port, events) = mpsc::unbounded_channel();
        let view = SharedValue::new(SiteView::initial(homes));
        let topology = SharedValue::new(topology("east"));
        let stand_ins = SharedValue::default();
        let clock = LeaseClock::Runtime(Uptime::starting());
        let parts = SiteParts {
            view: view.clone(),
            topology: topology.clone(),
            read_health,
            await_writes,
            port: SitePort {
                events: port,
                stand_ins: stand_ins.clone(),
                serving: SharedValue::default(),
                budget: ResponseBudget::with_limit(1 << 20),
                limits: MessageLimits {
                    relay: RELAY_MAX_BYTES,
                    assured_response: 0,
                    script: 100,
                    publication: 100,
                },
            },
            disk: None,
            site_notes: SiteNotes::default(),
            clock,
            seed: 0,
            scopes: &[Scope::Site],
            metrics: Metrics::new(),
        };
        Self {
            site: Mailbox::of(Site::new(parts, connections).start()),
            view,
            clock,
            events,
            health,
            awaited,
            stand_ins,
            topology,
            links,
        }
    }

    /// Returns a node that relays to its peer.
    pub(super) async fn sender() -> (Self, Peer) {
        let mut rig = Self::start();
        let peer = rig.connect_to_home().await;
        (rig, peer)
    }

    /// Returns a node that serves as the home, with its peer on the roster.
    pub(super) async fn home() -> (Self, Peer) {
        let mut rig = Self::start();
        let peer = rig.connect_to_voter().await;
        let term = rig.await_term().await;
        rig.site.tell(BeginServing { term });
        pass(1_000).await;
        assert!(rig.view.get().homes.record().unwrap().lists(voter(2)));
        (rig, peer)
    }

    /// Opens a connection to node 2 as a node of `site`, which has sent no report yet.
    pub(super) fn open(&self, site: &str) -> Peer {
        self.topology.set(topology(site));
        let (frames, incoming) = mpsc::unbounded_channel();
        let (outgoing, received) = mpsc::channel(64);
        let (urgent, urgent_frames) = mpsc::unbounded_channel();
        let opened = RelayOpened {
            peer: address(2),
            outgoing,
            urgent: Some(urgent),
            incoming,
        };
        self.links.send(opened).unwrap();
        Peer {
            state: SiteReport {
                run: generation(2),
                condition: Condition::Healthy,
                steady: [address(1)].into(),
                ..SiteReport::starting(site_member(site))
            },
            frames,
            received,
            urgent: Some(urgent_frames),
            invitations: Received::default(),
        }
    }

    /// Connects a peer that reports itself as the home, and discards the events of its arrival.
    pub(super) async fn connect_to_home(&mut self) -> Peer {
        let mut peer = self.open("east");
        peer.report(|it| it.home_term = Some(1)).await;
        let event = self.events.recv().await;
        assert!(matches!(event, Some(SiteEvent::PeerLinked(..))));
        pass(1).await;
        while self.events.try_recv().is_ok() {}
        peer
    }

    /// Connects a peer that votes, grants and confirms, but never stands for election.
    pub(super) async fn connect_to_voter(&self) -> Peer {
        let mut peer = self.open("east");
        peer.report(|_| {}).await;
        peer.follow(self.clock);
        peer
    }

    /// Waits until the port hears of this node's election, and returns the term.
    pub(super) async fn await_term(&mut self) -> u64 {
        loop {
            if let SiteEvent::TermBegan(term) = self.events.recv().await.unwrap() {
                return term.number;
            }
        }
    }

    pub(super) fn admit(&self) -> Result<HomePermit, Place> {
        admit(&self.view.get(), self.clock.now())
    }
}

/// Returns the permit for a command on the site's own keys, or else that command's place.
pub(super) fn admit(view: &SiteView, now: u64) -> Result<HomePermit, Place> {
    match view.homes.place(KeyHome::Site, false, now) {
        Place::Here => Ok(view.permit.clone().unwrap()),
        place => Err(place),
    }
}

/// The peer's end of a connection.
pub(super) struct Peer {
    state: SiteReport,
    frames: mpsc::UnboundedSender<RelayFrame>,
    pub(super) received: mpsc::Receiver<RelayFrame>,
    /// The frames of elections and confirmations; `None` once the peer answers them by itself.
    urgent: Option<mpsc::UnboundedReceiver<RelayFrame>>,
    invitations: Received<ElectionMessage>,
}

impl Peer {
    pub(super) async fn send(&self, frames: impl IntoIterator<Item = RelayFrame>) {
        for frame in frames {
            self.frames.send(frame).unwrap();
        }
        pass(1).await;
    }

    pub(super) async fn send_election(&self, message: ElectionMessage) {
        self.send([election_frame(message)]).await;
    }

    /// Changes the peer's report, and sends it.
    pub(super) async fn report(&mut self, change: impl FnOnce(&mut SiteReport)) {
        change(&mut self.state);
        let report = RelayFrame::Report(self.state.clone().into());
        self.send([report]).await;
    }

    /// Waits for an ordinary frame other than a report.
    pub(super) async fn next(&mut self) -> RelayFrame {
        loop {
            match self.received.recv().await.unwrap() {
                RelayFrame::Report(_) => {}
                frame => return frame,
            }
        }
    }

    /// Takes the IDs of the requests that node 1 has confirmed.
    pub(super) fn confirmed(&mut self) -> Vec<(u64, u64)> {
        let urgent = self.urgent.as_mut().unwrap();
        let id = |frame| match frame {
            RelayFrame::Confirmed(id) => Some(id),
            _ => None,
        };
        let frames = std::iter::from_fn(|| urgent.try_recv().ok());
        frames.filter_map(id).collect()
    }

    pub(super) fn is_invited(&self) -> bool {
        !self.invitations.borrow().is_empty()
    }

    /// Answers all polls, renewals and requests to confirm, and only records invitations.
    fn follow(&mut self, clock: LeaseClock) {
        let mut urgent = self.urgent.take().unwrap();
        let frames = self.frames.downgrade();
        let invitations = self.invitations.clone();
        let mut election = Election::new(voter(2), Timing::new(LINK_BREAK_MS), clock.now());
        actix_rt::spawn(async move {
            while let Some((frame, frames)) = urgent.recv().await.zip(frames.upgrade()) {
                let answers = match frame {
                    RelayFrame::Confirm(request) => vec![RelayFrame::Confirmed(request.id)],
                    RelayFrame::Election(.., it)
                        if matches!(*it, ElectionMessage::Invitation(..)) =>
                    {
                        invitations.borrow_mut().push(*it);
                        Vec::new()
                    }
                    RelayFrame::Election(.., it) => {
                        let site = Surroundings::default();
                        let answers = election.receive(voter(1), *it, site, clock.now());
                        answers.into_iter().map(|it| election_frame(it.1)).collect()
                    }
                    frame => panic!("{frame:?} is not urgent"),
                };
                for answer in answers {
                    let _ = frames.send(answer);
                }
            }
        });
    }
}

fn election_frame(message: ElectionMessage) -> RelayFrame {
    RelayFrame::Election(zone("east"), generation(2), message.into())
}

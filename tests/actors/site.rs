//! The `Site` actor of node 1. The tests play its port, `Causality`, and its one peer, node 2.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use actix::Actor;
use bytes::Bytes;
use causet::actors::site::{Site, SiteParts};
use causet::budget::ResponseBudget;
use causet::core::clock::Clock;
use causet::core::id::{Scope, Zone};
use causet::core::redis::home::{HANDOVER_MS, Homes, NextHop, TICK_MS, TakeoverRefusal};
use causet::core::replica::ReplicaHealth;
use causet::core::roles::Assignments;
use causet::core::sharding::map::ShardMap;
use causet::core::sharding::routing::Topology;
use causet::core::wire::relay::{
    Chunk, Condition, HomeRole, QueueReport, RelayFrame, RelayedHistory, Seniority, SiteMember,
    SiteReport, Takeover, WaiterMessage, encode_head,
};
use causet::messages::causality::ReadHealth;
use causet::messages::lifecycle::Halt;
use causet::messages::peers::RelayOpened;
use causet::messages::relay_channel::RelayFailure;
use causet::messages::shared_value::SharedValue;
use causet::messages::site::{
    AvoidHome, HomePermit, LeaveSite, SiteEvent, SitePort, SiteView, TakeOver,
};
use causet::metrics::Metrics;
use causet::time::Uptime;
use tokio::sync::mpsc;

use crate::builders::{address, addresses, at, writer};
use crate::support::{Mailbox, answered, in_virtual_time, pass, probe};

const LINK_BREAK_MS: u64 = 1_000;
const RELAY_MAX_BYTES: usize = 100_000;

const HEALTHY: ReplicaHealth = ReplicaHealth {
    wall_ms: 1_000_000,
    has_caught_up: true,
    is_isolated: false,
    lag_ms: Some(0),
    disk_wait_ms: 0,
    is_disk_full: false,
    is_in_long_span: false,
    last_written: causet::core::id::timestamp::Timestamp::ZERO,
};

fn site_member() -> SiteMember {
    SiteMember {
        site: "east".parse().unwrap(),
        has_global_keys: false,
        endpoint: ("host".into(), 6379),
        sentinel_port: None,
        assigns_keys: false,
    }
}

struct Rig {
    site: Mailbox<Site>,
    view: SharedValue<SiteView>,
    uptime: Uptime,
    links: mpsc::UnboundedSender<RelayOpened>,
    events: mpsc::UnboundedReceiver<SiteEvent>,
    /// The answer of `Causality`.
    health: Rc<Cell<ReplicaHealth>>,
}

/// The peer's end of a connection.
struct Peer {
    member: SiteMember,
    frames: mpsc::UnboundedSender<RelayFrame>,
    received: mpsc::Receiver<RelayFrame>,
}

impl Rig {
    fn start() -> Self {
        Self::start_as(site_member())
    }

    fn start_as(member: SiteMember) -> Self {
        Self::start_with(Homes::new(address(1), member, LINK_BREAK_MS))
    }

    fn start_with(homes: Homes) -> Self {
        let (read_health, asked) = probe::<ReadHealth>();
        let health = Rc::new(Cell::new(HEALTHY));
        let reported = health.clone();
        actix_rt::spawn(async move {
            loop {
                pass(1).await;
                for request in asked.take() {
                    let _ = request.reply.send(reported.get());
                }
            }
        });
        let (links, connections) = mpsc::unbounded_channel();
        let (port, events) = mpsc::unbounded_channel();
        let view = SharedValue::new(SiteView::initial(homes));
        let uptime = Uptime::starting();
        let parts = SiteParts {
            view: view.clone(),
            topology: SharedValue::new(Topology {
                own_address: address(1),
                map: ShardMap::unsharded(),
                view: addresses(&[1, 2]),
                unreachable: Vec::new(),
                round_trips_ms: BTreeMap::new(),
                versions: BTreeMap::new(),
                without_port: std::collections::BTreeSet::new(),
                zones: BTreeMap::new(),
                sites: BTreeMap::new(),
                down_since: BTreeMap::new(),
            }),
            read_health,
            port: SitePort {
                events: port,
                budget: ResponseBudget::with_limit(1 << 20),
                relay_max_bytes: RELAY_MAX_BYTES,
                assured_response_bytes: 0,
                script_max_bytes: 100,
                publication_max_bytes: 100,
            },
            uptime,
            metrics: Metrics::new(),
        };
        let site = Mailbox::of(Site::new(parts, connections).start());
        Self {
            site,
            view,
            uptime,
            links,
            events,
            health,
        }
    }

    /// Returns a node that relays to its peer.
    async fn sender() -> (Self, Peer) {
        let mut rig = Self::start();
        let peer = rig.connect(Condition::Healthy, HomeRole::Home).await;
        (rig, peer)
    }

    /// Returns a node that has taken over from its peer.
    async fn home() -> (Self, Peer) {
        let mut rig = Self::start();
        let mut peer = rig.connect(Condition::SlowDisk, HomeRole::Sender).await;
        peer.hand_over().await;
        rig.adopt_history().await;
        (rig, peer)
    }

    fn open(&self, member: SiteMember) -> Peer {
        let (frames, incoming) = mpsc::unbounded_channel();
        let (outgoing, received) = mpsc::channel(64);
        self.links
            .send(RelayOpened {
                peer: address(2),
                outgoing,
                incoming,
            })
            .unwrap();
        Peer {
            member,
            frames,
            received,
        }
    }

    async fn connect(&mut self, condition: Condition, role: HomeRole) -> Peer {
        let peer = self.open(site_member());
        peer.report(condition, role).await;
        assert!(matches!(
            self.events.recv().await,
            Some(SiteEvent::PeerLinked(..))
        ));
        pass(1).await;
        peer
    }

    async fn adopt_history(&mut self) {
        let Ok(SiteEvent::HistoryReceived(Scope::Site, _, adopted)) = self.events.try_recv() else {
            panic!("the port has got no history");
        };
        adopted.send(()).unwrap();
        pass(1).await;
    }

    fn admit(&self, is_decision: bool) -> Result<HomePermit, NextHop> {
        self.view
            .get()
            .admit(Scope::Site, is_decision, self.uptime.now())
    }

    fn has_released(&mut self) -> bool {
        matches!(
            self.events.try_recv(),
            Ok(SiteEvent::HomeReleased(_, 7, Scope::Site))
        )
    }
}

impl Peer {
    async fn send(&self, frames: impl IntoIterator<Item = RelayFrame>) {
        for frame in frames {
            self.frames.send(frame).unwrap();
        }
        pass(1).await;
    }

    /// In the same condition, the peer is senior to node 1.
    async fn report(&self, condition: Condition, role: HomeRole) {
        let report = SiteReport {
            member: self.member.clone(),
            seniority: Seniority {
                condition,
                since_ms: 1,
            },
            roles: [role, HomeRole::Sender],
            queues: QueueReport::default(),
        };
        self.send([RelayFrame::Report(report.into())]).await;
    }

    /// Waits for a frame other than a report.
    async fn next(&mut self) -> RelayFrame {
        loop {
            match self.received.recv().await.unwrap() {
                RelayFrame::Report(_) => {}
                frame => return frame,
            }
        }
    }

    async fn hand_over(&mut self) {
        let RelayFrame::Handover(id, Scope::Site) = self.next().await else {
            panic!("node 1 has not asked for a handover");
        };
        let history = encode_head(&RelayedHistory::default(), 0);
        self.send(Chunk::split(id, history.into()).map(RelayFrame::Response))
            .await;
    }

    async fn take_over(&self) {
        self.report(Condition::Healthy, HomeRole::Successor).await;
        self.send([RelayFrame::Handover(7, Scope::Site)]).await;
    }
}

#[test]
fn a_new_home_decides_only_once_its_port_has_adopted_the_history() {
    in_virtual_time(async {
        let mut rig = Rig::start();
        let mut peer = rig.connect(Condition::SlowDisk, HomeRole::Sender).await;
        peer.hand_over().await;
        assert_eq!(rig.admit(true).err(), Some(NextHop::HereSoon));
        rig.adopt_history().await;
        assert!(rig.admit(true).is_ok());
        let last = std::iter::from_fn(|| peer.received.try_recv().ok()).last();
        assert!(matches!(last, Some(RelayFrame::Report(it)) if it.roles[0] == HomeRole::Home));
    });
}

#[test]
fn a_handover_waits_for_each_command_and_each_reader_of_an_old_view() {
    in_virtual_time(async {
        let (mut rig, peer) = Rig::home().await;
        let running = rig.admit(false).unwrap();
        let old_view = rig.view.get();
        peer.take_over().await;
        assert_eq!(rig.admit(false).err(), Some(NextHop::To(address(2))));

        drop(running);
        pass(2 * TICK_MS).await;
        let late = old_view.admit(Scope::Site, true, rig.uptime.now()).unwrap();
        drop(old_view);
        pass(2 * TICK_MS).await;
        assert!(!rig.has_released());
        drop(late);
        pass(1).await;
        assert!(rig.has_released());
    });
}

#[test]
fn a_stand_in_hands_over_after_its_running_command_and_keeps_the_keys_of_its_own_site() {
    in_virtual_time(async {
        let [east, west] = ["east", "west"].map(|it| SiteMember {
            site: it.parse().unwrap(),
            assigns_keys: true,
            ..site_member()
        });
        let mut rig = Rig::start_as(east.clone());
        let admit = |rig: &Rig, member: &SiteMember| {
            rig.view
                .get()
                .admit_assigned(&member.site, true, rig.uptime.now())
        };
        pass(20_000).await;
        let running = admit(&rig, &west).unwrap();

        let peer = rig.open(west.clone());
        peer.send([RelayFrame::AssignsKeys]).await;
        peer.report(Condition::Healthy, HomeRole::Home).await;
        peer.send([RelayFrame::Handover(7, Scope::Assigned)]).await;
        pass(2 * TICK_MS).await;
        assert_eq!(admit(&rig, &west).err(), Some(NextHop::To(address(2))));
        let _own = admit(&rig, &east).unwrap();
        let mut has_released = || {
            std::iter::from_fn(|| rig.events.try_recv().ok())
                .any(|it| matches!(it, SiteEvent::HomeReleased(_, 7, Scope::Assigned)))
        };
        assert!(!has_released());
        drop(running);
        pass(1).await;
        assert!(has_released());
    });
}

#[test]
fn a_take_over_needs_a_lost_site_and_peers_with_the_role_and_ends_at_the_sites_return() {
    in_virtual_time(async {
        let [east, west] = ["east", "west"].map(|it| SiteMember {
            site: it.parse().unwrap(),
            assigns_keys: true,
            ..site_member()
        });
        let lost = &west.site;
        let queues = Assignments::default().with_queues([(lost.clone(), "redis/3/".to_owned())]);
        let homes = Homes::new(address(1), east.clone(), LINK_BREAK_MS).with_queues(&queues);
        let roles = RelayFrame::Queues(homes.report().queues.clone().into());
        let rig = Rig::start_with(homes);
        let take_over = async |site: &SiteMember| {
            let site = site.site.clone();
            rig.site.ask(|reply| TakeOver { site, reply }).await
        };
        let hop = || {
            rig.view
                .get()
                .homes
                .hop_without_queue(lost, rig.uptime.now())
        };
        pass(20_000).await;
        assert_eq!(hop(), Some(NextHop::OutOfReach));
        assert_eq!(
            take_over(&east).await,
            Err(TakeoverRefusal::NoQueue(east.site.clone()))
        );

        let neighbour = rig.open(east.clone());
        neighbour
            .report(Condition::SlowDisk, HomeRole::Sender)
            .await;
        assert_eq!(
            take_over(&west).await,
            Err(TakeoverRefusal::OtherRoles(address(2)))
        );
        neighbour.send([roles.clone()]).await;
        neighbour
            .report(Condition::SlowDisk, HomeRole::Sender)
            .await;
        assert_eq!(take_over(&west).await, Ok(()));
        assert_eq!(hop(), None);

        let returned = rig.open(west.clone());
        returned.send([RelayFrame::AssignsKeys, roles]).await;
        returned.report(Condition::Healthy, HomeRole::Home).await;
        assert_eq!(
            take_over(&west).await,
            Err(TakeoverRefusal::WithinReach(lost.clone()))
        );
        drop(returned);
        pass(1_000).await;
        assert_eq!(hop(), Some(NextHop::OutOfReach));
    });
}

#[test]
fn of_two_sites_within_reach_only_the_first_takes_over() {
    in_virtual_time(async {
        let [east, north] = ["east", "north"].map(|it| SiteMember {
            site: it.parse().unwrap(),
            assigns_keys: true,
            ..site_member()
        });
        let lost: Zone = "west".parse().unwrap();
        let queues = Assignments::default().with_queues([(lost.clone(), "redis/3/".to_owned())]);
        let homes = Homes::new(address(1), east, LINK_BREAK_MS).with_queues(&queues);
        let roles = homes.report().queues.clone();
        let rig = Rig::start_with(homes);
        let take_over = async || {
            let site = lost.clone();
            rig.site.ask(|reply| TakeOver { site, reply }).await
        };
        pass(20_000).await;
        assert_eq!(take_over().await, Ok(()));

        let third = rig.open(north.clone());
        third.send([RelayFrame::AssignsKeys]).await;
        for (began_ms, kept) in [(u64::MAX, 1), (0, 0)] {
            let mut queues = roles.clone();
            let permission = Takeover {
                began_ms,
                has_ended: false,
            };
            queues.takeovers.insert(lost.clone(), permission);
            third.send([RelayFrame::Queues(queues.into())]).await;
            third.report(Condition::Healthy, HomeRole::Home).await;
            pass(200).await;
            assert_eq!(rig.view.get().homes.taken_over().count(), kept);
        }
        assert_eq!(take_over().await, Err(TakeoverRefusal::TakenBy(north.site)));
    });
}

#[test]
fn the_port_learns_of_a_peers_stand_ins_and_of_its_hold() {
    in_virtual_time(async {
        let (mut rig, peer) = Rig::home().await;
        while rig.events.try_recv().is_ok() {}
        let mut writes = Clock::default();
        writes.raise(writer(2), at(5));
        let hold = WaiterMessage::Hold { ms: 7 };
        peer.send([
            RelayFrame::StandIns(writes.clone().into()),
            RelayFrame::Waiter(hold.clone().into()),
        ])
        .await;
        pass(1).await;
        assert!(matches!(rig.events.try_recv(), Ok(SiteEvent::StandInsShared(it)) if it == writes));
        assert!(
            matches!(rig.events.try_recv(), Ok(SiteEvent::WaiterSignalled(_, it)) if it == hold)
        );
    });
}

#[test]
fn an_endless_command_holds_a_handover_for_a_limited_time() {
    in_virtual_time(async {
        let (mut rig, peer) = Rig::home().await;
        let _running = rig.admit(true).unwrap();
        peer.take_over().await;
        pass(HANDOVER_MS - 5).await;
        assert!(!rig.has_released());
        pass(10 + TICK_MS).await;
        assert!(rig.has_released());
    });
}

#[test]
fn a_long_span_holds_a_handover_until_its_end() {
    in_virtual_time(async {
        let (mut rig, peer) = Rig::home().await;
        let _running = rig.admit(true).unwrap();
        rig.health.set(ReplicaHealth {
            is_in_long_span: true,
            ..HEALTHY
        });
        peer.take_over().await;
        pass(HANDOVER_MS + 900).await;
        assert!(!rig.has_released());
        rig.health.set(HEALTHY);
        pass(200).await;
        assert!(rig.has_released());
    });
}

#[test]
fn a_view_from_before_a_pause_admits_no_command() {
    in_virtual_time(async {
        let (rig, _peer) = Rig::home().await;
        let later = rig.uptime.now() + 2 * LINK_BREAK_MS;
        let admitted = rig.view.get().admit(Scope::Site, false, later);
        assert_eq!(admitted.err(), Some(NextHop::Unknown));
        pass(2 * LINK_BREAK_MS).await;
        assert!(rig.admit(false).is_ok());
    });
}

#[test]
fn a_home_has_left_once_its_successor_serves() {
    in_virtual_time(async {
        let (rig, peer) = Rig::home().await;
        let mut left = rig.site.request(|reply| LeaveSite { reply });
        peer.report(Condition::SlowDisk, HomeRole::Successor).await;
        assert_eq!(answered(&mut left), None);
        peer.report(Condition::SlowDisk, HomeRole::Home).await;
        assert_eq!(answered(&mut left), Some(()));
    });
}

#[test]
fn only_plain_commands_avoid_a_home_and_only_for_a_while() {
    in_virtual_time(async {
        let (rig, _peer) = Rig::sender().await;
        let home = address(2);
        rig.site
            .ask(|reply| AvoidHome {
                scope: Scope::Site,
                home,
                reply,
            })
            .await;
        assert_eq!(rig.admit(false).err(), Some(NextHop::Fallback));
        assert_eq!(rig.admit(true).err(), Some(NextHop::To(home)));
        pass(3_000).await;
        assert_eq!(rig.admit(false).err(), Some(NextHop::To(home)));
    });
}

#[test]
fn the_port_gets_whole_messages_in_order_and_an_oversized_request_is_declined() {
    in_virtual_time(async {
        let (mut rig, mut peer) = Rig::home().await;
        let request =
            |id, bytes| Chunk::split(id, vec![b'x'; bytes].into()).map(RelayFrame::Request);
        let script = Chunk::split(0, "script".into()).map(RelayFrame::Script);
        peer.send(
            script
                .chain(request(1, RELAY_MAX_BYTES + 1))
                .chain(request(2, RELAY_MAX_BYTES)),
        )
        .await;
        assert_eq!(peer.next().await, RelayFrame::Busy(1));
        assert!(matches!(
            rig.events.try_recv(),
            Ok(SiteEvent::ScriptShared(_))
        ));
        let Ok(SiteEvent::CommandsRelayed(relayed)) = rig.events.try_recv() else {
            panic!("the port has got no commands");
        };
        assert_eq!(
            (relayed.id, relayed.message.bytes.len()),
            (2, RELAY_MAX_BYTES)
        );
    });
}

#[test]
fn the_end_of_a_replaced_connection_leaves_only_its_own_requests_unanswered() {
    in_virtual_time(async {
        let (mut rig, mut old) = Rig::sender().await;
        let relay = |rig: &Rig| {
            let channel = rig.view.get().channels[&address(2)].clone();
            actix_rt::spawn(async move { channel.relay("GET".into()).await.map(|it| it.bytes) })
        };
        let lost = relay(&rig);
        old.next().await;
        let mut new = rig.connect(Condition::Healthy, HomeRole::Home).await;
        drop(old);
        assert_eq!(lost.await.unwrap(), Err(RelayFailure::Unanswered));

        let echoed = relay(&rig);
        let RelayFrame::Request(chunk) = new.next().await else {
            panic!("the request has not taken the new connection");
        };
        new.send([RelayFrame::Response(chunk)]).await;
        assert_eq!(echoed.await.unwrap(), Ok(Bytes::from("GET")));
    });
}

#[test]
fn the_port_hears_of_a_planned_stop_and_the_actor_runs_until_it_is_halted() {
    in_virtual_time(async {
        let (mut rig, peer) = Rig::sender().await;
        peer.report(Condition::Stopping, HomeRole::Sender).await;
        drop(peer);
        pass(1).await;
        assert!(
            matches!(rig.events.try_recv(), Ok(SiteEvent::PeerStopped(it)) if it == address(2))
        );
        assert!(rig.view.get().channels.is_empty() && rig.site.is_running());
        rig.site.tell(Halt);
        pass(1).await;
        assert!(!rig.site.is_running());
    });
}

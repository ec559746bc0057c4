//! Tests the `Broadcaster` actor of node 1. Probes replace its links.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use actix::Actor;
use causet::actors::broadcaster::{Broadcaster, BroadcasterParts, LinkEdges};
use causet::core::id::Address;
use causet::core::link::cadence::CadenceRules;
use causet::core::link::session::Announcement;
use causet::core::membership::cluster::ClusterState;
use causet::core::membership::liveness::LivenessReport;
use causet::core::sharding::map::ShardMap;
use causet::core::wire::{Heartbeat, WriteRequest};
use causet::messages::causality::RepairFetched;
use causet::messages::lifecycle::{DiskStateChanged, Halt};
use causet::messages::peers::{
    AcceptLink, AnnounceLiveness, ExpeditePushes, FetchRepair, ForwardOnLink, HeartbeatTick,
    LinkIdle, LinkRole, LinksChanged, ProbePeer, PushWrites, ReadLargeWrite, SayGoodbye,
    SendHeartbeat, SetRole, ShareReads,
};
use causet::metrics::Metrics;
use causet::time::Uptime;
use tokio::sync::mpsc;

use crate::builders::{
    address, fetch_repair, generation, identity, link_request, member, outgoing, push_all,
    push_write, put,
};
use crate::fake_link::{heartbeat, offer};
use crate::support::{
    Mailbox, Received, in_virtual_time, pass, probe, probe_of_many, sum_of_messages,
};

sum_of_messages! {
    ToLink: HeartbeatTick, PushWrites, ExpeditePushes, ReadLargeWrite, FetchRepair, AcceptLink,
    ProbePeer, SetRole, SayGoodbye, ForwardOnLink, ShareReads, Halt
}

/// Each link that was started: its peer, its first heartbeat, and the messages sent to it.
type StartedLinks = Rc<RefCell<Vec<(Address, Announcement, Received<ToLink>)>>>;

struct Fixture {
    actor: Mailbox<Broadcaster>,
    links: StartedLinks,
    repairs: Received<RepairFetched>,
    metrics: Metrics,
}

impl Fixture {
    fn start() -> Self {
        let links = StartedLinks::default();
        let metrics = Metrics::new();
        let started = links.clone();
        let (repair_fetched, repairs) = probe();
        let parts = BroadcasterParts {
            start_link: Rc::new(move |peer, first| start_link_probe(peer, first, &started)),
            cadence: CadenceRules {
                heartbeat_ms: 250,
                small_cluster_max: 3,
            },
            repair_fetched,
            metrics: metrics.clone(),
            uptime: Uptime::starting(),
        };
        Self {
            actor: Mailbox::of(Broadcaster::new(parts).start()),
            links,
            repairs,
            metrics,
        }
    }

    /// Starts the actor with links to `peers`, whose first messages the test has already taken.
    async fn with_peers(peers: &[u8]) -> Self {
        let broadcaster = Self::start();
        broadcaster.send_heartbeat(heartbeat(identity(1), 1)).await;
        broadcaster.set_links(peers, &[]).await;
        for peer in peers {
            broadcaster.take(*peer);
        }
        broadcaster
    }

    async fn set_links(&self, peers: &[u8], removed: &[u8]) {
        let links = peers.iter().map(|it| (address(*it), removed.contains(it)));
        let links = links.collect();
        self.actor.tell(LinksChanged { links });
        pass(1).await;
    }

    async fn send_heartbeat(&self, heartbeat: Heartbeat) {
        self.actor.tell(SendHeartbeat { heartbeat });
        pass(1).await;
    }

    /// Takes the messages of the latest link to `peer`.
    fn take(&self, peer: u8) -> Vec<ToLink> {
        let links = self.links.borrow();
        let link = links.iter().rfind(|link| link.0 == address(peer));
        link.unwrap().2.take()
    }

    fn take_roles(&self, peer: u8) -> Vec<LinkRole> {
        let role = |message| match message {
            ToLink::SetRole(it) => Some(it.role),
            _ => None,
        };
        self.take(peer).into_iter().filter_map(role).collect()
    }

    fn take_heartbeats(&self, peer: u8) -> Vec<Announcement> {
        let announcement = |message| match message {
            ToLink::HeartbeatTick(it) => Some(it.announcement),
            _ => None,
        };
        self.take(peer)
            .into_iter()
            .filter_map(announcement)
            .collect()
    }

    fn take_pushed_times(&self, peer: u8) -> Vec<u64> {
        let time = |message| match message {
            ToLink::PushWrites(it) => Some(it.writes[0].pushed.write.id().timestamp.ms()),
            _ => None,
        };
        self.take(peer).into_iter().filter_map(time).collect()
    }

    fn started(&self) -> usize {
        self.links.borrow().len()
    }
}

fn start_link_probe(peer: Address, first: Announcement, started: &StartedLinks) -> LinkEdges {
    let (link, received) = probe_of_many::<ToLink>();
    started.borrow_mut().push((peer, first, received));
    LinkEdges {
        heartbeat_tick: link.edge(),
        push_writes: link.edge(),
        expedite_pushes: link.edge(),
        share_reads: link.edge(),
        read_large_write: link.edge(),
        forward_on_link: link.edge(),
        fetch_repair: link.edge(),
        accept_link: link.edge(),
        probe_peer: link.edge(),
        set_role: link.edge(),
        say_goodbye: link.edge(),
        halt: link.edge(),
    }
}

fn decode(announcement: &Announcement) -> Heartbeat {
    let encoded = &announcement.heartbeat;
    encoded.table.decode_heartbeat(&encoded.progress).unwrap()
}

#[test]
fn links_start_with_the_first_heartbeat_and_a_later_link_gets_the_latest() {
    in_virtual_time(async {
        let broadcaster = Fixture::start();
        broadcaster.set_links(&[2], &[]).await;
        assert_eq!(broadcaster.started(), 0);
        for wall_ms in [1, 2] {
            broadcaster
                .send_heartbeat(heartbeat(identity(1), wall_ms))
                .await;
        }
        broadcaster.set_links(&[2, 3], &[]).await;
        let links = broadcaster.links.borrow();
        let first: Vec<_> = links
            .iter()
            .map(|it| (it.0, decode(&it.1).raw_wall_ms))
            .collect();
        assert_eq!(first, [(address(2), 1), (address(3), 2)]);
    });
}

#[test]
fn a_link_is_told_each_change_of_its_role() {
    in_virtual_time(async {
        let broadcaster = Fixture::with_peers(&[]).await;
        for (peers, removed) in [
            (&[2][..], &[][..]),
            (&[2, 3], &[]),
            (&[2], &[2]),
            (&[], &[]),
        ] {
            broadcaster.set_links(peers, removed).await;
        }
        let roles = [LinkRole::Member, LinkRole::Removed, LinkRole::Guest];
        assert_eq!(broadcaster.take_roles(2), roles);
    });
}

#[test]
fn an_idle_guest_is_stopped_and_its_metrics_are_removed_but_a_member_stays() {
    in_virtual_time(async {
        let broadcaster = Fixture::with_peers(&[2, 3]).await;
        broadcaster.set_links(&[3], &[]).await;
        for peer in [address(2), address(3)] {
            broadcaster
                .metrics
                .link_state
                .with_label_values(&[peer.to_string()])
                .set(0);
            broadcaster.actor.tell(LinkIdle { peer });
        }
        pass(1).await;
        assert!(matches!(broadcaster.take(2)[..], [_, ToLink::Halt(_)]));
        assert!(broadcaster.take(3).is_empty());
        let text = broadcaster.metrics.to_text();
        assert!(!text.contains("10.0.0.2") && text.contains("10.0.0.3"));
    });
}

#[test]
fn a_connection_or_a_probe_goes_to_the_link_of_its_peer_or_starts_one_for_a_guest() {
    in_virtual_time(async {
        let broadcaster = Fixture::with_peers(&[2]).await;
        for peer in [2, 5] {
            let (offered, _remote) = offer(identity(peer)).await;
            broadcaster.actor.tell(AcceptLink { offered });
            broadcaster.actor.tell(ProbePeer {
                peer: address(peer),
            });
            pass(1).await;
            let messages = broadcaster.take(peer);
            assert!(matches!(
                messages[..],
                [ToLink::AcceptLink(_), ToLink::ProbePeer(_)]
            ));
        }
        assert_eq!(broadcaster.started(), 2);
    });
}

#[test]
fn the_number_of_guests_is_limited_but_members_still_get_links() {
    in_virtual_time(async {
        let broadcaster = Fixture::with_peers(&[]).await;
        for peer in (10..=200).map(address) {
            broadcaster.actor.tell(ProbePeer { peer });
        }
        broadcaster.set_links(&[2], &[]).await;
        assert_eq!(broadcaster.started(), 128 + 1);
    });
}

#[test]
fn a_heartbeat_goes_to_every_link_together_with_the_latest_report() {
    in_virtual_time(async {
        let broadcaster = Fixture::with_peers(&[2, 3]).await;
        broadcaster.set_links(&[2, 3], &[3]).await;
        let report = Arc::new(LivenessReport {
            heard: [member(2)].into(),
            ..LivenessReport::default()
        });
        broadcaster.actor.tell(AnnounceLiveness {
            report: report.clone(),
        });
        broadcaster.send_heartbeat(heartbeat(identity(1), 9)).await;
        for peer in [2, 3] {
            let sent = broadcaster.take_heartbeats(peer).pop().unwrap();
            assert_eq!(decode(&sent), heartbeat(identity(1), 9));
            assert_eq!(sent.liveness, report);
        }
    });
}

#[test]
fn in_a_large_cluster_other_shards_are_told_the_stride_and_then_get_every_fourth_heartbeat() {
    in_virtual_time(async {
        let broadcaster = Fixture::with_peers(&[2, 3, 4]).await;
        let map = ShardMap::initial((1..=4).map(member), 2).unwrap();
        let sharded = Heartbeat {
            cluster: Arc::new(ClusterState::new(member(1), generation(1), &[], map)),
            ..heartbeat(identity(1), 9)
        };
        for _ in 0..8 {
            pass(249).await;
            broadcaster.send_heartbeat(sharded.clone()).await;
        }
        let strides = |peer| -> Vec<u8> {
            let sent = broadcaster.take_heartbeats(peer);
            sent.iter().map(|it| it.stride).collect()
        };
        assert_eq!((strides(3), strides(2)), (vec![1; 8], vec![4; 3]));
    });
}

#[test]
fn writes_reach_only_the_links_of_their_recipients_and_in_order() {
    in_virtual_time(async {
        let broadcaster = Fixture::with_peers(&[2, 3, 4]).await;
        broadcaster.actor.tell(push_write(1, &[2, 3, 9]));
        broadcaster.actor.tell(push_write(2, &[2]));
        pass(1).await;
        let times = [2, 3, 4].map(|peer| broadcaster.take_pushed_times(peer));
        assert_eq!(times, [vec![1, 2], vec![1], vec![]]);
    });
}

#[test]
fn a_request_for_acknowledgements_reaches_only_its_recipients() {
    in_virtual_time(async {
        let broadcaster = Fixture::with_peers(&[2, 3]).await;
        let recipients = Arc::new([address(2)].into());
        broadcaster.actor.tell(ExpeditePushes { recipients });
        pass(1).await;
        assert!(matches!(
            broadcaster.take(2)[..],
            [ToLink::ExpeditePushes(_)]
        ));
        assert!(broadcaster.take(3).is_empty());
    });
}

#[test]
fn a_request_for_a_large_write_goes_to_the_link_of_its_sender_or_finds_nothing() {
    in_virtual_time(async {
        let broadcaster = Fixture::with_peers(&[2]).await;
        let read_by = |peer| {
            let from = address(peer);
            let id = put("k", 1).id();
            let request = WriteRequest { from, id };
            broadcaster
                .actor
                .request(|reply| ReadLargeWrite { request, reply })
        };
        let _pending = read_by(2);
        assert_eq!(read_by(9).await, Ok(None));
        pass(1).await;
        assert!(matches!(
            broadcaster.take(2)[..],
            [ToLink::ReadLargeWrite(_)]
        ));
    });
}

#[test]
fn a_forwarded_request_goes_to_the_link_of_its_owner_or_becomes_a_call() {
    in_virtual_time(async {
        let broadcaster = Fixture::with_peers(&[2]).await;
        let forward_to = |owner| {
            broadcaster.actor.request(|reply| ForwardOnLink {
                peer: address(owner),
                request: link_request(0),
                reply,
            })
        };
        let _pending = forward_to(2);
        assert_eq!(forward_to(9).await, Ok(None));
        pass(1).await;
        assert!(matches!(
            broadcaster.take(2)[..],
            [ToLink::ForwardOnLink(_)]
        ));
    });
}

#[test]
fn a_repair_request_goes_to_the_link_of_its_peer_or_fails_at_once() {
    in_virtual_time(async {
        let broadcaster = Fixture::with_peers(&[2]).await;
        broadcaster.actor.tell(fetch_repair(2));
        broadcaster.actor.tell(fetch_repair(9));
        pass(1).await;
        assert!(matches!(broadcaster.take(2)[..], [ToLink::FetchRepair(_)]));
        let [failed] = &broadcaster.repairs.take()[..] else {
            panic!("expected exactly one RepairFetched");
        };
        assert_eq!(
            (failed.from, failed.request_id),
            (address(9), (generation(1), 7))
        );
        assert!(failed.result.is_err());
    });
}

#[test]
fn a_goodbye_goes_to_every_link_and_no_link_starts_afterwards() {
    in_virtual_time(async {
        let broadcaster = Fixture::with_peers(&[2]).await;
        let (pending, mut written) = mpsc::channel(1);
        broadcaster.actor.tell(SayGoodbye { pending });
        broadcaster.set_links(&[2, 3], &[]).await;
        assert!(!written.is_closed() && broadcaster.started() == 1);
        assert!(matches!(broadcaster.take(2)[..], [ToLink::SayGoodbye(_)]));
        assert!(written.recv().await.is_none());
    });
}

#[test]
fn halt_stops_the_actor_and_its_links() {
    in_virtual_time(async {
        let broadcaster = Fixture::with_peers(&[2]).await;
        broadcaster.actor.tell(Halt);
        pass(1).await;
        assert!(!broadcaster.actor.is_running());
        assert!(matches!(broadcaster.take(2)[..], [ToLink::Halt(_)]));
    });
}

#[test]
fn no_link_runs_while_the_disk_hangs() {
    in_virtual_time(async {
        let broadcaster = Fixture::with_peers(&[2]).await;
        broadcaster.actor.tell(DiskStateChanged { is_hung: true });
        broadcaster.actor.tell(ProbePeer { peer: address(4) });
        broadcaster.set_links(&[2, 3], &[]).await;
        assert!(matches!(broadcaster.take(2)[..], [ToLink::Halt(_)]));
        assert_eq!(broadcaster.started(), 1);

        broadcaster.actor.tell(DiskStateChanged { is_hung: false });
        pass(1).await;
        for peer in [2, 3] {
            assert_eq!(broadcaster.take_roles(peer), [LinkRole::Member]);
        }
    });
}

#[test]
fn reads_reach_only_their_recipients() {
    in_virtual_time(async {
        let broadcaster = Fixture::with_peers(&[2, 3]).await;
        broadcaster.actor.tell(ShareReads {
            hashes: [7].into(),
            recipients: Arc::new([address(2)].into()),
        });
        pass(1).await;
        assert!(matches!(broadcaster.take(2)[..], [ToLink::ShareReads(_)]));
        assert!(broadcaster.take(3).is_empty());
    });
}

#[test]
fn a_span_reaches_the_links_of_its_recipients_as_one_message() {
    in_virtual_time(async {
        let broadcaster = Fixture::with_peers(&[2, 3]).await;
        broadcaster.actor.tell(push_all([1, 2].map(outgoing), &[2]));
        pass(1).await;
        assert!(matches!(broadcaster.take(2)[..], [ToLink::PushWrites(_)]));
        assert!(broadcaster.take(3).is_empty());
    });
}

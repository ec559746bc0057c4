//! Tests of `Broadcaster` alone. Probes, which only record messages, replace its `PeerLink` actors
//! and `Causality`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use actix::Actor;
use bytes::Bytes;
use causet::actors::broadcaster::{Broadcaster, BroadcasterParts, LinkEdges};
use causet::core::id::Address;
use causet::core::wire::{PushRefusal, PushResponse};
use causet::messages::causality::RepairFetched;
use causet::messages::lifecycle::Halt;
use causet::messages::peers::{
    FetchRepair, HeartbeatReceived, LinksChanged, PushWrite, ReceiveBatch, SendHeartbeat,
    SetRemoved,
};
use causet::metrics::Metrics;

use crate::builders::{address, at, batch_from, fetch_repair, generation, push_write};
use crate::support::{
    Mailbox, Received, answered, in_virtual_time, pass, probe, probe_of_many, sum_of_messages,
};

sum_of_messages! {
    /// A message that a link receives.
    ToLink: SendHeartbeat, PushWrite, FetchRepair, HeartbeatReceived, ReceiveBatch, SetRemoved
}

/// Maps each peer to the link actors that were started for it, oldest first. Each link is
/// represented by the messages that it has received.
type StartedLinks = Rc<RefCell<BTreeMap<Address, Vec<Received<ToLink>>>>>;

/// A running `Broadcaster`, and the probe actors that record what it sends.
struct Fixture {
    actor: Mailbox<Broadcaster>,
    links: StartedLinks,
    repairs: Received<RepairFetched>,
    metrics: Metrics,
}

impl Fixture {
    /// Starts the actor with links to `peers`, and discards the messages that set the links up.
    async fn with_peers(peers: &[u8]) -> Self {
        let (links, metrics) = (StartedLinks::default(), Metrics::new());
        let (repair_ended, repairs) = probe();
        let started = links.clone();
        let parts = BroadcasterParts {
            start_link: Rc::new(move |peer| start_link_probe(peer, &started)),
            repair_fetched: repair_ended,
            metrics: metrics.clone(),
        };
        let fixture = Self {
            actor: Mailbox::of(Broadcaster::new(parts).start()),
            links,
            repairs,
            metrics,
        };
        fixture.set_links(peers, &[]).await;
        for peer in peers {
            fixture.take(*peer);
        }
        fixture
    }

    async fn set_links(&self, peers: &[u8], removed: &[u8]) {
        let links = peers.iter().map(|it| (address(*it), removed.contains(it)));
        let links = links.collect();
        self.actor.tell(LinksChanged { links });
        pass(1).await;
    }

    async fn send_heartbeat(&self, bytes: &'static str) {
        let heartbeat = Bytes::from(bytes);
        self.actor.tell(SendHeartbeat { heartbeat });
        pass(1).await;
    }

    /// Removes and returns the messages that the latest link to `peer` has received.
    fn take(&self, peer: u8) -> Vec<ToLink> {
        self.links.borrow()[&address(peer)].last().unwrap().take()
    }

    fn take_heartbeats(&self, peer: u8) -> Vec<Bytes> {
        let heartbeats = self.take(peer).into_iter().filter_map(|it| match it {
            ToLink::SendHeartbeat(message) => Some(message.heartbeat),
            _ => None,
        });
        heartbeats.collect()
    }

    fn take_pushed_times(&self, peer: u8) -> Vec<u64> {
        let times = self.take(peer).into_iter().map(|it| match it {
            ToLink::PushWrite(message) => message.pushed.write.id().timestamp.ms(),
            other => panic!("unexpected {other:?}"),
        });
        times.collect()
    }

    /// Returns how many links were started for `peer`, and how many of them are still running.
    fn started_and_running(&self, peer: u8) -> (usize, usize) {
        let links = &self.links.borrow()[&address(peer)];
        // A running probe holds the second reference to its record.
        let running = links.iter().filter(|it| Rc::strong_count(it) > 1);
        (links.len(), running.count())
    }
}

fn start_link_probe(peer: Address, started: &StartedLinks) -> LinkEdges {
    let (link, received) = probe_of_many::<ToLink>();
    started.borrow_mut().entry(peer).or_default().push(received);
    LinkEdges {
        send_heartbeat: link.edge(),
        push_write: link.edge(),
        fetch_repair: link.edge(),
        heartbeat_received: link.edge(),
        receive_batch: link.edge(),
        set_removed: link.edge(),
    }
}

#[test]
fn links_are_started_for_new_peers_and_stopped_for_former_ones() {
    in_virtual_time(async {
        let fixture = Fixture::with_peers(&[2, 3]).await;
        fixture.set_links(&[3, 4], &[]).await;
        assert_eq!(fixture.started_and_running(2), (1, 0));
        assert_eq!(fixture.started_and_running(3), (1, 1), "not restarted");
        assert_eq!(fixture.started_and_running(4), (1, 1));
        fixture.set_links(&[2, 3, 4], &[]).await;
        assert_eq!(fixture.started_and_running(2), (2, 1));
    });
}

#[test]
fn the_metrics_of_a_former_peer_are_removed() {
    in_virtual_time(async {
        let fixture = Fixture::with_peers(&[2, 3]).await;
        let labels = [2, 3].map(|peer| address(peer).to_string());
        for label in &labels {
            let gauge = &fixture.metrics.link_state;
            gauge.with_label_values(&[label]).set(2);
        }
        fixture.set_links(&[3], &[]).await;
        let text = fixture.metrics.to_text();
        assert_eq!(labels.map(|label| text.contains(&label)), [false, true]);
    });
}

#[test]
fn every_link_is_told_whether_its_peer_is_removed() {
    in_virtual_time(async {
        let fixture = Fixture::with_peers(&[2, 3]).await;
        fixture.set_links(&[2, 3, 4], &[3]).await;
        for (peer, expected) in [(2, false), (3, true), (4, false)] {
            let received = fixture.take(peer);
            assert!(
                matches!(received[..], [ToLink::SetRemoved(it)] if it.removed == expected),
                "{peer}: {received:?}"
            );
        }
    });
}

#[test]
fn a_heartbeat_goes_to_every_link_including_those_of_removed_peers() {
    in_virtual_time(async {
        let fixture = Fixture::with_peers(&[2, 3]).await;
        fixture.set_links(&[2, 3], &[3]).await;
        fixture.send_heartbeat("first").await;
        assert_eq!(fixture.take_heartbeats(2), ["first"]);
        assert_eq!(fixture.take_heartbeats(3), ["first"]);
    });
}

#[test]
fn a_new_link_gets_the_latest_heartbeat_at_once() {
    in_virtual_time(async {
        let fixture = Fixture::with_peers(&[2]).await;
        fixture.send_heartbeat("first").await;
        fixture.send_heartbeat("second").await;
        fixture.set_links(&[2, 3], &[]).await;
        assert_eq!(fixture.take_heartbeats(2), ["first", "second"]);
        assert_eq!(fixture.take_heartbeats(3), ["second"]);
    });
}

#[test]
fn writes_reach_the_links_of_their_recipients_in_order() {
    in_virtual_time(async {
        let fixture = Fixture::with_peers(&[2, 3]).await;
        for ms in 1..=3 {
            fixture.actor.tell(push_write(ms, &[2, 3]));
        }
        pass(1).await;
        assert_eq!(fixture.take_pushed_times(2), [1, 2, 3]);
        assert_eq!(fixture.take_pushed_times(3), [1, 2, 3]);
    });
}

#[test]
fn a_write_skips_other_peers_and_recipients_without_a_link() {
    in_virtual_time(async {
        let fixture = Fixture::with_peers(&[3, 4]).await;
        fixture.actor.tell(push_write(1, &[2, 3]));
        pass(1).await;
        assert_eq!(fixture.take_pushed_times(3), [1]);
        assert!(fixture.take(4).is_empty());
        assert_eq!(fixture.links.borrow().len(), 2, "no link is started");
    });
}

#[test]
fn an_inbound_heartbeat_is_reported_only_to_the_link_of_its_sender() {
    in_virtual_time(async {
        let fixture = Fixture::with_peers(&[2, 3]).await;
        for sender in [9, 2] {
            fixture.actor.tell(HeartbeatReceived {
                from: address(sender),
                generation: generation(sender),
            });
        }
        pass(1).await;
        let [ToLink::HeartbeatReceived(it)] = fixture.take(2)[..] else {
            panic!("expected exactly one HeartbeatReceived");
        };
        assert_eq!((it.from, it.generation), (address(2), generation(2)));
        assert!(fixture.take(3).is_empty());
    });
}

#[test]
fn an_inbound_batch_goes_to_the_link_of_its_writer_together_with_its_reply() {
    in_virtual_time(async {
        let fixture = Fixture::with_peers(&[2, 3]).await;
        let batch = batch_from(3);
        let mut response = fixture.actor.request(|reply| ReceiveBatch { batch, reply });
        pass(1).await;
        assert_eq!(answered(&mut response), None);
        assert!(fixture.take(2).is_empty());
        let Some(ToLink::ReceiveBatch(forwarded)) = fixture.take(3).pop() else {
            panic!("the link did not get the batch");
        };
        assert_eq!(forwarded.batch, batch_from(3));
        let admitted = PushResponse::Admitted(at(1));
        forwarded.reply.send(admitted).unwrap();
        assert_eq!(answered(&mut response), Some(admitted));
    });
}

#[test]
fn a_batch_from_a_peer_without_a_link_is_refused() {
    in_virtual_time(async {
        let fixture = Fixture::with_peers(&[2]).await;
        let batch = batch_from(9);
        let response = fixture.actor.ask(|reply| ReceiveBatch { batch, reply });
        let refused = PushResponse::Refused(PushRefusal::UnknownSender);
        assert_eq!(response.await, refused);
        assert!(fixture.take(2).is_empty());
    });
}

#[test]
fn a_repair_request_goes_to_the_link_of_its_peer() {
    in_virtual_time(async {
        let fixture = Fixture::with_peers(&[2, 3]).await;
        fixture.actor.tell(fetch_repair(2));
        pass(1).await;
        let [ToLink::FetchRepair(forwarded)] = &fixture.take(2)[..] else {
            panic!("expected exactly one FetchRepair");
        };
        assert_eq!(forwarded.request, fetch_repair(2).request);
        assert!(fixture.take(3).is_empty());
        assert!(fixture.repairs.borrow().is_empty());
    });
}

#[test]
fn a_repair_request_for_a_peer_without_a_link_fails_at_once() {
    in_virtual_time(async {
        let fixture = Fixture::with_peers(&[2]).await;
        fixture.actor.tell(fetch_repair(9));
        pass(1).await;
        let [failed] = &fixture.repairs.take()[..] else {
            panic!("expected exactly one RepairFetched");
        };
        assert_eq!(failed.from, address(9));
        assert_eq!(failed.request_id, (generation(1), 7));
        assert!(failed.result.is_err());
    });
}

#[test]
fn halt_stops_the_actor_and_its_links() {
    in_virtual_time(async {
        let fixture = Fixture::with_peers(&[2]).await;
        fixture.actor.tell(Halt);
        pass(1).await;
        assert!(!fixture.actor.is_running());
        assert_eq!(fixture.started_and_running(2), (1, 0));
    });
}

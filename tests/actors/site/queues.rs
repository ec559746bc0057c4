//! The keys of other sites: take-overs of their queues, and writes as their stand-in.

use causet::core::clock::Clock;
use causet::core::redis::home::{NextHop, TakeoverRefusal};
use causet::core::roles::Assignments;
use causet::core::wire::relay::{QueueReport, RelayFrame, Takeover, WaiterMessage};
use causet::messages::site::{SiteEvent, TakeOver};

use super::rig::{Rig, homes, zone};
use crate::builders::{address, at, writer};
use crate::support::{in_virtual_time, pass};

/// Returns a node that has run for long without the site of its queue, west, and its roles.
async fn without_west() -> (Rig, QueueReport) {
    let queues = Assignments::default().with_queues([(zone("west"), "redis/3/".to_owned())]);
    let homes = homes().with_queues(&queues);
    let roles = homes.report().queues.clone();
    let rig = Rig::start_with(homes);
    pass(20_000).await;
    (rig, roles)
}

async fn take_over(rig: &Rig, site: &str) -> Result<(), TakeoverRefusal> {
    let site = zone(site);
    rig.site.ask(|reply| TakeOver { site, reply }).await
}

#[test]
fn a_take_over_needs_a_lost_site_and_peers_with_the_role_and_ends_at_the_sites_return() {
    in_virtual_time(async {
        let (rig, roles) = without_west().await;
        let hop = || (rig.view.get().homes).hop_without_queue(&zone("west"), rig.clock.now());
        assert_eq!(hop(), Some(NextHop::OutOfReach));
        let refusal = TakeoverRefusal::NoQueue(zone("east"));
        assert_eq!(take_over(&rig, "east").await, Err(refusal));

        let mut neighbour = rig.open("east");
        neighbour.report(|_| {}).await;
        let refusal = TakeoverRefusal::OtherRoles(address(2));
        assert_eq!(take_over(&rig, "west").await, Err(refusal));
        neighbour.report(|it| it.queues = roles.clone()).await;
        assert_eq!(take_over(&rig, "west").await, Ok(()));
        assert_eq!(hop(), None);

        let mut returned = rig.open("west");
        returned.report(|it| it.queues = roles).await;
        let refusal = TakeoverRefusal::WithinReach(zone("west"));
        assert_eq!(take_over(&rig, "west").await, Err(refusal));
        drop(returned);
        pass(1_000).await;
        assert_eq!(hop(), Some(NextHop::OutOfReach));
    });
}

#[test]
fn of_two_sites_within_reach_only_the_first_takes_over() {
    in_virtual_time(async {
        let (rig, roles) = without_west().await;
        assert_eq!(take_over(&rig, "west").await, Ok(()));

        let mut third = rig.open("north");
        for (began_ms, kept) in [(u64::MAX, 1), (0, 0)] {
            let mut queues = roles.clone();
            let permission = Takeover {
                began_ms,
                has_ended: false,
            };
            queues.takeovers.insert(zone("west"), permission);
            third.report(|it| it.queues = queues).await;
            pass(200).await;
            assert_eq!(rig.view.get().homes.taken_over().count(), kept);
        }
        let refusal = TakeoverRefusal::TakenBy(zone("north"));
        assert_eq!(take_over(&rig, "west").await, Err(refusal));
    });
}

#[test]
fn the_port_learns_of_a_peers_stand_ins_and_of_its_hold() {
    for (site, is_own) in [("east", true), ("west", false)] {
        in_virtual_time(async {
            let mut rig = Rig::start();
            let mut peer = rig.open(site);
            let writes = Clock::from_iter([(writer(2), at(5))]);
            let hold = WaiterMessage::Hold { ms: 7 };
            peer.send([RelayFrame::StandIns(writes.clone().into())])
                .await;
            peer.report(|_| {}).await;
            peer.send([RelayFrame::Waiter(hold.clone().into())]).await;
            let mut next = async || rig.events.recv().await.unwrap();
            assert!(matches!(next().await, SiteEvent::PeerLinked(..)));
            assert!(matches!(
                next().await,
                SiteEvent::StandInsShared(it, own) if it == writes && own == is_own
            ));
            assert!(matches!(next().await, SiteEvent::WaiterSignalled(_, it) if it == hold));
        });
    }
}

#[test]
fn a_peer_gets_the_stand_ins_before_the_first_report_and_after_each_change() {
    in_virtual_time(async {
        let rig = Rig::start();
        let writes = |ms| Clock::from_iter([(writer(1), at(ms))]);
        rig.stand_ins.set(writes(5));
        let mut peer = rig.open("west");
        let first = peer.received.recv().await.unwrap();
        assert_eq!(first, RelayFrame::StandIns(writes(5).into()));
        rig.stand_ins.set(writes(6));
        assert_eq!(peer.next().await, RelayFrame::StandIns(writes(6).into()));
    });
}

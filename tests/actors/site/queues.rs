//! The keys of other sites: take-overs of their queues, and writes as their stand-in.

use causet::core::clock::Clock;
use causet::core::id::Key;
use causet::core::redis::home::{Place, ResumptionRefusal, TakeoverRefusal};
use causet::core::roles::{Assignments, KeyHome, KeyRoles, RegionSettings};
use causet::core::wire::relay::{QueueReport, RelayFrame, Takeover, WaiterMessage};
use causet::messages::lifecycle::RegionsConfigured;
use causet::messages::site::{BeginServing, Resume, SiteEvent, TakeOver};

use super::rig::{Rig, homes, zone};
use crate::builders::{address, at, writer};
use crate::support::{in_virtual_time, pass};

/// Returns a node that has run for long without the site of its queue, west, and its roles.
async fn without_west() -> (Rig, QueueReport) {
    let queues = Assignments::default().with_queues([(zone("west"), "redis/3/".to_owned())]);
    let roles = KeyRoles {
        assignments: queues,
        ..KeyRoles::default()
    };
    let homes = homes().with_keys(&roles, None);
    let roles = homes.report.queues.clone();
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
        let queue = KeyHome::Assigned(0);
        let is_barred = || rig.view.get().homes.is_out_of_reach(queue, rig.clock.now());
        assert!(is_barred());
        let refusal = TakeoverRefusal::NoQueue(zone("east"));
        assert_eq!(take_over(&rig, "east").await, Err(refusal));

        let mut neighbour = rig.open("east");
        neighbour.report(|_| {}).await;
        let refusal = TakeoverRefusal::OtherRoles(address(2));
        assert_eq!(take_over(&rig, "west").await, Err(refusal));
        neighbour.report(|it| it.queues = roles.clone()).await;
        assert_eq!(take_over(&rig, "west").await, Ok(()));
        assert!(!is_barred());

        let mut returned = rig.open("west");
        returned.report(|it| it.queues = roles).await;
        let refusal = TakeoverRefusal::WithinReach(zone("west"));
        assert_eq!(take_over(&rig, "west").await, Err(refusal));
        returned.report(|it| it.home_term = Some(1)).await;
        drop(returned);
        pass(1_000).await;
        assert!(is_barred());
    });
}

#[test]
fn a_home_reports_that_it_stands_in_until_the_last_command_of_a_take_over_has_ended() {
    in_virtual_time(async {
        let (mut rig, _) = without_west().await;
        let term = rig.await_term().await;
        rig.site.tell(BeginServing { term });
        assert_eq!(take_over(&rig, "west").await, Ok(()));
        let command = rig.admit().unwrap();

        let mut returned = rig.open("west");
        returned.report(|it| it.home_term = Some(1)).await;
        pass(1_000).await;
        let standing_in = || rig.view.get().homes.report.queues.standing_in.clone();
        assert_eq!(rig.view.get().homes.taken_over().count(), 0);
        assert_eq!(standing_in(), [zone("west")].into());
        drop(command);
        pass(1).await;
        assert_eq!(standing_in(), [].into());
    });
}

#[test]
fn a_queue_that_moves_here_waits_for_its_former_site_and_ends_the_old_routes() {
    in_virtual_time(async {
        let (mut rig, old_roles) = without_west().await;
        let term = rig.await_term().await;
        rig.site.tell(BeginServing { term });
        let mut settings = RegionSettings::default();
        let queues = [(zone("east"), "redis/3/".to_owned())];
        settings.roles.assignments = Assignments::default().with_queues(queues);
        let mut west = rig.open("west");
        west.report(|it| it.queues = old_roles).await;
        rig.site.tell(RegionsConfigured(settings));
        pass(1).await;

        let place = |keys| rig.view.get().homes.place(keys, true, rig.clock.now());
        let key = Key::new("redis/3/jobs").unwrap();
        let queue = rig.view.get().homes.roles.home_of([&key]);
        assert_eq!(place(KeyHome::Assigned(0)), Place::OutOfReach);
        assert_eq!(place(queue), Place::Disputed(address(2)));
        drop(west);
        pass(1_000).await;
        assert_eq!(place(queue), Place::OutOfReach);

        let mut west = rig.open("west");
        west.report(|it| it.home_term = Some(1)).await;
        pass(1).await;
        assert!(!rig.view.get().homes.is_out_of_reach(queue, rig.clock.now()));
        assert_eq!(rig.view.get().homes.key_moves, 1);
    });
}

#[test]
fn an_order_to_resume_goes_to_the_home_of_the_present_term() {
    in_virtual_time(async {
        let rig = Rig::start();
        let resume = async || rig.site.ask(|reply| Resume { reply }).await;
        assert_eq!(resume().await, Err(ResumptionRefusal::NoHome));
        let mut home = rig.open("east");
        home.report(|it| {
            it.home_term = Some(7);
            it.queues.unheard.insert(zone("west"));
        })
        .await;
        pass(200).await;
        assert_eq!(resume().await, Ok([zone("west")].into()));
        let order = rig.view.get().homes.report.queues.resumption;
        assert_eq!(order.map(|it| it.term), Some(7));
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
fn a_node_repeats_the_stand_ins_of_its_site_and_awaits_those_of_others() {
    for (site, is_own) in [("east", true), ("west", false)] {
        in_virtual_time(async {
            let rig = Rig::start();
            let mut peer = rig.open(site);
            let writes = Clock::from_iter([(writer(2), at(5))]);
            peer.report(|it| it.stand_ins = writes.clone()).await;
            pass(1).await;
            let homes = &rig.view.get().homes;
            assert_eq!(homes.report.stand_ins == writes, is_own);
            assert_eq!(homes.foreign_stand_ins == writes, !is_own);
        });
    }
}

#[test]
fn the_port_learns_of_a_peers_hold() {
    in_virtual_time(async {
        let (mut rig, peer) = Rig::sender().await;
        let hold = WaiterMessage::Hold(7);
        peer.send([RelayFrame::Waiter(hold.clone().into())]).await;
        let event = rig.events.recv().await.unwrap();
        assert!(matches!(event, SiteEvent::WaiterSignalled(_, it) if it == hold));
    });
}

#[test]
fn a_peer_gets_the_stand_ins_with_the_first_report_and_after_each_change() {
    in_virtual_time(async {
        let rig = Rig::start();
        let writes = |ms| Clock::from_iter([(writer(1), at(ms))]);
        rig.stand_ins.set(writes(5));
        let mut peer = rig.open("west");
        let first = peer.received.recv().await.unwrap();
        assert!(matches!(first, RelayFrame::Report(it) if it.stand_ins == writes(5)));
        rig.stand_ins.set(writes(6));
        pass(1).await;
        let last = std::iter::from_fn(|| peer.received.try_recv().ok()).last();
        assert!(matches!(last, Some(RelayFrame::Report(it)) if it.stand_ins == writes(6)));
    });
}

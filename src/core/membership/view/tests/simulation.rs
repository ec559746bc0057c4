//! Runs clusters of [`Membership`] in virtual time, over modelled links with delays, losses and
//! partitions. Checks the time bounds of contract §3 for many seeds.

mod network;

use rand::RngExt;

use self::network::Network;
use super::*;

fn addresses(size: u8) -> Vec<Address> {
    (1..=size).map(address).collect()
}

/// Runs `scenario` for each size and seed, fails if it times out, and prints the longest time.
fn assert_in_time(sizes: &[u8], seeds: u64, scenario: impl Fn(u8, u64) -> Option<Millis>) {
    for size in sizes {
        let mut longest = 0;
        for seed in 0..seeds {
            let took = scenario(*size, seed);
            let took = took.unwrap_or_else(|| panic!("{size} nodes, seed {seed}: too late"));
            longest = longest.max(took);
        }
        println!("{size} nodes: at most {longest} ms over {seeds} seeds");
    }
}

#[test]
fn an_isolated_node_and_the_others_drop_each_other_within_5_s() {
    assert_in_time(&[3, 7, 12], 40, |size, seed| {
        let mut network = Network::of(size, seed);
        let lone = address(size);
        network.partitioned.insert(lone);
        network.time_until(5_000, |n| {
            let others = addresses(size - 1);
            n.view_of(lone) == [lone] && others.iter().all(|a| n.view_of(*a) == others)
        })
    });
}

#[test]
fn the_two_sides_of_a_partition_drop_each_other_within_5_s() {
    assert_in_time(&[5, 7], 40, |size, seed| {
        let mut network = Network::of(size, seed);
        let here = network.rng.random_range(2..size);
        let there = addresses(size).split_off(here.into());
        let here = addresses(here);
        network.partitioned = there.iter().copied().collect();
        network.time_until(5_000, |n| {
            let sees = |side: &[Address]| side.iter().all(|a| n.view_of(*a) == side);
            sees(&here) && sees(&there)
        })
    });
}

#[test]
fn with_one_heartbeat_in_ten_lost_a_killed_node_is_still_gone_within_5_s() {
    assert_in_time(&[3, 7, 12], 30, |size, seed| {
        let mut network = Network::of(size, seed);
        network.loss = 10;
        network.nodes.remove(&address(size));
        network.time_until(5_000, |n| n.views_are(&addresses(size - 1)))
    });
}

#[test]
fn a_link_that_flaps_ends_in_full_views() {
    assert_in_time(&[3, 7], 30, |size, seed| {
        let mut network = Network::of(size, seed);
        for _ in 0..10 {
            network.partitioned = [address(1)].into();
            let closed = network.rng.random_range(50..3_000);
            network.run_for(closed);
            network.partitioned.clear();
            let open = network.rng.random_range(1..600);
            network.run_for(open);
        }
        let full = addresses(size);
        network.time_until(3_000, |n| n.views_are(&full) && n.all_up())
    });
}

#[test]
fn flapping_that_ends_in_a_partition_leaves_the_isolated_node_alone_in_its_view() {
    assert_in_time(&[3, 7], 40, |size, seed| {
        let mut network = Network::of(size, seed);
        let lone = address(1);
        for _ in 0..5 {
            network.partitioned = [lone].into();
            let closed = network.rng.random_range(1_500..4_000);
            network.run_for(closed);
            network.partitioned.clear();
            let open = network.rng.random_range(1..300);
            network.run_for(open);
        }
        network.partitioned = [lone].into();
        network.time_until(5_000, |n| n.view_of(lone) == [lone])
    });
}

#[test]
fn a_node_that_leaves_is_gone_from_all_views_at_once() {
    assert_in_time(&[3, 7, 12], 20, |size, seed| {
        let mut network = Network::of(size, seed);
        let leaver = address(size);
        network.stop(leaver);
        network
            .time_until_steady(3_000, |n| n.views_are(&addresses(size - 1)))
            .filter(|took| *took <= 10)
    });
}

#[test]
fn a_starting_node_learns_from_its_first_contact_which_members_are_down() {
    let mut network = Network::of(4, 1);
    network.nodes.remove(&address(4));
    network.run_for(5_000);
    network.nodes.remove(&address(1));
    network.run_for(5_000);
    network.start(address(1), &addresses(4));
    assert_eq!(
        network.view_of(address(1)),
        addresses(4),
        "within the grace period"
    );
    let took = network.time_until(2 * ROUND_MS, |n| n.views_are(&addresses(3)));
    assert!(took.is_some(), "long before the grace period ends");
}

#[test]
fn two_nodes_that_cannot_reach_each_other_stay_in_all_views() {
    for seed in 0..10 {
        let mut network = Network::of(3, seed);
        network.log.clear();
        network.severed = Some([address(1), address(2)]);
        network.run_for(20_000);
        assert_eq!(network.log, [], "seed {seed}");
        assert_eq!(
            network.nodes[&address(1)].topology().unreachable,
            [address(2)]
        );
    }
}

#[test]
fn the_same_seed_produces_the_same_history() {
    let history = |seed| {
        let mut network = Network::of(5, seed);
        network.loss = 20;
        network.partitioned = [address(1), address(2)].into();
        network.run_for(6_000);
        network.partitioned.clear();
        network.run_for(6_000);
        (network.history, network.sent)
    };
    assert_eq!(history(7), history(7));
    assert_ne!(history(7).0, history(8).0);
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn after_a_heal_all_views_are_full_within_3_s() {
        assert_in_time(&[3, 7, 12], 20, |size, seed| {
            let mut network = Network::of(size, seed);
            let far = network.rng.random_range(1..size);
            network.partitioned = addresses(far).into_iter().collect();
            let partition_ms = network.rng.random_range(500..12_000);
            network.run_for(partition_ms);
            network.partitioned.clear();
            let full = addresses(size);
            let took = network.time_until_steady(3_000, |n| n.views_are(&full) && n.all_up());
            network.log.clear();
            network.run_for(10_000);
            assert_eq!(network.log, [], "seed {seed}: the views stay full");
            took
        });
    }

    #[test]
    #[ignore = "second tier"]
    fn a_killed_node_is_gone_from_all_views_within_5_s() {
        assert_in_time(&[3, 7, 12], 40, |size, seed| {
            let mut network = Network::of(size, seed);
            let rest = addresses(size - 1);
            network.nodes.remove(&address(size));
            let took = network.time_until(5_000, |n| n.views_are(&rest));
            network.run_for(10_000);
            assert!(network.views_are(&rest), "the killed node stays out");
            let lost = MembershipEvent::Lost(address(size));
            let reports = network.log.iter().filter(|(_, _, event)| *event == lost);
            assert_eq!(reports.count(), rest.len(), "each reports it once");
            took
        });
    }

    #[test]
    #[ignore = "second tier"]
    fn a_restarted_node_is_back_everywhere_within_3_s_whether_it_was_missed_or_not() {
        assert_in_time(&[3, 7, 12], 40, |size, seed| {
            let mut network = Network::of(size, seed);
            let full = addresses(size);
            let restarted = address(1);
            network.nodes.remove(&restarted);
            let down_for = network.rng.random_range(1..6_000);
            network.run_for(down_for);
            network.start(restarted, &full);
            let generation = network.nodes[&restarted].generation_of(restarted);
            network.time_until(3_000, |n| {
                let known = n
                    .nodes
                    .values()
                    .all(|node| node.generation_of(restarted) == generation);
                known && n.views_are(&full) && n.all_up()
            })
        });
    }

    #[test]
    #[ignore = "second tier"]
    fn losing_one_heartbeat_in_ten_drops_no_member_in_two_minutes() {
        for size in [3, 7, 12] {
            for seed in 0..2 {
                let mut network = Network::of(size, seed);
                network.log.clear();
                network.loss = 10;
                network.run_for(120_000);
                assert_eq!(network.log, [], "{size} nodes, seed {seed}");
                assert!(network.views_are(&addresses(size)));
            }
        }
    }
}

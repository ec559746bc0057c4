use super::*;
use crate::core::id::ShardId;
use crate::core::sharding::map::Made;
use crate::core::stamp::Stamp;
use crate::core::testing::member;

fn life(ms: u64) -> Life {
    Life::starting(ms, 0)
}

fn stranger(n: u16, ms: u64) -> Stranger {
    Stranger {
        member: member(n),
        life: life(ms),
        joined: true,
    }
}

/// What node `n` knows of nodes 1 to 4, all in the lives that began at 1,000.
fn cluster(n: u16) -> Cluster {
    let members: Vec<Member> = (1..=4).map(member).collect();
    let mut cluster = Cluster::new(member(n), life(1_000), &members, ShardMap::implicit());
    for other in members {
        cluster.meet(other, life(1_000));
    }
    cluster
}

fn decision(by: u16, up: u16) -> Decision {
    Decision {
        at: Stamp::at(5_000),
        by: member(by),
        up,
    }
}

#[test]
fn two_that_know_the_same_go_on_together_and_learn_from_each_other() {
    let (mut one, mut other) = (cluster(1), cluster(2));
    other.meet(member(7), life(3_000));
    let meeting = one.hear(
        stranger(1, 1_000),
        Life::UNKNOWN,
        stranger(2, 1_000),
        &other,
    );
    assert_eq!(meeting, Meeting::Heed);
    assert!(one.has(member(7)) && one.agrees_with(&other));
    let outlived = one.hear(
        stranger(1, 1_000),
        Life::UNKNOWN,
        stranger(7, 2_000),
        &other,
    );
    assert_eq!(outlived, Meeting::Ignore);
}

#[test]
fn of_two_sides_that_have_forgotten_each_other_the_larger_one_goes_on() {
    let (mut larger, mut smaller) = (cluster(1), cluster(4));
    larger.forget(member(4), decision(1, 3));
    smaller.forget(member(1), decision(4, 1));
    let (one, four) = (stranger(1, 1_000), stranger(4, 1_000));
    assert_eq!(
        larger.clone().hear(one, one.life, four, &smaller),
        Meeting::Ignore
    );
    assert_eq!(
        smaller.hear(four, four.life, one, &larger),
        Meeting::BeginAnew
    );
    assert!(smaller.has(member(1)) && !smaller.has(member(4)));
}

#[test]
fn who_was_forgotten_and_is_back_on_one_side_of_a_cut_is_forgotten_by_what_the_other_side_decides()
{
    let (mut here, mut there) = (cluster(1), cluster(2));
    for side in [&mut here, &mut there] {
        side.forget(member(4), decision(1, 3));
    }
    there.meet(member(4), life(6_000));
    let mut later = decision(1, 2);
    later.at = Stamp::at(9_000);
    here.forget(member(3), later);
    // It hears of that from somebody who has met it.
    there.learn(&here);
    let mut own = cluster(4);
    own.forget(member(4), decision(1, 3));
    own.meet(member(4), life(6_000));
    let meeting = own.hear(
        stranger(4, 6_000),
        Life::UNKNOWN,
        stranger(2, 1_000),
        &there,
    );
    assert_eq!(meeting, Meeting::BeginAnew);
}

#[test]
fn who_has_joined_from_a_node_that_others_have_forgotten_begins_anew_and_is_not_heeded_before() {
    // 3 is restarted and joins from 4, while 1 forgets 4 without knowing of that.
    let (mut one, mut three) = (cluster(1), cluster(3));
    one.forget(member(4), decision(1, 2));
    three.meet(member(3), life(5_000));
    let (first, restarted) = (stranger(1, 1_000), stranger(3, 5_000));
    let meeting = one.hear(first, first.life, restarted, &three);
    assert_eq!(meeting, Meeting::Ignore);
    let meeting = three.hear(restarted, restarted.life, first, &one);
    assert_eq!(meeting, Meeting::BeginAnew);
    // Nobody had given it anything: it goes on, and others heed it.
    let mut empty = cluster(3);
    empty.meet(member(3), life(5_000));
    let meeting = empty.hear(restarted, Life::UNKNOWN, first, &one);
    assert_eq!(meeting, Meeting::Heed);
    let meeting = one.hear(first, first.life, restarted, &empty);
    assert_eq!(meeting, Meeting::Heed);
}

#[test]
fn who_has_nothing_gives_way_to_who_has_something() {
    let (mut empty, mut full) = (cluster(1), cluster(4));
    empty.forget(member(4), decision(1, 3));
    full.forget(member(1), decision(4, 1));
    let empty_one = Stranger {
        joined: false,
        ..stranger(1, 1_000)
    };
    let four = stranger(4, 1_000);
    assert_eq!(
        full.clone().hear(four, four.life, empty_one, &empty),
        Meeting::Ignore
    );
    assert_eq!(
        empty.hear(empty_one, empty_one.life, four, &full),
        Meeting::BeginAnew
    );
}

#[test]
fn a_map_is_pending_until_it_is_put_in_force_and_its_nodes_belong() {
    let mut cluster = cluster(1);
    let made = Made {
        by: member(1),
        wall_ms: 9,
    };
    let nodes = [1, 2, 3, 9].map(member);
    let map = cluster.next().dealt_anew(nodes, 2, made).unwrap();
    cluster.take_map(&map);
    assert_eq!(cluster.map(), &ShardMap::implicit());
    assert!(cluster.has(member(9)));
    assert!(
        cluster.slots_of(member(1)) == Slots::all(),
        "both hold for a while"
    );
    cluster.put_in_force(map.id());
    assert_eq!(
        cluster.map().shard_of_node(member(1).address()),
        Some(ShardId(0))
    );
    assert_eq!(
        cluster
            .shard_peers(member(1))
            .into_iter()
            .collect::<Vec<_>>(),
        [member(2)]
    );
}

#[test]
fn of_the_forgotten_the_latest_are_remembered() {
    let mut cluster = cluster(1);
    for n in 0..=FORGOTTEN_MAX {
        let whom = member(10 + u16::try_from(n % 200).unwrap());
        let whom = Member::at(format!("10.1.{}.1:80", n % 250).parse().unwrap()).max(whom);
        let mut decision = decision(1, 3);
        decision.at = Stamp::at(5_000 + n as u64);
        cluster.forget(whom, decision);
    }
    let known = cluster.known().count();
    assert!(known <= FORGOTTEN_MAX + 4, "{known}");
}

#[test]
fn while_a_map_is_pending_writes_go_to_the_keepers_by_both_maps() {
    let all = [1, 2, 3, 4].map(member);
    let first = ShardMap::first(all, 2).unwrap();
    let made = Made {
        by: member(1),
        wall_ms: 1,
    };
    let next = first.dealt_anew(all, 1, made).unwrap();
    let mut cluster = Cluster::new(member(1), Life::starting(1, 0), &all, first);
    assert_eq!(cluster.shard_peers(member(1)), [member(3)].into());
    cluster.take_map(&next);
    assert_eq!(cluster.shard_peers(member(1)), [2, 3, 4].map(member).into());
}

use super::*;
use crate::core::id::ShardId;
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::map::MapOrigin;
use crate::core::testing::member;

fn generation(ms: u64) -> Generation {
    Generation::new(ms, 0)
}

fn stranger(n: u16, ms: u64) -> NodeIdentity {
    NodeIdentity {
        member: member(n),
        generation: generation(ms),
    }
}

/// What node `n` knows of nodes 1 to 4, all in the lives that began at 1,000.
fn cluster(n: u16) -> ClusterState {
    let members: Vec<Member> = (1..=4).map(member).collect();
    let mut cluster = ClusterState::new(
        member(n),
        generation(1_000),
        &members,
        ShardMap::unsharded(),
    );
    for other in members {
        cluster.record_generation(other, generation(1_000));
    }
    cluster
}

fn decision(by: u16) -> ForgetDecision {
    ForgetDecision {
        decided_at: Timestamp::from_ms(5_000),
        decided_by: member(by),
        by_operator: true,
    }
}

#[test]
fn two_that_know_the_same_go_on_together_and_learn_from_each_other() {
    let (mut one, mut other) = (cluster(1), cluster(2));
    other.record_generation(member(7), generation(3_000));
    one.merge(&other);
    assert!(one.is_member(member(7)) && one.agrees_with(&other));
    assert!(one.has_ended(stranger(7, 2_000)) && !one.has_ended(stranger(7, 3_000)));
}

#[test]
fn two_sides_that_have_forgotten_each_other_merge_and_both_renew() {
    let (mut one, mut four) = (cluster(1), cluster(4));
    one.forget(member(4), decision(1));
    four.forget(member(1), decision(4));
    one.merge(&four);
    four.merge(&one);
    assert_eq!(one, four);
    assert!(one.has_ended(stranger(1, 1_000)) && one.has_ended(stranger(4, 1_000)));
    one.record_generation(member(1), generation(6_000));
    four.record_generation(member(4), generation(6_000));
    one.merge(&four);
    assert_eq!(one.members().count(), 4);
}

#[test]
fn a_decision_concerns_only_the_member_that_it_names() {
    let (mut here, mut there) = (cluster(1), cluster(2));
    for side in [&mut here, &mut there] {
        side.forget(member(4), decision(1));
    }
    there.record_generation(member(4), generation(6_000));
    let later = ForgetDecision {
        decided_at: Timestamp::from_ms(9_000),
        ..decision(1)
    };
    here.forget(member(3), later);
    there.merge(&here);
    assert!(there.is_member(member(4)) && !there.is_member(member(3)));
}

#[test]
fn a_map_is_pending_until_it_is_put_in_force_and_its_nodes_belong() {
    let mut cluster = cluster(1);
    let made = MapOrigin {
        author: member(1),
        wall_ms: 9,
    };
    let nodes = [1, 2, 3, 9].map(member);
    let map = cluster.newest_map().resharded(nodes, 2, made).unwrap();
    cluster.merge_map(&map);
    assert_eq!(cluster.active_map(), &ShardMap::unsharded());
    assert!(cluster.is_member(member(9)));
    assert!(
        cluster.slots_of(member(1)) == SlotSet::all(),
        "both hold for a while"
    );
    cluster.activate_map(map.id());
    assert_eq!(
        cluster.active_map().shard_of_node(member(1).address()),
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
        let whom = Member::new(format!("10.1.{}.1:80", n % 250).parse().unwrap()).max(whom);
        let mut decision = decision(1);
        decision.decided_at = Timestamp::from_ms(5_000 + n as u64);
        cluster.forget(whom, decision);
    }
    let known = cluster.known_members().count();
    assert!(known <= FORGOTTEN_MAX + 4, "{known}");
}

#[test]
fn while_a_map_is_pending_writes_go_to_the_keepers_by_both_maps() {
    let all = [1, 2, 3, 4].map(member);
    let first = ShardMap::initial(all, 2).unwrap();
    let made = MapOrigin {
        author: member(1),
        wall_ms: 1,
    };
    let next = first.resharded(all, 1, made).unwrap();
    let mut cluster = ClusterState::new(member(1), Generation::new(1, 0), &all, first);
    assert_eq!(cluster.shard_peers(member(1)), [member(3)].into());
    cluster.merge_map(&next);
    assert_eq!(cluster.shard_peers(member(1)), [2, 3, 4].map(member).into());
}

use super::*;
use crate::core::id::ShardId;
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::map::MapOrigin;
use crate::core::testing::member;

fn generation(ms: u64) -> Generation {
    Generation::new(ms, 0)
}

fn identity(n: u16, ms: u64) -> NodeIdentity {
    NodeIdentity {
        member: member(n),
        generation: generation(ms),
    }
}

/// Returns the state that node `n` holds in a cluster of four nodes, all started at 1,000 ms.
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
fn merging_adds_unknown_members_with_their_generations() {
    let (mut one, mut other) = (cluster(1), cluster(2));
    other.record_generation(member(7), generation(3_000));
    one.merge(&other);
    assert!(one.is_member(member(7)) && one.agrees_with(&other));
    assert!(one.has_ended(identity(7, 2_000)) && !one.has_ended(identity(7, 3_000)));
}

#[test]
fn two_sides_that_have_forgotten_each_other_merge_and_both_renew() {
    let (mut one, mut four) = (cluster(1), cluster(4));
    one.forget(member(4), decision(1));
    four.forget(member(1), decision(4));
    one.merge(&four);
    four.merge(&one);
    assert_eq!(one, four);
    assert!(one.has_ended(identity(1, 1_000)) && one.has_ended(identity(4, 1_000)));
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
fn a_new_map_is_pending_until_activated_and_its_nodes_become_members() {
    let mut cluster = cluster(1);
    let origin = MapOrigin {
        author: member(1),
        wall_ms: 9,
    };
    let nodes = [1, 2, 3, 9].map(member);
    let map = cluster.newest_map().resharded(nodes, 2, origin).unwrap();
    cluster.merge_map(&map);
    assert_eq!(cluster.active_map(), &ShardMap::unsharded());
    assert!(cluster.is_member(member(9)));
    assert!(
        cluster.slots_of(member(1)) == SlotSet::all(),
        "the slots of both maps count while the new one is pending"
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
fn the_number_of_forgotten_records_is_bounded() {
    let mut cluster = cluster(1);
    for n in 0..=FORGOTTEN_MAX {
        let forgotten = member(10 + u16::try_from(n % 200).unwrap());
        let forgotten =
            Member::new(format!("10.1.{}.1:80", n % 250).parse().unwrap()).max(forgotten);
        let mut decision = decision(1);
        decision.decided_at = Timestamp::from_ms(5_000 + n as u64);
        cluster.forget(forgotten, decision);
    }
    let known = cluster.known_members().count();
    assert!(known <= FORGOTTEN_MAX + 4, "{known}");
}

#[test]
fn while_a_map_is_pending_writes_go_to_the_owners_under_both_maps() {
    let all = [1, 2, 3, 4].map(member);
    let first = ShardMap::initial(all, 2).unwrap();
    let origin = MapOrigin {
        author: member(1),
        wall_ms: 1,
    };
    let next = first.resharded(all, 1, origin).unwrap();
    let mut cluster = ClusterState::new(member(1), Generation::new(1, 0), &all, first);
    assert_eq!(cluster.shard_peers(member(1)), [member(3)].into());
    cluster.merge_map(&next);
    assert_eq!(cluster.shard_peers(member(1)), [2, 3, 4].map(member).into());
}

fn numbered(n: u64) -> Member {
    Member::new(format!("10.1.0.1:{}", 1_000 + n).parse().unwrap())
}

#[test]
fn beyond_the_limit_the_earliest_forgotten_members_are_dropped() {
    let mut cluster = cluster(1);
    let count = FORGOTTEN_MAX as u64 + 2;
    for n in (0..count).rev() {
        let decision = ForgetDecision {
            decided_at: Timestamp::from_ms(5_000 + n),
            ..decision(1)
        };
        cluster.forget(numbered(n), decision);
    }
    let kept = (0..count).filter(|n| cluster.is_forgotten(numbered(*n), generation(1)));
    assert!(kept.eq(2..count));
    assert_eq!(cluster.forget_decisions().count(), FORGOTTEN_MAX);
    assert_eq!(cluster.members().count(), 4);
}

#[test]
fn beyond_the_limit_the_oldest_removal_marks_are_dropped() {
    let mut cluster = cluster(1);
    for n in 0..300 {
        cluster.set_removal_mark(numbered(n), generation(1), true, 5_000);
    }
    let kept = (0..300).filter(|n| cluster.is_removed(numbered(*n), generation(1)));
    assert!(kept.eq(300 - 256..300));
}

#[test]
fn a_decision_covers_the_generations_that_started_up_to_100_ms_after_it() {
    let mut cluster = cluster(1);
    cluster.forget(member(2), decision(1));
    let is_forgotten = |ms| cluster.is_forgotten(member(2), generation(ms));
    assert!(is_forgotten(1_000) && is_forgotten(5_100) && !is_forgotten(5_101));
    assert!(cluster.is_forgotten(member(2), Generation::UNKNOWN));
    assert!(!cluster.is_forgotten(member(1), Generation::UNKNOWN));
}

#[test]
fn a_superseded_map_is_not_activated() {
    let mut cluster = cluster(1);
    let [earlier, later] = [1, 2].map(|wall_ms| {
        let author = member(1);
        let (nodes, origin) = ((1..=4).map(member), MapOrigin { author, wall_ms });
        ShardMap::unsharded().resharded(nodes, 2, origin).unwrap()
    });
    cluster.merge_map(&later);
    cluster.merge_map(&earlier);
    cluster.activate_map(earlier.id());
    assert_eq!(cluster.newest_map(), &later);
    assert_eq!(cluster.active_map(), &ShardMap::unsharded());
}

#[test]
fn a_restart_adds_new_members_but_does_not_restore_forgotten_ones() {
    let mut stored = cluster(1);
    stored.forget(member(4), decision(1));
    let resumed = stored.resumed(member(1), generation(9_000), &[4, 5].map(member));
    assert!(resumed.members().eq([1, 2, 3, 5].map(member)));
    assert_eq!(resumed.generation(member(1)), generation(9_000));
}

#[test]
fn a_node_at_a_new_address_takes_its_old_place_unless_the_old_address_is_in_use() {
    let map = ShardMap::initial((1..=4).map(member), 2).unwrap();
    let origin = MapOrigin {
        author: member(9),
        wall_ms: 5_000,
    };
    let mut moved = ClusterState::new(member(9), generation(5_000), &[], map.clone());
    let mut reused = moved.clone();
    moved.record_address_change(member(2), generation(1_000), origin);
    assert!(!moved.is_member(member(2)));
    assert!(moved.newest_map().is_owner(member(9), ShardId(1)));

    reused.record_generation(member(2), generation(2_000));
    reused.record_address_change(member(2), generation(1_000), origin);
    assert!(reused.is_member(member(2)));
    assert_eq!(reused.newest_map(), &map);
}

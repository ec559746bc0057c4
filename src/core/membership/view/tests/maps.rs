//! Creating, learning and activating shard maps.

use super::*;
use crate::core::id::ShardId;

const S0: ShardId = ShardId(0);
const S1: ShardId = ShardId(1);

fn initial(numbers: &[u8], shards: usize) -> ShardMap {
    ShardMap::initial(view(numbers).into_iter().map(Member::new), shards).unwrap()
}

/// Delivers a heartbeat from node 2, whose active map is `map`.
fn learn_active(node: &mut Membership, map: &ShardMap) -> Vec<MembershipEffect> {
    let theirs = ClusterState::new(Member::new(address(2)), generation(1_000), &[], map.clone());
    merge(node, identity(2, 1_000), &theirs, 0, 0).1
}

/// Returns node 1 of an unsharded six-node cluster, after a heartbeat from each peer.
fn unsharded() -> Membership {
    let mut node = node(6);
    for number in 2..=6 {
        heartbeat(&mut node, number, 1_000, 0);
    }
    node
}

/// Returns node 1 of a six-node cluster. Nodes 1 and 3 own `s0`; nodes 2 and 4 own `s1`.
fn sharded() -> Membership {
    let mut node = unsharded();
    learn_active(&mut node, &initial(&[1, 2, 3, 4], 2));
    node
}

fn add(node: &mut Membership, number: u8, shard: ShardId) -> MapOutcome {
    let change = MapChange::AddMember {
        node: address(number),
        shard,
    };
    node.change_map(change, 10, 1_000).0
}

fn reshard(node: &mut Membership, shards: usize) -> MapOutcome {
    node.change_map(MapChange::Reshard { shards }, 10, 1_000).0
}

/// Returns the `settings_conflict` flag of each map that `effects` report as activated.
fn activations(effects: &[MembershipEffect]) -> Vec<bool> {
    let conflict = |event| match event {
        MembershipEvent::MapActivated {
            settings_conflict, ..
        } => Some(settings_conflict),
        _ => None,
    };
    events(effects).into_iter().filter_map(conflict).collect()
}

#[test]
fn adding_a_member_publishes_a_pending_map_that_is_logged_when_it_is_activated() {
    let mut node = sharded();
    let before = node.cluster().active_map().clone();
    let change = MapChange::AddMember {
        node: address(5),
        shard: S1,
    };
    let (outcome, effects) = node.change_map(change, 10, 1_000);
    let cluster = published(&effects).cluster;
    let id = cluster.newest_map().id();
    assert_eq!(outcome, MapOutcome::Created(id));
    assert_eq!(cluster.newest_map().shard_of_node(address(5)), Some(S1));
    assert_eq!(cluster.active_map(), &before);
    assert_eq!(events(&effects), []);
    let activated = MembershipEvent::MapActivated {
        id,
        shards: 2,
        own_shard: Some(S0),
        settings_conflict: false,
    };
    assert_eq!(events(&node.activate_map(id, 20)), [activated]);
}

#[test]
fn a_refused_addition_reports_its_reason_and_changes_nothing() {
    let mut node = sharded();
    let id = node.cluster().newest_map().id();
    assert_eq!(add(&mut node, 5, ShardId(2)), MapOutcome::NoSuchShard);
    assert_eq!(add(&mut node, 9, S1), MapOutcome::NotInView);
    assert_eq!(add(&mut node, 3, S1), MapOutcome::InAnotherShard);
    assert_eq!(add(&mut node, 3, S0), MapOutcome::AlreadyMember(id));
    node.remove(address(5), 10, 1_000);
    assert_eq!(add(&mut node, 5, S1), MapOutcome::NotInView);
    node.remove(address(1), 10, 1_000);
    assert_eq!(add(&mut node, 6, S1), MapOutcome::SelfRemoved);
    assert_eq!(node.cluster().newest_map().id(), id);
}

#[test]
fn a_node_that_was_never_seen_cannot_be_added_to_a_shard() {
    let mut node = sharded();
    node.add(address(7), 10, 1_000);
    assert_eq!(add(&mut node, 7, S1), MapOutcome::NotInView);
    heartbeat(&mut node, 7, 1_000, 10);
    assert!(matches!(add(&mut node, 7, S1), MapOutcome::Created(_)));
}

#[test]
fn in_an_unsharded_cluster_every_node_in_the_view_already_owns_the_single_shard() {
    let mut node = unsharded();
    assert_eq!(
        add(&mut node, 2, S0),
        MapOutcome::AlreadyMember(MapId::default())
    );
    assert_eq!(add(&mut node, 9, S0), MapOutcome::NotInView);
    assert_eq!(add(&mut node, 2, S1), MapOutcome::NoSuchShard);
}

#[test]
fn a_reshard_assigns_the_nodes_in_the_view_and_needs_two_for_each_shard() {
    let mut node = sharded();
    node.remove(address(2), 10, 1_000);
    for shards in [0, 3, usize::MAX] {
        assert_eq!(reshard(&mut node, shards), MapOutcome::TooFewNodes);
    }
    let outcome = reshard(&mut node, 2);
    let map = node.cluster().newest_map();
    assert_eq!(outcome, MapOutcome::Created(map.id()));
    let mut owners: Vec<Address> = map.nodes().map(Member::address).collect();
    owners.sort_unstable();
    assert_eq!(owners, view(&[1, 3, 4, 5, 6]));
}

#[test]
fn a_node_without_shard_settings_adopts_the_map_of_a_peer() {
    let mut node = node(2);
    let map = initial(&[2, 3, 4, 5], 2);
    assert_eq!(activations(&learn_active(&mut node, &map)), [false]);
    assert_eq!(node.cluster().active_map(), &map);
    assert_eq!(members(&node), view(&[1, 2, 3, 4, 5]));
    assert!(
        node.snapshot().shard_peers.is_empty(),
        "node 1 owns no shard"
    );
    assert_eq!(activations(&learn_active(&mut node, &map)).len(), 0);
}

#[test]
fn of_two_initial_maps_the_larger_id_wins_and_the_conflict_is_logged() {
    let mut maps = [initial(&[1, 2, 3, 4], 2), initial(&[1, 2, 3, 4, 5], 2)];
    maps.sort_by_key(ShardMap::id);
    let [smaller, larger] = maps;
    let mut node = node(2);
    learn_active(&mut node, &smaller);
    assert_eq!(activations(&learn_active(&mut node, &larger)), [true]);
    assert_eq!(activations(&learn_active(&mut node, &smaller)).len(), 0);
    assert_eq!(node.cluster().active_map(), &larger);
}

#[test]
fn only_owners_of_the_same_shard_are_shard_peers() {
    assert_eq!(sharded().snapshot().shard_peers, [address(3)].into());
}

#[test]
fn a_node_that_has_moved_replaces_its_old_address_in_the_map_once() {
    let mut node = node(2);
    node.previous_identity = Some((Member::new(address(5)), generation(500)));
    node.merge_map(&initial(&[2, 3, 4, 5], 2), 0);
    let cluster = published(&node.check_address_change(1, 1_000)).cluster;
    let shards = [1, 5].map(|number| cluster.newest_map().shard_of_node(address(number)));
    assert_eq!(shards, [Some(S1), None]);
    assert_eq!(node.check_address_change(2, 1_001), []);
}

/// Returns node 1, which has heard that the nodes in `agreeing` share its initial map.
fn hearing(map: &ShardMap, agreeing: &[u8]) -> Membership {
    let mut node = node(4);
    for number in agreeing {
        let from = identity(*number, 1_000);
        let theirs = ClusterState::new(from.member, from.generation, &[], map.clone());
        merge(&mut node, from, &theirs, 0, 0);
    }
    node
}

#[test]
fn the_initial_map_is_confirmed_by_all_its_nodes_or_by_most_after_the_start() {
    let map = initial(&[1, 2, 3, 4], 2);
    for (agreeing, has_started, is_confirmed) in [
        (&[2][..], true, false),
        (&[2, 3], false, false),
        (&[2, 3], true, true),
        (&[2, 3, 4], false, true),
    ] {
        let mut node = hearing(&map, agreeing);
        node.set_bootstrapped(has_started);
        assert!(activations(&node.tick(1)).is_empty(), "no owner changes");
        assert_eq!(node.topology().map.id().confirms(&map.id()), is_confirmed);
    }
}

#[test]
fn a_confirmed_map_beats_the_map_of_any_newcomer() {
    let map = initial(&[1, 2, 3, 4], 2);
    let confirmed = map.confirmed().unwrap();
    for replacement in 5..15 {
        let derived = initial(&[1, 2, 4, replacement], 2);
        let mut node = hearing(&map, &[2, 3, 4]);
        learn_active(&mut node, &derived);
        assert_eq!(node.cluster().newest_map(), &confirmed);
        let mut newcomer = hearing(&derived, &[2]);
        assert_eq!(
            activations(&learn_active(&mut newcomer, &confirmed)),
            [true]
        );
    }
}

#[test]
fn a_shard_without_a_live_owner_cannot_move_until_an_operator_has_forgotten_them_all() {
    let mut node = sharded();
    for number in [3, 5, 6] {
        link(&mut node, number, Contact::Steady, 0);
    }
    run(&mut node, 20_000);
    node.set_bootstrapped(true);
    assert_eq!(reshard(&mut node, 2), MapOutcome::ShardDown(S1));
    node.forget_down_members(20_000, 20_000, 20_000);
    for away in [2, 4] {
        assert!(node.cluster().is_away(Member::new(address(away))));
        assert_eq!(reshard(&mut node, 2), MapOutcome::ShardDown(S1));
        assert_eq!(add(&mut node, 5, S1), MapOutcome::ShardDown(S1));
        node.forget(address(away), 20_000, 20_000);
    }
    assert!(matches!(reshard(&mut node, 2), MapOutcome::Created(_)));
}

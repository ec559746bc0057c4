use super::*;
use crate::core::testing::member;

fn nodes(numbers: &[u16]) -> Vec<Member> {
    numbers.iter().map(|n| member(*n)).collect()
}

fn initial(numbers: &[u16], shards: usize) -> ShardMap {
    ShardMap::initial(nodes(numbers), shards).unwrap()
}

fn shard_of(map: &ShardMap, node: u16) -> Option<u32> {
    map.range_of(member(node)).map(|range| range.shard().0)
}

#[test]
fn nodes_are_assigned_round_robin_by_address_regardless_of_input_order() {
    let map = initial(&[10, 2, 5, 9, 3], 2);
    let shards = [2, 3, 5, 9, 10].map(|node| shard_of(&map, node));
    assert_eq!(shards, [0, 1, 0, 1, 0].map(Some));
    assert_eq!(map, initial(&[2, 3, 5, 9, 10], 2));
    assert_eq!(shard_of(&map, 7), None);
    assert!(map.slots_of(member(7)).is_empty());
}

#[test]
fn a_map_requires_two_nodes_for_each_shard() {
    let refused = |numbers: &[u16], shards| ShardMap::initial(nodes(numbers), shards).is_err();
    assert!(refused(&[1], 1) && refused(&[1, 2, 3], 2) && refused(&[1, 2], 0));
    assert!(refused(&[1, 1, 2], 2) && !refused(&[1, 2, 3], 1));
    let error = ShardMap::initial(nodes(&[1, 2, 3]), 2).unwrap_err();
    assert_eq!(
        error.to_string(),
        "2 shards need 2 nodes each, and there are 3 nodes"
    );
}

#[test]
fn different_initial_maps_conflict_and_all_supersede_the_unsharded_map() {
    let maps = [
        initial(&[1, 2, 3, 4], 2),
        initial(&[1, 2, 3, 4], 1),
        initial(&[1, 2, 3, 5], 2),
    ];
    for map in &maps {
        assert!(map.id() > ShardMap::unsharded().id());
    }
    assert!(
        maps[0].id().conflicts_with(&maps[1].id()) && maps[0].id().conflicts_with(&maps[2].id())
    );
}

#[test]
fn every_node_owns_the_single_shard_of_an_unsharded_cluster() {
    let map = ShardMap::unsharded();
    assert_eq!(map.range_of(member(9)), Some(ShardRange::ALL));
    assert_eq!(map.shards().collect::<Vec<_>>(), [ShardId(0)]);
    assert!(!map.is_owner(member(9), ShardId(1)));
}

fn origin(wall_ms: u64) -> MapOrigin {
    let author = member(2);
    MapOrigin { author, wall_ms }
}

fn assignment(map: &ShardMap) -> Vec<Vec<Member>> {
    map.shards.to_vec()
}

#[test]
fn a_reshard_keeps_each_node_in_its_shard_where_balance_allows() {
    let all: Vec<u16> = (1..=7).collect();
    let two = initial(&all, 2);
    let three = two.resharded(nodes(&all), 3, origin(9)).unwrap();
    let expected = [nodes(&[1, 3, 5]), nodes(&[2, 4]), nodes(&[6, 7])];
    assert_eq!(assignment(&three), expected);
    assert!(three.id() > two.id());
    let back = three.resharded(nodes(&all), 2, origin(10)).unwrap();
    assert_eq!(assignment(&back), [nodes(&[1, 3, 5, 6]), nodes(&[2, 4, 7])]);
    let without = back.resharded(nodes(&[1, 2, 4, 5, 7]), 2, origin(11));
    let expected = [nodes(&[1, 5]), nodes(&[2, 4, 7])];
    assert_eq!(
        assignment(&without.unwrap()),
        expected,
        "absent nodes own no shard"
    );
    assert!(two.resharded(nodes(&all), 4, origin(9)).is_err());
}

#[test]
fn a_reshard_moves_the_minimum_number_of_nodes() {
    let all: Vec<u16> = (1..=12).collect();
    let mut map = initial(&all, 2);
    // Shard sizes go from 6+6 to 4+4+4 to 3+3+3+3, and back.
    for (shards, expected_moves) in [(3, 4), (4, 3), (3, 3), (2, 4), (2, 0)] {
        let next = map.resharded(nodes(&all), shards, origin(9)).unwrap();
        let moved = all
            .iter()
            .filter(|n| shard_of(&map, **n) != shard_of(&next, **n));
        assert_eq!(moved.count(), expected_moves, "to {shards}");
        map = next;
    }
}

#[test]
fn an_unsharded_cluster_can_be_resharded() {
    let map = ShardMap::unsharded().resharded(nodes(&[1, 2, 3, 4, 5]), 2, origin(9));
    let map = map.unwrap();
    assert_eq!(assignment(&map), [nodes(&[1, 2, 3]), nodes(&[4, 5])]);
    let later = map.id() > initial(&[1, 2, 3, 4], 2).id();
    assert!(later, "a requested map supersedes an initial map");
}

#[test]
fn adding_a_member_keeps_the_shard_count() {
    let map = initial(&[1, 2, 3, 4], 2);
    let (node, s1) = (member(9), ShardId(1));
    let next = map.with_member(node, s1, origin(9)).unwrap();
    assert_eq!(assignment(&next), [nodes(&[1, 3]), nodes(&[2, 4, 9])]);
    assert!(next.id() > map.id() && next.shard_count() == map.shard_count());
    let assignment = map.resharded(nodes(&[1, 2, 3, 4]), 1, origin(3)).unwrap();
    assert!(assignment.id() > next.id(), "a concurrent reshard wins");
    assert_eq!(next.with_member(node, ShardId(0), origin(10)), None);
    assert_eq!(map.with_member(node, ShardId(2), origin(9)), None);
    let unsharded = ShardMap::unsharded();
    assert_eq!(unsharded.with_member(node, ShardId(0), origin(9)), None);
}

#[test]
fn a_replacement_takes_the_shard_of_the_member_that_it_replaces() {
    let map = initial(&[1, 2, 3, 4], 2);
    let replace = |old, new| map.with_replaced_member(member(old), member(new), origin(9));
    let next = replace(2, 9).unwrap();
    assert_eq!(assignment(&next), [nodes(&[1, 3]), nodes(&[4, 9])]);
    assert!(next.id() > map.id());
    assert_eq!(next.slots_of(member(9)), map.slots_of(member(2)));
    assert_eq!((replace(8, 9), replace(2, 3)), (None, None));
}

#[test]
fn a_valid_map_round_trips_and_an_invalid_map_is_rejected() {
    let decode =
        |map: &ShardMap| postcard::from_bytes::<ShardMap>(&postcard::to_stdvec(map).unwrap());
    let map = initial(&[1, 2, 3, 4], 2);
    let next = map.resharded(nodes(&[1, 2, 3, 4]), 1, origin(9)).unwrap();
    for good in [&map, &ShardMap::unsharded(), &next] {
        assert_eq!(decode(good).as_ref(), Ok(good));
    }
    let mut other_id = map.clone();
    other_id.id.timestamp += 1;
    let mut unsorted = map.clone();
    Arc::make_mut(&mut unsorted.shards)[0].reverse();
    let mut duplicated = map.clone();
    Arc::make_mut(&mut duplicated.shards)[1] = map.shards[0].clone();
    let mut underreplicated = map.clone();
    Arc::make_mut(&mut underreplicated.shards)[0].pop();
    let mut out_of_range = next;
    out_of_range.id.timestamp = u64::MAX;
    for bad in [
        other_id,
        unsorted,
        duplicated,
        underreplicated,
        out_of_range,
    ] {
        assert!(decode(&bad).is_err(), "{bad:?}");
    }
}

use super::*;
use crate::core::testing::member;

fn nodes(names: &[u16]) -> Vec<Member> {
    names.iter().map(|n| member(*n)).collect()
}

fn first(names: &[u16], shards: usize) -> ShardMap {
    ShardMap::initial(nodes(names), shards).unwrap()
}

fn shard_of(map: &ShardMap, node: u16) -> Option<u32> {
    map.range_of(member(node)).map(|group| group.shard().0)
}

#[test]
fn nodes_are_dealt_in_turn_by_address_whatever_the_order_they_are_named_in() {
    let map = first(&[10, 2, 5, 9, 3], 2);
    let shards = [2, 3, 5, 9, 10].map(|node| shard_of(&map, node));
    assert_eq!(shards, [0, 1, 0, 1, 0].map(Some));
    assert_eq!(map, first(&[2, 3, 5, 9, 10], 2));
    assert_eq!(shard_of(&map, 7), None);
    assert!(map.slots_of(member(7)).is_empty());
}

#[test]
fn every_shard_has_two_nodes_or_there_is_no_map() {
    let refused = |names: &[u16], shards| ShardMap::initial(nodes(names), shards).is_err();
    assert!(refused(&[1], 1) && refused(&[1, 2, 3], 2) && refused(&[1, 2], 0));
    assert!(refused(&[1, 1, 2], 2) && !refused(&[1, 2, 3], 1));
    let error = ShardMap::initial(nodes(&[1, 2, 3]), 2).unwrap_err();
    assert_eq!(
        error.to_string(),
        "2 shards need 2 nodes each, and there are 3 nodes"
    );
}

#[test]
fn different_first_maps_have_different_ids_and_all_supersede_the_implicit_one() {
    let maps = [
        first(&[1, 2, 3, 4], 2),
        first(&[1, 2, 3, 4], 1),
        first(&[1, 2, 3, 5], 2),
    ];
    for map in &maps {
        assert!(map.id() > ShardMap::unsharded().id());
    }
    assert!(
        maps[0].id().conflicts_with(&maps[1].id()) && maps[0].id().conflicts_with(&maps[2].id())
    );
}

#[test]
fn everybody_keeps_the_one_shard_of_a_cluster_that_was_told_of_none() {
    let map = ShardMap::unsharded();
    assert_eq!(map.range_of(member(9)), Some(ShardRange::ALL));
    assert_eq!(map.shards().collect::<Vec<_>>(), [ShardId(0)]);
    assert!(!map.is_owner(member(9), ShardId(1)));
}

fn made(wall_ms: u64) -> MapOrigin {
    let by = member(2);
    MapOrigin {
        author: by,
        wall_ms,
    }
}

fn dealt(map: &ShardMap) -> Vec<Vec<Member>> {
    map.shards.to_vec()
}

#[test]
fn a_node_keeps_its_shard_wherever_even_shares_allow_it() {
    let all: Vec<u16> = (1..=7).collect();
    let two = first(&all, 2);
    let three = two.resharded(nodes(&all), 3, made(9)).unwrap();
    let expected = [nodes(&[1, 3, 5]), nodes(&[2, 4]), nodes(&[6, 7])];
    assert_eq!(dealt(&three), expected);
    assert!(three.id() > two.id());
    let back = three.resharded(nodes(&all), 2, made(10)).unwrap();
    assert_eq!(dealt(&back), [nodes(&[1, 3, 5, 6]), nodes(&[2, 4, 7])]);
    let without = back.resharded(nodes(&[1, 2, 4, 5, 7]), 2, made(11));
    let expected = [nodes(&[1, 5]), nodes(&[2, 4, 7])];
    assert_eq!(dealt(&without.unwrap()), expected, "who is away keeps none");
    assert!(two.resharded(nodes(&all), 4, made(9)).is_err());
}

#[test]
fn no_node_moves_that_need_not() {
    let all: Vec<u16> = (1..=12).collect();
    let mut map = first(&all, 2);
    // From 6 6 to 4 4 4, to 3 3 3 3, and back.
    for (shards, must) in [(3, 4), (4, 3), (3, 3), (2, 4), (2, 0)] {
        let next = map.resharded(nodes(&all), shards, made(9)).unwrap();
        let moved = all
            .iter()
            .filter(|n| shard_of(&map, **n) != shard_of(&next, **n));
        assert_eq!(moved.count(), must, "to {shards}");
        map = next;
    }
}

#[test]
fn a_cluster_that_was_told_of_no_shards_can_be_dealt_out() {
    let map = ShardMap::unsharded().resharded(nodes(&[1, 2, 3, 4, 5]), 2, made(9));
    let map = map.unwrap();
    assert_eq!(dealt(&map), [nodes(&[1, 2, 3]), nodes(&[4, 5])]);
    let later = map.id() > first(&[1, 2, 3, 4], 2).id();
    assert!(later, "a map that somebody asked for holds before settings");
}

#[test]
fn a_member_is_added_without_any_key_moving() {
    let map = first(&[1, 2, 3, 4], 2);
    let (node, s1) = (member(9), ShardId(1));
    let next = map.with_member(node, s1, made(9)).unwrap();
    assert_eq!(dealt(&next), [nodes(&[1, 3]), nodes(&[2, 4, 9])]);
    assert!(next.id() > map.id() && next.shard_count() == map.shard_count());
    let dealt = map.resharded(nodes(&[1, 2, 3, 4]), 1, made(3)).unwrap();
    assert!(dealt.id() > next.id(), "whenever it is made");
    assert_eq!(next.with_member(node, ShardId(0), made(10)), None);
    assert_eq!(map.with_member(node, ShardId(2), made(9)), None);
    let implicit = ShardMap::unsharded();
    assert_eq!(implicit.with_member(node, ShardId(0), made(9)), None);
}

#[test]
fn a_map_survives_the_round_trip_and_one_that_contradicts_itself_is_refused() {
    let decode =
        |map: &ShardMap| postcard::from_bytes::<ShardMap>(&postcard::to_stdvec(map).unwrap());
    let map = first(&[1, 2, 3, 4], 2);
    let next = map.resharded(nodes(&[1, 2, 3, 4]), 1, made(9)).unwrap();
    for good in [&map, &ShardMap::unsharded(), &next] {
        assert_eq!(decode(good).as_ref(), Ok(good));
    }
    let mut other_id = map.clone();
    other_id.id.timestamp += 1;
    let mut unsorted = map.clone();
    Arc::make_mut(&mut unsorted.shards)[0].reverse();
    let mut twice = map.clone();
    Arc::make_mut(&mut twice.shards)[1] = map.shards[0].clone();
    let mut thin = map.clone();
    Arc::make_mut(&mut thin.shards)[0].pop();
    let mut for_ever = next;
    for_ever.id.timestamp = u64::MAX;
    for bad in [other_id, unsorted, twice, thin, for_ever] {
        assert!(decode(&bad).is_err(), "{bad:?}");
    }
}

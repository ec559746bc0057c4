//! A watermark behaves and is stored like a plain map, whichever representation it has.

use causet::core::clock::TimestampMap;
use causet::core::clock::watermark::Watermark;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::Member;
use causet::core::wire;
use proptest::prelude::*;

use crate::strategies::member;

/// Returns maps of few members and timestamps, so that many are uniform over the same members.
fn any_map() -> impl Strategy<Value = TimestampMap<Member>> {
    let mixed = prop::array::uniform3(0..3_u64);
    let uniform = (0..4_u64).prop_map(|ms| [ms; 3]);
    prop_oneof![mixed, uniform].prop_map(|times| {
        let members = (1..=3).map(member);
        members.zip(times.map(Timestamp::from_ms)).collect()
    })
}

proptest! {
    #![proptest_config(crate::seeded())]

    #[test]
    fn queries_and_encoding_match_the_map(map in any_map()) {
        let watermark = Watermark::from(map.clone());
        prop_assert!(watermark.iter().eq(map.iter()));
        prop_assert!((1..=4).map(member).all(|it| watermark.get(&it) == map.get(&it)));
        prop_assert_eq!((watermark.lowest(), watermark.highest()), (map.lowest(), map.highest()));
        prop_assert_eq!(watermark.is_empty(), map.is_empty());
        prop_assert_eq!(wire::encode(&watermark), wire::encode(&map));
        prop_assert_eq!(wire::decode::<Watermark>(&wire::encode(&map)), Ok(watermark));
    }

    #[test]
    fn combinations_match_the_map(mut a in any_map(), b in any_map()) {
        let mut ours = Watermark::from(a.clone());
        let theirs = Watermark::from(b.clone());
        prop_assert_eq!(ours == theirs, a == b);
        prop_assert_eq!(ours.dominates(&theirs), a.dominates(&b));
        prop_assert_eq!(ours.meet(&theirs), a.meet(&b).into());
        ours.merge(&theirs);
        a.merge(&b);
        prop_assert_eq!(ours, a.into());
    }
}

use super::*;
use crate::core::testing::{write_id, writer};
use crate::core::wire::{decode, encode};

/// Returns a clock with these `(member, millisecond)` entries. The entries up to `stable_ms` are in
/// the clock's stable part.
fn clock(entries: &[(u16, u64)], stable_ms: u64) -> VectorClock {
    let mut clock = VectorClock::default();
    for (n, ms) in entries {
        clock.raise(writer(*n), Timestamp::from_ms(*ms));
    }
    clock.stabilize(|_, to| to <= Timestamp::from_ms(stable_ms));
    clock
}

fn received(clock: &VectorClock) -> VectorClock {
    decode(&encode(clock)).unwrap()
}

#[test]
fn a_stable_entry_still_covers_its_writes_and_can_be_raised() {
    let mut clock = clock(&[(1, 5), (2, 9)], 5);
    assert_eq!((clock.recent().len(), clock.len()), (1, 2));
    assert!(clock.covers(&write_id(1, 5)) && !clock.covers(&write_id(1, 6)));
    clock.raise(writer(1), Timestamp::from_ms(4));
    assert_eq!(clock.get(&writer(1)), Timestamp::from_ms(5));
    clock.raise(writer(1), Timestamp::from_ms(7));
    assert!(clock.covers(&write_id(1, 7)));
}

#[test]
fn the_size_of_a_message_does_not_depend_on_the_stable_part() {
    let many: Vec<(u16, u64)> = (1..=250).map(|n| (n, 5)).collect();
    let bytes = |entries| encode(&clock(entries, 5)).len();
    assert!(bytes(&many) <= bytes(&[(1, 5)]) + 2);
}

#[test]
fn an_unresolved_clock_proves_nothing_and_cannot_be_shown_to_be_covered() {
    let (sent, larger) = (clock(&[(1, 5)], 5), clock(&[(1, 5), (2, 5)], 5));
    let mut unresolved = received(&sent);
    assert!(!unresolved.covers(&write_id(1, 5)));
    assert!(!larger.covers_clock(&unresolved, &SlotSet::all()));
    assert!(sent.covers_clock(&unresolved, &SlotSet::all()), "same ID");
    assert!(unresolved.resolve(|_| Some(sent.stable().clone())));
    assert!(larger.covers_clock(&unresolved, &SlotSet::all()));
}

#[test]
fn replicas_that_made_entries_stable_at_different_moments_derive_each_others_part() {
    let entries = [(1, 3), (2, 5), (3, 9)];
    let (early, late) = (clock(&entries, 5), clock(&entries, 3));
    for (own, peer) in [(&early, &late), (&late, &early)] {
        let derived = own.derive_stable_of(&received(peer)).unwrap();
        assert_eq!(derived.entries(), peer.stable().entries());
    }
    let behind = clock(&[(1, 3), (2, 4)], 5);
    assert_eq!(behind.derive_stable_of(&received(&early)), None);
}

#[test]
fn writers_of_other_shard_ranges_are_ignored_and_can_be_dropped() {
    let [own, other] = ["0/2", "1/2"].map(|range| range.parse::<ShardRange>().unwrap());
    let (mut foreign, mut writer) = (VectorClock::default(), writer(1));
    writer.range = other;
    foreign.raise(writer, Timestamp::from_ms(5));
    foreign.stabilize(|_, _| true);
    let empty = VectorClock::default();
    assert!(empty.covers_clock(&foreign, &SlotSet::of_range(own)));
    assert!(!empty.covers_clock(&foreign, &SlotSet::of_range(other)));
    foreign.restrict_to(&SlotSet::of_range(own));
    assert_eq!(foreign, empty);
}

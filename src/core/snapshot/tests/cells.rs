//! Snapshot reads of keys with cells.

use super::*;
use crate::core::request::ClientWrite;
use crate::core::testing::{Format, increment, patch_write};
use crate::core::write::patch::Patch;

impl Owner {
    fn patch(&mut self, name: &str, patch: &Patch, ms: u64, deps: Dependencies) -> WriteId {
        let key = key(self.writer.range.shard().0, name);
        let write = patch_write(&self.store, &key, patch, self.id(ms), None).unwrap();
        self.apply(write.id(), name, write.version.content.clone(), deps)
    }
}

#[test]
fn counters_that_never_pause_do_not_starve_a_snapshot() {
    let mut last = Dependencies::default();
    let count = |[first, second]: &mut [Owner; 2], part: u64| {
        let cause = first.patch("a", &increment(1), 2 * part, last.clone());
        last = after(second.patch("b", &increment(1), 2 * part + 1, after(cause)));
    };
    let (snapshot, rounds) = read_with(&mut owners(), &page(9, KeyOrder::Ascending), count);
    let counts = values(&snapshot);
    assert!(snapshot.is_consistent && rounds <= 4, "{rounds} rounds");
    assert!([0, 1].contains(&(counts[0] - counts[1])), "{counts:?}");
}

#[test]
fn a_change_has_the_covered_increments_and_not_the_later_ones() {
    let mut owners = journaling();
    owners[0].patch("a", &increment(1), 1, <_>::default());
    let listed = list_around(owners, |first, second| {
        let cause = first.patch("a", &increment(10), 2, <_>::default());
        second.put("b", 3, after(cause));
        first.patch("a", &increment(100), 4, <_>::default());
    });
    assert_eq!(listed, [11, 3]);
}

#[test]
fn a_reset_between_the_rounds_replaces_the_counter() {
    let mut owners = journaling();
    owners[0].patch("a", &increment(1), 1, <_>::default());
    owners[0].patch("a", &increment(1), 9, <_>::default());
    let listed = list_around(owners, |first, second| {
        let mut reset = first.id(5);
        reset.writer.member = writer(2).member;
        first.apply(reset, "a", number(70), <_>::default());
        second.put("b", 10, after(reset));
    });
    assert_eq!(listed, [70, 10]);
}

#[test]
fn a_part_that_expires_between_the_owners_times_is_left_out() {
    let mut owners = owners();
    let first = &mut owners[0];
    let key = key(0, "a");
    // Only a cell without a tag expires apart from a concurrent PUT.
    let mut request = ClientWrite::patch(key, increment(5));
    request.ttl_ms = Some(8);
    let expiring = Format::V3.write_for(&first.store, &request, first.id(2), at(2));
    let expiring = expiring.unwrap();
    first.put("a", 1, <_>::default());
    first.apply(
        expiring.id(),
        "a",
        expiring.version.content.clone(),
        <_>::default(),
    );
    owners[1].now = at(10);
    let advance = |owners: &mut [Owner; 2], _| owners[0].now = at(10);
    let (snapshot, rounds) = read_with(&mut owners, &page(9, KeyOrder::Ascending), advance);
    assert_eq!((values(&snapshot), rounds), (vec![1], 2));
    assert_eq!(snapshot.metadata.timestamp, at(10));
}

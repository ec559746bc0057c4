//! Tests of cells in pushes and repairs. All patches are of the key `x`.

use std::sync::Arc;

use causet::core::Millis;
use causet::core::id::ShardId;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::{ShardRange, WriteId};
use causet::core::sharding::placement::slot_of;
use causet::core::store::Store;
use causet::core::wire::RepairResponse;
use causet::core::write::patch::Patch;

use crate::harness::Node;
use crate::harness::scripted::{LARGE_PAGES, key};
use crate::testing::{batch, increment, members, patch_write, text_at, write_after, write_id};

impl Node {
    fn patch(&mut self, patch: &Patch, now: Millis) -> WriteId {
        let push = self.at(now).write_patch(&key("x"), patch);
        push.unwrap().writes[0].id()
    }

    fn text(&self) -> String {
        text_at(&self.store, &key("x"), 0)
    }

    fn delete_and_collect(&mut self, text: &str, now: Millis) {
        let id = self.delete(text, now);
        self.store.collect_tombstones(id.timestamp);
    }
}

fn pair() -> (Node, Node) {
    (Node::empty(1, &[2]), Node::empty(2, &[1]))
}

#[test]
fn a_repair_brings_only_the_missing_cells() {
    let (mut one, mut two) = pair();
    one.patch(&members(&["a", "b"]), 15);
    two.repair_from(&mut one, 20);
    one.patch(&members(&["c"]), 25);
    two.notice_missing_writes(&mut one, 30);
    let (_, request) = two.next_repair().unwrap();
    let response = one.respond(&request, LARGE_PAGES, 30);
    let RepairResponse::Page(page) = &response else {
        panic!("expected a page, got {response:?}");
    };
    assert_eq!(
        page.writes[0].version.content.cell_changes().unwrap().len(),
        1
    );
    two.finish_repair(request.number, response, 30);
    assert_eq!(two.text(), r#"["a","b","c"]"#);
}

#[test]
fn a_full_repair_tells_apart_the_cells_of_one_patch() {
    let (mut one, mut two) = pair();
    one.patch(&members(&["a", "b"]), 15);
    two.repair_from(&mut one, 20);
    let removal = one.patch(&members(&["-a"]), 25);
    one.store.collect_tombstones(removal.timestamp);
    two.repair_from(&mut one, 30);
    assert_eq!(two.text(), r#"["b"]"#);
}

#[test]
fn a_total_that_one_replica_has_erased_goes_at_both_despite_its_later_increments() {
    for is_writer_first in [false, true] {
        let (mut one, mut two) = pair();
        two.patch(&increment(1), 15);
        one.repair_from(&mut two, 20);
        one.delete_and_collect("x", 25);
        two.patch(&increment(1), 30);
        if !is_writer_first {
            one.repair_from(&mut two, 35);
        }
        two.repair_from(&mut one, 40);
        assert_eq!([one.text(), two.text()], ["", ""]);
    }
}

#[test]
fn a_total_that_began_below_the_watermark_sets_the_merge_mark() {
    let (mut one, mut two) = pair();
    two.patch(&increment(1), 15);
    two.patch(&increment(1), 50);
    one.raise_watermark(2, 30, 60);
    one.repair_from(&mut two, 60);
    assert_eq!(one.text(), "2");
    assert!(one.replica.pending_merge().is_some());
}

#[test]
fn an_increment_after_a_merge_survives_the_erasure_of_the_writers_old_total() {
    let others = [(1, [2, 3]), (2, [1, 3]), (3, [1, 2])];
    let [mut one, mut two, mut three] = others.map(|(n, others)| Node::empty(n, &others));
    three.patch(&increment(1), 15);
    two.delete("x", 20);
    one.repair_from(&mut two, 25);
    one.store.collect_tombstones(Timestamp::from_ms(20));
    // After a second of silence, the writer would begin a new total even without the merge.
    two.repair_from(&mut three, 100);
    three.repair_from(&mut one, 100);
    three.patch(&increment(10), 110);
    two.repair_from(&mut three, 120);
    assert_eq!(two.text(), "10");
}

#[test]
fn a_pushed_patch_waits_for_its_causes_from_before_a_reshard_and_for_its_base() {
    let mut old = write_id(3, 5);
    let mut ranges = (0..2).filter_map(|shard| ShardRange::new(ShardId(shard), 2));
    old.writer.range = ranges.find(|it| it.contains(slot_of(&key("x")))).unwrap();
    let mut with_base = write_after(2, 6, &[]).version.deps.clone();
    Arc::make_mut(&mut with_base).base = Timestamp::from_ms(5);
    for deps in [write_after(2, 6, &[old]).version.deps.clone(), with_base] {
        let patch = members(&["a"]);
        let mut write =
            patch_write(&Store::default(), &key("x"), &patch, write_id(2, 6), None).unwrap();
        Arc::make_mut(&mut write.version).deps = deps;
        let delivery = Node::newcomer(&[2, 3]).deliver(batch(0, vec![write]));
        assert_eq!((delivery.stored, delivery.waiting), (0, 1));
    }
}

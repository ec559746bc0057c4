//! Snapshot reads of two shards, each with one owner. Key `a` is in the first, and `b` in the other.

mod cells;

use std::sync::Arc;

use super::*;
use crate::core::causality::watermark::Watermark;
use crate::core::causality::write::{Content, Value, Version, Write};
use crate::core::id::ShardId;
use crate::core::id::writer::{WriteId, Writer};
use crate::core::store::{ListQuery, RepairPage, Store};
use crate::core::testing::writer;

fn range(shard: u32) -> ShardRange {
    ShardRange::new(ShardId(shard), 2).unwrap()
}

/// Returns a key of the shard that sorts like `name`.
fn key(shard: u32, name: &str) -> Key {
    let mut keys = (0..100).filter_map(|n| Key::new(&format!("{name}{n}")));
    keys.find(|it| range(shard).contains(slot_of(it))).unwrap()
}

fn at(ms: u64) -> Timestamp {
    Timestamp::from_ms(ms)
}

fn after(id: WriteId) -> Dependencies {
    let clock = [(id.writer, id.timestamp)].into_iter().collect();
    Dependencies {
        clock,
        ..<_>::default()
    }
}

fn number(value: u64) -> Content {
    Content::Value(Value::new(&value.to_string()).unwrap())
}

struct Owner {
    writer: Writer,
    store: Store,
    coverage: Dependencies,
    now: Timestamp,
}

impl Owner {
    fn new(shard: u32) -> Self {
        let mut store = Store::default();
        let (build, snapshot) = store.begin_index();
        store.install_index(build, snapshot.build_index());
        Self {
            writer: Writer {
                range: range(shard),
                ..writer(1)
            },
            store,
            coverage: Dependencies::default(),
            now: Timestamp::ZERO,
        }
    }

    fn apply(
        &mut self,
        id: WriteId,
        (name, content): (&str, Content),
        deps: Dependencies,
    ) -> WriteId {
        let version = Arc::new(Version {
            id,
            deps: Arc::new(deps),
            content,
        });
        let key = key(self.writer.range.shard().0, name);
        self.store.apply(Write { key, version });
        self.coverage.clock.raise(id.writer, id.timestamp);
        id
    }

    /// Writes the time as the value.
    fn put(&mut self, name: &str, ms: u64, deps: Dependencies) -> WriteId {
        self.apply(self.id(ms), (name, number(ms)), deps)
    }

    fn id(&self, ms: u64) -> WriteId {
        WriteId {
            timestamp: at(ms),
            writer: self.writer,
        }
    }

    fn respond(&mut self, request: &PartRequest) -> (ShardRange, Part) {
        let admitted = AdmittedQuery {
            query: request.query.clone(),
            cut: request.metadata.deps.clone(),
            writer: self.writer,
            coverage: self.coverage.clone(),
        };
        let contents = admitted.run(&mut self.store, self.now, &Watermark::default());
        let (contents, mut metadata) = (contents.unwrap(), request.metadata.clone());
        metadata.merge(&contents.observed);
        let part = Part {
            kind: contents.kind,
            entries: contents.entries,
            now: self.now,
            metadata,
            lost: LossReport::default(),
        };
        (self.writer.range, part)
    }
}

fn owners() -> [Owner; 2] {
    [Owner::new(0), Owner::new(1)]
}

/// Returns owners whose journals run.
fn journaling() -> [Owner; 2] {
    owners().map(|mut it| {
        it.store.journal_mut().keep_running();
        it
    })
}

fn page(limit: usize, order: KeyOrder) -> Selection {
    let (prefix, after) = (String::new(), String::new());
    Selection::Page(
        ListQuery {
            prefix,
            after,
            limit,
            values: true,
        },
        order,
    )
}

/// Reads until the snapshot is complete, and calls `between` after each part with its number.
/// Returns the snapshot and its rounds.
fn read_with(
    owners: &mut [Owner; 2],
    selection: &Selection,
    mut between: impl FnMut(&mut [Owner; 2], u64),
) -> (Snapshot, u32) {
    let mut read = SnapshotRead::new(selection, [0, 1].map(range).into_iter(), <_>::default());
    let mut count = 0;
    while !read.is_complete() && read.rounds() < ROUNDS_MAX {
        let mut parts = Vec::new();
        for request in read.requests() {
            let shard = request.query.shard_range.shard().0 as usize;
            parts.push(owners[shard].respond(&request));
            count += 1;
            between(owners, count);
        }
        read.receive(parts);
    }
    let rounds = read.rounds();
    (read.finish(), rounds)
}

fn values(snapshot: &Snapshot) -> Vec<u64> {
    let values = snapshot.entries.iter().filter_map(|it| it.value.as_ref());
    values.map(|it| it.json().parse().unwrap()).collect()
}

/// Lists all keys, and calls `change` between the two parts of the first round.
fn list_around(mut owners: [Owner; 2], change: impl Fn(&mut Owner, &mut Owner)) -> Vec<u64> {
    let between = |[first, second]: &mut [Owner; 2], count| {
        if count == 1 {
            change(first, second);
        }
    };
    let (snapshot, _) = read_with(&mut owners, &page(9, KeyOrder::Ascending), between);
    assert!(snapshot.is_consistent);
    values(&snapshot)
}

#[test]
fn a_quiet_cluster_needs_one_round() {
    let mut owners = owners();
    let cause = owners[0].put("a", 1, <_>::default());
    owners[1].put("b", 2, after(cause));
    let keys = Selection::of_keys(&[key(1, "b"), key(0, "a"), key(0, "c")], 9);
    let (snapshot, rounds) = read_with(&mut owners, &keys, |_, _| {});
    assert_eq!((values(&snapshot), rounds), (vec![1, 2], 1));
    assert_eq!(snapshot.metadata.deps.clock.len(), 2);
}

#[test]
fn an_effect_is_not_shown_without_its_cause() {
    for owners in [owners(), journaling()] {
        let listed = list_around(owners, |first, second| {
            let cause = first.put("a", 1, <_>::default());
            second.put("b", 2, after(cause));
        });
        assert_eq!(listed, [1, 2]);
    }
}

#[test]
fn a_cause_from_an_overlapping_shard_range_counts() {
    let listed = list_around(owners(), |first, second| {
        let id = WriteId {
            timestamp: at(1),
            writer: writer(2),
        };
        let cause = first.apply(id, ("a", number(1)), <_>::default());
        second.put("b", 2, after(cause));
    });
    assert_eq!(listed, [1, 2]);
}

#[test]
fn a_cause_that_only_the_base_names_counts() {
    for owners in [owners(), journaling()] {
        let listed = list_around(owners, |first, second| {
            first.put("a", 1, <_>::default());
            second.put(
                "b",
                2,
                Dependencies {
                    base: at(1),
                    ..<_>::default()
                },
            );
        });
        assert_eq!(listed, [1, 2]);
    }
}

#[test]
fn a_delete_is_a_cause_and_has_causes() {
    for mut owners in [owners(), journaling()] {
        owners[0].put("a", 1, <_>::default());
        owners[1].put("b", 1, <_>::default());
        let listed = list_around(owners, |first, second| {
            let cause = first.apply(first.id(2), ("a", Content::Tombstone), <_>::default());
            second.apply(second.id(3), ("b", Content::Tombstone), after(cause));
        });
        assert!(listed.is_empty(), "{listed:?}");
    }
}

#[test]
fn the_journal_supplies_the_cause_and_no_later_write() {
    let listed = list_around(journaling(), |first, second| {
        first.put("a", 1, <_>::default());
        // The store never has the cause as its current version.
        let later = WriteId {
            timestamp: at(9),
            writer: Writer {
                range: range(0),
                ..writer(2)
            },
        };
        first.apply(later, ("a", number(9)), <_>::default());
        let cause = first.put("a", 2, <_>::default());
        second.put("b", 3, after(cause));
    });
    assert_eq!(listed, [2, 3]);
}

#[test]
fn a_change_does_not_replace_a_version_with_a_larger_id() {
    let mut owners = journaling();
    let concurrent = Writer {
        range: range(0),
        ..writer(2)
    };
    let id = WriteId {
        timestamp: at(9),
        writer: concurrent,
    };
    owners[0].apply(id, ("a", number(9)), <_>::default());
    let listed = list_around(owners, |first, second| {
        let cause = first.put("a", 1, <_>::default());
        second.put("b", 2, after(cause));
    });
    assert_eq!(listed, [9, 2]);
}

#[test]
fn a_repair_an_overflow_or_another_writer_invalidates_a_position() {
    let repair: fn(&mut Owner) -> WriteId = |owner| {
        // The repair brings only the write that has superseded the cause.
        let version = Arc::new(Version {
            id: owner.id(2),
            deps: <_>::default(),
            content: number(2),
        });
        let writes = vec![Write {
            key: key(0, "a"),
            version,
        }];
        owner.store.apply_page(RepairPage {
            writes,
            ..<_>::default()
        });
        owner.id(1)
    };
    let overflow: fn(&mut Owner) -> WriteId = |owner| {
        let cause = owner.put("a", 2, <_>::default());
        let large = Content::Value(Value::new(&"1".repeat(17 << 20)).unwrap());
        owner.apply(owner.id(3), ("c", large), <_>::default());
        owner.apply(owner.id(4), ("c", Content::Tombstone), <_>::default());
        cause
    };
    let restart: fn(&mut Owner) -> WriteId = |owner| {
        let (cause, mut restarted) = (owner.id(2), Owner::new(0));
        restarted.apply(cause, ("a", number(2)), <_>::default());
        restarted.store.journal_mut().keep_running();
        restarted.writer.generation = writer(2).generation;
        *owner = restarted;
        cause
    };
    for event in [repair, overflow, restart] {
        let listed = list_around(journaling(), |first, second| {
            second.put("b", 5, after(event(first)));
        });
        assert_eq!(listed, [2, 5]);
    }
}

#[test]
fn writers_that_never_pause_do_not_starve_a_read() {
    let mut last = Dependencies::default();
    let write_both = |[first, second]: &mut [Owner; 2], count| {
        let cause = first.put("a", 2 * count, std::mem::take(&mut last));
        last = after(second.put("b", 2 * count + 1, after(cause)));
    };
    let (snapshot, rounds) = read_with(&mut owners(), &page(9, KeyOrder::Ascending), write_both);
    let [a, b] = values(&snapshot)[..] else {
        panic!("{snapshot:?}");
    };
    assert!(snapshot.is_consistent && rounds <= 4, "{rounds} rounds");
    assert_eq!(a.abs_diff(b), 1);
}

#[test]
fn the_journal_ends_when_no_read_repeats() {
    let [mut owner, _] = journaling();
    owner.put("a", 1, <_>::default());
    let journal = owner.store.journal_mut();
    journal.advance(5_000);
    assert!(journal.bytes() > 0);
    journal.advance(5_001);
    assert_eq!((journal.bytes(), journal.position(owner.writer)), (0, None));
}

#[test]
fn expiry_is_judged_at_the_latest_time_of_all_parts() {
    let mut owners = owners();
    let expiring = Content::Expiring(Value::new("1").unwrap(), at(5));
    owners[0].apply(owners[0].id(1), ("a", expiring), <_>::default());
    (owners[0].now, owners[1].now) = (at(4), at(6));
    let (snapshot, _) = read_with(&mut owners, &page(9, KeyOrder::Ascending), |_, _| {});
    assert_eq!(
        (values(&snapshot), snapshot.metadata.timestamp),
        (vec![], at(5))
    );
}

#[test]
fn a_page_ends_where_its_first_incomplete_part_ends() {
    let mut owners = owners();
    for (shard, name, ms) in [
        (0, "a", 1),
        (1, "b", 2),
        (0, "c", 3),
        (0, "d", 4),
        (1, "e", 5),
    ] {
        owners[shard].put(name, ms, <_>::default());
    }
    let (mut first, _) = read_with(&mut owners, &page(2, KeyOrder::Ascending), |_, _| {});
    assert_eq!(
        (values(&first), first.after.clone()),
        (vec![1, 2, 3], Some(key(0, "c")))
    );
    first.truncate(2);
    assert_eq!(
        (values(&first), first.after),
        (vec![1, 2], Some(key(1, "b")))
    );
    let (last, _) = read_with(&mut owners, &page(2, KeyOrder::Descending), |_, _| {});
    assert_eq!(
        (values(&last), last.after),
        (vec![5, 4, 3], Some(key(0, "c")))
    );
}

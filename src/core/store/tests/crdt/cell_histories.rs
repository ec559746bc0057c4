//! Random histories of versions and patches: the store's sums, index and log must stay in step.

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::core::accounting::schedule::Cleanup;
use crate::core::request::{Change, ClientWrite, Expire, WriteOptions};
use crate::core::testing::{Format, fields, increment, members, patch_write, text_at};
use crate::core::write::patch::Patch;
use crate::core::write::plan::PatchPlan;

const KEYS: u64 = 3;

fn key(number: u64) -> Key {
    Key::new(&format!("k{number}")).unwrap()
}

fn random_patch(rng: &mut ChaCha8Rng) -> Patch {
    let id = Some("x".into());
    match rng.random_range(0..8) {
        0 | 1 => increment(rng.random_range(-3..9)),
        2 => Patch::Increment { amount: 100, id },
        3 => members(&["a", "-b"]),
        4 => members(&["-a", "b", "-c"]),
        5 => members(&["-a", "-b"]),
        6 => fields(&[("a", "1"), ("b", "")]),
        _ => fields(&[("a", ""), ("c", "2")]),
    }
}

/// Makes one random change at `ms`. A version may be late, and erase only some of the cells. In
/// any `format`, some patches are those of format 3, as a member brings them after a long absence.
fn step(store: &mut Store, rng: &mut ChaCha8Rng, ms: u64, format: Format) {
    let number = rng.random_range(0..KEYS);
    let n = rng.random_range(1..3);
    let ttl_ms = rng.random_bool(0.4).then(|| rng.random_range(1..15));
    let earlier = ms - rng.random_range(0..6);
    // No two writes may have the same ID.
    let author = 10 + u16::try_from(number).unwrap();
    let json = ["5", r#"["a","c"]"#, r#"{"a":0,"b":0}"#][rng.random_range(0..3)];
    let value = Value::new(json).unwrap();
    match rng.random_range(0..if format > Format::V3 { 16 } else { 12 }) {
        0 => drop(store.apply(delete(number, author, earlier))),
        1 => {
            let deadline = ttl_ms.map(|ttl_ms| Timestamp::from_ms(ms + ttl_ms));
            let content = deadline.map_or(Content::Value(value.clone()), |deadline| {
                Content::Expiring(value, deadline)
            });
            store.apply(write(number, author + 10, earlier, content));
        }
        2 => store.expire(Timestamp::from_ms(earlier)),
        3 => drop(store.collect_tombstones(Timestamp::from_ms(ms - 6))),
        4 if ms.is_multiple_of(2) && !ms.is_multiple_of(5) => {
            // The cutoff may stop between two slots, and may move back.
            store.meter().begin_step(1);
            store
                .keyspace
                .move_digest_cutoff(Timestamp::from_ms(earlier + 5));
            store.meter().begin_step(u64::MAX);
        }
        4 if ms.is_multiple_of(5) => {
            drop(store.release(&[slot_of(&key(number))].into_iter().collect()));
        }
        kind @ 10.. if format > Format::V3 => {
            let expire = ttl_ms.map_or(Expire::Never, Expire::After);
            let mut request = ClientWrite::patch(key(number), random_patch(rng));
            request.options.if_exists = rng.random();
            match kind {
                10 | 11 => request = ClientWrite::touch(key(number), expire),
                12 => request.options.expire = Some(expire),
                _ => request.ttl_ms = ttl_ms,
            }
            // A check at an earlier time stands for a replica with a slow clock.
            let write = format.write_for(
                store,
                &request,
                write_id(n, ms),
                Timestamp::from_ms(earlier),
            );
            store.apply_all(write.into_iter().collect());
        }
        kind => {
            let request = ClientWrite {
                ttl_ms,
                ..ClientWrite::patch(key(number), random_patch(rng))
            };
            let empty = Store::default();
            let origin = if kind == 5 { &empty } else { &*store };
            let id = write_id(n, ms);
            let write = Format::V3.write_for(origin, &request, id, id.timestamp);
            store.apply_all(write.into_iter().collect());
        }
    }
}

/// Like [`step`], but most changes are those of Redis strings. Some come from a site that lacks the
/// key.
fn step_with_strings(store: &mut Store, rng: &mut ChaCha8Rng, ms: u64, format: Format) {
    let key = key(rng.random_range(0..KEYS));
    let ttl = Expire::After(rng.random_range(1..15));
    let value = Value::of_string(&b"a".repeat(20 * rng.random_range(0..3)), true);
    let request = match rng.random_range(0..14) {
        0..3 => ClientWrite::save(key, value, Some(ttl)),
        3 => ClientWrite::save(key, value, None),
        4 => ClientWrite::save(key, value, Some(Expire::Never)),
        5 => ClientWrite::touch(key, ttl),
        6 => ClientWrite::patch(key, Patch::initial(7)),
        7 => return store.expire(Timestamp::from_ms(ms)),
        8 => {
            store.collect_tombstones(Timestamp::from_ms(ms - 3));
            return;
        }
        _ => return step(store, rng, ms, format),
    };
    let empty = rng.random_bool(0.2).then(Store::default);
    let id = write_id(rng.random_range(1..3), ms);
    let write = format.write_for(empty.as_ref().unwrap_or(store), &request, id, id.timestamp);
    store.apply_all(write.into_iter().collect());
}

/// Returns all that clients and peers can tell of a store at `ms`.
fn appearance(store: &Store, ms: u64) -> (Vec<String>, u64, u64) {
    let all = SlotSet::all();
    let now = Timestamp::from_ms(ms);
    let texts: Vec<_> = (0..KEYS).map(|it| text_at(store, &key(it), ms)).collect();
    let keys = live_keys(store, now);
    assert_eq!(
        keys,
        texts.iter().filter(|it| !it.is_empty()).count() as u64
    );
    (texts, keys, store.digest(&all, now.next()))
}

/// Returns the bytes of the patched keys without a value. They depend on the order of allocations.
fn dead_key_bytes(store: &Store) -> u64 {
    let patched = (0..KEYS).filter_map(|number| store.contents().patched(&key(number)));
    let dead = patched.filter(|it| it.live_until() == Timestamp::ZERO);
    dead.map(|it| it.summary(Timestamp::ZERO).bytes).sum()
}

fn assert_consistent(store: &Store, ms: u64) {
    // Expired cells travel whole, and each replica counts them as removed at its own moment.
    let mut rebuilt = store_with(store.writes());
    let mut store_copy = Store {
        keyspace: store.keyspace.copy(),
        ..Store::default()
    };
    rebuilt.expire(Timestamp::from_ms(ms));
    store_copy.expire(Timestamp::from_ms(ms));
    let sums = |it: &Store| StoreSummary {
        bytes: 0,
        tombstone_bytes: it.summary().tombstone_bytes - dead_key_bytes(it),
        expiring_hash: 0,
        ..it.summary()
    };
    assert_eq!(sums(&store_copy), sums(&rebuilt));
    assert_eq!(appearance(store, ms), appearance(&rebuilt, ms));
    for number in 0..KEYS {
        let slot = slot_of(&key(number));
        let data = store.contents().slot(slot);
        for cleanup in Cleanup::ALL {
            let keys: Vec<_> = data.cells.iter().map(|(_, it)| it.cells()).collect();
            let garbage = keys.iter();
            let garbage = garbage.flat_map(|it| {
                it.garbage()
                    .due(cleanup, Timestamp::MAX, |_| true, usize::MAX)
            });
            let times = garbage.map(|(due_at, _)| due_at);
            let first = times.fold(data.next_due(cleanup), Timestamp::min);
            assert!(store.contents().ledger.queues[cleanup].time_of(slot) <= first);
        }
    }
    let keys: BTreeSet<_> = store.writes().map(|write| write.key).collect();
    assert!(store.keys_after("", "").eq(&keys));
    let exported = StoreSnapshot::of(store, &SlotSet::all(), Timestamp::from_ms(ms));
    assert_eq!(
        exported_keys(&exported),
        exported.lines(1 << 20).collect::<String>().lines().count() as u64
    );
}

#[test]
fn the_sums_the_index_and_the_log_follow_some_histories_of_versions_and_patches() {
    check_histories((0..260).step_by(20));
}

fn check_histories(seeds: impl Iterator<Item = u64>) {
    for seed in seeds {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut store = Store::default();
        let mut replayed = StoreReplay::default();
        build_index(&mut store);
        store.start_change_log(slot_of(&key(seed % KEYS)));
        for ms in 10..200 {
            let is_early = ms < 100;
            match seed {
                0..40 if is_early => step(&mut store, &mut rng, ms, Format::V3),
                0..120 => step(&mut store, &mut rng, ms, Format::Current),
                200.. if is_early => step_with_strings(&mut store, &mut rng, ms, Format::V4),
                _ => step_with_strings(&mut store, &mut rng, ms, Format::Current),
            }
            if ms % 10 == 0 {
                assert_consistent(&store, ms);
                replayed
                    .apply(&store.take_changes().take_bytes(), |_| true)
                    .unwrap();
                assert_eq!(
                    appearance(replayed.store(), ms),
                    appearance(&store, ms),
                    "seed {seed}"
                );
            }
        }
        store.apply_all(
            (0..KEYS)
                .map(|number| delete(number, 9, 300 + number))
                .collect(),
        );
        store.collect_tombstones(Timestamp::MAX);
        assert_eq!(
            (store.summary(), store.usage().tombstone_bytes()),
            (StoreSummary::default(), 0)
        );
    }
}

/// Without concurrent writes, no client can tell which format has written a cell.
#[test]
fn a_key_with_old_cells_reads_and_goes_on_like_one_with_new_cells() {
    let key = Key::new("redis/0/k").unwrap();
    for (seed, old) in (0..150).zip(Format::OLD.into_iter().cycle()) {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let [mut upgraded, mut new] = [Store::default(), Store::default()];
        let upgrade_ms = rng.random_range(12..40);
        for ms in 10..60 {
            let ttl_ms = rng.random_range(1..30);
            let mut request = match rng.random_range(0..16) {
                0 => ClientWrite::delete(key.clone()),
                1 => ClientWrite::put(key.clone(), Value::new(r#"{"a":0,"b":0}"#).unwrap()),
                2 | 3 => ClientWrite::touch(key.clone(), Expire::After(ttl_ms)),
                4 => ClientWrite::patch(key.clone(), Patch::initial(7)),
                _ => ClientWrite::patch(key.clone(), random_patch(&mut rng)),
            };
            if matches!(request.change, Change::Put(_) | Change::Patch(_)) && rng.random() {
                request.ttl_ms = Some(ttl_ms);
            }
            let id = write_id(rng.random_range(1..3), ms);
            let format = if ms < upgrade_ms {
                old
            } else {
                Format::Current
            };
            if format == Format::V3 && request.change == Change::Touch {
                continue;
            }
            for (store, format) in [(&mut upgraded, format), (&mut new, Format::Current)] {
                let write = format.write_for(store, &request, id, id.timestamp);
                store.apply_all(write.into_iter().collect());
                store.expire(id.timestamp);
            }
            for later in [ms, ms + 10, ms + 30] {
                let [upgraded, new] = [&upgraded, &new].map(|it| text_at(it, &key, later));
                assert_eq!(upgraded, new, "seed {seed} at {ms}, read at {later}");
            }
        }
    }
}

/// One store packs its keys after every change, and the other never does.
#[test]
fn packed_and_unpacked_keys_behave_alike() {
    let stable: Watermark = [1, 2]
        .map(|n| (write_id(n, 1).writer.member, Timestamp::MAX))
        .into_iter()
        .collect();
    let state = |store: &Store| {
        let patched = (0..KEYS).filter_map(|number| store.contents().patched(&key(number)));
        let facts = patched.map(|it| {
            (
                it.cells(),
                it.due(),
                it.len(),
                it.newest(),
                it.live_until(),
                it.has_unpruned(),
                it.original_content(),
            )
        });
        format!("{:?} {:?}", store.summary(), facts.collect::<Vec<_>>())
    };
    let mut packed_keys = 0;
    for seed in 0..100 {
        let mut runs = [(); 2].map(|()| (Store::default(), ChaCha8Rng::seed_from_u64(seed)));
        for ms in 10..130 {
            for (store, rng) in &mut runs {
                let is_early = ms < 70;
                match seed {
                    0..15 if is_early => step(store, rng, ms, Format::V3),
                    0..60 => step(store, rng, ms, Format::Current),
                    90.. if is_early => step_with_strings(store, rng, ms, Format::V4),
                    _ => step_with_strings(store, rng, ms, Format::Current),
                }
                let slot = slot_of(&key(ms % KEYS));
                store
                    .keyspace
                    .prune_cells(slot, Timestamp::from_ms(ms - 5), &stable);
            }
            let [(packed, _), (unpacked, _)] = &mut runs;
            packed.pack_busy_keys();
            (0..KEYS).for_each(|it| unpacked.keyspace.make_busy(&key(it)));
            assert_eq!(state(packed), state(unpacked), "seed {seed} at {ms}");
            let read = |it: &Store| it.read(&key(0), Timestamp::from_ms(ms), Detail::Value);
            assert_eq!(read(packed), read(unpacked), "seed {seed} at {ms}");
            packed_keys += usize::from(
                packed
                    .contents()
                    .patched(&key(0))
                    .is_some_and(|it| it.packed_len() > 0),
            );
        }
        for (mut store, _) in runs {
            store.apply_all((0..KEYS).map(|it| delete(it, 9, 300 + it)).collect());
            store.collect_tombstones(Timestamp::MAX);
            assert_eq!(store.summary(), StoreSummary::default());
        }
    }
    assert!(packed_keys > 2_000, "{packed_keys}");
}

/// Returns the plan of an increment of `key` by writer 1 at `ms`.
fn plan_increment(store: &Store, key: &Key, patch: &Patch, ms: u64) -> Option<PatchPlan> {
    let query = PatchQuery {
        patch: Some(patch),
        ttl_ms: Some(7),
        options: WriteOptions::default(),
        now: Timestamp::from_ms(ms),
        context: PatchContext::of(write_id(1, ms).writer),
    };
    store.plan_patch(key, query).ok()
}

#[test]
fn an_increment_that_shares_a_check_writes_the_cell_that_its_own_check_would_give() {
    let key = key(0);
    let mut shared = 0;
    let mut ended = 0;
    for seed in 0..200 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut store = Store::default();
        let mut plan = PatchPlan::default();
        for ms in 10..200 {
            if rng.random_bool(0.4) {
                step(&mut store, &mut rng, ms, Format::V3);
                plan = PatchPlan::default();
                continue;
            }
            let amount = rng.random::<i64>() / 2;
            let id = write_id(1, ms);
            let patch = increment(amount);
            let checked = plan_increment(&store, &key, &patch, ms);
            if plan.also_serves(&patch, id.timestamp) {
                let expected = checked.map(|it| it.changes(Some(&patch), id));
                assert_eq!(
                    Some(plan.changes(Some(&patch), id)),
                    expected,
                    "seed {seed}"
                );
                assert!(
                    store.contents().has_value(&key, id.timestamp),
                    "seed {seed}"
                );
                shared += 1;
            } else {
                ended += usize::from(plan.total.is_some());
                plan = checked.unwrap_or_default();
            }
            match patch_write(&store, &key, &patch, id, Some(7)) {
                Ok(write) => drop(store.apply(write)),
                Err(_) => continue,
            }
            plan.advance(&patch);
        }
    }
    assert!(shared > 1_000 && ended > 100, "{shared} and {ended}");
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn the_sums_the_index_and_the_log_follow_any_history_of_versions_and_patches() {
        check_histories(0..260);
    }
}

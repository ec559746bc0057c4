//! Runs each background job and each kind of request on a store, and on one of ten times the size.
//! The largest step, in the work that the store's meter counts, must not grow.

use super::*;
use crate::core::id::writer::ShardRange;
use crate::core::request::{ClientWrite, KeyResult};
use crate::core::sharding::placement::SLOTS;
use crate::core::testing::{increment, members, patch_write, writer};
use crate::core::watch::{Cursor, FeedLimits, FeedProgress, Feeds, WatchQuery};
use crate::core::write::patch::Patch;

const BUDGET: u64 = 100;
const SMALL: u64 = 1_500;
/// All writes of these tests are before this time, and all deadlines at it.
const END_MS: u64 = 100_000;

fn end() -> Timestamp {
    Timestamp::from_ms(END_MS)
}

fn name(number: u64) -> Key {
    put(number, 1, 1).key
}

/// Returns the write that makes a key of some kind.
type Shape = fn(u64) -> Write;

fn plain(number: u64) -> Write {
    write_after(1, number, &[write_id(2, 1)])
}

fn session(number: u64) -> Write {
    expiring(number, number, END_MS)
}

fn patched(number: u64, patch: &Patch, ttl_ms: Option<u64>) -> Write {
    thread_local!(static EMPTY: Store = Store::default());
    EMPTY.with(|empty| {
        patch_write(empty, &name(number), patch, write_id(1, number), ttl_ms).unwrap()
    })
}

fn rate_limit(number: u64) -> Write {
    patched(number, &increment(1), Some(END_MS - number))
}

fn deleted(number: u64) -> Write {
    delete(number, 1, number)
}

fn removed_members(number: u64) -> Write {
    patched(number, &members(&["-a", "-b", "-c"]), None)
}

fn filled(shape: Shape, size: u64) -> Store {
    let mut store = store_with((1..=size).map(shape));
    build_index(&mut store);
    store
}

/// Returns the result of one step, and its work.
fn step<T>(store: &mut Store, work: impl FnOnce(&mut Store) -> T) -> (T, u64) {
    let before = store.meter().total();
    store.meter().begin_step(BUDGET);
    (work(store), store.meter().total() - before)
}

/// Runs a job to its end, and returns the work of its largest step.
fn largest_step(store: &mut Store, mut job: impl FnMut(&mut Store)) -> u64 {
    let mut largest = 0;
    loop {
        largest = largest.max(step(store, &mut job).1);
        if !store.meter().is_spent() {
            return largest;
        }
    }
}

/// `measure` returns the largest step for a store of the given size.
#[track_caller]
fn assert_bounded(measure: impl Fn(u64) -> u64) {
    let [small, large] = [SMALL, 10 * SMALL].map(measure);
    assert!(
        small > 0 && large <= small + BUDGET,
        "{small} keys, then {large}"
    );
}

#[test]
fn expiry_and_the_collection_of_its_tombstones() {
    for shape in [session, rate_limit] {
        assert_bounded(|size| {
            let mut store = filled(shape, size);
            let expiry = largest_step(&mut store, |it| it.expire(end()));
            assert_eq!(
                (store.summary().keys, store.summary().tombstones),
                (0, size)
            );
            let collection = largest_step(&mut store, |it| _ = it.collect_tombstones(end()));
            assert_eq!(store.summary(), StoreSummary::default());
            expiry.max(collection)
        });
    }
}

#[test]
fn a_tally_of_the_usage() {
    for shape in [session, rate_limit, deleted, removed_members] {
        assert_bounded(|size| {
            let mut store = filled(shape, size);
            let mut slots = 0..SLOTS;
            let mut bytes = 0;
            let largest = largest_step(&mut store, |it| {
                let question = Examination::Usage("".into(), slots.clone());
                if let Examined::Usage(tally, next) = question.answer(it, ShardRange::ALL, end()) {
                    bytes += tally.total.bytes;
                    slots.start = next;
                }
            });
            assert_eq!(bytes, store.summary().bytes);
            largest
        });
    }
}

#[test]
fn the_pruning_of_dependencies() {
    let stable: Watermark = [1, 2].map(|n| (member(n), end())).into_iter().collect();
    for shape in [plain, rate_limit] {
        assert_bounded(|size| {
            let mut store = filled(shape, size);
            let bytes = store.summary().bytes;
            let largest = largest_step(&mut store, |it| it.prune_dependencies(end(), &stable));
            assert!(store.summary().bytes <= bytes - size * 48);
            assert!(store.writes().all(|it| it.version.deps.clock.is_empty()));
            largest
        });
    }
}

#[test]
fn a_digest_which_then_costs_nothing_whatever_the_deadlines() {
    for shape in [session, rate_limit] {
        assert_bounded(|size| {
            let mut store = filled(shape, size);
            store.apply(put(0, 1, 1));
            let cutoff = end().next();
            let largest = largest_step(&mut store, |it| _ = it.keyspace.move_digest_cutoff(cutoff));
            store.apply(shape(size + 1));
            let expected = store_with([put(0, 1, 1)]).digest(&SlotSet::all(), cutoff);
            assert_eq!(
                step(&mut store, |it| it.digest(&SlotSet::all(), cutoff)),
                (expected, 0)
            );
            largest
        });
    }
}

#[test]
fn a_count_of_keys_while_expiry_goes_on() {
    for shape in [session, rate_limit] {
        assert_bounded(|size| {
            let mut store = filled(shape, size);
            store.apply(put(0, 1, 1));
            let mut census = KeyCensus::begin(&store, &SlotSet::all(), end());
            let mut largest = 0;
            loop {
                let (summary, work) = step(&mut store, |it| census.advance(it));
                largest = largest.max(work);
                if let Some(summary) = summary {
                    assert_eq!((summary.keys, summary.tombstones), (1, size));
                    return largest;
                }
                step(&mut store, |it| it.expire(end()));
            }
        });
    }
}

#[test]
fn the_index_after_its_build_and_after_a_release() {
    assert_bounded(|size| {
        let mut store = Store::default();
        let snapshot = store.begin_index();
        store.apply_all((1..=size).map(plain).collect());
        let ((), install) = step(&mut store, |it| it.install_index(snapshot.build_index()));
        let changes = largest_step(&mut store, |it| it.keyspace.maintain_index());
        assert_eq!(store.keys_after("", "").count() as u64, size);
        let (_, release) = step(&mut store, |it| it.release(&SlotSet::all()));
        let sweep = largest_step(&mut store, |it| it.keyspace.maintain_index());
        assert_eq!(step(&mut store, |it| it.keys_after("", "").count()), (0, 0));
        install.max(changes).max(release).max(sweep)
    });
}

#[test]
fn the_compaction_of_the_log_after_a_large_batch() {
    let value = Value::new(&format!("{:?}", "v".repeat(1_000))).unwrap();
    let large = |number| write(number, 1, number, Content::Value(value.clone()));
    let steps = [SMALL, 10 * SMALL].map(|size| {
        let mut store = Store::default();
        store.start_change_log(0);
        store.apply_all((1..=size).map(large).collect());
        let job = largest_step(&mut store, |it| it.keyspace.compact_log());
        let (changes, batch) = step(&mut store, Store::take_changes);
        assert!(changes.complete_slots.len() > usize::from(SLOTS) * 9 / 10);
        let mut replayed = StoreReplay::default();
        replayed
            .apply(&changes.clone().take_bytes(), |_| true)
            .unwrap();
        assert_eq!(replayed.finish().summary(), store.summary());
        [job, batch]
    });
    for (small, large) in steps[0].into_iter().zip(steps[1]) {
        assert!(large <= small + small / 4, "{steps:?}");
    }
}

#[test]
fn the_update_of_many_feeds_after_changes_and_expiries() {
    let limits = FeedLimits {
        feeds: 10,
        due_keys: usize::MAX,
        due_keys_in_all: usize::MAX,
    };
    let progress = |now| FeedProgress {
        writer: Some(writer(1)),
        now,
        time_limit: Timestamp::MAX,
        stable: Arc::default(),
        shared: Arc::default(),
        merge_mark: Timestamp::ZERO,
        horizon: Timestamp::ZERO,
        witnesses: [writer(1).generation.into(); 2],
        unreachable: 0,
    };
    assert_bounded(|size| {
        let mut store = filled(session, size);
        let mut feeds = Feeds::new(limits, 0);
        feeds.advance(progress(Timestamp::ZERO), &store);
        for _ in 0..3 {
            feeds
                .open(WatchQuery::default(), &Cursor::default(), &store)
                .unwrap();
        }
        store.changed_keys_mut().set_enabled(true);
        store.apply_all((size + 1..=2 * size).map(plain).collect());
        let ((), first) = step(&mut store, |it| feeds.advance(progress(end()), it));
        assert_eq!(feeds.removable_upto(), Timestamp::ZERO);
        let largest = largest_step(&mut store, |it| feeds.catch_up(it));
        assert_eq!(
            (feeds.longest_backlog() as u64, feeds.removable_upto()),
            (2 * size, end())
        );
        largest.max(first)
    });
}

#[test]
fn a_full_repair_after_a_mass_delete() {
    let mut source = store_with([delete(0, 1, 100)]);
    source.collect_tombstones(end());
    assert_bounded(|size| {
        let mut store = store_with((1..=size).map(|number| put(number, 1, 5)));
        let whole = pages(&source, &clock(&[write_id(1, 5)]), 1 << 20).remove(0);
        let mut rest = SlotSet::all();
        let mut largest = 0;
        while !rest.is_empty() {
            let mut page = whole.clone();
            page.parts[0].range_state.slots = rest.clone();
            page.shorten(size, SLOTS.into(), BUDGET);
            rest = rest.difference(&page.parts[0].range_state.slots);
            largest = largest.max(step(&mut store, |it| it.apply_page(page)).1);
        }
        assert_eq!(store.summary().keys, 0);
        largest
    });
}

fn read(store: &mut Store, selection: &Selection) -> Result<Versions, ReadError> {
    let reader = PartReader {
        selection,
        range: ShardRange::ALL,
        now: Timestamp::ZERO,
        stable: &Watermark::default(),
    };
    reader.read(store)
}

fn check(store: &mut Store, write: &ClientWrite) -> Result<WritePlan, KeyResult> {
    store.check_write(write, PatchContext::of(writer(1)), Timestamp::ZERO)
}

#[test]
fn each_kind_of_request() {
    fn page(order: KeyOrder) -> Selection {
        let query = ListQuery {
            prefix: String::new(),
            after: String::new(),
            limit: 200,
            values: true,
        };
        Selection::Page(query, order)
    }
    let requests: [fn(&mut Store); 9] = [
        |store| drop(store.read_key(&name(1), Timestamp::ZERO)),
        |store| drop(store.apply_local(put(1, 1, END_MS), None, Timestamp::ZERO)),
        |store| drop(store.apply_local(delete(2, 1, END_MS), None, Timestamp::ZERO)),
        |store| drop(check(store, &ClientWrite::delete(name(3)))),
        |store| drop(check(store, &ClientWrite::patch(name(4), increment(1)))),
        |store| drop(read(store, &page(KeyOrder::Ascending))),
        |store| drop(read(store, &page(KeyOrder::Descending))),
        |store| drop(read(store, &Selection::of_keys(&[5, 6].map(name), 1_000))),
        |store| {
            let query = PageQuery {
                range_state: RangeState {
                    slots: SlotSet::all(),
                    ..RangeState::default()
                },
                peer_clock: clock(&[]),
                full: true,
            };
            store.read_page(vec![query], PageLimits { bytes: 20_000 });
        },
    ];
    for shape in [session, rate_limit] {
        let [small, large] = [SMALL, 10 * SMALL].map(|size| {
            let mut store = filled(shape, size);
            requests.map(|request| step(&mut store, request).1)
        });
        let mut pairs = small.into_iter().zip(large);
        assert!(
            pairs.all(|(small, large)| large <= small + BUDGET),
            "{small:?}, then {large:?}"
        );
    }
}

#[test]
fn a_batch_read_of_sets_stops_at_its_limit() {
    let names: Vec<String> = (0..50).map(|number| number.to_string()).collect();
    let set = members(&names.iter().map(String::as_str).collect::<Vec<_>>());
    assert_bounded(|size| {
        let numbers = 1..=size / 50;
        let mut store = store_with(numbers.clone().map(|number| patched(number, &set, None)));
        let selection = Selection::of_keys(&numbers.map(name).collect::<Vec<_>>(), 2_000);
        let (result, work) = step(&mut store, |it| read(it, &selection));
        assert_eq!(result, Err(ReadError::TooLarge(2_000)));
        work
    });
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn the_collection_of_deletes_with_and_without_a_member_that_is_away() {
        let limits = StoreLimits {
            bytes: u64::MAX,
            tombstones: 20,
        };
        for shape in [deleted, removed_members] {
            for (retention, kept) in [
                (DeleteRetention::Unneeded, 0),
                (DeleteRetention::MemberAway, 10),
            ] {
                assert_bounded(|size| {
                    let mut store = filled(shape, size);
                    let largest = largest_step(&mut store, |it| {
                        _ = it.collect_garbage(&bounds(end(), retention), limits);
                    });
                    assert_eq!(store.summary().tombstones, kept);
                    assert!(
                        store
                            .writes()
                            .all(|it| it.id().timestamp.ms() > size - kept)
                    );
                    largest
                });
            }
        }
    }
}

//! Tests how the store reads pages of writes for a peer's repair, and how it applies the pages that
//! a peer sends.

use causet::core::clock::Clock;
use causet::core::clock::range_state::RangeState;
use causet::core::clock::vector_clock::VectorClock;
use causet::core::sharding::placement::slot_of;
use causet::core::sharding::slots::SlotSet;
use causet::core::store::{FragmentQuery, PageQuery, StagedPage, StagingStep};
use causet::core::wire::{RepairPage, RepairPart, RepairResponse};
use causet::core::write::Content;
use causet::core::write::patch::Patch;
use causet::core::write::plan::PatchPlan;
use causet::messages::store::{ApplyPage, ReadFragment, ReadPage, StageCells};

use super::Outcome::{Absent, Found};
use super::{Fixture, Setup, collect_upto, put_bytes};
use crate::builders::{at, delete, key, put, times_of, write_by, writer};
use crate::support::in_virtual_time;

/// The replica that serves a repair page has applied node 1's writes up to this time.
const APPLIED_MS: u64 = 9;

/// Returns a vector clock that covers node 1's writes up to `ms`.
fn clock_upto(ms: u64) -> VectorClock {
    Clock::from_iter([(writer(1), at(ms))]).into()
}

fn range_state(slots: SlotSet) -> RangeState {
    let mut state = RangeState {
        slots,
        ..RangeState::default()
    };
    state.coverage.clock = clock_upto(APPLIED_MS);
    state
}

/// Returns the query of a peer that has node 1's writes up to `ms`.
fn query_after(ms: u64) -> PageQuery {
    PageQuery {
        range_state: range_state(SlotSet::all()),
        peer_clock: clock_upto(ms),
        full: false,
    }
}

fn sorted_times(page: &RepairPage) -> Vec<u64> {
    let mut times = times_of(&page.writes);
    times.sort_unstable();
    times
}

fn page_of_all_slots(full: bool) -> RepairPage {
    let part = RepairPart {
        range_state: range_state(SlotSet::all()),
        collected: Clock::default(),
        full,
    };
    RepairPage {
        parts: vec![part],
        ..RepairPage::default()
    }
}

impl Fixture {
    async fn read_page(&self, query: PageQuery) -> RepairPage {
        let response = self.actor.ask(|reply| ReadPage {
            ranges: vec![query],
            merge_mark: at(77),
            page_bytes: None,
            reply,
        });
        match response.await {
            RepairResponse::Page(page) => page,
            other => panic!("expected a page, got {other:?}"),
        }
    }
}

#[test]
fn a_page_holds_the_versions_that_the_peers_clock_does_not_cover_and_the_merge_mark() {
    in_virtual_time(async {
        let store = Fixture::new();
        store.apply([put("a", 1), put("b", 2), put("c", 3), delete("d", 4)]);
        let page = store.read_page(query_after(2)).await;
        assert_eq!(sorted_times(&page), [3, 4]);
        assert_eq!(page.parts, page_of_all_slots(false).parts);
        assert_eq!((page.retained.len(), page.merge_mark), (0, at(77)));
    });
}

#[test]
fn a_page_of_a_full_repair_also_names_the_versions_that_the_peer_already_has() {
    in_virtual_time(async {
        let store = Fixture::new();
        store.apply([put("a", 1), put("b", 3)]);
        let query = PageQuery {
            full: true,
            ..query_after(2)
        };
        let page = store.read_page(query).await;
        assert_eq!(sorted_times(&page), [3]);
        assert_eq!(page.retained, [put("a", 1).id()]);
        assert!(page.parts[0].full);
    });
}

#[test]
fn a_repair_is_full_if_the_peer_has_missed_a_collected_tombstone() {
    in_virtual_time(async {
        let store = Fixture::new();
        store.apply([put("a", 1), delete("b", 3)]);
        store.actor.tell(collect_upto(3));
        assert!(store.read_page(query_after(2)).await.parts[0].full);
        assert!(!store.read_page(query_after(3)).await.parts[0].full);
    });
}

#[test]
fn pages_respect_the_size_limit_and_together_hold_every_version_once() {
    in_virtual_time(async {
        let store = Fixture::start(Setup {
            page_bytes: usize::try_from(2 * put_bytes()).unwrap(),
            ..Setup::default()
        });
        store.apply((1..=APPLIED_MS).map(|ms| put(&ms.to_string(), ms)));
        let mut remaining = SlotSet::all();
        let mut times = Vec::new();
        while !remaining.is_empty() {
            let query = PageQuery {
                range_state: range_state(remaining.clone()),
                peer_clock: VectorClock::default(),
                full: false,
            };
            let page = store.read_page(query).await;
            assert!(page.writes.len() <= 2, "{page:?}");
            times.extend(times_of(&page.writes));
            remaining = remaining.difference(&page.parts[0].range_state.slots);
        }
        times.sort_unstable();
        assert_eq!(times, (1..=APPLIED_MS).collect::<Vec<_>>());
    });
}

#[test]
fn applying_a_page_stores_its_writes_at_once_and_keeps_other_keys() {
    in_virtual_time(async {
        let store = Fixture::start(Setup {
            bytes_max: 2 * put_bytes(),
            ..Setup::default()
        });
        store.apply([put("a", 1)]);
        let page = RepairPage {
            writes: vec![put("b", 2), delete("c", 3)],
            ..page_of_all_slots(false)
        };
        store.actor.tell(ApplyPage { page });
        assert_eq!(store.read("a").await, Found(1));
        assert_eq!(store.read("b").await, Found(2));
        assert_eq!(store.read("c").await, Absent(Some(3)));
        assert_eq!(store.store_full_reports().await, [true]);
    });
}

#[test]
fn a_full_repair_removes_only_the_versions_that_the_peer_had_and_no_longer_has() {
    in_virtual_time(async {
        let store = Fixture::new();
        let retained = put("retained", 2);
        let unseen = put("unseen", APPLIED_MS + 1);
        let page = RepairPage {
            retained: vec![retained.id()],
            ..page_of_all_slots(true)
        };
        store.apply([put("deleted", 1), retained, unseen]);
        store.actor.tell(ApplyPage { page });
        assert_eq!(store.list_all().await, ["retained", "unseen"]);
        assert_eq!(store.metrics.keys.get(), 2);
    });
}

#[test]
fn the_collected_tombstones_of_writers_that_are_no_longer_recent_are_forgotten() {
    in_virtual_time(async {
        let store = Fixture::new();
        let collected = async || {
            store
                .read_page(query_after(3))
                .await
                .parts
                .remove(0)
                .collected
        };
        store.apply([delete("k", 3)]);
        store.actor.tell(collect_upto(3));
        assert_eq!(collected().await, Clock::from_iter([(writer(1), at(3))]));
        let mut request = collect_upto(3);
        request.recent_writers.clear();
        store.actor.tell(request);
        assert_eq!(collected().await, Clock::default());
    });
}

#[test]
fn a_large_key_travels_in_fragments_and_appears_only_with_its_page() {
    in_virtual_time(async {
        let sender = Fixture::start(Setup {
            page_bytes: 1,
            ..Setup::default()
        });
        let patch = Patch::Members(vec![("a".into(), true), ("b".into(), true)]);
        let changes = PatchPlan::default().changes(Some(&patch), put("set", 3).id());
        sender.apply([write_by(1, "set", 3, Content::Patch(changes))]);
        let peer = range_state([slot_of(&key("set"))].into_iter().collect());
        let read = |reply| ReadPage {
            ranges: vec![PageQuery {
                range_state: peer.clone(),
                ..query_after(0)
            }],
            merge_mark: at(0),
            page_bytes: None,
            reply,
        };
        let RepairResponse::OpenPage(mut page, rest) = sender.actor.ask(read).await else {
            panic!("the page is complete");
        };
        sender.apply([delete("set", 10)]);

        let store = Fixture::new();
        let stage = |step| store.actor.tell(StageCells(Box::new(step)));
        stage(StagingStep::Begin {
            number: 7,
            keys: rest.keys,
            writes: Vec::new(),
            peer: Box::new(peer),
            full: false,
        });
        let mut after = None;
        for cells in 1..=2 {
            let query = FragmentQuery {
                id: rest.id,
                key: key("set"),
                after,
            };
            let read = |reply| ReadFragment {
                query,
                page_bytes: None,
                reply,
            };
            let RepairResponse::Fragment(Some(fragment)) = sender.actor.ask(read).await else {
                panic!("the page has ended");
            };
            after = fragment.upto.clone();
            stage(StagingStep::Continue(7, fragment));
            assert_eq!(store.read("set").await, Absent(None));
            assert_eq!(store.metrics.staged_cells.get(), cells);
        }
        page.staged = Some(StagedPage {
            number: 7,
            oldest: at(3),
        });
        store.actor.tell(ApplyPage { page });
        assert_eq!(store.read("set").await, Found(3));
    });
}

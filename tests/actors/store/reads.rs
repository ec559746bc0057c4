//! Reads of keys, lists, snapshots, summaries and digests.

use std::sync::Arc;

use causet::core::accounting::summary::StoreSummary;
use causet::core::gate::ClientOutcome;
use causet::core::id::ShardId;
use causet::core::id::writer::ShardRange;
use causet::core::request::ClientRefusal;
use causet::core::sharding::placement::slot_of;
use causet::core::sharding::slots::SlotSet;
use causet::core::snapshot::{AdmittedQuery, PartContents};
use causet::core::store::{ListQuery, Resume, Selection, Store as VersionStore};
use causet::core::wire::DigestScope;
use causet::core::wire::forward::{PartKind, PartQuery};
use causet::core::write::{Dependencies, SpanBounds};
use causet::messages::causality::{ClientReply, DigestReport};
use causet::messages::store::{ComputeDigest, ReadPart, ReadSnapshot, ReadSummary, RecordSpans};

use super::Outcome::{Absent, Found};
use super::{Fixture, Setup, listed_keys, query, slots_of};
use crate::builders::{at, delete, key, put, put_expiring, value, writer};
use crate::support::{in_virtual_time, pass, without_time_limit};

impl Fixture {
    /// Reads the key `k` in a later round, for a cut that covers the writes up to `cut_ms`.
    async fn read_again(&self, resume: Option<Resume>, cut_ms: u64) -> PartContents {
        let read = Box::new(AdmittedQuery {
            query: PartQuery {
                shard_range: ShardRange::ALL,
                selection: Selection::of_keys(&[key("k")], 100),
                is_repeated: true,
                resume,
            },
            cut: Arc::new(Dependencies {
                base: at(cut_ms),
                ..Dependencies::default()
            }),
            writer: writer(1),
            coverage: Dependencies::default(),
        });
        let response = self.actor.ask(|sender| ReadPart {
            read,
            reply: ClientReply::new(sender),
        });
        match response.await.outcome {
            ClientOutcome::Part(part) => *part,
            other => panic!("expected a part, got {other:?}"),
        }
    }

    pub(super) async fn summary(&self, owned_slots: SlotSet, now_ms: u64) -> StoreSummary {
        let report = DigestReport {
            writer: Some(writer(1)),
            range_states: Vec::new(),
            owned_slots,
            handoff_slots: SlotSet::empty(),
            merge_mark: None,
            closed_timestamp: at(0),
            probed_members: Vec::new(),
            summary: StoreSummary::default(),
        };
        let now = at(now_ms);
        let report = self.actor.ask(|reply| ReadSummary { report, now, reply });
        let report = report.await;
        assert_eq!(report.writer, Some(writer(1)), "other fields are kept");
        report.summary
    }

    /// Requests a digest, and returns the hash that `Causality` receives.
    async fn digest(&self, slots: SlotSet, expiring_before_ms: u64) -> u64 {
        let scope = DigestScope {
            clocks: 77,
            expiring_before: at(expiring_before_ms),
        };
        self.actor.tell(ComputeDigest { scope, slots });
        pass(1).await;
        let [computed] = &self.digests.take()[..] else {
            panic!("expected exactly one DigestComputed");
        };
        assert_eq!(computed.0.scope, scope);
        computed.0.hash
    }
}

#[test]
fn a_read_sees_all_writes_that_were_queued_before_it() {
    in_virtual_time(async {
        let store = Fixture::new();
        // The actor has not run yet when the read is queued behind these messages.
        for ms in 1..=50 {
            store.apply([put("k", ms)]);
        }
        assert_eq!(store.read("k").await, Found(50));
    });
}

#[test]
fn a_read_of_a_deleted_key_returns_its_tombstone_and_of_an_unknown_key_nothing() {
    in_virtual_time(async {
        let store = Fixture::new();
        assert_eq!(store.read("k").await, Absent(None));
        store.apply([delete("k", 2), put("k", 1)]);
        assert_eq!(store.read("k").await, Absent(Some(2)));
    });
}

#[test]
fn a_read_hides_a_value_from_its_deadline_on() {
    in_virtual_time(async {
        let store = Fixture::new();
        store.apply([put_expiring("k", 1, 10)]);
        assert_eq!(store.read_at("k", 9).await, Found(1));
        assert_eq!(store.read_at("k", 10).await, Absent(Some(1)));
    });
}

#[test]
fn a_list_returns_the_live_keys_with_the_prefix_in_order() {
    in_virtual_time(async {
        let store = Fixture::new();
        store.apply([put("a/2", 1), put("b/1", 2), put("a/1", 3)]);
        store.apply([delete("a/3", 4), put_expiring("a/4", 5, 10)]);
        let list = |now_ms| store.list(query("a/", 10), ShardRange::ALL, now_ms);
        assert_eq!(listed_keys(&list(9).await), ["a/1", "a/2", "a/4"]);
        assert_eq!(listed_keys(&list(10).await), ["a/1", "a/2"]);
    });
}

#[test]
fn a_list_stops_at_its_limit_and_names_where_the_next_page_starts() {
    in_virtual_time(async {
        let store = Fixture::new();
        store.apply([put("a", 1), put("b", 2), put("c", 3)]);
        let first = ListQuery {
            values: true,
            ..query("", 2)
        };
        let ClientOutcome::Part(page) = store.list(first, ShardRange::ALL, 0).await else {
            panic!("expected a page");
        };
        let entries: Vec<_> = page.entries.iter().map(|it| (&it.key, &it.value)).collect();
        assert_eq!(
            entries,
            [(&key("a"), &Some(value())), (&key("b"), &Some(value()))]
        );
        assert!(matches!(page.kind, PartKind::Current { end, .. } if end == Some(key("b"))));
        assert_eq!(page.observed.timestamp, at(2));
    });
}

#[test]
fn a_list_omits_the_keys_of_other_shards() {
    in_virtual_time(async {
        let store = Fixture::new();
        let mut names: Vec<String> = (10..40).map(|n| format!("k{n}")).collect();
        store.apply(names.iter().zip(1..).map(|(name, ms)| put(name, ms)));
        let range = ShardRange::new(ShardId(0), 2).unwrap();
        names.retain(|name| range.contains(slot_of(&key(name))));
        assert!((1..30).contains(&names.len()), "both shards have keys");
        let page = store.list(query("", 100), range, 0).await;
        assert_eq!(listed_keys(&page), names);
    });
}

#[test]
fn a_large_store_refuses_lists_but_serves_keys_while_it_builds_its_index() {
    without_time_limit(async {
        let mut versions = VersionStore::default();
        for ms in 1..=1_001 {
            versions.apply(put(&format!("k{ms}"), ms));
        }
        let store = Fixture::start(Setup {
            versions,
            ..Setup::default()
        });
        // These messages are queued before the actor starts, so it handles them before the index.
        store.apply([put("added", 2_000)]);
        let list = || store.list(query("", 2), ShardRange::ALL, 0);
        let (mut outcome, read) = tokio::join!(list(), store.read("k1"));
        assert!(matches!(
            outcome,
            ClientOutcome::Refused(ClientRefusal::Starting)
        ));
        assert_eq!(read, Found(1));
        // A real thread builds the index, so virtual time cannot be used to wait for it.
        while matches!(outcome, ClientOutcome::Refused(_)) {
            outcome = list().await;
        }
        assert_eq!(listed_keys(&outcome), ["added", "k1"]);
    });
}

#[test]
fn a_snapshot_holds_the_live_values_of_its_slots_and_ignores_later_writes() {
    in_virtual_time(async {
        let store = Fixture::new();
        store.apply([put("live", 1), put("elsewhere", 2)]);
        store.apply([delete("deleted", 3), put_expiring("expired", 4, 10)]);
        let slots = slots_of(&["live", "deleted", "expired"]);
        let now = at(10);
        let snapshot = store.actor.ask(|reply| ReadSnapshot {
            slots,
            now,
            coverage: Dependencies::default(),
            reply,
        });
        let (snapshot, _) = snapshot.await;
        store.write(delete("live", 20)).await;
        assert_eq!(snapshot.survey(1).map(|it| it.keys).sum::<u64>(), 1);
        let lines: String = snapshot.lines(1).collect();
        assert_eq!(lines, "{\"key\":\"live\",\"value\":1}\n");
    });
}

#[test]
fn a_summary_describes_the_store_at_the_time_of_the_request() {
    in_virtual_time(async {
        let store = Fixture::new();
        store.apply([put("a", 1), put("b", 2)]);
        let before = store.summary(SlotSet::all(), 0).await;
        assert_eq!((before.keys, before.tombstones), (2, 0));
        store.apply([delete("a", 3)]);
        let after = store.summary(SlotSet::all(), 0).await;
        assert_eq!((after.keys, after.tombstones), (1, 1));
        assert_ne!(before.hash, after.hash);
        assert_eq!(store.metrics.tombstones.get(), 1);
    });
}

#[test]
fn a_summary_covers_only_owned_slots_and_counts_expired_values_as_tombstones() {
    in_virtual_time(async {
        let store = Fixture::new();
        store.apply([put("a", 1), put_expiring("b", 2, 10), put("elsewhere", 3)]);
        for (now_ms, expected) in [(9, (2, 0)), (10, (1, 1))] {
            let summary = store.summary(slots_of(&["a", "b"]), now_ms).await;
            assert_eq!((summary.keys, summary.tombstones), expected);
        }
    });
}

#[test]
fn stores_have_equal_digests_exactly_while_they_hold_the_same_values() {
    in_virtual_time(async {
        let first = Fixture::new();
        let second = Fixture::new();
        first.apply([put("a", 1), put("b", 2)]);
        second.apply([put("b", 2), put("a", 1), delete("c", 3)]);
        let expected = first.digest(SlotSet::all(), 0).await;
        assert_eq!(second.digest(SlotSet::all(), 0).await, expected);
        second.apply([put("a", 4)]);
        assert_ne!(second.digest(SlotSet::all(), 0).await, expected);
    });
}

#[test]
fn a_digest_omits_other_slots_and_values_that_expire_before_its_scope() {
    in_virtual_time(async {
        let store = Fixture::new();
        let digest = |expiring_before| store.digest(slots_of(&["a", "b"]), expiring_before);
        store.apply([put("a", 1)]);
        let only_a = digest(0).await;
        store.apply([put_expiring("b", 2, 10), put("elsewhere", 3)]);
        assert_eq!(digest(11).await, only_a);
        assert_ne!(digest(10).await, only_a);
    });
}

#[test]
fn a_repeated_part_has_the_superseded_write_that_its_cut_covers() {
    in_virtual_time(async {
        let store = Fixture::new();
        store.apply([put("k", 1)]);
        let PartKind::Current { position, .. } = store.read_again(None, 1).await.kind else {
            panic!("expected the current versions");
        };
        store.apply([put("k", 2), put("k", 3)]);
        let resume = position.map(|position| Resume {
            position,
            end: None,
        });
        let part = store.read_again(resume, 2).await;
        assert_eq!(part.kind, PartKind::Changes);
        assert_eq!(part.entries[0].id, Some(put("k", 2).id()));
    });
}

#[test]
fn a_repeated_part_has_all_of_a_span_whose_first_write_its_cut_covers() {
    in_virtual_time(async {
        let store = Fixture::new();
        let PartKind::Current { position, .. } = store.read_again(None, 1).await.kind else {
            panic!("expected the current versions");
        };
        let bounds = |first, last| SpanBounds {
            first: put("k", first).id(),
            last: at(last),
        };
        store
            .actor
            .tell(RecordSpans(vec![bounds(2, 3), bounds(4, 5)]));
        store.apply([delete("k", 2), put("k", 3), delete("k", 4), put("k", 5)]);
        let resume = position.map(|position| Resume {
            position,
            end: None,
        });
        let part = store.read_again(resume, 2).await;
        assert_eq!(part.entries[0].id, Some(put("k", 3).id()));
    });
}

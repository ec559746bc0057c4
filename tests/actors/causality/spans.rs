//! Groups and their spans (protocol §29).

use std::time::Duration;

use causet::core::gate::{GroupRequest, Operation};
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::ShardRange;
use causet::core::metadata::Metadata;
use causet::core::redis::span::{LONG_SPAN_US, SPAN_MAX_US, SpanSize};
use causet::core::replica::durability::persistence::SyncPolicy;
use causet::core::request::ClientRefusal;
use causet::core::store::Selection;
use causet::core::wire::forward::PartQuery;
use causet::core::wire::{PushRefusal, PushResponse, WriteBatch};
use causet::core::write::Write;
use causet::messages::causality::{
    DeliverBatch, Drain, ExportSnapshot, GroupChanged, OpenGroup, OpenedGroup, PersistTick,
};
use tokio::sync::oneshot;

use super::fixtures::{get, id, key, member, metadata, only, put, refusal, write};
use super::harness::{CONFIG, Harness, ToBroadcaster, ToStore};
use super::persistence::serving_with_disk;
use crate::support::{answered, in_virtual_time, pass};

const LONG_MS: u64 = LONG_SPAN_US / 1_000;

impl Harness {
    fn ask_to_open(
        &self,
        metadata: Metadata,
        parts: usize,
    ) -> oneshot::Receiver<Result<OpenedGroup, ClientRefusal>> {
        let request = GroupRequest {
            metadata,
            wants_span: true,
            ..GroupRequest::default()
        };
        self.actor.request(|reply| OpenGroup {
            request,
            size: SpanSize { parts, bytes: 0 },
            reply,
        })
    }

    async fn open(&self) -> OpenedGroup {
        self.ask_to_open(metadata(&[]), 1).await.unwrap().unwrap()
    }

    async fn close(&self, group: OpenedGroup) {
        drop(group);
        pass(1).await;
        self.send(only(self.group_news.take())).await;
    }

    async fn push_marked(&self, previous_timestamp: Timestamp, marked: &[(&Write, bool)]) {
        let (writes, continued): (Vec<_>, _) =
            marked.iter().map(|it| (it.0.clone(), it.1)).collect();
        let batch = WriteBatch {
            writer: writes[0].id().writer,
            previous_timestamp,
            writes,
            continued,
        };
        let _response = self.actor.request(|reply| DeliverBatch { batch, reply });
        pass(1).await;
    }
}

fn has_ended(group: &OpenedGroup) -> bool {
    group.place.as_ref().unwrap().span().has_ended()
}

fn in_group(group: &OpenedGroup, metadata: Metadata) -> Metadata {
    Metadata {
        as_of: Some(group.pin.time()),
        is_in_span: true,
        ..metadata
    }
}

#[test]
fn nothing_leaves_or_enters_until_the_last_group_of_a_span_has_ended() {
    in_virtual_time(async {
        let node = serving_with_disk(SyncPolicy::Never).await;
        let [first, second] = [node.open().await, node.open().await];
        let written = [node.put(&[]).await.id(), node.put(&[]).await.id()];
        node.send(PersistTick).await;
        let _export = node.actor.request(|reply| ExportSnapshot { reply });
        let _push = node.push(write(id(2, 1), &[])).await;
        node.close(first).await;
        assert!(node.store.borrow().is_empty() && node.broadcaster.borrow().is_empty());

        node.close(second).await;
        let span = only(take!(node.broadcaster, ToBroadcaster::PushWrites));
        let marks: Vec<_> = span
            .writes
            .iter()
            .map(|it| (it.pushed.write.id(), it.pushed.is_continued))
            .collect();
        assert_eq!(marks, [(written[0], true), (written[1], false)]);
        assert_eq!(
            only(take!(node.store, ToStore::RecordSpans)).0[0].first,
            written[0]
        );
        assert_eq!(node.applied(), [id(2, 1)]);
        only(take!(node.store, ToStore::Persist));
        only(take!(node.store, ToStore::ReadSnapshot));
    });
}

#[test]
fn gauges_and_replies_follow_the_events_that_a_span_has_kept_back() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let group = node.open().await;
        node.set_down(&[3]).await;
        let mut drained = node.actor.request(|reply| Drain { reply });
        pass(1).await;
        assert!(drained.try_recv().is_err());

        node.close(group).await;
        drained.await.unwrap();
        let label = member(3).to_string();
        assert!(node.metrics.missed_since.with_label_values(&[&label]).get() > 0);
    });
}

#[test]
fn incoming_writes_pass_once_a_group_waits_for_one() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let needs = metadata(&[id(2, 1)]);
        assert!(node.ask_to_open(needs.clone(), 1).await.unwrap().is_err());
        let group = node.open().await;
        let _push = node.push(write(id(2, 1), &[])).await;
        let _plain = node.request(get(), needs.clone(), Some(1_000));
        pass(1).await;
        assert_eq!(node.applied(), []);
        let _own = node.request(get(), in_group(&group, needs), Some(1_000));
        pass(1).await;
        assert_eq!(take!(node.store, ToStore::ReadKey).len(), 2);
        assert!(!has_ended(&group));
    });
}

#[test]
fn a_late_or_large_group_waits_for_the_next_span_unless_a_member_is_blocked() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let first = node.open().await;
        let mut large = node.ask_to_open(metadata(&[]), 2_000);
        pass(1).await;
        assert!(answered(&mut large).is_none());
        node.close(first).await;
        node.close(answered(&mut large).unwrap().unwrap()).await;

        let blocked = node.open().await;
        pass(1).await;
        let mut late = node.ask_to_open(metadata(&[]), 1);
        pass(1).await;
        assert!(answered(&mut late).is_none());
        node.send(GroupChanged::Blocked(2)).await;
        assert!(answered(&mut late).is_some() && !has_ended(&blocked));
    });
}

#[test]
fn a_span_ends_after_its_time_in_which_a_pause_does_not_count() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let endless = node.open().await;
        node.put(&[]).await;
        tokio::time::advance(Duration::from_secs(60)).await;
        pass(SPAN_MAX_US / 1_000 - 100).await;
        assert!(!has_ended(&endless));
        pass(100).await;
        only(take!(node.broadcaster, ToBroadcaster::PushWrites));
        let next = node.open().await;
        node.close(endless).await;
        assert!(!has_ended(&next));
    });
}

#[test]
fn a_span_ends_beyond_its_size() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let group = node.open().await;
        let fitting = CONFIG.spans.weight / node.put(&[]).await.weight();
        for (count, is_beyond) in [(fitting - 1, false), (1, true)] {
            let _responses: Vec<_> = (0..count)
                .map(|_| node.request(put(), in_group(&group, metadata(&[])), None))
                .collect();
            pass(1).await;
            assert_eq!(has_ended(&group), is_beyond);
        }
    });
}

#[test]
fn other_writes_wait_for_a_long_span_within_limits_on_their_number_and_their_time() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let group = node.open().await;
        pass(LONG_MS).await;
        let mut overdue = node.submit(put(), &[]).await;
        pass(900).await;
        let _waiting = node.submit(put(), &[]).await;
        assert_eq!(node.refused(put(), &[]).await, ClientRefusal::LongSpan);
        assert!(answered(&mut overdue).is_none());
        pass(150).await;
        assert_eq!(refusal(overdue.await.unwrap()), ClientRefusal::LongSpan);
        drop(node.submit(put(), &[]).await);
        let _read = node.submit(get(), &[]).await;
        only(take!(node.store, ToStore::ReadKey));
        assert_eq!(node.applied(), []);
        assert!(node.long_spans.get().is_open());
        assert!(group.place.as_ref().unwrap().span().has_long_groups());

        node.close(group).await;
        assert_eq!(node.applied().len(), 1, "one client has waited");
        assert!(!node.long_spans.get().is_open());
    });
}

#[test]
fn a_forwarded_read_of_one_or_several_keys_waits_if_the_span_has_written_one_of_them() {
    let part = |selection| {
        Operation::ReadPart(Box::new(PartQuery {
            shard_range: ShardRange::ALL,
            selection,
            is_repeated: false,
            resume: None,
        }))
    };
    let values = |names: [&str; 2]| part(Selection::of_keys(&names.map(key), 100));
    let queries = |name| part(Selection::Queries([(key(name), Vec::new())].into()));
    let cases = [
        (get(), true),
        (values(["a", "k"]), true),
        (values(["a", "b"]), false),
        (queries("k"), true),
        (queries("a"), false),
    ];
    for (read, must_wait) in cases {
        in_virtual_time(async {
            let node = Harness::serving().await;
            let group = node.open().await;
            node.put(&[]).await;
            let forwarded = Metadata {
                is_forwarded: true,
                ..metadata(&[])
            };
            let _response = node.request(read, forwarded, None);
            pass(1).await;
            let reads = || {
                take!(node.store, ToStore::ReadKey).len()
                    + take!(node.store, ToStore::ReadPart).len()
            };
            assert_eq!(reads(), usize::from(!must_wait));
            node.close(group).await;
            assert_eq!(reads(), usize::from(must_wait));
        });
    }
}

#[test]
fn a_blocked_member_lets_writes_and_groups_into_a_long_span() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let _blocked = node.open().await;
        pass(10 * LONG_MS).await;
        let _write = node.submit(put(), &[]).await;
        let mut late = node.ask_to_open(metadata(&[]), 2_000);
        node.send(GroupChanged::Blocked(0)).await;
        assert!(answered(&mut late).is_some());
        assert_eq!(node.applied().len(), 1);
    });
}

#[test]
fn a_long_span_repeats_the_heartbeat_from_before_it() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        pass(250).await;
        let before = take!(node.broadcaster, ToBroadcaster::SendHeartbeat).pop();
        let before = before.unwrap().heartbeat;
        let group = node.open().await;
        let _write = node.request(put(), in_group(&group, metadata(&[])), None);
        pass(2_100).await;
        let repeated = take!(node.broadcaster, ToBroadcaster::SendHeartbeat);
        assert_eq!(repeated.len(), 8);
        for sent in repeated {
            assert_eq!(sent.heartbeat.report, before.report);
            assert!(sent.heartbeat.raw_wall_ms > before.raw_wall_ms);
        }
        // The span is no pause of the process.
        let _waiting = node.request(put(), metadata(&[]), Some(1));
        node.close(group).await;
        assert_eq!(node.applied().len(), 2);
    });
}

#[test]
fn a_write_of_a_span_after_a_pause_has_the_time_of_its_opening() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let group = node.open().await;
        let opened_ms = group.pin.time().ms();
        tokio::time::advance(Duration::from_secs(3)).await;
        let _write = node.request(put(), in_group(&group, metadata(&[])), Some(1));
        pass(1).await;
        let late = only(node.committed());
        assert_eq!(late.id().timestamp.ms(), opened_ms + LONG_MS);
        node.close(group).await;
        assert!(node.put(&[]).await.id().timestamp.ms() > opened_ms + 3_000);
    });
}

#[test]
fn a_group_that_was_long_opens_only_after_a_cooldown_as_long_as_the_last_span() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let open_again = async || {
            let request = GroupRequest {
                wants_span: true,
                was_long: true,
                ..GroupRequest::default()
            };
            let size = SpanSize::default();
            let message = |reply| OpenGroup {
                request,
                size,
                reply,
            };
            node.actor.ask(message).await.map(drop)
        };
        let first = node.open().await;
        pass(1_000).await;
        node.close(first).await;
        node.close(node.open().await).await;
        pass(950).await;
        assert_eq!(open_again().await, Err(ClientRefusal::LongSpan));
        pass(100).await;
        assert_eq!(open_again().await, Ok(()));
    });
}

#[test]
fn a_span_refuses_the_pushes_for_which_it_has_no_room_and_lets_none_pass() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let group = node.open().await;
        let held = CONFIG.spans.input_weight / write(id(2, 1), &[]).weight() + 1;
        let writes = (1..).take(held).map(|it| write(id(2, it), &[]));
        let _held = node.push_after(Timestamp::ZERO, writes.collect()).await;
        let refused = node.push(write(id(3, 1), &[])).await.await;
        assert_eq!(refused, Ok(PushResponse::Refused(PushRefusal::Overloaded)));
        assert_eq!(node.applied(), []);
        node.close(group).await;
        assert_eq!(node.applied().len(), held);
    });
}

#[test]
fn a_pushed_span_waits_for_its_end_and_for_the_causes_of_all_its_writes() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let alone = write(id(2, 1), &[]);
        let cause = write(id(3, 2), &[alone.id()]);
        let first = write(id(2, 3), &[]);
        let middle = write(id(2, 4), &[first.id(), cause.id()]);
        let last = write(id(2, 5), &[]);
        node.push_marked(Timestamp::ZERO, &[(&alone, false), (&first, true)])
            .await;
        node.push_marked(first.id().timestamp, &[(&middle, true), (&last, false)])
            .await;
        assert_eq!(node.applied(), [alone.id()]);
        let _push = node.push(cause.clone()).await;
        assert_eq!(
            node.applied(),
            [alone, cause, first, middle, last].map(|it| it.id())
        );
        assert_eq!(
            only(take!(node.store, ToStore::RecordSpans)).0[0].first,
            id(2, 3)
        );
    });
}

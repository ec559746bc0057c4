//! Tests the client requests that the actor serves or refuses without waiting (protocol §3).

use std::collections::BTreeSet;
use std::time::Duration;

use causet::core::accounting::memory::MemoryUse;
use causet::core::gate::RoomReport;
use causet::core::gate::{ClientOutcome, Operation};
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::ShardRange;
use causet::core::metadata::Metadata;
use causet::core::request::{ClientRefusal, ClientWrite};
use causet::core::store::FreeBytes;
use causet::core::write::Content;
use causet::messages::causality::{StoreLimitCrossed, StoreUsageChanged};
use causet::messages::lifecycle::MemoryMeasured;

use super::fixtures::{
    HOUR_MS, address, approved, at, delete, deps, get, id, key, list, metadata, only, put, refusal,
    unmet, value, write, writer, writes_of,
};
use super::harness::{CONFIG, Harness, Setup, ToBroadcaster, ToStore};
use crate::support::{answered, in_virtual_time, pass};
use causet::core::request::{KeyOutcome, KeyQuery};

fn conditional_put() -> Operation {
    Operation::from(ClientWrite {
        if_unchanged: Some(7),
        ..ClientWrite::put(key("k"), value())
    })
}

#[test]
fn a_write_gets_the_next_timestamp_and_goes_to_the_store_and_the_peers() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let first = node.put(&[]).await;
        let second = node.put(&[first.id()]).await;
        assert_eq!([first.id(), second.id()], [id(1, 501), id(1, 502)]);
        assert_eq!(*second.version.deps, deps(&[first.id()]));
        assert_eq!(second.version.content, Content::Value(value()));

        let pushes = take!(node.broadcaster, ToBroadcaster::PushWrites);
        let chain = pushes.iter().map(|push| &push.writes[0].pushed);
        let chain: Vec<_> = chain.map(|it| (it.previous_timestamp, &it.write)).collect();
        assert_eq!(chain, [(Timestamp::ZERO, &first), (at(501), &second)]);
        let peers = BTreeSet::from([address(2), address(3)]);
        assert_eq!(*pushes[0].recipients, peers);
        assert_eq!(node.metrics.writes_accepted.get(), 2);
    });
}

#[test]
fn a_time_to_live_counts_from_the_time_of_the_write() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let expiring = ClientWrite {
            ttl_ms: Some(3_000),
            ..ClientWrite::put(key("k"), value())
        };
        let _response = node.submit(Operation::from(expiring), &[]).await;
        let write = only(node.committed());
        assert_eq!(write.version.content, Content::Expiring(value(), at(3_501)));
    });
}

#[test]
fn a_read_with_met_dependencies_is_passed_to_the_store_with_its_reply() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.push(write(id(2, 1), &[])).await;
        let mut response = node.submit(get(), &[id(2, 1)]).await;
        assert!(answered(&mut response).is_none(), "the store answers");

        let read = only(take!(node.store, ToStore::ReadKey));
        assert_eq!((read.key, read.now), (key("k"), at(502)));
        read.reply
            .send(ClientOutcome::Key(KeyOutcome::Absent, None));
        let response = response.await.unwrap();
        assert_eq!((response.admitted.now, response.shard), (at(502), None));
        assert!(!response.admitted.has_losses());
    });
}

#[test]
fn a_list_is_passed_to_the_store_with_the_replica_s_coverage() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.push(write(id(2, 1), &[])).await;
        let _response = node.submit(list(ShardRange::ALL), &[]).await;
        let part = only(take!(node.store, ToStore::ReadPart));
        assert_eq!(part.read.query.shard_range, ShardRange::ALL);
        assert!(part.reply.now() >= at(501));
        let covered: Vec<_> = part.read.coverage.clock.iter().collect();
        assert_eq!(covered, [(id(2, 1).writer, at(1))]);
    });
}

#[test]
fn a_read_with_unmet_dependencies_is_refused_with_exactly_the_missing_writes() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.push(write(id(2, 1), &[])).await;
        node.store.borrow_mut().clear();
        for operation in [get(), list(ShardRange::ALL)] {
            let refusal = node.refused(operation, &[id(2, 1), id(3, 4)]).await;
            assert_eq!(refusal, unmet(&[id(3, 4)]));
        }
        assert!(node.store.borrow().is_empty());
        assert_eq!(node.metrics.refused.with_label_values(&["unmet"]).get(), 2);
    });
}

#[test]
fn a_write_with_unmet_dependencies_is_refused_and_leaves_no_gap() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        assert_eq!(node.refused(put(), &[id(2, 1)]).await, unmet(&[id(2, 1)]));
        node.put(&[]).await;
        let push = only(take!(node.broadcaster, ToBroadcaster::PushWrites));
        assert_eq!(push.writes[0].pushed.previous_timestamp, Timestamp::ZERO);
    });
}

#[test]
fn a_dependency_check_is_answered_without_the_store() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let met = node.submit(Operation::CheckDependencies, &[]).await;
        let outcome = met.await.unwrap().outcome;
        assert!(matches!(outcome, ClientOutcome::DependenciesMet));
        let refusal = node
            .refused(Operation::CheckDependencies, &[id(2, 1)])
            .await;
        assert_eq!(refusal, unmet(&[id(2, 1)]));
        assert!(node.store.borrow().is_empty());
    });
}

#[test]
fn a_delete_becomes_a_tombstone_once_the_store_confirms_that_the_key_exists() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let mut response = node.submit(delete(), &[]).await;
        let check = only(take!(node.store, ToStore::CheckWrites));
        assert_eq!(node.applied(), []);

        node.send(approved(check)).await;
        let push = only(take!(node.broadcaster, ToBroadcaster::PushWrites));
        assert_eq!(
            push.writes[0].pushed.write.version.content,
            Content::Tombstone
        );
        assert_eq!(node.applied(), [push.writes[0].pushed.write.id()]);
        assert!(answered(&mut response).is_none(), "the store answers");
    });
}

#[test]
fn a_condition_is_checked_again_if_the_key_was_written_during_the_check() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let _response = node.submit(conditional_put(), &[]).await;
        let outdated = only(take!(node.store, ToStore::CheckWrites));
        node.push(write(id(2, 1), &[])).await;
        node.send(approved(outdated)).await;
        assert_eq!(node.applied(), [id(2, 1)]);

        let current = only(take!(node.store, ToStore::CheckWrites));
        assert_eq!(current.0.run.writes[0].if_unchanged, Some(7));
        node.send(approved(current)).await;
        assert_eq!(node.applied(), [id(2, 1), id(1, 504)]);
    });
}

#[test]
fn nothing_is_written_for_a_client_that_has_disconnected() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        drop(node.request(put(), Metadata::default(), None));
        drop(node.submit(delete(), &[]).await);
        let check = only(take!(node.store, ToStore::CheckWrites));
        node.send(approved(check)).await;
        assert!(node.store.borrow().is_empty());
        assert!(node.broadcaster.borrow().is_empty());
    });
}

#[test]
fn a_full_disk_refuses_only_puts() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.send(StoreLimitCrossed {
            full: true,
            disk_full: true,
        })
        .await;
        for operation in [put(), conditional_put()] {
            assert_eq!(node.refused(operation, &[]).await, ClientRefusal::StoreFull);
        }
        let _read = node.submit(get(), &[]).await;
        let _delete = node.submit(delete(), &[]).await;
        assert!(matches!(
            node.store.borrow()[..],
            [ToStore::ReadKey(_), ToStore::CheckWrites(_)]
        ));

        node.send(StoreLimitCrossed {
            full: false,
            disk_full: false,
        })
        .await;
        node.put(&[]).await;
    });
}

#[test]
fn a_timestamp_beyond_the_allowed_drift_refuses_a_write_but_not_a_read() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let drift_ms = CONFIG.replica.max_drift_ms;
        let ahead = |ms: u64| Metadata {
            timestamp: at(501 + ms),
            ..Metadata::default()
        };
        let ahead_ms = drift_ms + 1;
        let response = node.request(put(), ahead(ahead_ms), None).await.unwrap();
        assert_eq!(refusal(response), ClientRefusal::ClockSkew { ahead_ms });

        let _read = node.request(get(), ahead(ahead_ms), None);
        let _put = node.request(put(), ahead(drift_ms), None);
        pass(1).await;
        let record = node.store.borrow();
        let [ToStore::ReadKey(_), ToStore::ApplyLocalWrites(local)] = &record[..] else {
            panic!("expected a read and a write, got {record:?}");
        };
        assert!(writes_of(local)[0].id().timestamp > ahead(drift_ms).timestamp);
    });
}

#[test]
fn a_timestamp_that_the_replica_has_issued_is_accepted_after_its_clock_is_set_back() {
    in_virtual_time(async {
        let node = Setup::of_size(1).serve().await;
        node.wall.set_ahead(HOUR_MS);
        let first = node.put(&[]).await.id();
        assert_eq!(first.timestamp, at(HOUR_MS + 501));
        node.wall.set_ahead(0);
        assert!(node.put(&[first]).await.id().timestamp > first.timestamp);
    });
}

#[test]
fn requests_are_refused_while_the_mailbox_of_the_store_is_full() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let backlog = node.store_mailbox.fill().await;
        assert_eq!(node.refused(put(), &[]).await, ClientRefusal::Overloaded);
        assert_eq!(node.refused(get(), &[]).await, ClientRefusal::Overloaded);
        drop(backlog);
        node.put(&[]).await;
    });
}

#[test]
fn requests_are_refused_while_the_mailbox_of_the_broadcaster_is_full() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let backlog = node.broadcaster_mailbox.fill().await;
        assert_eq!(node.refused(put(), &[]).await, ClientRefusal::Overloaded);
        drop(backlog);
        node.put(&[]).await;
    });
}

#[test]
fn after_a_pause_of_the_process_a_write_whose_wait_has_run_out_is_refused() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        // Unlike a sleep, this jumps over the heartbeat ticks, as a suspended process does.
        tokio::time::advance(Duration::from_secs(5)).await;
        let impatient = node.request(put(), Metadata::default(), Some(2_000));
        assert_eq!(refusal(impatient.await.unwrap()), ClientRefusal::Paused);

        let _read = node.request(get(), Metadata::default(), Some(2_000));
        let _patient = node.request(put(), Metadata::default(), Some(10_000));
        pass(1).await;
        assert!(matches!(
            node.store.borrow()[..],
            [ToStore::ReadKey(_), ToStore::ApplyLocalWrites(_)]
        ));
    });
}

#[test]
fn a_dependency_that_the_watermark_has_passed_is_reported_as_lost() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.hear_for(12, &[2, 3], &[]).await;
        let lost = id(2, 900);
        let response = node.submit(Operation::CheckDependencies, &[lost]).await;
        let response = response.await.unwrap();
        assert!(matches!(response.outcome, ClientOutcome::DependenciesMet));
        let reported = Vec::from_iter(response.admitted.lost.clone());
        assert_eq!(reported, [(writer(2), (Timestamp::ZERO, at(900)))]);
        assert_eq!(node.metrics.responses_with_losses.get(), 1);

        let updated = response.updated_metadata(metadata(&[lost]));
        assert!(updated.deps.clock.is_empty());
        let write = node.put(&[lost]).await;
        assert!(write.version.deps.clock.is_empty());
    });
}

#[test]
fn a_write_reserves_its_room_until_the_store_has_applied_it() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let usage = |free_bytes, released_bytes| StoreUsageChanged {
            room: RoomReport {
                free_bytes: FreeBytes::of(free_bytes),
                released_bytes,
            },
            entries: 0,
        };
        node.send(usage(1, 0)).await;
        let _first = node.submit(put(), &[]).await;
        let reserved = only(take!(node.store, ToStore::ApplyLocalWrites))
            .commit
            .reserved_bytes();
        assert_eq!(node.refused(put(), &[]).await, ClientRefusal::Overloaded);
        node.send(usage(0, reserved)).await;
        let response = node.submit(put(), &[]).await;
        let check = only(take!(node.store, ToStore::CheckWrites));
        node.send(approved(check)).await;
        assert_eq!(refusal(response.await.unwrap()), ClientRefusal::StoreFull);
        node.send(usage(1, 0)).await;
        node.put(&[]).await;
    });
}

#[test]
fn a_node_without_memory_refuses_only_values() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.send(MemoryMeasured(MemoryUse::under(100).at(95)))
            .await;
        assert_eq!(node.refused(put(), &[]).await, ClientRefusal::StoreFull);
        let _delete = node.submit(delete(), &[]).await;
        assert!(matches!(node.store.borrow()[..], [ToStore::CheckWrites(_)]));
        node.send(MemoryMeasured(MemoryUse::under(100).at(50)))
            .await;
        node.put(&[]).await;
    });
}

#[test]
fn a_query_and_a_del_of_the_redis_port_go_straight_to_the_store() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let key = key("redis/0/k");
        let _answer = node
            .submit(Operation::Query(key.clone(), KeyQuery::Memory.into()), &[])
            .await;
        let read = only(take!(node.store, ToStore::ReadKey));
        assert_eq!(read.query.as_deref(), Some(&KeyQuery::Memory));

        let mut write = ClientWrite::delete(key);
        write.options.force = true;
        let _outcome = node.submit(Operation::from(write), &[]).await;
        let applied = only(node.committed());
        assert_eq!(applied.version.content, Content::Tombstone);
    });
}

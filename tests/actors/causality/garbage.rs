//! Watermarks, and the collection of tombstones and expired values (protocol §6 and §8).

use std::sync::Arc;

use causet::core::id::timestamp::Timestamp;
use causet::core::membership::cluster::ForgetDecision;
use causet::core::metadata::Metadata;
use causet::messages::causality::PinTime;
use causet::messages::causality::TombstoneLimitCrossed;
use causet::messages::store::CollectGarbage;

use super::fixtures::{START_MS, at, generation, get, id, member, metadata, only};
use super::harness::{CONFIG, Harness, Periodic, ToStore, ToView};
use crate::support::{in_virtual_time, pass};

fn last_collection(node: &Harness) -> CollectGarbage {
    let mut collections = take!(node.periodic, Periodic::CollectGarbage);
    collections.pop().expect("every heartbeat tick collects")
}

#[test]
fn the_gc_horizon_follows_the_wall_clock_by_the_margin_once_all_members_have_the_writes() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let written = node.put(&[]).await.id();
        node.hear_for(8, &[2, 3], &[written]).await;
        assert!(last_collection(&node).gc_horizon < written.timestamp);

        node.hear_for(2, &[2, 3], &[written]).await;
        let horizon = last_collection(&node).gc_horizon;
        assert!(horizon >= written.timestamp);
        assert!(horizon.ms() <= node.wall.true_ms() - CONFIG.replica.margin_ms);
        assert_eq!(node.metrics.stable_age.get(), 2);
    });
}

#[test]
fn a_silent_member_holds_back_the_gc_horizon_but_not_expiry() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.hear_for(20, &[2], &[]).await;
        let collection = last_collection(&node);
        assert_eq!(collection.gc_horizon, Timestamp::ZERO);
        assert!(collection.expire_upto >= at(5_000), "two of three agree");
    });
}

#[test]
fn reports_from_a_member_with_another_cluster_state_do_not_raise_the_gc_horizon() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let mut other = node.cluster.clone();
        other.record_generation(member(4), generation(4));
        for _ in 0..20 {
            let mut heartbeat = node.heartbeat(3, node.report(3, &[]));
            heartbeat.cluster = Arc::new(other.clone());
            node.receive(&heartbeat).await;
            node.hear_for(1, &[2], &[]).await;
        }
        assert_eq!(last_collection(&node).gc_horizon, Timestamp::ZERO);
    });
}

#[test]
fn the_watermark_and_the_gc_horizon_wait_for_a_write_that_this_replica_lacks() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.hear_for(20, &[2, 3], &[id(2, 1)]).await;
        assert!(last_collection(&node).gc_horizon < at(1));
        assert!(node.last_heartbeat().report.watermark.highest() < at(1));
    });
}

#[test]
fn a_forgotten_member_is_no_longer_waited_for() {
    in_virtual_time(async {
        let mut node = Harness::serving().await;
        let _read = node.request(get(), metadata(&[id(3, 1)]), Some(20_000));
        node.hear_for(20, &[2], &[]).await;
        assert!(node.store.borrow().is_empty());

        let decision = ForgetDecision {
            decided_at: at(5_500),
            decided_by: member(2),
            by_operator: true,
        };
        node.change_cluster(|it| it.forget(member(3), decision))
            .await;
        node.hear_for(2, &[2], &[]).await;
        assert!(last_collection(&node).gc_horizon > at(3_000));
        only(take!(node.store, ToStore::ReadKey));
    });
}

#[test]
fn the_gauges_name_a_member_for_as_long_as_it_is_down() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.set_down(&[3]).await;
        pass(CONFIG.heartbeat_ms).await;
        let metrics = &node.metrics;
        let label = member(3).to_string();
        assert_eq!(metrics.held_back_by.with_label_values(&[&label]).get(), 1);
        let since = metrics.missed_since.with_label_values(&[&label]).get();
        assert_eq!(since.cast_unsigned(), START_MS / 1_000);

        node.set_down(&[]).await;
        pass(CONFIG.heartbeat_ms).await;
        let text = metrics.to_text();
        let mut series = text.lines().filter(|line| line.contains(&label));
        assert!(series.all(|line| line.starts_with("causet_replication_lag_seconds")));
    });
}

#[test]
fn view_is_asked_to_forget_a_member_while_a_down_member_holds_back_too_many_tombstones() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.send(TombstoneLimitCrossed { full: true }).await;
        pass(500).await;
        assert!(node.view.borrow().is_empty(), "no member is down");

        node.set_down(&[3]).await;
        pass(750).await;
        let requests = take!(node.view, ToView::ForgetDownMembers);
        let durations: Vec<_> = requests.iter().map(|it| it.over_limit_ms).collect();
        assert_eq!(durations, [0, 250, 500]);
        assert_eq!(node.metrics.tombstones_at_limit.get(), 1);

        node.send(TombstoneLimitCrossed { full: false }).await;
        pass(500).await;
        assert!(node.view.borrow().is_empty());
        assert_eq!(node.metrics.tombstones_at_limit.get(), 0);
    });
}

#[test]
fn no_value_is_removed_beyond_a_pinned_time() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let removable_later = async || {
            pass(1_000).await;
            node.hear(2, &[]).await;
            node.hear(3, &[]).await;
            pass(250).await;
            last_collection(&node).expire_upto
        };
        let metadata = Metadata::default();
        let pin = node
            .actor
            .ask(|reply| PinTime { metadata, reply })
            .await
            .unwrap();
        let time = pin.time();
        assert!(removable_later().await <= time);
        drop(pin);
        assert!(removable_later().await > time);
    });
}

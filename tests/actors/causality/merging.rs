//! Tests how a node merges writes that arrive after it has stopped waiting for them, and how it
//! compares digests with its peers (protocol §4 and §8).

use causet::core::clock::Clock;
use causet::core::sharding::slots::SlotSet;
use causet::core::wire::{Digest, RepairQuery};
use causet::messages::causality::{DigestComputed, ReadDigest};
use causet::messages::store::ReadSummary;

use super::fixtures::{address, at, id, member, only, write, writer};
use super::harness::{CONFIG, Harness, Periodic, Setup, ToStore};
use super::repair::{request_repair, writes_query};
use crate::support::{in_virtual_time, pass};

/// Asks the actor for a digest report, and returns the `ReadSummary` request that the actor then
/// sends to `Store`.
async fn read_digest(node: &Harness) -> ReadSummary {
    let _report = node.actor.request(|reply| ReadDigest { reply });
    pass(1).await;
    only(take!(node.store, ToStore::ReadSummary))
}

/// Returns an actor that has just fetched the write `id(2, 1)` from its only peer. The write is so
/// old that the actor had stopped waiting for it.
async fn after_a_late_write() -> Harness {
    let node = Setup::of_size(2).serve().await;
    node.hear_for(12, &[2], &[]).await;
    let fetch = node.provoke_repair(2, &[id(2, 1)]).await;
    let page = node.page(2, &[id(2, 1)], vec![write(id(2, 1), &[])]);
    node.answer_repair(&fetch, page).await;
    node
}

/// Waits until the actor asks for a digest, and answers with this hash.
async fn compute_digest(node: &Harness, hash: u64) -> Digest {
    pass(1_250).await;
    let request = only(take!(node.periodic, Periodic::ComputeDigest));
    assert_eq!(request.slots, SlotSet::all());
    let scope = request.scope;
    let digest = Digest { scope, hash };
    node.send(DigestComputed(digest)).await;
    digest
}

async fn hear_digest(node: &Harness, digest: Digest) {
    let mut heartbeat = node.heartbeat(2, node.report(2, &[]));
    heartbeat.digest = Some(digest);
    node.receive(&heartbeat).await;
    pass(CONFIG.heartbeat_ms).await;
}

#[test]
fn a_digest_report_is_passed_to_the_store_with_the_clock_of_that_moment() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let written = node.put(&[]).await.id();
        let ReadSummary { report, now, .. } = read_digest(&node).await;
        assert_eq!((report.writer, now), (Some(writer(1)), at(502)));
        assert_eq!(report.owned_slots, SlotSet::all());
        assert_eq!(report.merge_mark, None);
        assert!(only(report.range_states).coverage.clock.covers(&written));
    });
}

#[test]
fn a_write_below_the_watermark_sets_a_merge_mark_that_repairs_pass_on() {
    in_virtual_time(async {
        let node = after_a_late_write().await;
        assert_eq!(node.metrics.merge_pending.get(), 1);
        let mark = read_digest(&node).await.report.merge_mark.unwrap();
        let _response = request_repair(&node, writes_query(Clock::default(), false)).await;
        assert_eq!(only(take!(node.store, ToStore::ReadPage)).merge_mark, mark);
    });
}

#[test]
fn a_merge_ends_with_a_full_repair_once_the_stable_watermark_has_passed_the_mark() {
    in_virtual_time(async {
        let node = after_a_late_write().await;
        node.hear_for(7, &[2], &[id(2, 1)]).await;
        assert!(node.fetches().is_empty(), "the margin has not passed");
        node.hear_for(4, &[2], &[id(2, 1)]).await;
        let fetch = only(node.fetches());
        let query = &fetch.request.query;
        assert!(matches!(query, RepairQuery::PagedCells { full: true, .. }));

        let mut page = node.page(2, &[id(2, 1)], Vec::new());
        page.parts[0].full = true;
        page.retained = vec![id(2, 1)];
        node.answer_repair(&fetch, page).await;
        node.hear_for(4, &[2], &[id(2, 1)]).await;
        assert_eq!(node.metrics.merge_pending.get(), 0);
        assert_eq!(node.metrics.merges.get(), 1);
        assert!(node.fetches().is_empty());
    });
}

#[test]
fn a_digest_is_computed_once_after_a_quiet_second_and_sent_with_heartbeats() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let digest = compute_digest(&node, 42).await;
        assert_eq!(node.last_heartbeat().digest, None);
        pass(1_000).await;
        assert_eq!(node.last_heartbeat().digest, Some(digest));
        assert!(take!(node.periodic, Periodic::ComputeDigest).is_empty());
    });
}

#[test]
fn a_digest_for_outdated_clocks_is_ignored() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        pass(1_250).await;
        let scope = only(take!(node.periodic, Periodic::ComputeDigest)).scope;
        node.put(&[]).await;
        pass(CONFIG.heartbeat_ms).await;
        node.send(DigestComputed(Digest { scope, hash: 42 })).await;
        pass(CONFIG.heartbeat_ms).await;
        assert_eq!(node.last_heartbeat().digest, None);
    });
}

#[test]
fn a_peer_with_another_digest_is_reported_and_repaired_from_in_full() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let digest = compute_digest(&node, 42).await;
        hear_digest(&node, digest).await;
        assert!(node.fetches().is_empty());
        assert_eq!(node.metrics.digest_mismatches.get(), 0);

        hear_digest(&node, Digest { hash: 43, ..digest }).await;
        let fetch = only(node.fetches());
        assert_eq!(fetch.peer, address(2));
        assert_eq!(fetch.request.query, writes_query(Clock::default(), true));
        let differs = || {
            let gauge = &node.metrics.replica_differs;
            gauge.with_label_values(&[&member(2).to_string()]).get()
        };
        assert_eq!((differs(), node.metrics.digest_mismatches.get()), (1, 1));

        node.answer_repair(&fetch, node.page(2, &[], Vec::new()))
            .await;
        pass(CONFIG.heartbeat_ms).await;
        assert_eq!(differs(), 0);
    });
}

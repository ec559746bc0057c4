//! A watch resumes at any node of an unsharded cluster, without a gap and without a reset.

use serde_json::json;

use super::{QUERY, contents, delete, distinct_changes};
use crate::api::expiry::put_with_ttl;
use crate::api::setup::noticing_partitions;
use crate::support::events::{Watcher, changes, watch};
use crate::support::{Cluster, Metadata, TIMEOUT, eventually};

const UNSATISFIED: &str = "Causal dependencies not satisfied; try again later";

#[test]
fn resuming_at_the_gc_horizon_keeps_a_collected_delete_and_a_collected_expiry() {
    let cluster = Cluster::start(2);
    let none = Metadata::none();
    for key in ["k-deleted", "k-expired", "k-kept"] {
        cluster[0].create(key, "1");
    }
    cluster.await_gc_horizon();
    let position = Watcher::synced(&cluster[0].endpoint(), QUERY).position();

    delete(&cluster[0], "k-deleted", &none);
    put_with_ttl(&cluster[0], "k-expired", "0.1", &none).expect_status(200);
    eventually(TIMEOUT, "the key expires", || {
        cluster[0].get("k-expired", &none).check_status(404)
    });
    cluster.await_gc_horizon();
    for replica in cluster.iter() {
        let mut watcher = position.resume(&replica.endpoint());
        let events = watcher.until_synced();
        assert_eq!(
            distinct_changes(&events),
            ["delete k-deleted", "delete k-expired"]
        );
        // The deletes are now at or below the cursor's horizon.
        let mut again = watcher.position().resume(&replica.endpoint());
        assert_eq!(changes(&again.until_synced()), [""; 0]);
    }
}

#[test]
fn resuming_elsewhere_while_a_member_is_down_repeats_no_old_key() {
    let mut cluster = Cluster::start(3);
    for number in 0..30 {
        cluster[number % 3].create(&format!("k-old{number}"), "1");
    }
    cluster.await_gc_horizon();
    let mut watcher = Watcher::synced(&cluster[0].endpoint(), QUERY);
    cluster[0].kill();
    watcher.until_end();
    cluster[1].create("k-first", "1");

    let mut watcher = watcher.position().resume(&cluster[1].endpoint());
    let events = watcher.until("the outage is reported", |event| {
        event.data["unreachable"] == 1
    });
    assert_eq!(changes(&events), ["put k-first"]);
    delete(&cluster[2], "k-old0", &Metadata::none());
    let mut watcher = watcher.position().resume(&cluster[2].endpoint());
    // The GC horizon stands still, so the change from the outage may come again.
    let mut events = changes(&watcher.until_synced());
    events.retain(|change| change != "put k-first");
    assert_eq!(events, ["delete k-old0"]);

    // The restarted member has none of its old state, and still continues the watch.
    cluster[0].restart();
    cluster.await_ready();
    let position = watcher.position();
    let mut watcher = position.resume(&cluster[0].endpoint());
    let mut events = changes(&watcher.until_copy_is(&position.copy));
    events.retain(|change| change != "put k-first" && change != "delete k-old0");
    assert_eq!(events, [""; 0]);
}

#[test]
fn an_isolated_node_reports_unreachable_owners_until_the_partition_heals() {
    let (cluster, proxy) = noticing_partitions(3);
    cluster.await_gc_horizon();
    let mut watcher = Watcher::synced(&cluster[0].endpoint(), QUERY);
    let mut until_unreachable = |count: u64| {
        let what = format!("{count} are unreachable");
        changes(&watcher.until(&what, |event| event.data["unreachable"] == count))
    };
    until_unreachable(0);
    proxy.partition();
    cluster[1].create("k", "1");
    assert_eq!(until_unreachable(2), [""; 0]);
    proxy.heal();
    let mut events = until_unreachable(0);
    events.extend(changes(&watcher.until_copy_is(&contents(json!({"k": 1})))));
    events.dedup();
    assert_eq!(events, ["put k"]);
}

#[test]
fn a_lagging_node_refuses_a_cursor_or_metadata_until_it_has_caught_up() {
    let (cluster, proxy) = Cluster::with_proxy(2);
    let old = cluster[0].create("k", "1");
    cluster.await_gc_horizon();
    let mut watcher = Watcher::synced(&cluster[0].endpoint(), QUERY);
    proxy.partition();
    let new = cluster[0].put("k", "2", &old).expect_status(200).metadata();
    watcher.expect("put k");

    let lagging = cluster[1].endpoint();
    let by_cursor = watcher.position().request();
    let by_metadata = watch(QUERY).header("Causal-Metadata", new.text());
    for request in [&by_cursor, &by_metadata] {
        let refusal = Watcher::open(&lagging, request).unwrap_err();
        refusal.expect_error(503, UNSATISFIED);
    }
    let stale = Watcher::synced(&lagging, QUERY).position();
    assert_eq!(stale.copy, contents(json!({"k": 1})));

    proxy.heal();
    let mut listed = Watcher::open(&lagging, &by_metadata.waiting()).unwrap();
    assert_eq!(changes(&listed.until_synced()), ["reset", "put k"]);
    assert_eq!(listed.position().copy, contents(json!({"k": 2})));
    // The resumed watch may repeat the change that its cursor has seen, but no older one.
    let mut resumed = Watcher::open(&lagging, &by_cursor.waiting()).unwrap();
    let mut events = resumed.until_synced();
    events.retain(|event| !event.is_synced() && event.data["value"] != 2);
    assert_eq!(changes(&events), [""; 0]);
}

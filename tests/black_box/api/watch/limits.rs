//! The bounds on the number of watchers, and on the cost of one that does not read.

use serde_json::json;

use super::{QUERY, contents, delete, resets};
use crate::support::events::{Watcher, changes, watch};
use crate::support::{Metadata, Replica, TIMEOUT, until};

/// The length of a value near the default limit. It exceeds the socket buffers of a connection.
const LARGE: usize = 8_000_000;

/// Starts a replica whose first key, `k-a`, has a large value.
fn with_large_value(settings: &[(&str, &str)]) -> Replica {
    let replica = Replica::builder().settings(settings).start();
    replica.create("k-a", &format!(r#""{}""#, "é".repeat(LARGE / 2)));
    replica
}

/// Opens a watch, and stops reading it at the large value.
fn stalled(replica: &Replica) -> Watcher {
    let mut watcher = Watcher::start(&replica.endpoint(), QUERY);
    watcher.expect("reset");
    until(TIMEOUT, "the value begins", || {
        watcher.connection.has_input()
    });
    watcher
}

#[test]
fn watchers_beyond_the_limit_get_503_until_one_disconnects() {
    let replica = Replica::builder()
        .settings(&[("watchers-max", "2")])
        .start();
    let node = replica.endpoint();
    // A refused watch keeps no slot.
    let unsatisfiable = watch(QUERY).header("Causal-Metadata", Metadata::unsatisfiable().text());
    Watcher::open(&node, &unsatisfiable)
        .unwrap_err()
        .expect_status(503);
    replica.await_gauge("causet_watchers", 0);

    let [first, second] = [(); 2].map(|()| Watcher::synced(&node, QUERY));
    replica.await_gauge("causet_watchers", 2);
    let refusal = Watcher::open(&node, &watch(QUERY)).unwrap_err();
    let refusal = refusal.expect_error(503, "Too many watchers; try again later");
    assert!(refusal.header("retry-after").is_some(), "{refusal:?}");

    drop(first);
    replica.await_gauge("causet_watchers", 1);
    let third = Watcher::synced(&node, QUERY);
    replica.create("k", "1");
    for mut watcher in [second, third] {
        watcher.expect("put k");
    }
    replica.await_gauge("causet_watchers", 0);
    replica.await_gauge("causet_watch_feeds", 0);
}

#[test]
fn watchers_leave_half_of_the_connections_to_requests() {
    let replica = Replica::builder()
        .settings(&[("connections-max", "16")])
        .start();
    let node = replica.endpoint();
    let _watchers = [(); 8].map(|()| Watcher::start(&node, QUERY));
    let refusal = Watcher::open(&node, &watch(QUERY)).unwrap_err();
    refusal.expect_error(503, "Too many watchers; try again later");
    replica.create("k", "1");
}

/// A listing that had copied the store would send the old states of the keys after the large value.
#[test]
fn the_listing_reads_each_page_only_when_the_client_is_ready_for_it() {
    let replica = with_large_value(&[]);
    let none = Metadata::none();
    let filler = json!("v".repeat(20_000));
    let mut expected = contents(json!({"k-a": "é".repeat(LARGE / 2), "k-changed": "new"}));
    for key in (0..40).map(|number| format!("k-filler{number}")) {
        replica.create(&key, &filler.to_string());
        expected.insert(key, filler.clone());
    }
    for key in ["k-changed", "k-deleted"] {
        replica.create(key, r#""old""#);
    }
    let mut watcher = stalled(&replica);
    replica
        .put("k-changed", r#""new""#, &none)
        .expect_status(200);
    delete(&replica, "k-deleted", &none);

    let events = watcher.until_synced();
    assert!(
        events.iter().all(|it| it.data["value"] != "old"),
        "{events:?}"
    );
    let fillers = changes(&events)
        .into_iter()
        .filter(|it| it.contains("filler"));
    assert_eq!(fillers.count(), 40);
    assert!(watcher.position().copy == expected, "{events:?}");
}

#[test]
fn a_watcher_that_does_not_read_delays_no_other_client_and_is_reset_beyond_its_limit() {
    let replica = with_large_value(&[("watch-due-max", "5")]);
    let mut slow = stalled(&replica);
    // The workers take turns to accept connections, so some of these share one with `slow`.
    let mut others = [(); 4].map(|()| Watcher::synced(&replica.endpoint(), "prefix=k"));
    let mut write = |number: u32| {
        let key = format!("k{number}");
        assert!(replica.put(&key, "1", &Metadata::none()).status < 300);
        for watcher in &mut others {
            watcher.expect(&format!("put {key}"));
        }
    };
    // A key is due only once, however often it changes.
    (0..20).for_each(|number| write(number % 5));
    replica.await_gauge("causet_watch_due_keys", 5);
    write(5);
    replica.await_gauge("causet_watch_due_keys", 0);

    delete(&replica, "k-a", &Metadata::none());
    slow.expect("put k-a");
    slow.expect("reset");
    slow.until_copy_is(&(0..6).map(|n| (format!("k{n}"), json!(1))).collect());
    assert_eq!(resets(&replica, "slow"), Some(1.0));
}

#[test]
fn a_watcher_that_does_not_read_does_not_hold_up_a_stop() {
    let mut replica = with_large_value(&[]);
    let _slow = stalled(&replica);
    let mut idle = Watcher::synced(&replica.endpoint(), "prefix=other");
    replica.stop();
    assert_eq!(changes(&idle.until_end()), [""; 0]);
}

//! The verdict of `GET /status` while a repair crosses a slow link.

use crate::rigs::wan::{Path, Wan};
use crate::support::files::{path_in, temp_dir};
use crate::support::{Cluster, TIMEOUT, timeouts, until};

#[test]
fn a_restarted_node_is_not_well_until_it_has_the_keys_of_all_its_slots() {
    let value = format!("\"{}\"", "v".repeat(20_000));
    let Some(wan) = Wan::two_regions(Path::round_trip_ms(2).megabits_per_second(3)) else {
        return;
    };
    timeouts::detect_silence();
    let dir = temp_dir();
    // The small outbox overflows, so the keys arrive by a repair, a few slots at a time.
    let node = |region: usize| {
        let path = path_in(&dir, &region.to_string());
        wan.replica(region).settings(&[
            ("data-dir", &path),
            ("batch-max-bytes", "100000"),
            ("outbox-max-writes", "10"),
            ("batch-max-writes", "10"),
        ])
    };
    let mut cluster = Cluster::spawn(vec![node(0), node(1)]);
    cluster.await_ready();
    // A node that has stored data serves at once after its restart.
    cluster[1].create("key0", "1");
    cluster.await_watermarks();
    cluster[1].stop();
    cluster.await_views(TIMEOUT, &[0], &[0]);
    for number in 1..200 {
        cluster[0].create(&format!("key{number}"), &value);
    }
    cluster[1].restart();
    cluster[1].await_ready();
    until(TIMEOUT, "the repair has begun", || {
        cluster[1].digest()["keys"] != 1
    });

    let mut problems = String::new();
    until(3 * TIMEOUT, "the cluster is well", || {
        let status = cluster[0].fetch("/status").json();
        problems += &status["problems"].to_string();
        status["well"] == true
    });
    assert_eq!(cluster[1].digest()["keys"], 200, "{problems}");
    assert!(problems.contains(" of 200 keys) is "), "{problems}");
}

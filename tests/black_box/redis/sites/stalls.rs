//! A region of three stays one Redis, whichever node stands still, and for however long.

use std::time::Duration;

use crate::support::histories::{QUEUES, assert_linearizable};
use crate::support::waiting::sleep;
use crate::support::{redis, slots, timeouts};

#[test]
fn no_reply_is_wrong_while_one_of_three_nodes_stalls_at_random() {
    // A starved machine would stall a second node.
    slots::HEAVY.take_slot();
    timeouts::use_defaults();
    let mut cluster = redis::site(3, QUEUES);
    assert_linearizable(&mut cluster, 3, |cluster, recorder| {
        // The first stall ends the home's lease, and the others may or may not.
        let stalls = [(0..1, 2_500..5_000), (0..3, 50..2_500), (0..3, 50..5_000)];
        for (offsets, times_ms) in stalls.iter().cycle().take(5).cloned() {
            let offset = rand::random_range(offsets);
            let time = Duration::from_millis(rand::random_range(times_ms));
            let home = recorder.prepare(cluster, &format!("{time:?} at the home + {offset}"));
            let node = &cluster[(home + offset) % 3];
            node.freeze();
            sleep(time);
            node.thaw();
        }
    });
}

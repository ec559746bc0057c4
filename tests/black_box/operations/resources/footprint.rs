//! Stored keys take little memory, and the store's account of it is true.

use super::{add_sessions, start};
use crate::support::outages::stored;
use crate::support::{Cluster, TIMEOUT, eventually};

/// The number of sessions that are written at once. They take more memory until their dependencies
/// are stable, and the next wave reuses that memory.
const WAVE: usize = 30_000;
const MEASURED_WAVES: usize = 4;

/// Redis takes 270 bytes for a session. The rest is a margin for the allocator's free memory.
const SESSION_BYTES_MAX: u64 = 370;

#[test]
fn a_session_takes_about_as_much_memory_as_in_redis_and_is_counted_so() {
    let cluster = Cluster::from(vec![start(&[])]);
    let replica = &cluster[0];
    let add_wave = || {
        add_sessions(replica, WAVE, 3_600);
        cluster.await_gc_horizon();
    };
    // The first wave also pays for the slots and for the buffers of requests.
    add_wave();
    let before = replica.memory();
    (0..MEASURED_WAVES).for_each(|_| add_wave());
    eventually(
        TIMEOUT,
        "a session is small, and counted at its size",
        || {
            let resident = replica.memory().saturating_sub(before) / (WAVE * MEASURED_WAVES) as u64;
            let counted = stored(replica, "bytes") / stored(replica, "keys");
            let is_true = counted.abs_diff(resident) <= counted / 3;
            let error = || format!("it takes {resident} bytes, and counts as {counted}");
            (resident <= SESSION_BYTES_MAX && is_true).ok_or_else(error)
        },
    );
}

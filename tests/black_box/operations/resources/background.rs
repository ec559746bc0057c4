//! Background jobs take turns with clients, and continue at once while they have a backlog.

use std::time::Duration;

use super::{MIB, add_sessions, cpu_time_of, start};
use crate::support::outages::stored;
use crate::support::requests::{self, members};
use crate::support::waiting::{now, sleep};
use crate::support::{Metadata, Replica, TIMEOUT, always, eventually};

/// A node computes its digest once it has had no write for a second. This span also covers the
/// heartbeats before and after that second.
const UNTIL_DIGEST: Duration = Duration::from_secs(2);

/// Writes a key, and returns the most CPU time that the node then uses while one GET waits.
fn longest_pause_after_a_write(replica: &Replica) -> Duration {
    let written = replica.put_waiting("k", "1", &Metadata::none());
    assert!(matches!(written.status, 200 | 201), "{written:?}");
    let mut client = replica.connect();
    let get = requests::get("k", &Metadata::none());
    let mut longest = Duration::ZERO;
    always(now(), UNTIL_DIGEST, || {
        let read = || drop(client.request(&get).unwrap().expect_status(200));
        longest = longest.max(cpu_time_of(replica, read));
    });
    longest
}

#[test]
fn the_digest_of_keys_that_expire_soon_does_not_pause_clients() {
    let replica = start(&[]);
    // A digest omits the values that expire before the end of the next minute.
    let writing = cpu_time_of(&replica, || add_sessions(&replica, 120_000, 60));
    // A client that gets no CPU sees many steps as one pause, so one good round is enough. A step
    // that visits all keys would spoil every round.
    eventually(TIMEOUT * 2, "no pause is near the cost of all keys", || {
        let pause = longest_pause_after_a_write(&replica);
        let error = || format!("a pause of {pause:?}, and {writing:?} to write all keys");
        (pause < writing / 30).ok_or_else(error)
    });
}

#[test]
fn the_removal_of_expired_members_does_not_wait_for_heartbeats() {
    // A node that removed one set at each heartbeat would take a minute.
    let replica = start(&[("heartbeat-ms", "2000")]);
    let patch = format!(r#""add":{},"ttl":1"#, members(10_000));
    for set in 0..30 {
        let response = replica.patch(&format!("s{set}"), &patch, &Metadata::none());
        response.expect_status(201);
    }
    eventually(TIMEOUT * 2, "the store is empty", || {
        sleep(Duration::from_millis(200));
        let bytes = stored(&replica, "bytes");
        (bytes < MIB / 8).ok_or(bytes)
    });
}

//! The hello and the frames of a link.

use causet::core::wire::link::{CONFIRMATION, CONTINUATION, VersionRange};

use super::FIXTURES;
use crate::samples::link;

#[test]
fn the_handshake_keeps_its_bytes() {
    let [request, refusal] = link::hello_and_refusal(VersionRange::OLDEST);
    let [later, _] = link::hello_and_refusal(VersionRange {
        oldest: 7,
        latest: 9,
    });
    FIXTURES.assert_hellos(&[request, refusal, later]);
    assert_eq!((CONFIRMATION, CONTINUATION), (1, 2));
}

#[test]
fn every_frame_keeps_its_bytes() {
    FIXTURES.assert_frames(&link::frames());
}

#[test]
fn the_cluster_state_in_a_table_frame_keeps_its_bytes() {
    FIXTURES.assert_tables(&link::cluster_states());
}

#[test]
fn the_progress_in_a_heartbeat_frame_keeps_its_bytes() {
    FIXTURES.assert_progress(&link::heartbeats());
}

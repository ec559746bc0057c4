//! The hello and the frames of a link.

use causet::core::wire::forward::ForwardedOperation;
use causet::core::wire::link::{
    CONFIRMATION, CONTINUATION, ForwardFrame, Frame, LinkRequest, VersionRange,
};
use causet::core::wire::{Heartbeat, Level, ServingStatus, WriteBatch};

use super::forwarding::{more_kvs_requests, responses};
use super::{FIXTURES, patches};
use crate::samples::forwarding::kvs_requests;
use crate::samples::{self, at, link};
use crate::variants::every_variant_before;

/// The versions that a released node offers at each level.
const AT_LEVEL_1: VersionRange = VersionRange {
    oldest: 7,
    latest: 8,
};
const AT_LEVEL_2: VersionRange = VersionRange {
    oldest: 8,
    latest: 8,
};

/// Returns a frame for every request for one key, and for every response of the call `forward`.
fn forward_frames() -> impl Iterator<Item = ForwardFrame> {
    let ids = || 5_000_000_000..;
    let requests = ids().zip(kvs_requests().chain(more_kvs_requests()));
    let requests = requests.map(|(id, request)| {
        let map = samples::resharded_map().id();
        ForwardFrame::Request(
            id,
            Box::new(LinkRequest {
                map,
                operation: ForwardedOperation::Kvs(request),
            }),
        )
    });
    let responses = responses().into_iter().map(Box::new).map(Some);
    let responses = ids().zip(responses.chain([None]));
    requests.chain(responses.map(|(id, response)| ForwardFrame::Response(id, response)))
}

#[test]
fn the_handshake_keeps_its_bytes() {
    let hellos = [AT_LEVEL_1, AT_LEVEL_2].map(link::hello_and_refusal);
    FIXTURES.assert_hellos(hellos.as_flattened());
    assert_eq!((CONFIRMATION, CONTINUATION), (1, 2));
}

#[test]
fn a_link_to_a_released_node_has_this_version_at_both_levels() {
    for level in [Level::Plain, Level::Mergeable] {
        let offered = VersionRange::SUPPORTED.at(level);
        assert_eq!(offered.negotiate(AT_LEVEL_1), Some(FIXTURES.version));
        assert_eq!(offered.negotiate(AT_LEVEL_2), Some(FIXTURES.version));
    }
}

#[test]
fn a_cluster_at_level_3_has_no_version_in_common_with_a_released_node() {
    let offered = VersionRange::SUPPORTED.at(Level::Incarnations);
    assert_eq!(offered.negotiate(AT_LEVEL_2), None);
}

#[test]
fn the_heartbeat_of_a_founding_node_has_the_bytes_of_any_other() {
    let plain = link::heartbeat(ServingStatus::Serving);
    let founding = Heartbeat {
        is_founding: true,
        ..plain.clone()
    };
    let [plain, founding] = [plain, founding].map(|it| link::table().encode_heartbeat(&it));
    assert_eq!(founding.progress_in(FIXTURES.version), plain.progress);
}

#[test]
fn every_frame_keeps_its_bytes() {
    let mut frames = link::frames();
    frames.push(Frame::Push(WriteBatch {
        writer: samples::writer(0),
        previous_timestamp: at(13),
        writes: vec![patches::write_with_cells()],
        continued: Vec::new(),
    }));
    frames.extend(forward_frames().map(Frame::Forward));
    FIXTURES.assert_frames(&frames);
}

#[test]
fn the_cluster_state_in_a_table_frame_keeps_its_bytes() {
    FIXTURES.assert_tables(&link::cluster_states());
}

#[test]
fn the_progress_in_a_heartbeat_frame_keeps_its_bytes() {
    let at_level = |level| Heartbeat {
        level,
        ..link::heartbeat(ServingStatus::Serving)
    };
    let mut heartbeats = link::heartbeats();
    heartbeats.extend(
        every_variant_before(
            [Level::Plain, Level::Mergeable],
            &["Incarnations", "Strings", "Shares"],
        )
        .map(at_level),
    );
    FIXTURES.assert_progress(&heartbeats);
}

//! The shape of each message in postcard format.

use causet::core::clock::losses::HistoryBounds;
use causet::core::clock::vector_clock::VectorClock;
use causet::core::clock::watermark::Watermark;
use causet::core::id::timestamp::Timestamp;
use causet::core::membership::cluster::{ClusterState, NodeIdentity};
use causet::core::replica::recovery::survey::NodeReport;
use causet::core::sharding::slots::SlotSet;
use causet::core::watch::{FeedPoll, PollResponse};
use causet::core::wire::link::{Frame, Hello};
use causet::core::wire::{
    Digest, ForwardRequest, ForwardResponse, RepairRequest, RepairResponse, ServingStatus,
    WriteRequest,
};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::fixture;
use crate::shape::Shape;

/// The variants that are pinned by their bytes alone. No shape has them.
const UNSHAPED: &[&str] = &[
    "CellName::String",
    "CellName::Rewrite",
    "CellName::FieldOf",
    "CellName::InitialOf",
    "Change::Save",
    "KeyOrder::BySlot",
    "Change::Edit",
    "Change::Copy",
    "FrozenOperation::Query",
    "FrozenOutcome::Edited",
    "FrozenReceipt::Edited",
    "FrozenReceipt::Judged",
    "FrozenOutcome::Added",
    "CellName::Share",
    "CellName::Element",
    "Patch::Elements",
    "ValueType::Elements",
    "CellContent::Share",
    "CellContent::Reset",
    "Selection::Queries",
    "ForwardedOperation::ShrinkCache",
    "ForwardResponse::Shrinking",
    "OwnerError::Evicting",
    "OwnerError::LongSpan",
    "Examination::Databases",
    "Examined::Databases",
];

/// The further variants that `frames.shape` leaves out.
const UNSHAPED_IN_FRAMES: &[&str] = &[
    "FrameShape::Operation",
    "FrozenOperation::WithOptions",
    "FrozenPatch::WithOptions",
    "ForwardedOperation::Examine",
    "ForwardResponse::Examined",
    "FrozenOutcome::DeletedAbsent",
    "FrozenOutcome::PatchedExpiring",
    "FrozenReceipt::DeletedAbsent",
    "FrozenReceipt::PatchedExpiring",
    "Frame::DetachedPush",
    "Frame::Push",
    "Frame::Reads",
    "Frame::Regions",
    "Frame::Relay",
    "Frame::SpanMarks",
];

/// The lengths of what precedes the fields of a call's message and of a frame.
const VERSION_BYTES: usize = 1;
const FRAME_LENGTH_BYTES: usize = 4;

/// Asserts that `M` has the shape in `NAME.shape`, and that the messages in `NAME.hex` use every
/// part of it. Their fields begin after `head_bytes`.
#[track_caller]
fn assert_shape<M: DeserializeOwned>(name: &str, head_bytes: usize) {
    assert_shape_without::<M>(name, head_bytes, UNSHAPED);
}

#[track_caller]
fn assert_shape_without<M: DeserializeOwned>(
    name: &str,
    head_bytes: usize,
    later: &[&'static str],
) {
    let messages = fixture::messages(name);
    let shape = Shape::of::<M>(messages.iter().map(|it| &it[head_bytes..]), later);
    assert!(shape.gaps.is_empty(), "{name}.hex: {:#?}", shape.gaps);
    let changes = shape.changes_since(&fixture::read(&format!("{name}.shape")));
    assert!(changes.is_empty(), "{name}.shape: {changes:#?}");
}

#[test]
fn the_hello_keeps_its_shape() {
    assert_shape::<Hello>("hello", Hello::HEAD_BYTES);
}

#[test]
fn frames_keep_their_shape() {
    let later = [UNSHAPED, UNSHAPED_IN_FRAMES].concat();
    assert_shape_without::<Frame>("frames", FRAME_LENGTH_BYTES, &later);
}

#[test]
fn the_cluster_state_keeps_its_shape() {
    assert_shape::<ClusterState>("table", 0);
}

/// The types of a heartbeat's progress are private, so these repeat their fields, without the level
/// that follows. A change to the private types themselves changes the bytes in `progress.hex`.
type Progress = (
    NodeIdentity,
    ServingStatus,
    u64,
    u64,
    Timestamp,
    PackedWatermark,
    Vec<PackedRangeState>,
    bool,
    Option<Digest>,
    Timestamp,
);

type PackedRangeState = (
    SlotSet,
    VectorClock,
    PackedWatermark,
    PackedWatermark,
    bool,
    HistoryBounds,
);

#[derive(Deserialize)]
#[expect(dead_code, reason = "only the types of the fields matter")]
enum PackedWatermark {
    Uniform(Timestamp),
    Listed(Watermark),
}

#[test]
fn the_progress_in_a_heartbeat_keeps_its_shape() {
    assert_shape::<Progress>("progress", 0);
}

#[test]
fn the_request_for_a_large_write_keeps_its_shape() {
    assert_shape::<WriteRequest>("write-request", VERSION_BYTES);
}

#[test]
fn repair_requests_keep_their_shape() {
    assert_shape::<RepairRequest>("join-request", VERSION_BYTES);
}

#[test]
fn repair_responses_keep_their_shape() {
    assert_shape::<RepairResponse>("join-response", VERSION_BYTES);
}

#[test]
fn forwarded_requests_keep_their_shape() {
    assert_shape::<ForwardRequest>("forward-request", VERSION_BYTES);
}

#[test]
fn responses_to_forwarded_requests_keep_their_shape() {
    assert_shape::<ForwardResponse>("forward-response", VERSION_BYTES);
}

#[test]
fn polls_of_feeds_keep_their_shape() {
    assert_shape::<FeedPoll>("feeds-request", VERSION_BYTES);
}

#[test]
fn updates_of_feeds_keep_their_shape() {
    assert_shape::<PollResponse>("feeds-response", VERSION_BYTES);
}

#[test]
fn the_report_for_an_export_keeps_its_shape() {
    assert_shape::<NodeReport>("report-response", VERSION_BYTES);
}

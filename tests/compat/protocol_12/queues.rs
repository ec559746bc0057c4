//! Pins the cells, edits and queries of lists and streams, and the frames of blocked commands.

use causet::core::id::Scope;
use causet::core::request::{Edit, ElementSearch, KeyQuery, MemberRange, Push, RedisType};
use causet::core::wire::link::Frame;
use causet::core::wire::relay::{AwaitedParts, RelayFrame, WaiterMessage};
use causet::core::write::cell::ValueType;
use causet::core::write::element::{ElementKind, ListEnd, StreamId, imported_label};
use causet::core::write::patch::Patch;
use causet::core::write::plan::{PatchPlan, PlannedIncarnation};

use super::FIXTURES;
use crate::samples::{clock, key, value, write_id};
use crate::variants::{every_variant, every_variant_before};

const ID: StreamId = StreamId {
    ms: 300,
    sequence: 2,
};

#[test]
fn the_cells_of_elements_keep_their_bytes() {
    let labels = [imported_label(7), ID.entry_label(9), ID.mark_label()];
    let kinds = every_variant([ElementKind::List, ElementKind::Stream]);
    let messages = kinds.map(|kind| {
        let contents = [Some(value()), None, Some(value())];
        let patch = Patch::Elements(kind, labels.iter().cloned().zip(contents).collect());
        let plan = PatchPlan {
            incarnation: PlannedIncarnation::New,
            ..PatchPlan::default()
        };
        let cells = plan.changes(Some(&patch), write_id(1));
        (ValueType::Elements(kind), patch, cells)
    });
    FIXTURES.assert_call("elements", &messages.collect::<Vec<_>>());
}

#[test]
fn the_edits_and_queries_of_elements_keep_their_bytes() {
    let pushes = every_variant([ListEnd::Head, ListEnd::Tail]).map(|end| {
        Edit::Push(Push {
            end,
            values: vec![value()],
            nonce: 300,
            is_move: end == ListEnd::Head,
        })
    });
    let edits = pushes.chain([
        Edit::SetElements(ElementKind::Stream, vec![("label".into(), value())]),
        Edit::RemoveElements(ElementKind::List, MemberRange::Ranks(-3, 7)),
        Edit::Remove(RedisType::List, vec!["a".into()]),
        Edit::Remove(RedisType::Stream, vec!["b".into()]),
    ]);
    let search = ElementSearch {
        value: value(),
        is_reversed: true,
        offset: 2,
        limit: 3,
        length_max: 300,
    };
    let queries = [KeyQuery::Find(search), KeyQuery::GreatestId];
    FIXTURES.assert_call("element-edits", &[(edits.collect::<Vec<_>>(), queries)]);
}

#[test]
fn the_frames_of_queues_keep_their_bytes_and_reach_no_earlier_release() {
    let wanted = every_variant([
        AwaitedParts::Element,
        AwaitedParts::Member,
        AwaitedParts::EntryAfter(ID),
    ]);
    let waits = wanted.map(|wanted| WaiterMessage::Wait {
        ticket: 5,
        key: key(),
        wanted,
        waited_us: 70_000,
    });
    let others = [WaiterMessage::Leave(6, key()), WaiterMessage::Wake(7)];
    let frames = every_variant_before(waits.chain(others), &["Hold", "List", "Unlist"])
        .map(|it| RelayFrame::Waiter(it.into()))
        .chain([RelayFrame::AssignsKeys])
        .inspect(|it| assert_eq!(it.oldest_version(), 12))
        // Only a peer that has sent `AssignsKeys` is asked for this handover.
        .chain([RelayFrame::Handover(4, Scope::Assigned)]);
    FIXTURES.assert_call(
        "queue-frames",
        &[frames.map(Frame::Relay).collect::<Vec<_>>()],
    );
}

#[test]
fn the_hold_of_pops_keeps_its_bytes() {
    FIXTURES.assert_call("pop-hold", &[WaiterMessage::Hold { ms: 300 }]);
}

#[test]
fn the_frame_of_stand_ins_keeps_its_bytes_and_reaches_no_earlier_release() {
    let frame = RelayFrame::StandIns(clock().into());
    assert_eq!(frame.oldest_version(), 12);
    FIXTURES.assert_call("stand-ins", &[Frame::Relay(frame)]);
}

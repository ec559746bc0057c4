//! The frames of blocked commands, of assigned keys, and of queues.

use causet::core::id::{Key, Scope, Zone};
use causet::core::wire::link::Frame;
use causet::core::wire::relay::{
    AwaitedParts, DetourStep, QueueReport, RelayFrame, Takeover, WaiterMessage, carried_frame,
    encode_head,
};

use crate::fixture;
use crate::samples::collections::STREAM_ID;
use crate::samples::{clock, key};
use crate::variants::{every_variant, every_variant_before};

#[test]
fn the_frames_of_blocked_commands_keep_their_bytes() {
    let wanted = every_variant([
        AwaitedParts::Element,
        AwaitedParts::Member,
        AwaitedParts::EntryAfter(STREAM_ID),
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
        // Only a peer that has sent `AssignsKeys` is asked for this handover.
        .chain([RelayFrame::Handover(4, Scope::Assigned)]);
    fixture::assert_call(
        "queue-frames",
        &[frames.map(Frame::Relay).collect::<Vec<_>>()],
    );
}

#[test]
fn the_hold_of_pops_keeps_its_bytes() {
    fixture::assert_call("pop-hold", &[WaiterMessage::Hold { ms: 300 }]);
}

#[test]
fn the_frame_of_stand_ins_keeps_its_bytes() {
    let frame = RelayFrame::StandIns(clock().into());
    fixture::assert_call("stand-ins", &[Frame::Relay(frame)]);
}

fn queues() -> RelayFrame {
    let east: Zone = "east".parse().unwrap();
    let takeover = Takeover {
        began_ms: 300,
        has_ended: true,
    };
    RelayFrame::Queues(Box::new(QueueReport {
        roles: [(east.clone(), "redis/2/".to_owned())].into(),
        takeovers: [(east, takeover)].into(),
    }))
}

#[test]
fn the_frames_of_queues_and_listings_keep_their_bytes() {
    let key = |name| Key::new(name).unwrap();
    let listing = WaiterMessage::List {
        ticket: 7,
        part: 1,
        keys: vec![
            (key("jobs"), AwaitedParts::Element),
            (key("due"), AwaitedParts::Member),
        ],
        waited_us: 300,
    };
    let waiters = [listing, WaiterMessage::Unlist(7, 1)].map(|it| RelayFrame::Waiter(it.into()));
    fixture::assert_call("queues", &[&[queues()][..], &waiters].concat());
}

/// Release 0.7.0 sends this one frame behind a `Busy(0)`, and reads it in both forms.
#[test]
fn a_report_of_queues_crosses_a_detour_with_or_without_a_frame_before_it() {
    let plain = &fixture::messages("queues")[0][1..];
    let wrapped = [&encode_head(&RelayFrame::Busy(0), 0), plain].concat();
    assert_eq!(carried_frame(&wrapped), Some(queues()));
    assert_eq!(carried_frame(plain), Some(queues()));
    let carrying = DetourStep::carrying(&queues());
    assert_eq!(carrying, DetourStep::Carry(plain.to_vec().into()));
}

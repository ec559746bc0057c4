//! Pins the bytes that peer protocol 13 adds.

use causet::core::compat;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::{Key, Zone};
use causet::core::wire::ForwardResponse;
use causet::core::wire::forward::OwnerError;
use causet::core::wire::relay::{
    AwaitedParts, CLOSED, Callback, DELAYED, DetourStep, QueueReport, RelayFrame, Takeover,
    WaiterMessage, carried_frame, decode_head,
};
use causet::core::write::Dependencies;

use crate::fixture::Fixtures;

const FIXTURES: Fixtures = Fixtures { version: 13 };

#[test]
fn the_refusals_in_a_long_span_keep_their_bytes_and_reach_no_earlier_release() {
    let missing = Dependencies {
        base: Timestamp::from_ms(7),
        ..Dependencies::default()
    };
    let refusals =
        [None, Some(missing.clone())].map(|it| ForwardResponse::Failed(OwnerError::LongSpan(it)));
    FIXTURES.assert_call("long-spans", &refusals);
    assert_eq!(
        refusals.clone().map(|it| compat::response_in(13, it)),
        refusals
    );

    let unmet = OwnerError::UnmetDependencies {
        missing,
        on_their_way: false,
    };
    assert_eq!(
        refusals.map(|it| compat::response_in(12, it)),
        [OwnerError::Overloaded, unmet].map(ForwardResponse::Failed)
    );
    assert_eq!(DELAYED, "DELAYED");
}

#[test]
fn the_question_for_a_kill_keeps_its_bytes() {
    FIXTURES.assert_call("callbacks", &[Callback::CheckKill]);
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
    FIXTURES.assert_call("queues", &[&[queues()][..], &waiters].concat());
    assert_eq!(CLOSED, "CLOSED");
}

#[test]
fn an_earlier_release_takes_a_new_frame_on_a_detour_for_a_harmless_one() {
    let DetourStep::Carry(bytes) = DetourStep::carrying(&queues()) else {
        panic!("the step carries nothing");
    };
    assert_eq!(
        decode_head(&bytes).map(|it| it.0),
        Some(RelayFrame::Busy(0))
    );
    assert_eq!(carried_frame(&bytes), Some(queues()));
}

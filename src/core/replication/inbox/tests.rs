use super::*;
use crate::core::id::timestamp::Timestamp;
use crate::core::testing::{batch, write_after, write_id, writer};

fn small(ms: u64) -> WriteBatch {
    batch(ms - 1, vec![write_after(2, ms, &[])])
}

fn announced(ms: u64) -> ArrivingWrites {
    ArrivingWrites {
        first: write_id(2, ms),
        previous_timestamp: Timestamp::from_ms(ms - 1),
    }
}

fn released(inbox: &mut Inbox) -> Vec<Released> {
    std::iter::from_fn(|| inbox.release()).collect()
}

fn admitted(ms: u64) -> PushResponse {
    PushResponse::Admitted(Timestamp::from_ms(ms))
}

#[test]
fn pushes_wait_behind_a_large_write_and_keep_their_order() {
    let mut inbox = Inbox::new(1 << 20);
    inbox.add_announced(announced(1)).unwrap();
    inbox.add_announced(announced(2)).unwrap();
    inbox.add_batch(small(3)).unwrap();
    let fetches: Vec<_> = std::iter::from_fn(|| inbox.next_fetch()).collect();
    assert_eq!(fetches, [write_id(2, 1), write_id(2, 2)]);
    inbox.finish_fetch(write_id(2, 2), Some(write_after(2, 2, &[])));
    assert_eq!(released(&mut inbox), []);
    assert_eq!(inbox.blocked_by(), Some(announced(1)));
    inbox.finish_fetch(write_id(2, 1), Some(write_after(2, 1, &[])));
    assert_eq!(
        released(&mut inbox),
        [1, 2, 3].map(small).map(Released::Batch)
    );
    assert_eq!(inbox.blocked_by(), None);
}

#[test]
fn a_failed_or_wrong_fetch_counts_as_a_refusal() {
    for fetched in [None, Some(write_after(2, 9, &[]))] {
        let mut inbox = Inbox::new(1 << 20);
        inbox.add_announced(announced(1)).unwrap();
        let id = inbox.next_fetch().unwrap();
        inbox.finish_fetch(id, fetched);
        let refused = Released::Refused(writer(2), PushRefusal::NotFetched);
        assert_eq!(released(&mut inbox), [refused]);
    }
}

#[test]
fn the_inbox_limits_fetches_bytes_and_pushes() {
    let mut inbox = Inbox::new(1);
    for ms in 1..=PUSH_WINDOW as u64 {
        inbox.add_announced(announced(ms)).unwrap();
    }
    assert_eq!(
        std::iter::from_fn(|| inbox.next_fetch()).count(),
        FETCH_AHEAD
    );
    assert!(inbox.add_batch(small(9_000)).is_err());

    let mut inbox = Inbox::new(1);
    inbox.add_batch(small(1)).unwrap();
    inbox.add_batch(small(2)).unwrap();
    let refused = Released::Refused(writer(2), PushRefusal::Overloaded);
    assert_eq!(released(&mut inbox), [Released::Batch(small(1)), refused]);
}

#[test]
fn responses_of_one_kind_are_acknowledged_together_and_only_on_request() {
    let mut inbox = Inbox::new(1 << 20);
    let refused = PushResponse::Refused(PushRefusal::Overloaded);
    (1..=4).for_each(|ms| inbox.add_batch(small(ms)).unwrap());
    for response in [admitted(1), admitted(2), refused] {
        inbox.respond(writer(2), response);
    }
    let due = |inbox: &mut Inbox| {
        let due = std::iter::from_fn(|| inbox.next_acknowledgement());
        due.map(|it| (it.pushes, it.response)).collect::<Vec<_>>()
    };
    assert_eq!(due(&mut inbox), []);
    inbox.request_acknowledgement();
    assert_eq!(due(&mut inbox), [(2, admitted(2)), (1, refused)]);
    inbox.respond(writer(2), admitted(2));
    assert_eq!(due(&mut inbox), [(1, admitted(2))], "the request stands");
}

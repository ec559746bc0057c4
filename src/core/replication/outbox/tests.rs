use super::*;
use crate::core::id::timestamp::Timestamp;
use crate::core::testing::{large_write, write_after, write_id};

fn outbox() -> Outbox {
    Outbox::new(OutboxLimits {
        writes: 4,
        bytes: 64 << 20,
        batch_writes: 3,
        batch_bytes: 1 << 20,
    })
}

fn pushed(n: u16, ms: u64, after: u64) -> PushedWrite {
    PushedWrite {
        write: write_after(n, ms, &[]),
        previous_timestamp: Timestamp::from_ms(after),
    }
}

impl Outbox {
    /// Queues a write at the time of its timestamp.
    fn queue(&mut self, pushed: PushedWrite) -> Result<(), OutboxOverflow> {
        let now_us = pushed.write.id().timestamp.ms() * 1_000;
        self.push(pushed, now_us)
    }
}

/// Takes all frames. A push appears as the times of its writes, any other frame as an empty list.
fn frames(outbox: &mut Outbox) -> Vec<Vec<u64>> {
    let times = |frame| match frame {
        Frame::Push(batch) => {
            let writes = batch.validate().unwrap().writes;
            writes.iter().map(|it| it.id().timestamp.ms()).collect()
        }
        _ => Vec::new(),
    };
    std::iter::from_fn(|| outbox.next_frame())
        .map(times)
        .collect()
}

#[test]
fn pushes_do_not_wait_for_acknowledgements() {
    let mut outbox = outbox();
    outbox.queue(pushed(1, 2, 1)).unwrap();
    assert_eq!(frames(&mut outbox), [[2]]);
    for ms in 3..=6 {
        outbox.queue(pushed(1, ms, ms - 1)).unwrap();
    }
    assert_eq!(frames(&mut outbox), [vec![3, 4, 5], vec![6]]);
    outbox.acknowledge(2).unwrap();
    assert_eq!(outbox.len(), 1);
    assert!(outbox.acknowledge(2).is_err() && outbox.acknowledge(0).is_err());
}

#[test]
fn a_batch_has_consecutive_writes_of_one_writer() {
    let mut outbox = outbox();
    for write in [pushed(1, 2, 1), pushed(1, 4, 3), pushed(2, 5, 4)] {
        outbox.queue(write).unwrap();
    }
    assert_eq!(frames(&mut outbox), [[2], [4], [5]]);
}

#[test]
fn an_outbox_that_overflows_is_emptied() {
    let mut outbox = outbox();
    for ms in 1..=4 {
        outbox.queue(pushed(1, ms, 0)).unwrap();
    }
    assert_eq!(outbox.queue(pushed(1, 5, 0)), Err(OutboxOverflow));
    assert!(outbox.is_empty() && outbox.next_frame().is_none());
}

#[test]
fn a_write_larger_than_the_batch_limit_is_sent_alone() {
    let mut outbox = outbox();
    outbox.limits.batch_bytes = 1;
    outbox.queue(pushed(1, 2, 1)).unwrap();
    outbox.queue(pushed(1, 3, 2)).unwrap();
    assert_eq!(frames(&mut outbox), [[2], [3]]);
}

#[test]
fn a_large_write_is_announced_and_kept_until_it_is_acknowledged() {
    let (mut outbox, write) = (outbox(), large_write(1, 2));
    let large = PushedWrite {
        write: write.clone(),
        ..pushed(1, 2, 1)
    };
    outbox.queue(large).unwrap();
    let announced = outbox.queued().map(Frame::LargeWrite);
    assert_eq!(outbox.next_frame(), announced);
    assert_eq!(outbox.announced(write.id()), Some(&write));
    assert_eq!(outbox.announced(write_id(1, 3)), None);
    outbox.acknowledge(1).unwrap();
    assert_eq!(outbox.announced(write.id()), None);
}

#[test]
fn an_awaited_write_is_followed_by_one_request_for_an_acknowledgement() {
    let mut outbox = outbox();
    outbox.queue(pushed(1, 2, 1)).unwrap();
    outbox.expedite();
    assert_eq!(frames(&mut outbox), [vec![2], vec![]]);
    outbox.queue(pushed(1, 3, 2)).unwrap();
    assert_eq!(frames(&mut outbox), [[3]]);
}

#[test]
fn a_full_window_holds_writes_back_and_asks_for_acknowledgements() {
    let mut outbox = outbox();
    let mut sent = Vec::new();
    for ms in 1..=PUSH_WINDOW as u64 + 2 {
        outbox.queue(pushed(1, ms, ms - 1)).unwrap();
        sent.extend(frames(&mut outbox));
    }
    let requests = sent.iter().filter(|frame| frame.is_empty()).count();
    assert_eq!((sent.len() - requests, requests), (PUSH_WINDOW, 8));
    outbox.acknowledge(1).unwrap();
    assert_eq!(frames(&mut outbox), [[4_097, 4_098]]);
}

#[test]
fn only_a_write_that_closely_follows_another_is_held() {
    let mut outbox = outbox();
    outbox.limits.writes = 100;
    for (ms, now_us, is_held) in [
        (1, 0, false),
        (2, 1_000, false),
        (3, 1_999, true),
        (4, 3_000, true),
    ] {
        outbox.push(pushed(1, ms, ms - 1), now_us).unwrap();
        assert_eq!(frames(&mut outbox).is_empty(), is_held, "at {now_us} µs");
    }
    outbox.release();
    assert_eq!(frames(&mut outbox), [[3, 4]]);
}

#[test]
fn a_waiting_client_or_a_half_full_queue_ends_the_hold() {
    let holding = || {
        let mut outbox = outbox();
        outbox.push(pushed(1, 1, 0), 0).unwrap();
        frames(&mut outbox);
        outbox.push(pushed(1, 2, 1), 0).unwrap();
        assert!(outbox.is_holding());
        outbox
    };
    let (mut awaited, mut half_full) = (holding(), holding());
    awaited.expedite();
    half_full.push(pushed(1, 3, 2), 0).unwrap();
    assert!(!awaited.is_holding() && !half_full.is_holding());
}

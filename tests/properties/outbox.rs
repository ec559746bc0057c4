//! Checks [`Outbox`] against a plain list of the queued writes.

use std::sync::Arc;

use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::WriteId;
use causet::core::link::outbox::{Outbox, OutboxLimits};
use causet::core::wire::link::Frame;
use causet::core::write::{PushedWrite, Write};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::strategies::{any_write, writer};

const LIMITS: OutboxLimits = OutboxLimits {
    writes: 4,
    bytes: 2_400,
    batch_writes: 3,
    batch_bytes: 900,
};

#[derive(Debug, Clone)]
enum Step {
    /// Queues a write. The number selects writer 0 or 1, and the `Write` supplies the key and the
    /// content.
    Push(u8, Write),
    NextFrame,
    /// Acknowledges the oldest push in flight.
    Acknowledge,
    DropWaiting,
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        7 => any_write().prop_map(|write| Step::Push(0, write)),
        1 => any_write().prop_map(|write| Step::Push(1, write)),
        4 => Just(Step::NextFrame),
        3 => Just(Step::Acknowledge),
        1 => Just(Step::DropWaiting),
    ]
}

fn weight(writes: &[Write]) -> usize {
    writes.iter().map(Write::weight).sum()
}

proptest! {
    #![proptest_config(crate::seeded())]

    #[test]
    fn an_outbox_respects_its_limits_and_keeps_writes_in_order(steps in vec(any_step(), 1..30)) {
        let mut outbox = Outbox::new(LIMITS);
        let mut queued = Vec::new();
        let mut in_flight = Vec::<Vec<Write>>::new();
        let mut latest = [Timestamp::ZERO; 2];
        for step in steps {
            match step {
                Step::Push(n, mut write) => {
                    let previous_timestamp = latest[usize::from(n)];
                    let timestamp = previous_timestamp.next();
                    latest[usize::from(n)] = timestamp;
                    Arc::make_mut(&mut write.version).id = WriteId { timestamp, writer: writer(n) };
                    queued.push(write.clone());
                    let fits = queued.len() <= LIMITS.writes && weight(&queued) <= LIMITS.bytes;
                    let result = outbox.push(PushedWrite::alone(write, previous_timestamp), 0);
                    outbox.release();
                    prop_assert_eq!(result.is_ok(), fits);
                    if !fits {
                        queued.clear();
                    }
                }
                Step::NextFrame => {
                    let room = LIMITS.bytes - weight(&in_flight.concat());
                    let fits = queued.first().is_some_and(|next| next.weight() <= room);
                    if let Some(Frame::Push(batch)) = outbox.next_frame() {
                        let first = batch.writes[0].id().timestamp;
                        prop_assert_eq!(batch.previous_timestamp.next(), first);
                        let writes = batch.validate().unwrap().writes;
                        prop_assert!(writes.len() <= LIMITS.batch_writes && weight(&writes) <= room);
                        prop_assert!(writes.len() == 1 || weight(&writes) <= LIMITS.batch_bytes);
                        prop_assert!(queued.drain(..writes.len()).eq(writes.clone()));
                        in_flight.push(writes);
                    } else {
                        prop_assert!(!fits);
                    }
                }
                Step::Acknowledge => {
                    prop_assert_eq!(outbox.acknowledge(1).is_ok(), !in_flight.is_empty());
                    in_flight.drain(..in_flight.len().min(1));
                }
                Step::DropWaiting => {
                    outbox.drop_waiting();
                    queued.clear();
                }
            }
            prop_assert_eq!(outbox.len(), queued.len() + in_flight.concat().len());
        }
    }
}

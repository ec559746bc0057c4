//! Checks [`Outbox`] against a plain list of the queued writes.

use std::sync::Arc;

use causet::core::causality::buffer::PushedWrite;
use causet::core::causality::write::Write;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::WriteId;
use causet::core::replication::outbox::{Outbox, OutboxLimits};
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
    NextBatch,
    Acknowledge,
    Clear,
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        7 => any_write().prop_map(|write| Step::Push(0, write)),
        1 => any_write().prop_map(|write| Step::Push(1, write)),
        4 => Just(Step::NextBatch),
        3 => Just(Step::Acknowledge),
        1 => Just(Step::Clear),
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
        let (mut queued, mut in_flight) = (Vec::new(), 0);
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
                    let result = outbox.push(PushedWrite { write, previous_timestamp });
                    prop_assert_eq!(result.is_ok(), fits);
                    if !fits {
                        queued.clear();
                    }
                }
                Step::NextBatch => {
                    let batch = outbox.next_batch();
                    prop_assert_eq!(batch.is_some(), in_flight == 0 && !queued.is_empty());
                    if let Some(batch) = batch {
                        prop_assert_eq!(batch.previous_timestamp.next(), batch.writes[0].id().timestamp);
                        let writes = batch.validate().unwrap().writes;
                        in_flight = writes.len();
                        prop_assert!(in_flight <= LIMITS.batch_writes);
                        prop_assert!(in_flight == 1 || weight(&writes) <= LIMITS.batch_bytes);
                        prop_assert!(queued.drain(..in_flight).eq(writes));
                    }
                }
                Step::Acknowledge => {
                    outbox.acknowledge();
                    in_flight = 0;
                }
                Step::Clear => {
                    outbox.clear();
                    queued.clear();
                    in_flight = 0;
                }
            }
            prop_assert_eq!(outbox.len(), queued.len() + in_flight);
        }
    }
}

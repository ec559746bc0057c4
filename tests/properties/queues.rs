//! Compares two queues with naive models. The parking lot holds client requests until their
//! dependencies arrive. The causal buffer does the same for writes from peers.

use causet::core::Millis;
use causet::core::gate::parking::ParkingLot;
use causet::core::id::timestamp::Timestamp;
use causet::core::replica::AwaitedWrite;
use causet::core::replica::delivery::buffer::{BufferLimits, CausalBuffer};
use causet::core::write::{PushedWrite, Write};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::strategies::{any_timestamp, any_write, writer};

const LOT_SIZE: usize = 8;

#[derive(Debug, Clone)]
enum LotStep {
    /// Adds a request that waits for the given write. The request times out after the given number
    /// of milliseconds.
    Park(AwaitedWrite, Millis),
    /// The given writer's writes have arrived up to the given timestamp. If there is no writer, the
    /// watermark has reached that timestamp.
    Arrive(AwaitedWrite),
    Elapse(Millis),
}

fn any_lot_step() -> impl Strategy<Value = LotStep> {
    let awaited = || {
        (
            proptest::option::of((0..3_u8).prop_map(writer)),
            any_timestamp(),
        )
    };
    prop_oneof![
        5 => (awaited(), 1..1_000_u64).prop_map(|(awaited, wait)| LotStep::Park(awaited, wait)),
        3 => awaited().prop_map(LotStep::Arrive),
        1 => (1..300_u64).prop_map(LotStep::Elapse),
    ]
}

fn weight(writes: &[Write]) -> usize {
    writes.iter().map(Write::weight).sum()
}

proptest! {
    #![proptest_config(crate::seeded())]

    #[test]
    fn a_parked_request_leaves_exactly_when_its_write_arrives_or_its_deadline_passes(
        steps in vec(any_lot_step(), 1..60),
    ) {
        let mut lot = ParkingLot::new(LOT_SIZE);
        let mut now = 0;
        let mut model: Vec<(Millis, usize, AwaitedWrite)> = Vec::new();
        for (request, step) in steps.into_iter().enumerate() {
            match step {
                LotStep::Park(awaited, wait) => {
                    let expected = if model.len() < LOT_SIZE { Ok(()) } else { Err(request) };
                    prop_assert_eq!(lot.park(request, awaited, now + wait), expected);
                    model.extend(expected.ok().map(|()| (now + wait, request, awaited)));
                }
                LotStep::Arrive((writer, upto)) => {
                    let is_met = |awaited: &AwaitedWrite| awaited.0 == writer && awaited.1 <= upto;
                    let met = model.extract_if(.., |(.., awaited)| is_met(awaited));
                    let met: Vec<usize> = met.map(|(_, request, _)| request).collect();
                    prop_assert_eq!(lot.release(|_, awaited| is_met(awaited)), met);
                }
                LotStep::Elapse(ms) => {
                    now += ms;
                    let mut due: Vec<_> = model.extract_if(.., |entry| entry.0 <= now).collect();
                    due.sort();
                    let due: Vec<usize> = due.into_iter().map(|(_, request, _)| request).collect();
                    prop_assert_eq!(lot.expire(now), due);
                }
            }
            prop_assert_eq!(lot.len(), model.len());
            prop_assert_eq!(lot.next_deadline(), model.iter().map(|entry| entry.0).min());
        }
        let rest: Vec<usize> = model.iter().map(|(_, request, _)| *request).collect();
        prop_assert_eq!(lot.drain(), rest);
    }

    #[test]
    fn a_causal_buffer_stays_within_its_limits_and_accounts_for_every_write(
        mut writes in vec(any_write(), 1..12), closed in any_timestamp(),
    ) {
        let limits = BufferLimits { writes: 5, bytes: 2_500 };
        let mut buffer = CausalBuffer::new(limits);
        let mut model = Vec::new();
        writes.sort_by_key(Write::id);
        for write in writes {
            let fits = model.len() < limits.writes
                && weight(&model) + write.weight() <= limits.bytes;
            model.extend(fits.then(|| write.clone()));
            let pushed = PushedWrite { write, previous_timestamp: Timestamp::ZERO, is_continued: false };
            prop_assert_eq!(buffer.add(pushed), fits);
            prop_assert_eq!((buffer.writes(), buffer.bytes()), (model.len(), weight(&model)));
        }
        let late = model.extract_if(.., |write| write.id().timestamp <= closed).count();
        prop_assert_eq!(buffer.discard_upto(closed), late);
        prop_assert_eq!((buffer.writes(), buffer.bytes()), (model.len(), weight(&model)));
        buffer.release(|_| true);
        prop_assert_eq!((buffer.writes(), buffer.bytes()), (0, 0));
    }
}

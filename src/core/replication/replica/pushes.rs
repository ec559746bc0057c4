//! What peers push.

use super::Replica;
use crate::core::causality::buffer::PushedWrite;
use crate::core::causality::range_state::RangeState;
use crate::core::causality::write::Write;
use crate::core::id::writer::WriteId;
use crate::core::sharding::placement::slot_of;
use crate::core::wire::WriteBatch;

/// What became of a batch.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Delivery {
    /// Writes for the store, causes before effects.
    pub ready: Vec<Write>,
    /// How many wait.
    pub waiting: usize,
    /// How many were not taken: they come too late, or too many wait. A join brings them, if anybody has them.
    pub dropped: usize,
}

impl Replica {
    /// Takes in a batch of writes.
    pub fn deliver(&mut self, batch: WriteBatch) -> Delivery {
        let mut delivery = Delivery::default();
        let mut after = batch.after;
        for write in batch.writes {
            let timestamp = write.id().timestamp;
            self.hlc = self.hlc.max(timestamp);
            let pushed = PushedWrite {
                write,
                previous_timestamp: after,
            };
            after = timestamp;
            if timestamp <= self.closed_timestamp {
                delivery.dropped += 1;
            } else if !self.try_apply(&pushed, &mut delivery.ready) {
                if self.buffer.add(pushed) {
                    delivery.waiting += 1;
                } else {
                    delivery.dropped += 1;
                }
            }
        }
        delivery.ready.append(&mut self.release_buffered());
        delivery
    }

    /// Takes what has waited for what has come by now.
    pub(super) fn release_buffered(&mut self) -> Vec<Write> {
        let mut ready = Vec::new();
        if self.buffer.writes() > 0 {
            let limits = self.config.buffer;
            let empty = crate::core::causality::buffer::CausalBuffer::new(limits);
            let mut buffer = std::mem::replace(&mut self.buffer, empty);
            buffer.release(|pushed| self.try_apply(pushed, &mut ready));
            self.buffer = buffer;
        }
        ready
    }

    /// Raises the clocks of the slots that this concerns, as far as they cover what comes before it. Whether none is left to wait.
    fn try_apply(&mut self, pushed: &PushedWrite, ready: &mut Vec<Write>) -> bool {
        let (name, previous) = (pushed.write.id(), pushed.previous());
        let group = self.slots_of(name.writer.range);
        let slot = slot_of(&pushed.write.key);
        let mut is_done = true;
        for range_state in self.range_states.iter_mut() {
            // A write below the watermark is left to a repair, which sets the merge mark.
            if !range_state.coverage.awaits(&name) || !range_state.slots.intersects(&group) {
                continue;
            }
            let follows =
                previous.is_none_or(|previous| range_state.coverage.clock.covers(&previous));
            if !follows || !has_causes(range_state, &pushed.write) {
                is_done = false;
                continue;
            }
            range_state
                .coverage
                .clock
                .raise(name.writer, name.timestamp);
            if range_state.slots.contains(slot) {
                self.slot_counters.increment(slot);
                ready.push(pushed.write.clone());
            }
        }
        is_done
    }
}

/// True if none of the write's dependencies in its own shard range is awaited.
fn has_causes(range_state: &RangeState, write: &Write) -> bool {
    let group = write.id().writer.range;
    let causes = write.version.deps.clock.iter();
    let mut causes = causes.filter(|(stream, _)| stream.range == group);
    causes.all(|(stream, timestamp)| {
        !range_state.coverage.awaits(&WriteId {
            timestamp,
            writer: stream,
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::id::timestamp::Timestamp;
    use crate::core::testing::{replica, wall, write_after, writer};

    #[test]
    fn a_push_is_taken_only_above_the_promise() {
        for (ms, taken) in [(99, 0), (100, 0), (101, 1)] {
            let mut replica = replica(1, &[2]);
            replica.tick(0, wall(100));
            let delivery = replica.deliver(WriteBatch {
                writer: writer(2),
                after: Timestamp::ZERO,
                writes: vec![write_after(2, ms, &[])],
            });
            assert_eq!(delivery.ready.len(), taken, "written at {ms}");
        }
    }
}

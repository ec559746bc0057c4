//! What peers push.

use super::Replica;
use crate::core::causality::buffer::Pushed;
use crate::core::causality::range_state::RangeState;
use crate::core::causality::write::Write;
use crate::core::id::writer::Name;
use crate::core::sharding::placement::slot_of;
use crate::core::wire::Batch;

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
    pub fn deliver(&mut self, batch: Batch) -> Delivery {
        let mut delivery = Delivery::default();
        let mut after = batch.after;
        for write in batch.writes {
            let timestamp = write.name().timestamp;
            self.time = self.time.max(timestamp);
            let pushed = Pushed { write, after };
            after = timestamp;
            if timestamp <= self.promise {
                delivery.dropped += 1;
            } else if !self.take(&pushed, &mut delivery.ready) {
                if self.buffer.add(pushed) {
                    delivery.waiting += 1;
                } else {
                    delivery.dropped += 1;
                }
            }
        }
        delivery.ready.append(&mut self.release());
        delivery
    }

    /// Takes what has waited for what has come by now.
    pub(super) fn release(&mut self) -> Vec<Write> {
        let mut ready = Vec::new();
        if self.buffer.writes() > 0 {
            let limits = self.rules.buffer;
            let empty = crate::core::causality::buffer::CausalBuffer::new(limits);
            let mut buffer = std::mem::replace(&mut self.buffer, empty);
            buffer.release(|pushed| self.take(pushed, &mut ready));
            self.buffer = buffer;
        }
        ready
    }

    /// Raises the clocks of the slots that this concerns, as far as they cover what comes before it. Whether none is left to wait.
    fn take(&mut self, pushed: &Pushed, ready: &mut Vec<Write>) -> bool {
        let (name, previous) = (pushed.write.name(), pushed.previous());
        let group = self.slots_of(name.stream.group);
        let slot = slot_of(&pushed.write.key);
        let mut is_done = true;
        for range_state in self.range_states.iter_mut() {
            // A write below the watermark is left to a repair, which sets the merge mark.
            if !range_state.covered.awaits(&name) || !range_state.slots.meets(&group) {
                continue;
            }
            let follows =
                previous.is_none_or(|previous| range_state.covered.clock.covers(&previous));
            if !follows || !has_causes(range_state, &pushed.write) {
                is_done = false;
                continue;
            }
            range_state.covered.clock.raise(name.stream, name.timestamp);
            if range_state.slots.has(slot) {
                self.turns.note(slot);
                ready.push(pushed.write.clone());
            }
        }
        is_done
    }
}

/// True if none of the write's dependencies in its own shard range is awaited.
fn has_causes(range_state: &RangeState, write: &Write) -> bool {
    let group = write.name().stream.group;
    let causes = write.version.past.clock.iter();
    let mut causes = causes.filter(|(stream, _)| stream.group == group);
    causes.all(|(stream, timestamp)| !range_state.covered.awaits(&Name { timestamp, stream }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::id::timestamp::Timestamp;
    use crate::core::testing::{replica, stream, wall, write_after};

    #[test]
    fn a_push_is_taken_only_above_the_promise() {
        for (ms, taken) in [(99, 0), (100, 0), (101, 1)] {
            let mut replica = replica(1, &[2]);
            replica.progress(0, wall(100));
            let delivery = replica.deliver(Batch {
                stream: stream(2),
                after: Timestamp::ZERO,
                writes: vec![write_after(2, ms, &[])],
            });
            assert_eq!(delivery.ready.len(), taken, "written at {ms}");
        }
    }
}

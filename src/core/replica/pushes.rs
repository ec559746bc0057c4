//! Applies the writes that peers push, in causal order (protocol §3).

use super::Replica;
use crate::core::clock::range_state::RangeState;
use crate::core::id::writer::{ShardRange, WriteId};
use crate::core::replica::buffer::CausalBuffer;
use crate::core::sharding::placement::{Slot, slot_of};
use crate::core::wire::WriteBatch;
use crate::core::write::PushedWrite;
use crate::core::write::Write;

/// The result of delivering a batch of pushed writes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Delivery {
    /// The writes that the store has to apply, in order. Each write comes after its dependencies.
    pub ready: Vec<Write>,
    /// The number of writes in the batch that were buffered, because earlier writes are still
    /// missing.
    pub waiting: usize,
    /// The number of writes that were dropped because they arrived too late or the buffer was full.
    /// A write is too late if it is at or below the closed timestamp. The replica fetches them
    /// later.
    pub dropped: usize,
}

impl Replica {
    /// Applies, buffers or drops each write of a batch that a peer has pushed. Then applies the
    /// buffered writes that were waiting for this batch.
    pub fn deliver(&mut self, batch: WriteBatch) -> Delivery {
        self.learn_level_from(&batch.writes);
        let mut delivery = Delivery::default();
        let mut previous_timestamp = batch.previous_timestamp;
        for write in batch.writes {
            let timestamp = write.id().timestamp;
            self.hlc = self.hlc.max(timestamp);
            let pushed = PushedWrite {
                write,
                previous_timestamp,
            };
            previous_timestamp = timestamp;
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

    /// Applies the buffered writes whose predecessors have now arrived. Returns them, so that the
    /// caller can pass them to the store.
    pub(super) fn release_buffered(&mut self) -> Vec<Write> {
        let mut ready = Vec::new();
        if self.buffer.writes() > 0 {
            let limits = self.config.buffer;
            let empty = CausalBuffer::new(limits);
            let mut buffer = std::mem::replace(&mut self.buffer, empty);
            buffer.release(|pushed| self.try_apply(pushed, &mut ready));
            self.buffer = buffer;
        }
        ready
    }

    /// Tries to apply a pushed write. Returns false if the write must still wait for earlier
    /// writes.
    ///
    /// Each group of slots in the write's shard range records the write in its own vector clock. A
    /// group does so only if it has the writer's previous write and is not waiting for a
    /// dependency. The write is added to `ready` when the group that contains its key records it.
    fn try_apply(&mut self, pushed: &PushedWrite, ready: &mut Vec<Write>) -> bool {
        let id = pushed.write.id();
        let previous = pushed.previous();
        let range_slots = self.slots_of(id.writer.range);
        let slot = slot_of(&pushed.write.key);
        let mut is_done = true;
        for range_state in self.range_states.iter_mut() {
            // A write below the watermark is left to a repair, which sets the merge mark.
            if !range_state.coverage.awaits(&id) || !range_state.slots.intersects(&range_slots) {
                continue;
            }
            let follows =
                previous.is_none_or(|previous| range_state.coverage.clock.covers(&previous));
            if !follows || !has_causes(range_state, &pushed.write) {
                is_done = false;
                continue;
            }
            range_state.coverage.clock.raise(id.writer, id.timestamp);
            if range_state.slots.contains(slot) {
                self.slot_counters.increment(slot);
                ready.push(pushed.write.clone());
            }
        }
        is_done
    }
}

/// True if `range_state` is not waiting for any dependency that the write must follow.
fn has_causes(range_state: &RangeState, write: &Write) -> bool {
    let has_base = || write.version.deps.base <= range_state.coverage.watermark.highest();
    awaited_causes(range_state, write).next().is_none()
        && (patched_slot(range_state, write).is_none() || has_base())
}

/// Returns the slot of a patch, if `range_state` has it. One read shows a patch together with the
/// key's other cells, so the patch must follow all its causes in that slot.
fn patched_slot(range_state: &RangeState, write: &Write) -> Option<Slot> {
    let slot = write.is_patch().then(|| slot_of(&write.key));
    slot.filter(|slot| range_state.slots.contains(*slot))
}

/// Returns the dependencies for which `range_state` is waiting: those in the write's own shard
/// range, and for a patch also those from before a reshard.
pub(super) fn awaited_causes(
    range_state: &RangeState,
    write: &Write,
) -> impl Iterator<Item = WriteId> {
    let range = write.id().writer.range;
    let slot = patched_slot(range_state, write);
    let counts = move |it: ShardRange| it == range || slot.is_some_and(|slot| it.contains(slot));
    let causes = write.version.deps.clock.iter();
    let causes = causes.map(|(writer, timestamp)| WriteId { timestamp, writer });
    causes.filter(move |cause| counts(cause.writer.range) && range_state.coverage.awaits(cause))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::id::timestamp::Timestamp;
    use crate::core::testing::{batch, replica, wall, write_after, write_id, writer};

    #[test]
    fn a_push_is_applied_only_above_the_closed_timestamp() {
        for (ms, applied) in [(0, 0), (99, 0), (100, 0), (101, 1)] {
            let mut replica = replica(1, &[2]);
            replica.tick(0, wall(100));
            let delivery = replica.deliver(WriteBatch {
                writer: writer(2),
                previous_timestamp: Timestamp::ZERO,
                writes: vec![write_after(2, ms, &[])],
            });
            assert_eq!(delivery.ready.len(), applied, "written at {ms}");
        }
    }

    fn ready_ms(delivery: &Delivery) -> Vec<u64> {
        delivery
            .ready
            .iter()
            .map(|write| write.id().timestamp.ms())
            .collect()
    }

    #[test]
    fn an_early_write_waits_and_is_applied_after_its_dependency() {
        let mut replica = replica(1, &[2, 3]);
        let early = replica.deliver(batch(0, vec![write_after(3, 6, &[write_id(2, 5)])]));
        assert_eq!((early.ready.len(), early.waiting), (0, 1));
        let cause = batch(0, vec![write_after(2, 5, &[])]);
        assert_eq!(ready_ms(&replica.deliver(cause.clone())), [5, 6]);
        assert_eq!(replica.deliver(cause), Delivery::default(), "a duplicate");
        assert_eq!(replica.buffer().writes(), 0);
    }

    #[test]
    fn a_gap_holds_back_the_later_writes_of_its_writer() {
        let mut replica = replica(1, &[2]);
        let later = batch(1, vec![write_after(2, 2, &[]), write_after(2, 3, &[])]);
        assert_eq!(replica.deliver(later).waiting, 2);
        assert_eq!(replica.applied_upto(writer(2)), Timestamp::ZERO);
        let first = replica.deliver(batch(0, vec![write_after(2, 1, &[])]));
        assert_eq!(ready_ms(&first), [1, 2, 3]);
    }

    #[test]
    fn a_dependency_in_another_shard_range_does_not_hold_a_write_back() {
        let mut cause = write_id(3, 5);
        cause.writer.range = "1/2".parse().unwrap();
        let delivery = replica(1, &[2]).deliver(batch(0, vec![write_after(2, 6, &[cause])]));
        assert_eq!(ready_ms(&delivery), [6]);
    }

    #[test]
    fn waiting_writes_are_dropped_when_the_buffer_is_full_or_their_timestamp_is_closed() {
        let mut replica = replica(1, &[2]);
        let writes = (2..8).map(|ms| write_after(2, ms, &[])).collect();
        let delivery = replica.deliver(batch(1, writes));
        assert_eq!((delivery.waiting, delivery.dropped), (4, 2));
        replica.tick(0, wall(4));
        assert_eq!(replica.buffer().writes(), 1);
    }
}

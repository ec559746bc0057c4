//! Counts the replicas that have a write, for clients that wait for more than one copy.

use super::Replica;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Member, WriteId, Writer};
use crate::core::sharding::placement::slot_of;

impl Replica {
    /// Returns the timestamp up to which this replica has applied all writes of `writer`.
    ///
    /// Returns zero if this node owns only a part of the writer's shard range, as in a reshard. The
    /// writer may have another map, and could not tell which part is meant. It then counts this
    /// node's copies by heartbeats, which name the slots.
    pub fn applied_upto(&mut self, writer: Writer) -> Timestamp {
        let range_slots = self.slots_of(writer.range);
        if !range_slots
            .difference(&self.range_states.slots())
            .is_empty()
        {
            return Timestamp::ZERO;
        }
        let overlapping = self
            .range_states
            .iter()
            .filter(|it| it.slots.intersects(&range_slots));
        let upto = overlapping.map(|range_state| range_state.coverage.clock.get(&writer));
        upto.min().unwrap_or_default()
    }

    /// Records that the peer `by` has acknowledged all writes up to `upto` that this node made as
    /// `writer`.
    pub fn record_push_ack(&mut self, by: Member, writer: Writer, upto: Timestamp) {
        self.push_acks.insert(by, (writer, upto));
    }

    /// Returns `(copies, owners)` for a write that this node made. `owners` counts the owners of
    /// `key`, and `copies` counts those known to have the write. Both counts include this node.
    pub fn count_copies(&self, key: &Key, id: &WriteId) -> (usize, usize) {
        let slot = slot_of(key);
        let others = self.cluster.members().filter(|it| *it != self.own);
        let owners = others.filter(|it| self.cluster.slots_of(*it).contains(slot));
        let has_copy = |member: &Member| {
            let ack = self.push_acks.get(member);
            let was_pushed =
                ack.is_some_and(|(writer, upto)| *writer == id.writer && *upto >= id.timestamp);
            let reports = self.stability.peer(*member, &self.cluster);
            was_pushed
                || reports.is_some_and(|reports| {
                    let mut range_states = reports.latest.report.range_states.iter();
                    range_states.any(|it| it.slots.contains(slot) && it.coverage.clock.covers(id))
                })
        };
        let mut copies = 1;
        let mut total = 1;
        for owner in owners {
            copies += usize::from(has_copy(&owner));
            total += 1;
        }
        (copies, total)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::sharding::slots::SlotSet;
    use crate::core::testing::{batch, heartbeat, member, replica, write_after, writer};

    #[test]
    fn a_copy_counts_once_its_owner_has_acknowledged_the_push_or_reported_the_write() {
        let mut origin = replica(1, &[2, 3]);
        let mut third = replica(3, &[1, 2]);
        let write = write_after(1, 5, &[]);
        let count = |replica: &Replica| replica.count_copies(&write.key, &write.id());
        origin.record_push_ack(member(2), writer(1), Timestamp::from_ms(4));
        origin.receive_heartbeat(heartbeat(&third, 0), 0);
        assert_eq!(count(&origin), (1, 3));
        origin.record_push_ack(member(2), writer(1), Timestamp::from_ms(5));
        assert_eq!(count(&origin), (2, 3));
        third.deliver(batch(0, vec![write.clone()]));
        assert_eq!(third.applied_upto(writer(1)), Timestamp::from_ms(5));
        origin.receive_heartbeat(heartbeat(&third, 0), 0);
        assert_eq!(count(&origin), (3, 3));
    }

    #[test]
    fn a_replica_that_lacks_a_slot_of_the_writers_range_acknowledges_no_write() {
        let mut peer = replica(2, &[1]);
        let write = write_after(1, 5, &[]);
        let slot = slot_of(&write.key);
        (peer.range_states).remove_slots(&SlotSet::between(slot, slot));
        peer.deliver(batch(0, vec![write]));
        assert_eq!(peer.applied_upto(writer(1)), Timestamp::ZERO);
    }
}

//! The identity under which this node makes its writes (protocol §1).
//!
//! Invariant: each identity writes to only one shard range, whose owners therefore receive all its
//! writes without gaps. No identity is used again once it has been replaced.

use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Member, Writer};
use crate::core::membership::cluster::NodeIdentity;
use crate::core::sharding::map::ShardMap;
use crate::core::store::OpenTotals;

/// The writer of this node's new writes, and the end of its sequence.
#[derive(Debug)]
pub(super) struct LocalWriter {
    member: Member,
    /// `None` if the active shard map gives the node no shard.
    current: Option<Writer>,
    /// The `generation` of the next identity.
    next_generation: Generation,
    /// The timestamp of the current identity's last write; zero if it has made none.
    last_written: Timestamp,
    /// Increments do not continue the totals that began at or below this timestamp.
    totals_ended: Timestamp,
}

impl LocalWriter {
    /// Returns the state of a node that owns no shard.
    pub(super) fn new(own: NodeIdentity) -> Self {
        Self {
            member: own.member,
            current: None,
            next_generation: own.generation,
            last_written: Timestamp::ZERO,
            totals_ended: Timestamp::ZERO,
        }
    }

    /// Takes a new identity if the node's shard range has changed.
    pub(super) fn follow(&mut self, map: &ShardMap) {
        let range = map.range_of(self.member);
        if range == self.current.map(|writer| writer.range) {
            return;
        }
        self.last_written = Timestamp::ZERO;
        self.current = range.map(|range| Writer {
            range,
            member: self.member,
            generation: self.next_generation,
        });
        self.next_generation = self.next_generation.next();
    }

    /// Takes a new identity in a later generation of the node.
    pub(super) fn renew(&mut self, generation: Generation, map: &ShardMap) {
        self.next_generation = generation;
        self.current = None;
        self.follow(map);
    }

    /// Records a new write, and returns the timestamp of the previous one.
    pub(super) fn record_write(&mut self, timestamp: Timestamp) -> Timestamp {
        debug_assert!(timestamp > self.last_written, "timestamps only grow");
        std::mem::replace(&mut self.last_written, timestamp)
    }

    /// Makes later increments start new totals, in place of those that began up to `timestamp`.
    pub(super) fn end_totals(&mut self, timestamp: Timestamp) {
        self.totals_ended = timestamp;
    }

    pub(super) fn current(&self) -> Option<Writer> {
        self.current
    }

    pub(super) fn open_totals(&self) -> Option<OpenTotals> {
        Some(OpenTotals {
            writer: self.current?,
            ended_upto: self.totals_ended,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::{member, replica};

    #[test]
    fn a_node_that_returns_to_a_shard_range_is_a_new_writer_there() {
        let mut writer = LocalWriter::new(replica(1, &[]).identity());
        let map = ShardMap::unsharded();
        writer.follow(&map);
        let first = writer.current().unwrap();
        writer.record_write(Timestamp::from_ms(5));
        writer.follow(&map);
        assert_eq!(writer.current(), Some(first));
        assert_eq!(
            writer.record_write(Timestamp::from_ms(6)),
            Timestamp::from_ms(5)
        );

        writer.follow(&ShardMap::initial([2, 3].map(member), 1).unwrap());
        assert_eq!(writer.open_totals(), None);
        writer.follow(&map);
        let second = writer.current().unwrap();
        assert!(second.range == first.range && second.generation > first.generation);
        assert_eq!(writer.record_write(Timestamp::from_ms(7)), Timestamp::ZERO);
    }
}

//! Tracks which of this node's writes each peer has, from its acknowledgements and its reports. The
//! result is used for clients that wait until a write is replicated, and for the replication lag
//! metric.
//!
//! Invariant: an acknowledgement counts only while its sender runs in the same generation. A peer
//! that has restarted may have lost the writes.
//!
//! The replica keeps no list of its writes, so it estimates the lag. The estimate starts at the
//! tick at which a peer first falls behind. When the peer confirms more writes, the start moves up
//! to the time of the last confirmed write, because every write that the peer still lacks is newer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::held_slots::HeldSlots;
use crate::core::Millis;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Member, WriteId, Writer};
use crate::core::id::{Address, Key};
use crate::core::membership::cluster::ClusterState;
use crate::core::replica::peers::Peers;
use crate::core::sharding::placement::slot_of;

/// The state of a peer that lacks some of this replica's writes.
#[derive(Debug, Clone, Copy)]
struct Lag {
    /// The timestamp of the last write that the peer has confirmed.
    confirmed: Timestamp,
    since: Millis,
}

/// Tracks which of this node's writes each peer has, and for how long a peer has been behind.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    /// The peers to which this node pushes its writes.
    recipients: Arc<BTreeSet<Address>>,
    /// For each peer, the writer and timestamp of the latest write that the peer has acknowledged.
    push_acks: BTreeMap<Member, (Writer, Timestamp)>,
    /// The peers that lacked some of this node's writes at the last tick.
    lags: BTreeMap<Member, Lag>,
}

impl Copies {
    pub(crate) fn set_recipients(&mut self, recipients: BTreeSet<Address>) {
        self.recipients = Arc::new(recipients);
    }

    pub(crate) fn recipients(&self) -> &Arc<BTreeSet<Address>> {
        &self.recipients
    }

    /// Records that the peer `by` has acknowledged all writes up to `upto` that this node made as
    /// `writer`.
    pub(crate) fn record_push_ack(&mut self, by: Member, writer: Writer, upto: Timestamp) {
        self.push_acks.insert(by, (writer, upto));
    }

    /// Drops the acknowledgements of the peers that have left or restarted.
    pub(crate) fn prune(&mut self, before: &ClusterState, after: &ClusterState) {
        self.push_acks.retain(|peer, _| {
            after.is_member(*peer) && after.generation(*peer) == before.generation(*peer)
        });
    }

    /// Returns `(copies, owners)` for a write that this node made. `owners` counts the owners of
    /// `key`, and `copies` counts those known to have the write. Both counts include this node.
    pub(crate) fn count(&self, peers: &Peers, key: &Key, id: &WriteId) -> (usize, usize) {
        let slot = slot_of(key);
        let others = peers.others();
        let owners = others.filter(|it| peers.cluster().slots_of(*it).contains(slot));
        let has_copy = |member: &Member| {
            let ack = self.push_acks.get(member);
            let was_pushed =
                ack.is_some_and(|(writer, upto)| *writer == id.writer && *upto >= id.timestamp);
            let reports = peers.reports(*member);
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

    /// Returns for how many milliseconds each of `receivers` has lacked a write that this replica
    /// accepted. The results are up to one tick too low.
    pub(crate) fn measure_lags(
        &mut self,
        peers: &Peers,
        slots: &HeldSlots,
        receivers: impl IntoIterator<Item = Member>,
        wall_ms: u64,
        now: Millis,
    ) -> BTreeMap<Member, Millis> {
        let before = std::mem::take(&mut self.lags);
        let mut lags_ms = BTreeMap::new();
        for peer in receivers {
            let lag = self
                .confirmed_if_behind(peers, slots, peer)
                .map(|confirmed| {
                    let written_at = now.saturating_sub(wall_ms.saturating_sub(confirmed.ms()));
                    let since = match before.get(&peer) {
                        None => now,
                        Some(lag) if lag.confirmed < confirmed => lag.since.max(written_at),
                        Some(lag) => lag.since,
                    };
                    Lag { confirmed, since }
                });
            lags_ms.insert(peer, lag.map_or(0, |lag| now - lag.since));
            self.lags.extend(lag.map(|lag| (peer, lag)));
        }
        lags_ms
    }

    /// Returns the timestamp up to which `peer` has this node's writes, or `None` if the peer has
    /// all of them. The writes of this node's earlier generations count too.
    fn confirmed_if_behind(
        &self,
        peers: &Peers,
        slots: &HeldSlots,
        peer: Member,
    ) -> Option<Timestamp> {
        let clocks = slots.assigned().iter().map(|it| &it.coverage.clock);
        let entries = clocks.flat_map(|clock| clock.recent().iter());
        let own = entries.filter(|(writer, _)| writer.member == peers.own());
        let behind = own.filter_map(|(writer, last)| {
            let confirmed = self.confirmed_upto(peers, peer, writer);
            let is_owner = || {
                peers
                    .cluster()
                    .slots_of(peer)
                    .intersects_range(writer.range)
            };
            (confirmed < last && is_owner()).then_some(confirmed)
        });
        behind.min()
    }

    fn confirmed_upto(&self, peers: &Peers, peer: Member, writer: Writer) -> Timestamp {
        let ack = self.push_acks.get(&peer).filter(|(of, _)| *of == writer);
        let reports = peers.reports(peer).into_iter();
        let states = reports.flat_map(|reports| &reports.latest.report.range_states);
        let states = states.filter(|state| state.slots.intersects_range(writer.range));
        let reported = states.map(|state| state.coverage.clock.get(&writer)).min();
        reported.max(ack.map(|(_, upto)| *upto)).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::replica::Replica;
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
    fn the_acknowledgement_of_a_peer_that_has_restarted_is_no_copy() {
        let peers = replica(1, &[2]).peers;
        let write = write_after(1, 5, &[]);
        let mut copies = Copies::default();
        copies.record_push_ack(member(2), writer(1), write.id().timestamp);
        copies.prune(peers.cluster(), peers.cluster());
        assert_eq!(copies.count(&peers, &write.key, &write.id()), (2, 2));
        let mut restarted = ClusterState::clone(peers.cluster());
        restarted.record_generation(member(2), writer(2).generation.successor(5_000, 0));
        copies.prune(peers.cluster(), &restarted);
        assert_eq!(copies.count(&peers, &write.key, &write.id()), (1, 2));
    }
}

//! Queries about the other members' progress, for status output and for operations that wait for
//! the whole cluster, such as a reshard.

use std::collections::BTreeSet;

use super::Replica;
use crate::core::id::ShardId;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Member, ShardRange};
use crate::core::membership::liveness::Contact;
use crate::core::replica::stability::{PeerReports, includes_all};
use crate::core::sharding::map::MapId;

/// How far one member is in switching to the newest shard map, as far as this node knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct MemberProgress {
    /// The member that this entry describes.
    pub member: Member,
    /// True if the failure detector considers the member up.
    pub up: bool,
    /// True if the member was forgotten automatically and has not returned.
    pub is_away: bool,
    /// True if the member is silent, and this node's copy or the pending shard map waits for it.
    pub is_awaited: bool,
    /// True if this node knows a shard map that the member has not activated yet.
    pub has_pending_map: bool,
    /// The member's active shard map, or `None` if the member has sent no heartbeat in its current
    /// generation (run).
    pub map: Option<MapId>,
    /// True once the member has copied all slots that the newest shard map assigns to it.
    pub ready: bool,
    /// True if this node cannot start because it cannot get a link to the member.
    pub blocks_bootstrap: bool,
    /// Whether this node hears the member on its own link, and why not.
    pub contact: Contact,
}

impl Replica {
    /// True if every peer that is up has sent a heartbeat and its reports satisfy `predicate`.
    pub fn all_up(&self, predicate: impl Fn(&PeerReports) -> bool) -> bool {
        let others = self.up.iter().copied().filter(|it| *it != self.own);
        self.stability.all(others, &self.cluster, predicate)
    }

    /// Like [`Replica::all_up`], but skips the peers whose links are broken. Such a peer stays up
    /// for as long as another node hears it, and sends this node no heartbeat meanwhile.
    pub(super) fn all_up_and_linked(&self, predicate: impl Fn(&PeerReports) -> bool) -> bool {
        let is_linked = |it: &Member| *it != self.own && self.link(*it).contact != Contact::Absent;
        let linked = self.up.iter().copied().filter(is_linked);
        self.stability.all(linked, &self.cluster, predicate)
    }

    /// True if this node and all peers that are up have activated this map or a later one.
    pub fn is_map_active_everywhere(&self, map: MapId) -> bool {
        let has_activated = |reports: &PeerReports| reports.latest.cluster.active_map().id() >= map;
        self.cluster.active_map().id() >= map && self.all_up(has_activated)
    }

    /// True if every peer that is up has reported that it has all of this node's writes. For each
    /// peer, only the slots that both nodes hold count.
    pub fn is_replicated_everywhere(&self) -> bool {
        let range_states: Vec<_> = self.held_states().cloned().collect();
        self.all_up(|reports| {
            includes_all(reports.latest.report.range_states.iter(), &range_states)
        })
    }

    /// Returns this node's shard, or `None` if it has none or the cluster is unsharded.
    pub fn shard(&self) -> Option<ShardId> {
        let map = self.cluster.active_map();
        let range = map.range_of(self.own).filter(|_| map.is_sharded());
        range.map(ShardRange::shard)
    }

    /// Returns the member that delays tombstone collection the most, among those that are down.
    /// This is the member whose last reported progress (its closed timestamp) is the oldest.
    pub fn held_back_by(&self) -> Option<Member> {
        let closed_timestamp_of = |member: &Member| {
            let reports = self.stability.peer(*member, &self.cluster);
            reports.map_or(Timestamp::ZERO, |reports| {
                reports.latest.report.closed_timestamp
            })
        };
        let others = self.cluster.members().filter(|member| *member != self.own);
        let down = others.filter(|member| !self.up.contains(member));
        down.min_by_key(closed_timestamp_of)
    }

    /// Returns the silent members for which this node's copy or the pending shard map waits.
    pub fn awaited_members(&self) -> BTreeSet<Member> {
        let pending = self.cluster.newest_map();
        let stranded = self.stranded_slots();
        let owners = pending.nodes().filter(|_| !stranded.is_empty());
        let owners = owners.filter(|it| pending.slots_of(*it).intersects(&stranded));
        owners
            .chain(self.bootstrap.awaited.iter().copied())
            .collect()
    }

    /// Returns how far each member is in switching to the newest shard map, sorted by address. The
    /// list includes the members that are away, and this node even if it was forgotten.
    pub fn member_progress(&self) -> Vec<MemberProgress> {
        let awaited = self.awaited_members();
        let newest = self.cluster.newest_map().id();
        let progress_of = |member: Member| {
            let reports = self.stability.peer(member, &self.cluster);
            let (map, ready) = if member == self.own {
                (Some(self.cluster.active_map().id()), self.is_ready())
            } else {
                let latest = reports.map(|reports| &reports.latest);
                let map = latest.map(|latest| latest.cluster.active_map().id());
                let current = latest.filter(|it| it.cluster.newest_map().id() >= newest);
                (map, current.is_some_and(|it| it.report.ready))
            };
            let is_away = self.cluster.is_away(member);
            MemberProgress {
                member,
                up: self.up.contains(&member) && !is_away,
                is_away,
                map,
                ready,
                blocks_bootstrap: self.bootstrap_blockers().contains(&member),
                is_awaited: awaited.contains(&member),
                has_pending_map: map.is_some_and(|map| map < newest),
                contact: self.link(member).contact,
            }
        };
        let is_listed = |member: &Member| {
            *member == self.own || self.cluster.is_member(*member) || self.cluster.is_away(*member)
        };
        self.cluster
            .known_members()
            .filter(is_listed)
            .map(progress_of)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::{batch, bootstrapped, heartbeat, member, wall, write_after};

    /// Returns the replica of member 1 in a three-member cluster. It considers the members in `up`
    /// to be up.
    fn with_up(up: &[u16]) -> Replica {
        let mut replica = bootstrapped(1, &[2, 3]);
        let up = up.iter().copied().map(member).collect();
        replica.set_cluster(replica.cluster().clone(), up, 10);
        replica
    }

    #[test]
    fn a_write_is_replicated_everywhere_once_all_peers_that_are_up_report_it() {
        let mut replica = with_up(&[1, 2]);
        let mut peer = bootstrapped(2, &[1, 3]);
        let push = batch(0, vec![write_after(3, 5, &[])]);
        replica.deliver(push.clone());
        replica.receive_heartbeat(heartbeat(&peer, 10), 10);
        assert!(!replica.is_replicated_everywhere());
        peer.deliver(push);
        replica.receive_heartbeat(heartbeat(&peer, 10), 10);
        assert!(replica.is_replicated_everywhere());
    }

    #[test]
    fn the_down_member_with_the_earliest_closed_timestamp_holds_tombstones_back() {
        assert_eq!(with_up(&[1, 2, 3]).held_back_by(), None);
        let mut replica = with_up(&[1]);
        for (n, closed_ms) in [(2, 50), (3, 40)] {
            let mut peer = bootstrapped(n, &[1]);
            peer.tick(10, wall(closed_ms));
            replica.receive_heartbeat(heartbeat(&peer, closed_ms), 10);
        }
        assert_eq!(replica.held_back_by(), Some(member(3)));
    }

    #[test]
    fn a_member_that_has_sent_no_heartbeat_has_no_map_and_is_not_ready() {
        let mut replica = with_up(&[1, 2]);
        replica.receive_heartbeat(heartbeat(&bootstrapped(2, &[1, 3]), 10), 10);
        let progress = replica.member_progress().into_iter();
        let progress: Vec<_> = progress
            .map(|it| (it.up, it.map.is_some(), it.ready))
            .collect();
        assert_eq!(
            progress,
            [
                (true, true, true),
                (true, true, true),
                (false, false, false)
            ]
        );
    }
}

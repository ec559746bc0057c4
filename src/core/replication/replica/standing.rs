//! How far the other nodes are, for whoever waits for them.

use super::Replica;
use crate::core::id::ShardId;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Member, ShardRange};
use crate::core::replication::stability::{PeerReports, includes_all};
use crate::core::sharding::map::MapId;

/// One node of the cluster, as another one knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemberProgress {
    /// Who.
    pub member: Member,
    /// Whether it is believed up.
    pub up: bool,
    /// The map by which it goes, if it was heard.
    pub map: Option<MapId>,
    /// Whether it has what is its by the newest map.
    pub ready: bool,
}

impl Replica {
    /// Whether this is true of all others who are up.
    pub fn all_up(&self, is_so: impl Fn(&PeerReports) -> bool) -> bool {
        let others = self.up.iter().copied().filter(|it| *it != self.own);
        self.stability.all(others, &self.cluster, is_so)
    }

    /// Whether all who are up go by this map, or a later one.
    pub fn is_map_active_everywhere(&self, map: MapId) -> bool {
        let goes_by = |heard: &PeerReports| heard.latest.cluster.active_map().id() >= map;
        self.cluster.active_map().id() >= map && self.all_up(goes_by)
    }

    /// Whether all who are up have what this one has, as far as they keep it.
    pub fn is_replicated_everywhere(&self) -> bool {
        let range_states: Vec<_> = self.held_states().cloned().collect();
        self.all_up(|heard| includes_all(heard.latest.report.range_states.iter(), &range_states))
    }

    /// The shard that it keeps, where there are shards.
    pub fn shard(&self) -> Option<ShardId> {
        let map = self.cluster.active_map();
        let group = map.range_of(self.own).filter(|_| map.is_sharded());
        group.map(ShardRange::shard)
    }

    /// Returns the down member with the earliest closed timestamp: tombstones wait for it.
    pub fn held_back_by(&self) -> Option<Member> {
        let watermark_of = |member: &Member| {
            let heard = self.stability.peer(*member, &self.cluster);
            heard.map_or(Timestamp::ZERO, |heard| {
                heard.latest.report.closed_timestamp
            })
        };
        let others = self.cluster.members().filter(|member| *member != self.own);
        let down = others.filter(|member| !self.up.contains(member));
        down.min_by_key(watermark_of)
    }

    /// How far each member is, sorted by address. This node is listed even if it is forgotten.
    pub fn member_progress(&self) -> Vec<MemberProgress> {
        let of = |member: Member| {
            let heard = self.stability.peer(member, &self.cluster);
            let (map, ready) = if member == self.own {
                (Some(self.cluster.active_map().id()), self.is_ready())
            } else {
                let latest = heard.map(|heard| &heard.latest);
                let map = latest.map(|latest| latest.cluster.active_map().id());
                (map, latest.is_some_and(|latest| latest.report.ready))
            };
            MemberProgress {
                member,
                up: self.up.contains(&member),
                map,
                ready,
            }
        };
        let is_listed = |member: &Member| *member == self.own || self.cluster.is_member(*member);
        self.cluster
            .known_members()
            .filter(is_listed)
            .map(of)
            .collect()
    }
}

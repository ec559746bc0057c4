//! Decides how often each peer gets a heartbeat (protocol §5).
//!
//! Watermarks advance only if all pairs of members exchange heartbeats, so the number of heartbeats
//! grows with the square of the cluster's size. Only nodes that share slots need frequent
//! heartbeats. In a large cluster, all other links are *slow*: they carry only one in every
//! [`SLOW_STRIDE`] heartbeats.

use std::collections::BTreeSet;

use crate::core::Millis;
use crate::core::id::Address;
use crate::core::id::writer::Member;
use crate::core::membership::cluster::ClusterState;
use crate::core::wire::link::SLOW_STRIDE;

/// The settings of a [`Cadence`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CadenceRules {
    /// The time between heartbeats.
    pub heartbeat_ms: u64,
    /// In a cluster of at most this many members, every peer gets every heartbeat.
    pub small_cluster_max: usize,
}

/// The schedule of one node's heartbeats.
#[derive(Debug)]
pub struct Cadence {
    rules: CadenceRules,
    /// The peers that get every heartbeat; `None` if all do.
    fast: Option<BTreeSet<Member>>,
    /// When the next heartbeat is due for the peers that are not in `fast`.
    slow_due: Millis,
}

impl Cadence {
    /// Returns a schedule in which every peer gets every heartbeat.
    pub fn new(rules: CadenceRules) -> Self {
        Self {
            rules,
            fast: None,
            slow_due: 0,
        }
    }

    /// Updates the schedule of the node `own` for a new cluster state.
    pub fn set_cluster(&mut self, own: Member, cluster: &ClusterState) {
        let is_large = cluster.members().count() > self.rules.small_cluster_max;
        self.fast = is_large.then(|| cluster.shard_peers(own));
    }

    /// Returns the number of heartbeat intervals between two heartbeats to `peer`.
    pub fn stride(&self, peer: Address) -> u8 {
        match &self.fast {
            Some(fast) if !fast.contains(&Member::new(peer)) => SLOW_STRIDE,
            _ => 1,
        }
    }

    /// Records that a heartbeat is sent at `now`. Returns true if this heartbeat also goes to the
    /// slow links, which get only one heartbeat in [`SLOW_STRIDE`].
    pub fn includes_slow_links(&mut self, now: Millis) -> bool {
        let is_due = now >= self.slow_due;
        if is_due {
            // Subtract half an interval. Otherwise a timer that fires slightly early would delay
            // the slow links' heartbeat by a whole interval.
            let interval = self.rules.heartbeat_ms;
            self.slow_due = now + u64::from(SLOW_STRIDE) * interval - interval / 2;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::sharding::map::ShardMap;
    use crate::core::testing::{member, writer};

    /// Returns the schedule of node 1 in a cluster of `nodes` nodes in two shards.
    fn cadence(nodes: u16) -> Cadence {
        let mut cadence = Cadence::new(CadenceRules {
            heartbeat_ms: 250,
            small_cluster_max: 4,
        });
        let map = ShardMap::initial((1..=nodes).map(member), 2).unwrap();
        let cluster = ClusterState::new(member(1), writer(1).generation, &[], map);
        cadence.set_cluster(member(1), &cluster);
        cadence
    }

    #[test]
    fn only_links_to_other_shards_of_a_large_cluster_are_slow() {
        let strides = |nodes| [2, 3].map(|n| cadence(nodes).stride(member(n).address()));
        assert_eq!(strides(4), [1, 1]);
        assert_eq!(strides(5), [SLOW_STRIDE, 1]);
    }

    #[test]
    fn slow_links_get_one_heartbeat_a_second_however_many_are_sent() {
        for step in [25, 250] {
            let mut cadence = cadence(5);
            let times = (0..2_000).step_by(step);
            let sent: Vec<_> = times
                .filter(|at| cadence.includes_slow_links(*at))
                .collect();
            assert!(sent.len() <= 3 && sent[1] <= 1_000, "{sent:?}");
        }
    }
}

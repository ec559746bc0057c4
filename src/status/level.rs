//! The [`Level`] of a cluster, which determines the kinds of writes in use. The level never affects
//! whether the cluster counts as healthy.

use super::finding::Finding;
use super::snapshot::{ClusterSnapshot, ReplicaSnapshot};
use crate::core::wire::Level;

/// The lowest level, which is also assumed for a node whose release reports no level.
pub(crate) const LEVEL_MIN: u64 = 1;
/// The highest level of this release.
pub(crate) const LEVEL_MAX: u64 = 5;

impl ReplicaSnapshot {
    /// Returns the member's level, or `None` if the member has not responded.
    pub(crate) fn level(&self) -> Option<u64> {
        (!self.gauges.is_empty()).then(|| self.gauges.level.unwrap_or(LEVEL_MIN))
    }
}

impl ClusterSnapshot {
    /// Returns the highest level of any member. The other members adopt that level.
    pub(super) fn level(&self) -> u64 {
        let levels = self.replicas.iter().filter_map(ReplicaSnapshot::level);
        levels.max().unwrap_or(LEVEL_MIN)
    }
}

/// Returns a note that suggests raising the cluster's level, but only if the raise would succeed:
/// all members must be up and upgraded.
pub(crate) fn note(cluster: &ClusterSnapshot) -> Option<Finding> {
    let level = cluster.level();
    let can_rise = |it: &ReplicaSnapshot| {
        let version = it.gauges.version.as_deref().unwrap_or_default();
        let is_outdated = ["0.2.", "0.3.", "0.4.", "0.5."]
            .iter()
            .any(|it| version.starts_with(it));
        it.gauges.level == Some(level) && !is_outdated && !it.is_down()
    };
    let release = Level::from_number(level)
        .filter(|it| *it < Level::HIGHEST)?
        .oldest_release();
    cluster.replicas.iter().all(can_rise).then(|| {
        Finding::new(
            format!("at level {level}, the cluster can still go back to release {release}"),
            format!("to keep this release, run causet level {LEVEL_MAX}"),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bounds_are_those_of_the_protocol() {
        let levels = (0..10).filter(|number| Level::from_number(*number).is_some());
        assert!(levels.eq(LEVEL_MIN..=LEVEL_MAX));
    }
}

//! Derives the role of each Redis database, such as `cache` or `queue:SITE`, from the key prefixes
//! that a node reports. It does not matter which flags have set those prefixes.

use super::gauges::Gauges;
use super::snapshot::ClusterSnapshot;
use crate::core::accounting::databases::{DATABASES, REDIS_KEY_ROOT};
use crate::core::accounting::prefixes::KeyPrefixes;

/// Returns the number and the role of each Redis database whose keys all have one role, in the
/// notation of `--redis-db`. The roles come from a single node; other checks report nodes that
/// differ.
pub(crate) fn roles(cluster: &ClusterSnapshot) -> Vec<(u8, String)> {
    let ports = cluster.flagged(|it| it.redis_port.is_some());
    let Some(node) = ports.min_by_key(|it| it.address != cluster.selected) else {
        return Vec::new();
    };
    let numbered = |number| Some((number, role_of(number, &node.gauges)?));
    (0..DATABASES).filter_map(numbered).collect()
}

fn role_of(database: u8, node: &Gauges) -> Option<String> {
    let root = format!("{REDIS_KEY_ROOT}{database}/");
    let covers = |prefix: &str| prefix == KeyPrefixes::ALL_KEYS || root.starts_with(prefix);
    let any_covers = |prefixes: &[String]| prefixes.iter().any(|it| covers(it));
    let site_in = |assignments: &[String]| {
        let mut pairs = assignments.iter().filter_map(|it| it.split_once('='));
        pairs.find(|it| covers(it.1)).map(|it| it.0.to_owned())
    };
    let home = (site_in(&node.redis_queues).map(|site| format!("queue:{site}")))
        .or_else(|| site_in(&node.redis_assignments).map(|site| format!("home:{site}")))
        .or_else(|| any_covers(&node.redis_global_prefixes).then(|| "global".to_owned()));
    let eviction = if any_covers(&node.redis_session_prefixes) {
        Some("sessions")
    } else {
        any_covers(&node.evictable_prefixes).then_some("cache")
    };
    let parts: Vec<_> = eviction.into_iter().chain(home.as_deref()).collect();
    (!parts.is_empty()).then(|| parts.join("+"))
}

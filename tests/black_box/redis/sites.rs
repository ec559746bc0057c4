//! The nodes of a site relay their commands to its home, and so behave like one Redis.

mod balancer;
mod capacity;
mod claims;
mod decisions;
mod faults;
mod groups;
mod held_script;
pub(crate) mod long_scripts;
mod publishing;
mod relay;
mod replicas;
mod room;
mod script_limits;
mod scripts;
mod sentinel;
mod slow_readers;
mod stalls;

use crate::support::redis::{Client, TwoSites, await_home, await_home_among, site_node};
use crate::support::{Cluster, Replica, timeouts};

const GLOBAL: &[(&str, &str)] = &[
    ("redis-global", "redis/0/global:"),
    ("redis-global-site", "east"),
];

/// The budgets for scripts and messages follow that for bodies.
const SMALL_BUDGETS: &[(&str, &str)] = &[
    ("bodies-max-bytes", "16777216"),
    ("body-max-bytes", "2097152"),
];

/// Starts the sites `east` and `west`, with one node each.
pub(super) fn two_sites() -> TwoSites {
    two_sites_with(&[])
}

pub(super) fn two_sites_with(settings: &[(&str, &str)]) -> TwoSites {
    timeouts::detect_silence();
    let nodes =
        ["east", "west"].map(|it| site_node(it, timeouts::QUICK_RECOVERY).settings(settings));
    let (cluster, proxy) = Cluster::behind_proxy(nodes);
    for node in [0, 1] {
        await_home_among(&cluster, &[node], "site");
    }
    TwoSites { cluster, proxy }
}

/// Returns the nodes of a site, beginning with its home.
pub(super) fn home_first<const N: usize>(cluster: &Cluster) -> [usize; N] {
    let home = await_home(cluster);
    std::array::from_fn(|offset| (home + offset) % cluster.iter().len())
}

/// Connects to the nodes of a site, beginning with its home.
pub(super) fn clients<const N: usize>(cluster: &Cluster) -> [Client; N] {
    home_first(cluster).map(|it| Client::of(&cluster[it]))
}

/// Restarts the home, which hands its site over to another node of the roster.
pub(super) fn restart_home(cluster: &mut Cluster) {
    let home = await_home(cluster);
    cluster[home].stop();
    cluster[home].rejoin();
    cluster.await_connected();
    assert_ne!(await_home(cluster), home, "the home has failed back");
}

/// Makes `node` the home of a site with one shard, by stopping all other nodes for a moment.
pub(crate) fn move_home_to(cluster: &mut Cluster, node: usize) {
    if await_home(cluster) == node {
        return;
    }
    let others: Vec<_> = (0..cluster.iter().len()).filter(|it| *it != node).collect();
    for &other in &others {
        cluster[other].stop();
    }
    await_home_among(cluster, &[node], "site");
    for &other in &others {
        cluster[other].rejoin();
    }
    cluster.await_connected();
    assert_eq!(await_home(cluster), node);
}

/// Returns the sum of the port's counters whose series have all these words.
fn counted(node: &Replica, words: &[&str]) -> u64 {
    let sum = node.metrics().sum(&[&["causet_redis_"], words].concat());
    sum.abs().to_string().parse().unwrap()
}

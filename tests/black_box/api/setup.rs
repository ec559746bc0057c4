//! Starts replicas whose behaviour does not depend on the speed of the machine.

use crate::support::proxy::Proxy;
use crate::support::{Cluster, Replica, ReplicaBuilder, timeouts};

/// The setting that allows [`ENDLESS_WAIT`].
pub(super) const UNCAPPED: (&str, &str) = ("wait-max-ms", "3600000");

/// A preference that outlasts the test, so a response shows that the wait has not run out.
pub(super) const ENDLESS_WAIT: &str = "wait=3600";

/// The setting with which a starting replica serves only after a peer has responded.
pub(super) const AWAITS_PEER: (&str, &str) = ("bootstrap-ms", "3600000");

/// Prepares a replica that is ready only when it has copied the data of `peer`.
pub(super) fn joining(peer: &Replica) -> ReplicaBuilder {
    let builder = Replica::builder().view(peer.name());
    builder.settings(&[AWAITS_PEER])
}

/// Starts a cluster whose replicas notice a partition, and use their links as soon as it heals.
pub(super) fn noticing_partitions(count: usize) -> (Cluster, Proxy) {
    timeouts::detect_silence();
    Cluster::with_proxy_and_settings(count, &[("settle-ms", "0")])
}

/// Waits until `replica` has steady links to `peers` nodes. It is ready once it has one.
#[track_caller]
pub(super) fn await_steady_links(replica: &Replica, peers: u32) {
    const STEADY: u32 = 2;
    replica.await_gauge("causet_link_state", STEADY * peers);
}

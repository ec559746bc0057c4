//! Replicas need only their one TCP port.

use super::cluster::{A, B, C, ContainerCluster};
use super::docker;
use crate::support::{Metadata, timeouts};

/// The address of Docker's resolver, 127.0.0.11, as `/proc/net/udp` prints it on a little-endian
/// machine. The resolver has a socket in every container.
const DOCKER_RESOLVER: &str = "0B00007F:";

/// Returns the kernel's UDP counters by name, over IPv4 and IPv6. They count sent and received
/// datagrams, and also datagrams to closed ports.
fn udp_counters(container: &str) -> Vec<(String, String)> {
    let snmp = read_proc(container, "snmp");
    let mut rows = snmp.lines().filter_map(|line| line.strip_prefix("Udp: "));
    let names = rows.next().unwrap();
    let values = rows.next().unwrap();
    let ipv4 = names.split_whitespace().zip(values.split_whitespace());
    let snmp6 = read_proc(container, "snmp6");
    let rows = snmp6.lines().filter(|line| line.starts_with("Udp6"));
    let ipv6 = rows.filter_map(|line| line.split_once(char::is_whitespace));
    let owned = |(name, value): (&str, &str)| (name.to_owned(), value.trim().to_owned());
    ipv4.chain(ipv6).map(owned).collect()
}

/// Returns the local addresses of the container's UDP sockets, except for Docker's resolver.
fn udp_sockets(container: &str) -> Vec<String> {
    let tables = ["udp", "udp6"].map(|file| read_proc(container, file));
    let rows = tables.iter().flat_map(|table| table.lines().skip(1));
    let addresses = rows.filter_map(|row| row.split_whitespace().nth(1));
    let others = addresses.filter(|address| !address.starts_with(DOCKER_RESOLVER));
    others.map(str::to_owned).collect()
}

/// Reads a file of `/proc/net`. A missing file reads as empty, because a kernel may lack IPv6.
fn read_proc(container: &str, file: &str) -> String {
    let script = format!("test ! -e /proc/net/{file} || cat /proc/net/{file}");
    docker::run(&["exec", container, "sh", "-c", &script])
}

#[track_caller]
fn assert_no_udp(container: &str) {
    assert_eq!(udp_sockets(container), [""; 0], "sockets of {container}");
    let mut counters = udp_counters(container);
    assert!(counters.iter().any(|(name, _)| name == "OutDatagrams"));
    // The host may send multicast or broadcast datagrams to the bridge, such as those of mDNS.
    counters.retain(|(name, value)| value != "0" && !name.ends_with("IgnoredMulti"));
    assert!(counters.is_empty(), "{container} counts {counters:?}");
}

/// `VIEW` holds IP addresses, so the replicas do not even query a name server.
#[test]
fn a_cluster_forms_replicates_and_detects_a_failure_without_udp() {
    timeouts::detect_silence();
    let Some(cluster) = ContainerCluster::start("tcp-only") else {
        return;
    };
    let written = cluster.put(A, "x", "sent", &Metadata::none()).metadata();
    for replica in [B, C] {
        cluster.await_value(replica, "x", "sent", &written);
    }

    // A frozen replica closes no connection, so the others must detect its silence. Unlike a killed
    // container, it also keeps its counters.
    cluster.freeze(C);
    cluster.await_views(&[A, B]);
    cluster.thaw(C);
    cluster.await_full_views();

    for replica in cluster.all() {
        assert_no_udp(&cluster.container(replica));
    }
}

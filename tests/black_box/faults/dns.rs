//! Clusters whose host names resolve slowly, not at all, or to several addresses.

use crate::support::name_server::{BlackHole, Mode, NameServer};
use crate::support::shards::{write_chain, write_chain_from};

use crate::support::{
    Cluster, Metadata, Replica, ReplicaBuilder, TIMEOUT, eventually, http, ports, until,
};

const IPV4: &str = "127.0.0.1";
const IPV6: &str = "::1";

/// The host names and ports of a cluster's nodes.
struct Hosts<'a> {
    server: &'a NameServer,
    ports: Vec<u16>,
}

impl<'a> Hosts<'a> {
    /// Reserves a port for each of `count` nodes, and makes their names resolve to `addresses`.
    fn new(server: &'a NameServer, count: usize, addresses: &[&str]) -> Self {
        (0..count).for_each(|node| server.set_addresses(&host(node), addresses));
        let ports = (0..count).map(|_| ports::take()).collect();
        Self { server, ports }
    }

    /// Returns the `HOST:PORT` of every node, sorted as in a view.
    fn names(&self) -> Vec<String> {
        let name = |(node, port)| format!("{}:{port}", host(node));
        self.ports.iter().enumerate().map(name).collect()
    }

    /// Prepares a node that listens on 127.0.0.1 and has all nodes in its `VIEW`.
    fn builder(&self, node: usize) -> ReplicaBuilder {
        let names = self.names();
        let builder = ReplicaBuilder::fixed(ports::loopback(self.ports[node]));
        let builder = builder.settings(&[("socket-address", &names[node])]);
        self.server.attach(builder.view(names.join(",")))
    }

    /// Starts all nodes, each as `configure` changes it, and waits until they are connected.
    #[track_caller]
    fn start(&self, configure: impl Fn(ReplicaBuilder) -> ReplicaBuilder) -> Cluster {
        let spawn = |node| configure(self.builder(node)).spawn();
        let cluster = Cluster::from((0..self.ports.len()).map(spawn).collect::<Vec<_>>());
        self.await_connected(&cluster);
        cluster
    }

    /// Waits until every node is ready, has a steady link to every other node, and has a full view.
    #[track_caller]
    fn await_connected(&self, cluster: &Cluster) {
        cluster.iter().for_each(Replica::await_ready);
        cluster.await_links(TIMEOUT);
        eventually(TIMEOUT, "all views are full", || {
            let views: Vec<_> = cluster.iter().map(Replica::view).collect();
            let are_full = views.iter().all(|view| *view == self.names());
            are_full.ok_or(views)
        });
    }
}

fn host(node: usize) -> String {
    format!("node-{node}.test")
}

fn in_two_shards(builder: ReplicaBuilder) -> ReplicaBuilder {
    builder.settings(&[("shard-count", "2")])
}

fn with_default_listen(builder: ReplicaBuilder) -> ReplicaBuilder {
    builder.at([127, 0, 0, 1], None)
}

/// Asserts that every node serves the first `keys` keys of [`write_chain`]. In a sharded cluster,
/// each node has to forward some of the reads, and to open a connection to the other shard.
#[track_caller]
fn assert_all_serve(cluster: &Cluster, keys: usize, metadata: &Metadata) {
    for replica in cluster.iter() {
        for n in 0..keys {
            let read = replica.get_waiting(&format!("key{n}"), metadata);
            assert_eq!(read.expect_status(200).json()["value"], n);
        }
        await_key_count(replica, keys);
    }
}

/// Waits until the replica counts `keys` keys in all shards. A read travels on an existing link,
/// but the count of another shard needs a connection from this replica.
#[track_caller]
fn await_key_count(replica: &Replica, keys: usize) {
    eventually(TIMEOUT, "the replica counts all keys", || {
        let response = replica.fetch("/kvs?count=true");
        let is_complete = response.status == 200 && response.json()["count"] == keys;
        is_complete.ok_or(response)
    });
}

#[track_caller]
fn assert_replicates(cluster: &Cluster) {
    assert_all_serve(cluster, 12, &write_chain(cluster, 12));
}

#[test]
fn a_cluster_replicates_and_forwards_although_each_lookup_takes_600_ms() {
    let Some(server) = NameServer::new(Mode::Slow) else {
        return;
    };
    assert_replicates(&Hosts::new(&server, 4, &[IPV4]).start(in_two_shards));
}

/// Breaks the name server of a running cluster before any request has been forwarded, so that the
/// nodes have to open new connections to the addresses that they know.
fn replicates_and_forwards_after_the_name_server_turns(mode: Mode) {
    let Some(server) = NameServer::new(Mode::Healthy) else {
        return;
    };
    let cluster = Hosts::new(&server, 4, &[IPV4]).start(in_two_shards);
    server.set_mode(mode);
    assert_replicates(&cluster);
}

#[test]
fn a_running_cluster_replicates_and_forwards_while_lookups_fail() {
    replicates_and_forwards_after_the_name_server_turns(Mode::Failing);
}

#[test]
fn a_running_cluster_replicates_and_forwards_while_the_name_server_is_silent() {
    replicates_and_forwards_after_the_name_server_turns(Mode::Silent);
}

/// The restarted node has a name server of its own, which keeps working. Its peers must reach it at
/// its last good address to forward requests to it: it is the only owner of its shard that runs.
#[test]
fn peers_whose_lookups_fail_reach_a_restarted_node_at_its_last_address() {
    let servers = NameServer::new(Mode::Healthy).zip(NameServer::new(Mode::Healthy));
    let Some((server, healthy)) = servers else {
        return;
    };
    let hosts = Hosts::new(&server, 4, &[IPV4]);
    (0..4).for_each(|node| healthy.set_addresses(&host(node), &[IPV4]));
    let mut cluster = hosts.start(in_two_shards);
    let metadata = write_chain(&cluster, 12);
    assert_all_serve(&cluster, 12, &metadata);

    server.set_mode(Mode::Failing);
    cluster[3].stop();
    cluster[3] = in_two_shards(healthy.attach(hosts.builder(3)))
        .joining()
        .spawn();
    hosts.await_connected(&cluster);
    let metadata = write_chain_from(&cluster, 12..24, metadata);
    assert_all_serve(&cluster, 24, &metadata);

    cluster[1].stop();
    for n in 0..24 {
        let read = cluster[0].get_waiting(&format!("key{n}"), &metadata);
        read.expect_status(200);
    }
    await_key_count(&cluster[0], 24);
}

/// The restarted node has never resolved a name, so it depends on the connections of its peers.
#[test]
fn a_node_that_restarts_while_lookups_fail_rejoins_and_catches_up_once_they_work() {
    let Some(server) = NameServer::new(Mode::Healthy) else {
        return;
    };
    let hosts = Hosts::new(&server, 2, &[IPV4]);
    let mut cluster = hosts.start(|builder| builder);
    let metadata = write_chain(&cluster, 4);
    assert_all_serve(&cluster, 4, &metadata);

    server.set_mode(Mode::Failing);
    cluster[1].kill();
    cluster[1].rejoin();
    http::await_status(cluster[1].client_address(), "/health", 200);
    cluster.await_links(TIMEOUT);

    server.set_mode(Mode::Healthy);
    hosts.await_connected(&cluster);
    assert_all_serve(&cluster, 8, &write_chain_from(&cluster, 4..8, metadata));
}

#[test]
fn a_cluster_that_starts_while_lookups_fail_forms_once_they_work() {
    let Some(server) = NameServer::new(Mode::Failing) else {
        return;
    };
    let hosts = Hosts::new(&server, 2, &[IPV4]);
    let cluster = Cluster::from(vec![hosts.builder(0).spawn(), hosts.builder(1).spawn()]);
    cluster.iter().for_each(Replica::await_ready);
    server.set_mode(Mode::Healthy);
    hosts.await_connected(&cluster);
    assert_replicates(&cluster);
}

/// Without a start-up grace, a view lists only the peers that the node has reached.
#[test]
fn names_with_an_ipv6_and_an_ipv4_address_work_in_either_order_with_default_settings() {
    let Some(server) = NameServer::with_ipv6(Mode::Healthy) else {
        return;
    };
    let Some(reversed) = NameServer::new(Mode::Healthy) else {
        return;
    };
    let hosts = [
        Hosts::new(&server, 2, &[IPV6, IPV4]),
        Hosts::new(&reversed, 2, &[IPV4, IPV6]),
    ];
    let configure = |builder| with_default_listen(builder).settings(&[("startup-grace-ms", "0")]);
    for hosts in &hosts {
        assert_replicates(&hosts.start(configure));
    }
}

#[test]
fn names_with_only_an_ipv6_address_work_with_default_settings() {
    let Some(server) = NameServer::with_ipv6(Mode::Healthy) else {
        return;
    };
    assert_replicates(&Hosts::new(&server, 2, &[IPV6]).start(with_default_listen));
}

#[test]
fn the_second_address_of_a_name_is_used_if_the_first_refuses_connections() {
    let Some(server) = NameServer::with_ipv6(Mode::Healthy) else {
        return;
    };
    assert_replicates(&Hosts::new(&server, 4, &[IPV6, IPV4]).start(in_two_shards));
}

#[test]
fn the_second_address_of_a_name_is_used_if_the_first_never_answers() {
    let Some(server) = NameServer::with_ipv6(Mode::Healthy) else {
        return;
    };
    let hosts = Hosts::new(&server, 4, &[IPV6, IPV4]);
    let black_hole = |port: &u16| BlackHole::at(IPV6, *port);
    let _black_holes: Vec<_> = hosts.ports.iter().map(black_hole).collect();
    assert_replicates(&hosts.start(in_two_shards));
}

/// Node 1 stops for good, so node 0 has to forward to the new address of node 3. The old address
/// gives no error that could trigger a lookup.
#[test]
fn requests_follow_a_host_that_moves_to_another_address() {
    let Some(server) = NameServer::new(Mode::Healthy) else {
        return;
    };
    let hosts = Hosts::new(&server, 4, &[IPV4]);
    // A connection to the old address is given up after half of this time.
    let configure = |builder| in_two_shards(builder).settings(&[("link-break-ms", "6000")]);
    let mut cluster = hosts.start(configure);
    let metadata = write_chain(&cluster, 12);
    assert_all_serve(&cluster, 12, &metadata);

    cluster[3].stop();
    let _old_address = BlackHole::at(IPV4, hosts.ports[3]);
    let moved = [127, 0, 0, 4];
    server.set_addresses(&host(3), &["127.0.0.4"]);
    cluster[3] = configure(hosts.builder(3).at(moved, Some(moved)).joining()).spawn();
    hosts.await_connected(&cluster);
    assert_all_serve(&cluster, 12, &metadata);

    cluster[1].stop();
    for n in 0..12 {
        eventually(TIMEOUT, "node 0 forwards to the new address", || {
            let read = cluster[0].get_waiting(&format!("key{n}"), &metadata);
            read.check_status(200)
        });
    }
    await_key_count(&cluster[0], 12);
}

#[test]
fn a_node_starts_serves_and_stops_although_no_lookup_ever_returns() {
    let Some(server) = NameServer::new(Mode::Silent) else {
        return;
    };
    let mut replica = Hosts::new(&server, 2, &[IPV4]).builder(0).start();
    replica.create("k", "1");
    assert_eq!(server.lookups(&host(1)), 1, "lookups must not pile up");
    replica.stop();
}

#[test]
fn sigterm_stops_a_node_whose_first_lookup_has_not_returned() {
    let Some(server) = NameServer::new(Mode::Silent) else {
        return;
    };
    let mut replica = Hosts::new(&server, 2, &[IPV4]).builder(0).spawn();
    until(TIMEOUT, "the node looks up a name", || {
        server.lookups(&host(0)) + server.lookups(&host(1)) > 0
    });
    replica.stop();
}

#[test]
fn sigterm_stops_a_node_that_is_looking_up_a_lost_peer() {
    let Some(server) = NameServer::new(Mode::Healthy) else {
        return;
    };
    let mut cluster = Hosts::new(&server, 2, &[IPV4]).start(|builder| builder);
    let before = server.lookups(&host(1));
    server.set_mode(Mode::Silent);
    cluster[1].kill();
    until(TIMEOUT, "the node looks up its peer again", || {
        server.lookups(&host(1)) > before
    });
    cluster[0].create("k", "1");
    cluster[0].stop();
}

//! The clusters and clients that the tests and the measurements share.

use std::time::Duration;

use crate::rigs::wan::{Path, Wan};
use crate::support::process::run_with_input;
use crate::support::waiting::now;
use crate::support::{
    Cluster, Connection, Metadata, Replica, Request, eventually, http, requests, timeouts, until,
};

/// The deadline for events that take many round trips or a long transfer.
pub(super) const FAR_TIMEOUT: Duration = Duration::from_secs(40);

pub(super) const BOOTSTRAP_BYTES: usize = 20_000_000;

/// Starts one replica in each of the listed regions, and waits until all links are steady.
#[track_caller]
pub(super) fn start_in(wan: &Wan, regions: &[usize]) -> Cluster {
    // The nodes inherit this thread's priority. Without it, the other tests can keep a node from
    // running for longer than a link's default timeout.
    let _ = rustix::process::setpriority_process(None, -15);
    await_formed(Cluster::spawn(
        regions.iter().map(|&it| wan.replica(it)).collect(),
    ))
}

/// Starts a sharded cluster on loopback, and waits until all links are steady.
#[track_caller]
pub(super) fn start_many(nodes: usize, shards: usize) -> Cluster {
    timeouts::use_defaults();
    let shards = shards.to_string();
    let builders = (0..nodes).map(|_| Replica::builder().settings(&[("shard-count", &shards)]));
    await_formed(Cluster::spawn(builders.collect()))
}

#[track_caller]
pub(super) fn await_formed(cluster: Cluster) -> Cluster {
    cluster.await_ready();
    cluster.await_links(FAR_TIMEOUT);
    cluster
}

/// Starts a replica in region 0 that holds [`BOOTSTRAP_BYTES`] in this many keys and values.
pub(super) fn filled_replica(wan: &Wan, keys: usize) -> Replica {
    let replica = wan.replica(0).start();
    let value = text_of(BOOTSTRAP_BYTES / keys - 10);
    let line = |number| format!("{{\"key\":\"{number:010}\",\"value\":{value}}}\n");
    let lines: Vec<String> = (0..keys).map(line).collect();
    let import = wan.launch(0, replica.cli_command(&["import"]));
    run_with_input(import, &lines.concat()).expect_code(0);
    replica
}

/// Starts an empty replica in region 1 that joins `source`, and waits until it is ready.
#[track_caller]
pub(super) fn bootstrap(wan: &Wan, source: &Replica) -> Replica {
    let newcomer = wan.replica(1).view(source.name()).spawn();
    until(FAR_TIMEOUT, "the bootstrap ends", || {
        http::status(newcomer.client_address(), "/ready") == Some(200)
    });
    newcomer
}

/// Returns a JSON string of this length, including its quotes.
pub(super) fn text_of(bytes: usize) -> String {
    format!("\"{}\"", "v".repeat(bytes - 2))
}

/// Sums the counters or gauges whose name or labels contain each of `words`.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the metrics are counts"
)]
pub(super) fn total(replica: &Replica, words: &[&str]) -> u64 {
    replica.metrics().sum(words) as u64
}

/// Waits until `key` has `value`, which is JSON text.
#[track_caller]
pub(super) fn await_value(replica: &Replica, key: &str, value: &str) {
    eventually(FAR_TIMEOUT, &format!("{key} arrives"), || {
        let response = replica.get(key, &Metadata::none());
        let found = response.member("value").is_some_and(|it| it == value);
        found.ok_or(response)
    });
}

/// Returns the size of each view that lacks a node, with the name of the replica that holds it.
pub(super) fn partial_views(cluster: &Cluster) -> Vec<(String, usize)> {
    let sizes = cluster.iter().map(|it| (it.name(), it.view().len()));
    sizes.filter(|it| it.1 < cluster.iter().len()).collect()
}

#[track_caller]
pub(super) fn assert_full_views(cluster: &Cluster) {
    assert_eq!(partial_views(cluster), []);
}

#[track_caller]
pub(super) fn assert_links_steady(cluster: &Cluster) {
    let steady = 2 * (cluster.iter().len() as u64 - 1);
    for replica in cluster.iter() {
        let states = total(replica, &["causet_link_state"]);
        assert_eq!(states, steady, "the links of {}", replica.name());
    }
}

/// Writes one new key through each node, and describes the PUTs that failed.
pub(super) fn put_everywhere(cluster: &Cluster, round: u32) -> Vec<String> {
    let failure = |replica: &Replica| {
        let key = format!("{}-{round}", replica.address().port());
        match replica.try_request(&requests::put(&key, "1", &Metadata::none())) {
            Ok(response) if response.status == 201 => None,
            other => Some(format!("{}: {other:?}", replica.name())),
        }
    };
    cluster.iter().filter_map(failure).collect()
}

/// Three regions of two nodes, each a zone, resharded to two shards. Region `r` has the nodes `2r`
/// and `2r + 1`.
#[derive(Debug)]
pub(super) struct Regions {
    pub(super) cluster: Cluster,
    pub(super) wan: Wan,
}

/// The duration of each request of a client.
#[derive(Debug, Default)]
pub(super) struct Latencies {
    pub(super) puts: Vec<Duration>,
    pub(super) gets: Vec<Duration>,
}

impl Regions {
    /// Returns `None` if the test must be skipped.
    pub(super) fn start() -> Option<Self> {
        let pairs = [(0, 1, 80), (1, 2, 150), (0, 2, 250)];
        let wan = Wan::new(&pairs.map(|(a, b, ms)| (a, b, Path::round_trip_ms(ms))))?;
        let builders = [0, 0, 1, 1, 2, 2].map(|region| {
            let zone = format!("region-{region}");
            wan.replica(region).settings(&[("zone", &zone)])
        });
        let cluster = await_formed(Cluster::spawn(builders.into()));
        cluster[0].cli(&["reshard", "2"]).expect_code(0);
        Some(Self { cluster, wan })
    }

    pub(super) fn nodes(&self, region: usize) -> [&Replica; 2] {
        [&self.cluster[2 * region], &self.cluster[2 * region + 1]]
    }

    /// Returns the sorted IDs of the shards that the nodes of `region` own.
    pub(super) fn shards(&self, region: usize) -> [String; 2] {
        let mut shards = self.nodes(region).map(|node| {
            let body = node.fetch("/shard/node-shard-id").json();
            body["node-shard-id"].as_str().unwrap_or("none").to_owned()
        });
        shards.sort();
        shards
    }

    /// Runs a client in `region` that writes each of `keys` keys at one of the region's nodes and
    /// reads it at the other, always with its newest metadata. Asserts that all requests succeed.
    pub(super) fn run_client(&self, region: usize, keys: usize) -> Latencies {
        let nodes = self.nodes(region);
        let mut connections = self.wan.inside(region, || nodes.map(Replica::connect));
        let mut metadata = Metadata::none();
        let mut latencies = Latencies::default();
        for number in 0..keys {
            let key = format!("region-{region}-{number}");
            let node = number % 2;
            let put = requests::put(&key, "1", &metadata);
            metadata = timed(&mut connections[node], &put, &mut latencies.puts);
            let get = requests::get(&key, &metadata);
            metadata = timed(&mut connections[1 - node], &get, &mut latencies.gets);
        }
        latencies
    }
}

/// Sends a request that must succeed, records its duration, and returns the new metadata.
#[track_caller]
fn timed(connection: &mut Connection, request: &Request, times: &mut Vec<Duration>) -> Metadata {
    let start = now();
    let response = connection.request(request).unwrap();
    times.push(start.elapsed());
    assert!(response.status < 300, "{request:?}: {response:?}");
    response.metadata()
}

//! A message that reaches the wrong cluster or the wrong node has no effect (protocol §16).

use std::fmt::Display;

use causet::config::Settings;
use causet::core::metadata::Metadata;
use causet::core::wire::WireError;
use causet::core::wire::envelope::EnvelopeIdentity;
use causet::core::wire::forward::KvsMethod;
use causet::core::wire::link::FORWARD_MAX_BYTES;
use causet::service::{PeerError, peer};
use causet::transport::Call;

use crate::cluster::{Cluster, request_with, run, until};
use crate::keys::{keys_of, settle, with_keys};

/// Starts one node for each cluster name, and waits until the nodes have contacted each other.
async fn named(names: &[Option<&str>]) -> Cluster {
    let mut cluster = Cluster::unstarted(names.len().try_into().unwrap(), 5);
    for (at, name) in names.iter().enumerate() {
        cluster.settings[at].storage.cluster_name = name.map(str::to_owned);
        cluster.start_next();
    }
    settle().await;
    cluster
}

/// Crashes node `at` and restarts it with no peers and with the cluster name `name`.
fn restart_alone(cluster: &mut Cluster, at: usize, name: Option<&str>) {
    cluster.crash(at);
    cluster.settings[at] = Settings::new(cluster.addresses[at], Vec::new());
    cluster.settings[at].storage.cluster_name = name.map(str::to_owned);
    cluster.restart(at);
}

async fn put(cluster: &Cluster, at: usize, key: &str, value: &str) {
    cluster.put(at, key, value, &mut Metadata::default()).await;
}

async fn get(cluster: &Cluster, at: usize, key: &str) -> Option<String> {
    let read = cluster.get(at, key, &mut Metadata::default()).await;
    read.unwrap()
}

fn refusals(cluster: &Cluster, at: usize) -> Vec<String> {
    let metrics = cluster.nodes[at].handle().metrics_text();
    let lines = metrics.lines();
    let series = lines.filter_map(|line| line.strip_prefix("causet_peer_refused"));
    series.map(str::to_owned).collect()
}

fn series(peer: impl Display, reason: &str, found: impl Display) -> String {
    format!(r#"{{found="{found}",peer="{peer}",reason="{reason}"}} 1"#)
}

#[test]
fn a_cluster_that_reuses_a_retired_address_stays_apart() {
    run(async {
        let mut cluster = named(&[Some("prod"); 3]).await;
        put(&cluster, 0, "shared", "prod").await;
        put(&cluster, 0, "secret", "prod").await;
        restart_alone(&mut cluster, 2, Some("staging"));
        put(&cluster, 2, "shared", "staging").await;
        settle().await;
        settle().await;

        let addresses = cluster.addresses.clone();
        for at in [0, 1] {
            assert_eq!(get(&cluster, at, "shared").await.unwrap(), "prod");
            assert_eq!(cluster.view(at).await, addresses[..2]);
            let expected = series(addresses[2], "cluster", "staging");
            assert_eq!(refusals(&cluster, at), [expected]);
        }
        assert_eq!(get(&cluster, 2, "secret").await, None);
        assert_eq!(cluster.view(2).await, addresses[2..]);
        let expected = [0, 1].map(|at| series(addresses[at], "cluster", "prod"));
        assert_eq!(refusals(&cluster, 2), expected);

        cluster.isolate(2);
        let cleared = async || (0..3).all(|at| refusals(&cluster, at).is_empty());
        until(30_000, "the gauges are cleared", cleared).await;
    });
}

#[test]
fn a_node_without_a_name_replicates_with_a_named_cluster() {
    run(async {
        let cluster = named(&[Some("prod"), None]).await;
        put(&cluster, 0, "a", "1").await;
        put(&cluster, 1, "b", "2").await;
        until(10_000, "they agree", async || cluster.has_converged().await).await;
        assert_eq!(get(&cluster, 1, "a").await.unwrap(), "1");
    });
}

#[test]
fn a_stale_address_that_leads_to_a_foreign_node_does_not_merge_unnamed_clusters() {
    run(async {
        let mut cluster = Cluster::unstarted(3, 5);
        let [own, stale, foreign_node] = cluster.addresses.clone().try_into().unwrap();
        cluster.settings = vec![
            Settings::new(own, vec![stale]),
            Settings::new(stale, vec![own]),
            Settings::new(foreign_node, Vec::new()),
        ];
        (0..3).for_each(|_| cluster.start_next());
        put(&cluster, 0, "ours", "1").await;
        put(&cluster, 2, "theirs", "2").await;
        cluster.crash(1);
        cluster.network.attach(stale, cluster.nodes[2].clone());
        settle().await;
        settle().await;

        assert_eq!(get(&cluster, 0, "theirs").await, None);
        assert_eq!(get(&cluster, 2, "ours").await, None);
        assert_eq!(cluster.view(0).await, [own]);
        assert_eq!(cluster.view(2).await, [foreign_node]);
        assert_eq!(
            refusals(&cluster, 0),
            [series(stale, "receiver", foreign_node)]
        );
        assert_eq!(refusals(&cluster, 2), [series(own, "receiver", stale)]);
    });
}

#[test]
fn a_forwarded_write_that_reaches_the_wrong_node_moves_on_to_the_next_owner() {
    run(async {
        let (mut cluster, metadata) = with_keys(2).await;
        let key = keys_of(&cluster, 1).remove(0);
        cluster.crash(1);
        let wrong = cluster.nodes[5].clone();
        cluster.network.attach(cluster.addresses[1], wrong);
        let before = cluster.forwards(0, "unreachable");
        // A value of this size travels in a call, whose new connection reaches the wrong node.
        let value = format!("{:?}", "v".repeat(FORWARD_MAX_BYTES));
        let put = request_with(KvsMethod::Put, &key, Some(&value), &metadata);
        let (status, _) = cluster.send(0, put).await;
        assert_eq!(status, 200);
        assert_eq!(cluster.forwards(0, "unreachable"), before + 1);
    });
}

#[test]
fn every_call_checks_the_protocol_version_and_then_the_envelope() {
    run(async {
        let cluster = named(&[Some("prod")]).await;
        let handle = cluster.nodes[0].handle();
        let own = cluster.addresses[0];
        let other = "10.10.9.9:8090".parse().unwrap();
        let foreign = EnvelopeIdentity::new(Some("staging"), other).seal(own, b"");
        // Release 0.7.0 begins its calls with 7 or more.
        let old = 6;
        for call in Call::ALL {
            let refused = peer::handle_call(handle, call, &foreign).await;
            assert!(matches!(refused, Err(PeerError::Rejected(_))), "{call:?}");
            let refused = peer::handle_call(handle, call, &[old, 1, 2]).await;
            assert_eq!(refused, Err(WireError::Version(Some(old)).into()));
        }
    });
}

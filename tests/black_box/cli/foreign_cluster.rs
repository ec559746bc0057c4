//! A new cluster reuses the address of a retired node. The clusters stay separate, and both report
//! the conflict.

use super::await_output;
use crate::support::ports::{self, loopback};
use crate::support::{Metadata, Replica, ReplicaBuilder, TIMEOUT, until};

/// Starts a node without a data directory.
fn spawn(cluster: &str, port: u16, view: &[u16]) -> Replica {
    let view: Vec<String> = view.iter().map(|it| loopback(*it).to_string()).collect();
    let builder = ReplicaBuilder::fixed(loopback(port)).view(view.join(","));
    builder.settings(&[("cluster-name", cluster)]).spawn()
}

fn create(node: &Replica, key: &str, text: &str) {
    node.await_ready();
    let response = node.put(key, &format!("{text:?}"), &Metadata::none());
    response.expect_status(201);
}

#[test]
fn a_cluster_at_a_reused_address_is_refused_and_both_sides_report_it() {
    let ports: Vec<u16> = ports::take_range(2).collect();
    let prod = spawn("prod", ports[0], &ports);
    let mut retired = spawn("prod", ports[1], &ports);
    create(&prod, "shared", "of prod");
    create(&prod, "secret", "of prod");
    await_output(&prod, &["status"], 0, "well: 2 of 2");
    retired.kill();

    let staging = spawn("staging", ports[1], &ports[1..]);
    create(&staging, "shared", "of staging");
    let old = loopback(ports[0]);
    let reused = loopback(ports[1]);
    let reason = format!(r#"{old} belongs to cluster "prod", but {reused} to cluster "staging""#);
    for node in [&prod, &staging] {
        until(TIMEOUT, &reason, || node.log().contains(&reason));
    }

    let expected = format!(r#"{old} are refused: another cluster, "prod", is there"#);
    await_output(&staging, &["status"], 1, &expected);
    // The node that responds at the reused address does not count as prod's member.
    let down = format!("1 of 2 replicas is down: {reused}");
    let output = await_output(&prod, &["status"], 1, &down);
    let expected = format!(r#"{reused} are refused: another cluster, "staging", is there"#);
    assert!(output.stdout.contains(&expected), "{output:?}");

    for (node, value) in [(&prod, "of prod"), (&staging, "of staging")] {
        assert_eq!(node.fetch("/kvs/shared").json()["value"], value);
        let log = node.log();
        assert_eq!(log.matches(&reason).count(), 1, "{log}");
        assert!(!log.contains("has no effect"), "{log}");
    }
    staging.fetch("/kvs/secret").expect_status(404);
}

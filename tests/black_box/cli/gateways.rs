//! `causet get`, `put`, `delete` and `list` behind faulty gateways, and at full or lagging
//! replicas.

use crate::support::files::{TempDir, temp_dir};
use crate::support::full_replica::full_replica;
use crate::support::gateway::{Fault, Faults, Gateway};
use crate::support::{Cluster, Finished, Replica, TIMEOUT, causet, run, timeouts};

/// Runs commands that share one session file.
struct User(TempDir);

impl User {
    fn run(&self, nodes: &[String], arguments: &[&str]) -> Finished {
        let mut command = causet(arguments);
        command.env("CAUSET_NODE", nodes.join(","));
        command.env("HOME", self.0.path());
        run(command)
    }
}

fn gateway(replica: &Replica, always: &[Fault]) -> Gateway {
    let faults = Faults {
        always: always.to_vec(),
        ..Faults::default()
    };
    Gateway::start(replica.client_address(), faults)
}

#[test]
fn a_user_sees_their_own_write_through_a_gateway_that_drops_bodies() {
    let (cluster, proxy) = Cluster::with_proxy(2);
    proxy.partition();
    let user = User(temp_dir());
    user.run(&[cluster[0].url()], &["put", "a", "1"])
        .expect_code(0);
    let gateways = [1, 0].map(|at| gateway(&cluster[at], &[Fault::DropBody]));
    let nodes = gateways.each_ref().map(Gateway::url);
    // A response to this command that lacked the session's metadata would empty the session.
    user.run(&nodes[1..], &["get", "absent"]).expect_code(3);
    assert_eq!(user.run(&nodes, &["get", "a"]).stdout, "1\n");
    assert_eq!(user.run(&nodes, &["list"]).stdout, "a\n");
    user.run(&nodes, &["delete", "a"]).expect_code(0);
}

#[test]
fn a_conditional_delete_fails_if_a_gateway_would_drop_its_condition() {
    let replica = Replica::start();
    let user = User(temp_dir());
    let gateway = gateway(&replica, &[Fault::DropBody]);
    let nodes = [gateway.url()];
    user.run(&nodes, &["put", "a", "1"]).expect_code(0);
    let output = user.run(&nodes, &["delete", "a", "--if-unchanged", "null"]);
    let error = output.expect_code(1).stderr;
    assert!(
        error.contains("a proxy drops the body of a DELETE"),
        "{error}"
    );
    assert_eq!(user.run(&nodes, &["get", "a"]).stdout, "1\n");
}

#[test]
fn a_write_goes_to_the_next_node_after_507_and_429() {
    let full = full_replica();
    let roomy = Replica::start();
    let user = User(temp_dir());
    let limited = gateway(&roomy, &[Fault::Respond(429)]);
    let nodes = [full.url(), limited.url(), roomy.url()];
    let put = ["put", "a", "1", "--if-unchanged", "null"];
    let error = user.run(&nodes[..1], &put).expect_code(1).stderr;
    assert!(error.contains("507 Store is full"), "{error}");
    user.run(&nodes, &put).expect_code(0);
    assert_eq!(user.run(&nodes[2..], &["get", "a"]).stdout, "1\n");
}

/// This test waits for the 10 s deadline of a command, which has no flag.
#[test]
fn the_refusal_of_a_lagging_replica_is_reported() {
    timeouts::detect_silence();
    let (cluster, proxy) = Cluster::with_proxy(2);
    proxy.partition();
    let user = User(temp_dir());
    user.run(&[cluster[0].url()], &["put", "a", "1"])
        .expect_code(0);
    cluster.await_views(TIMEOUT, &[1], &[1]);
    let output = user.run(&[cluster[1].url()], &["get", "a"]).expect_code(1);
    let expected = format!(
        "causet: no node served the request: {}: 503 Causal dependencies not satisfied; try again later; ",
        cluster[1].url()
    );
    let hint = output.stderr.strip_prefix(&expected).unwrap_or_default();
    assert!(hint.contains("use --prefer-available"), "{output:?}");
}

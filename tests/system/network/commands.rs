//! Commands and the Python client work with default settings at a round trip of 600 ms.
//!
//! The cluster runs in region 0, and the clients in region 1.

use std::time::Duration;

use crate::rigs::wan::{Path, Wan};
use crate::support::python::python;
use crate::support::{Cluster, Finished, Process, Replica, TIMEOUT, run};

/// `causet verify` needs dozens of round trips for its final checks.
const RUN_TIMEOUT: Duration = Duration::from_secs(90);

fn distant_cluster(nodes: usize) -> Option<(Wan, Cluster)> {
    let wan = Wan::two_regions(Path::round_trip_ms(600))?;
    let cluster = Cluster::spawn((0..nodes).map(|_| wan.replica(0)).collect());
    cluster.await_ready();
    cluster.await_links(TIMEOUT);
    Some((wan, cluster))
}

#[track_caller]
fn assert_succeeds(wan: &Wan, nodes: &str, arguments: &[&str]) -> Finished {
    let mut command = wan.causet(1, arguments);
    command.env("CAUSET_NODE", nodes);
    let output = Process::spawn(command).finish_within(RUN_TIMEOUT);
    output.expect_code(0)
}

#[test]
fn the_operators_commands_work_from_afar() {
    let Some((wan, mut cluster)) = distant_cluster(5) else {
        return;
    };
    let first = cluster[0].url();
    let last = cluster[4].name();
    assert_succeeds(&wan, &first, &["put", "k", "1"]);
    let status = assert_succeeds(&wan, &first, &["status"]);
    assert!(status.stdout.starts_with("well: 5 of 5"), "{status:?}");

    // The commands must skip the dead node, and must not take the distant one for dead too.
    cluster[4].stop();
    let nodes = format!("{last},{first}");
    assert_succeeds(&wan, &nodes, &["forget", &last, "--yes"]);
    assert_succeeds(&wan, &nodes, &["reshard", "2"]);
    assert_eq!(assert_succeeds(&wan, &nodes, &["get", "k"]).stdout, "1\n");
}

/// Reading 128 keys one after another would exceed the time limit of the final reads.
#[test]
fn verify_reads_the_final_state_of_distant_nodes() {
    let Some((wan, cluster)) = distant_cluster(2) else {
        return;
    };
    let nodes: Vec<String> = cluster.iter().map(Replica::url).collect();
    let arguments = ["verify", "--seconds=8", "--keys=128"];
    let output = assert_succeeds(&wan, &nodes.join(","), &arguments);
    assert!(!output.stdout.contains("not tested"), "{output:?}");
}

#[test]
fn the_python_client_works_from_afar() {
    let Some((mut python, (wan, cluster))) = python().zip(distant_cluster(1)) else {
        return;
    };
    let session = format!("causet.Session('{}')", cluster[0].url());
    let program = format!("import causet; {session}.put('k', 1, if_unchanged=None)");
    python.args(["-c", &program]);
    // A child process starts in the network namespace of the thread that spawns it.
    wan.inside(1, || run(python)).expect_code(0);
}

//! `causet verify` finds no violation of contract §2 while replicas are killed, frozen and
//! partitioned. It runs in a container on the cluster's network.

use super::cluster::{A, B, C, ContainerCluster, D, E, await_check};
use super::docker;
use crate::support::{Finished, Metadata, timeouts};

#[derive(Debug, Clone, Copy)]
enum Fault {
    Kill,
    Freeze,
    Partition,
}

impl Fault {
    fn begin(self, cluster: &ContainerCluster, replica: usize) {
        match self {
            Self::Kill => cluster.kill(replica),
            Self::Freeze => cluster.freeze(replica),
            Self::Partition => cluster.disconnect(replica),
        }
    }

    fn end(self, cluster: &ContainerCluster, replica: usize) {
        match self {
            Self::Kill => cluster.restart(replica),
            Self::Freeze => cluster.thaw(replica),
            Self::Partition => cluster.reconnect(replica),
        }
    }
}

use Fault::{Freeze, Kill, Partition};

#[test]
fn clients_of_three_replicas_see_no_anomaly_while_one_at_a_time_fails() {
    let rounds: [&[_]; 3] = [&[(Kill, C)], &[(Freeze, B)], &[(Partition, A)]];
    verify_under_faults(3, "verify", &rounds);
}

#[test]
fn clients_of_five_replicas_see_no_anomaly_while_two_at_a_time_fail() {
    let rounds: [&[_]; 3] = [
        &[(Kill, E), (Freeze, D)],
        &[(Partition, A), (Kill, C)],
        &[(Freeze, B), (Partition, D)],
    ];
    verify_under_faults(5, "verify-five", &rounds);
}

/// Starts all `faults` at once, and ends them when the other replicas have noticed. Then waits
/// until the affected replicas have caught up. Those replicas may refuse requests in the meantime.
fn inject(cluster: &ContainerCluster, faults: &[(Fault, usize)], value: &str) {
    for (fault, replica) in faults {
        fault.begin(cluster, *replica);
    }
    let is_affected = |replica: &usize| faults.iter().any(|(_, victim)| victim == replica);
    let others: Vec<usize> = cluster.all().filter(|it| !is_affected(it)).collect();
    cluster.await_views(&others);
    for (fault, replica) in faults {
        fault.end(cluster, *replica);
    }
    cluster.await_full_views();
    let written = cluster.put(others[0], "after", value, &Metadata::none());
    let written = written.metadata();
    for (_, replica) in faults {
        cluster.await_value(*replica, "after", value, &written);
    }
}

/// Runs `causet verify` while it injects each group of faults in `rounds`, one group after another.
/// Then checks the report of `causet verify`.
fn verify_under_faults(size: usize, test: &str, rounds: &[&[(Fault, usize)]]) {
    timeouts::detect_silence();
    let Some(cluster) = ContainerCluster::start_with(size, &[], test) else {
        return;
    };
    // A killed replica loses the writes that it has not replicated, hence `--allow-lost`. The test
    // stops the clients long before 90 s; the rate keeps all operations within one history.
    let run = cluster.spawn_verify(&["--seconds=90", "--rate=220", "--clients=32", "--allow-lost"]);
    await_check("the clients start", || {
        let log = docker::logs(&run);
        let started = log.contains("the clients are at work; ");
        started.ok_or(log)
    });

    for (number, faults) in rounds.iter().enumerate() {
        inject(&cluster, faults, &format!("round {number}"));
    }

    // This fails if the clients have already finished, and so have missed the last faults.
    docker::run(&["kill", "--signal=TERM", &run]);
    let report = Finished {
        code: docker::run(&["wait", &run]).parse().ok(),
        stdout: docker::run(&["logs", &run]),
        stderr: String::new(),
    };
    let report = report.expect_code(0);
    let output = &report.stdout;
    println!("{output}");
    assert!(
        output.starts_with(&format!("{size} nodes; keys ")),
        "{output}"
    );
    for event in [
        "PUTs",
        "DELETEs",
        "reads of a value",
        "refused",
        "after waiting",
    ] {
        assert!(report.number_before(event) > 0, "{event}: {output}");
    }
    let failures = ["not sent for want of a connection", "without an answer"];
    let failures: u64 = failures.map(|it| report.number_before(it)).iter().sum();
    assert!(failures > 0, "no client noticed the faults: {output}");
}

//! `causet verify` accepts clusters of real replicas, even while a replica is paused.

use causet::checker::{check, text};

use super::{RUN_TIMEOUT, spawn_verify, verdict, verify};
use crate::support::files::{path_in, temp_dir};
use crate::support::{Cluster, Metadata, Replica, Signal, TIMEOUT, slots};

pub(super) fn nodes(cluster: &Cluster) -> String {
    let urls: Vec<String> = cluster.iter().map(Replica::url).collect();
    urls.join(",")
}

const CLAIMS: [&str; 10] = [
    "causal convergence",
    "read your writes",
    "monotonic reads",
    "monotonic writes",
    "writes follow reads",
    "no resurrection",
    "no thin-air reads",
    "replicas converged",
    "every node caught up",
    "no write lost",
];

#[test]
fn a_cluster_passes_and_the_history_file_can_be_checked_again() {
    slots::HEAVY.take_slot();
    let (dir, cluster) = (temp_dir(), Cluster::start(3));
    let path = path_in(&dir, "history");
    let output = verify(&[
        "--nodes",
        &nodes(&cluster),
        "--seconds=3",
        "--rate=300",
        "--history",
        &path,
    ])
    .expect_code(0);
    for claim in CLAIMS {
        assert_eq!(verdict(&output, claim), "held", "{claim}");
    }
    let skipped = verdict(&output, "counters and sets");
    assert!(skipped.starts_with("skipped: the cluster is at level 1"));
    assert!(skipped.contains("--patches always"), "{skipped}");
    for replica in cluster.iter() {
        assert_eq!(replica.level(), 1);
    }
    assert!(output.stderr.ends_with("checking\n"), "{}", output.stderr);
    let history = text::read(&std::fs::read_to_string(&path).unwrap()).unwrap();
    let report = check(&history);
    assert!(report.holds(), "{report}");
    assert!(
        report.counts.puts > 0 && report.counts.reads_from > 0,
        "{report}"
    );
}

#[test]
fn concurrent_runs_both_pass_and_leave_no_keys_behind() {
    let cluster = Cluster::start(2);
    let (first, second) = std::thread::scope(|scope| {
        let [first, second] = [1, 2].map(|seed| {
            let (nodes, seed) = (nodes(&cluster), format!("--seed={seed}"));
            scope.spawn(move || verify(&["--nodes", &nodes, &seed, "--seconds=1", "--rate=200"]))
        });
        (first.join().unwrap(), second.join().unwrap())
    });
    cluster.await_convergence(TIMEOUT);
    first.expect_code(0);
    second.expect_code(0);
    cluster[1].await_gauge("causet_keys", 0);
}

#[test]
fn a_cluster_passes_while_a_replica_is_frozen_and_comes_back() {
    slots::HEAVY.take_slot();
    let cluster = Cluster::start(3);
    // These requests fit in one history, which therefore has operations of every kind.
    let run = spawn_verify(&["--nodes", &nodes(&cluster), "--seconds=60", "--rate=300"]);
    let first_line = run.await_stderr_line("");
    assert!(
        first_line.starts_with("the clients are at work; "),
        "{first_line}"
    );
    cluster[1].freeze();
    cluster.await_views(TIMEOUT, &[0, 2], &[0, 2]);
    cluster[1].thaw();
    cluster.await_views(TIMEOUT, &[0, 1, 2], &[0, 1, 2]);
    let late = cluster[0].put("late", "1", &Metadata::none()).metadata();
    cluster[1].get_waiting("late", &late).expect_status(200);
    // The fault is over, so the run can end early.
    run.signal(Signal::INT);
    let output = run.finish_within(RUN_TIMEOUT).expect_code(0);
    let stderr = &output.stderr;
    assert!(stderr.contains("stopping the clients\n"), "{stderr}");
    for count in ["PUTs", "DELETEs", "reads of a value", "refused"] {
        assert!(
            output.number_before(count) > 0,
            "{count}: {}",
            output.stdout
        );
    }
}

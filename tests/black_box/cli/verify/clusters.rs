//! `causet verify` accepts clusters of real replicas, even while a replica is paused.

use causet::checker::{check, text};

use super::{spawn_verify, verdict};
use crate::support::directories::cluster_in;
use crate::support::files::{path_in, temp_dir};
use crate::support::workloads::{
    VERIFY_FLAGS, VERIFY_STARTED, await_requests, finish_verify, key_requests,
};
use crate::support::{
    Cluster, Metadata, Process, Replica, Signal, TIMEOUT, slots, timeouts, until,
};

pub(super) fn nodes(cluster: &Cluster) -> String {
    let urls: Vec<String> = cluster.iter().map(Replica::url).collect();
    urls.join(",")
}

fn spawn_against(cluster: &Cluster, flags: &[&str]) -> Process {
    spawn_verify(&[&["--nodes", &nodes(cluster)], &VERIFY_FLAGS[..], flags].concat())
}

const CLAIMS: [&str; 11] = [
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
    "counters and sets",
];

#[test]
fn a_cluster_passes_and_the_history_file_can_be_checked_again() {
    slots::HEAVY.take_slot();
    let dir = temp_dir();
    let cluster = cluster_in(&dir, 3, &[]);
    let path = path_in(&dir, "history");
    let run = spawn_against(&cluster, &["--history", &path]);
    let output = finish_verify(run, 600, || key_requests(cluster.iter())).expect_code(0);
    for claim in CLAIMS {
        assert_eq!(verdict(&output, claim), "held", "{claim}");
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
    let runs = ["--seed=1", "--seed=2"].map(|seed| spawn_against(&cluster, &[seed]));
    for run in &runs {
        let line = run.await_stderr_line(VERIFY_STARTED);
        let prefix = line.rsplit(' ').next().unwrap().trim_end_matches('…');
        until(TIMEOUT, "the run has written many keys", || {
            let list = cluster[0].fetch(&format!("/kvs?prefix={prefix}")).json();
            list["keys"].as_array().unwrap().len() >= 25
        });
    }
    for run in &runs {
        run.signal(Signal::INT);
    }
    for run in runs {
        run.finish().expect_code(0);
    }
    cluster.await_convergence(TIMEOUT);
    cluster[1].await_gauge("causet_keys", 0);
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn a_cluster_passes_while_a_replica_is_frozen_and_comes_back() {
        timeouts::detect_silence();
        slots::HEAVY.take_slot();
        let cluster = Cluster::start(3);
        let run = spawn_against(&cluster, &[]);
        let first_line = run.await_stderr_line("");
        assert!(
            first_line.starts_with("the clients are at work; "),
            "{first_line}"
        );
        await_requests(300, || key_requests(cluster.iter()));
        cluster[1].freeze();
        cluster.await_views(TIMEOUT, &[0, 2], &[0, 2]);
        cluster[1].thaw();
        cluster.await_views(TIMEOUT, &[0, 1, 2], &[0, 1, 2]);
        let late = cluster[0].put("late", "1", &Metadata::none()).metadata();
        cluster[1].get_waiting("late", &late).expect_status(200);
        // The fault is over, so the run can end early.
        run.signal(Signal::INT);
        let output = run.finish().expect_code(0);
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
}

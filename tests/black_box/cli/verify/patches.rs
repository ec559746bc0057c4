//! `causet verify` checks counters and sets, unless the store lacks PATCH.

use causet::checker::{check, text};

use super::clusters::nodes;
use super::mock_patches::PatchFault;
use super::mock_store::{Fault, MockStore};
use super::{spawn_verify, verdict};
use crate::support::files::{path_in, temp_dir};
use crate::support::workloads::{VERIFY_FLAGS, finish_verify, key_requests};
use crate::support::{Cluster, Credentials, Finished, Process, Replica, TIMEOUT, slots};

const ALL: &str = "counters and sets";
const CLAIMS: [&str; 7] = [
    "no stale reads",
    "no increment doubled",
    "no invented values",
    "replicas agree",
    "no increment lost",
    "no member lost",
    "no member returned",
];

/// Runs 2,000 requests from many clients, which is enough for every fault to show.
fn run_with(faults: &[PatchFault], flags: &[&str]) -> Finished {
    let faults: Vec<Fault> = faults.iter().copied().map(Fault::Patches).collect();
    let load = ["--seconds=39", "--clients=100"];
    MockStore::start(&faults).verify(2_000, &[&load, flags].concat())
}

/// Asserts that exactly the claims in `broken` are broken, and that the others have held.
#[track_caller]
fn assert_broken(output: &Finished, broken: &[&str]) {
    let verdict_if = |is_broken| if is_broken { "BROKEN" } else { "held" };
    let claims = CLAIMS.map(|claim| (claim, verdict_if(broken.contains(&claim))));
    for (claim, expected) in claims.into_iter().chain([
        (ALL, verdict_if(!broken.is_empty())),
        ("causal convergence", "held"),
    ]) {
        let found = verdict(output, claim);
        assert!(found.starts_with(expected), "{claim}\n{}", output.stdout);
    }
}

#[test]
fn patches_with_open_outcomes_may_take_effect_or_not() {
    let output = run_with(&[PatchFault::OpenOutcomes], &[]).expect_code(0);
    assert_broken(&output, &[]);
    assert!(output.number_before("without an answer") > 0, "{output:?}");
}

#[test]
fn dropped_patches_lose_increments_and_members_and_their_stale_reads_are_never_allowed() {
    let output = run_with(&[PatchFault::DropsPatches], &["--allow-lost"]).expect_code(1);
    let lost = ["no increment lost", "no member lost", "no member returned"];
    assert_broken(&output, &[&lost[..], &["no stale reads"]].concat());
    let explanation = "VIOLATION lost increment: verify-";
    assert!(output.stdout.contains(explanation), "{}", output.stdout);
}

#[test]
fn an_id_that_counts_twice_is_a_doubled_increment() {
    let output = run_with(&[PatchFault::IgnoresIds], &[]).expect_code(1);
    assert_broken(&output, &["no increment doubled"]);
    assert_eq!(output.last_stderr_line(), "causet: verification failed");
}

#[test]
fn a_replica_with_other_counts_disagrees() {
    let faults = [PatchFault::OpenOutcomes, PatchFault::HidesCounts];
    let output = run_with(&faults, &[]).expect_code(1);
    let broken = ["replicas agree", "no stale reads", "no increment lost"];
    assert_broken(&output, &broken);
}

#[test]
fn no_patch_is_sent_beside_a_node_without_patches_or_on_request() {
    let patching = Fault::Patches(PatchFault::DropsPatches);
    let plain = Fault::LosesDataAt(u64::MAX);
    let run = |faults: &[Fault], mode: &str| {
        let flags = [&VERIFY_FLAGS[..], &["--keys=2", "--patches", mode]].concat();
        MockStore::start(faults).verify(150, &flags)
    };
    for (faults, mode, reason) in [
        (
            &[patching, plain][..],
            "auto",
            "a node does not support PATCH",
        ),
        (&[patching], "never", "--patches is never"),
    ] {
        let output = run(faults, mode).expect_code(0);
        let skipped = format!("skipped: {reason}");
        assert!(verdict(&output, ALL).starts_with(&skipped), "{output:?}");
    }
    let output = run(&[plain], "always").expect_code(1);
    assert_eq!(verdict(&output, ALL), "not tested");
    let inconclusive = "causet: inconclusive: no PATCH was acknowledged";
    assert!(output.last_stderr_line().starts_with(inconclusive));
}

#[test]
fn a_token_for_the_test_keys_alone_checks_counters_and_sets() {
    let credentials = Credentials::new();
    let token = credentials.add_token("verify", &["--read", "verify-", "--write", "verify-"]);
    let replica = Replica::builder().settings(&credentials.settings()).start();
    let mut command = replica.cli_command(&["verify", "--keys=2"]);
    command.args(VERIFY_FLAGS).env("CAUSET_TOKEN", token);
    let verify = Process::spawn(command);
    let output = finish_verify(verify, 400, || key_requests([&replica])).expect_code(0);
    assert_broken(&output, &[]);
    assert!(output.number_before("increments") > 0, "{}", output.stdout);
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn a_sharded_cluster_passes_and_keeps_no_key() {
        slots::HEAVY.take_slot();
        let dir = temp_dir();
        let cluster = Cluster::with_settings(4, &[("shard-count", "2")]);
        let nodes = nodes(&cluster);
        let path = path_in(&dir, "history");
        for mode in ["always", "auto"] {
            let flags = ["--nodes", &nodes, "--patches", mode, "--history", &path];
            let verify = spawn_verify(&[&flags[..], &VERIFY_FLAGS].concat());
            let output = finish_verify(verify, 400, || key_requests(cluster.iter())).expect_code(0);
            assert_broken(&output, &[]);
            assert!(output.number_before("increments") > 0, "{}", output.stdout);
        }
        let history = text::read(&std::fs::read_to_string(&path).unwrap()).unwrap();
        assert!(check(&history).holds());
        cluster.await_convergence(TIMEOUT);
        for replica in cluster.iter() {
            replica.await_gauge("causet_keys", 0);
            replica.await_gauge("causet_cells", 0);
        }
    }
}

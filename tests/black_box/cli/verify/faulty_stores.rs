//! `causet verify` detects stores that are not causally consistent, and names the broken property.

use super::mock_store::{Fault, MockStore};
use super::{verdict, verify};
use crate::support::Finished;
use crate::support::workloads::VERIFY_FLAGS;

fn run(faults: &[Fault], flags: &[&str]) -> Finished {
    MockStore::start(faults).verify(600, &[&VERIFY_FLAGS, flags].concat())
}

#[test]
fn stale_reads_break_read_your_writes_and_the_operations_are_named() {
    let output = run(&[Fault::StaleReads], &[]).expect_code(1);
    assert!(
        verdict(&output, "read your writes").starts_with("BROKEN"),
        "{}",
        output.stdout
    );
    assert!(
        verdict(&output, "causal convergence").starts_with("BROKEN"),
        "{}",
        output.stdout
    );
    let heading = "VIOLATION WriteCORead (read your writes): ";
    let violation = output
        .stdout
        .split_once(heading)
        .map(|(_, details)| details);
    let details = violation.unwrap_or_else(|| panic!("{}", output.stdout));
    assert!(
        details.contains("    #")
            && details.contains(" PUT verify-")
            && details.contains(" GET verify-"),
        "{details}"
    );
    assert!(
        output.stderr.ends_with("causet: verification failed\n"),
        "{}",
        output.stderr
    );
}

/// The mock behaves like an in-memory replica that is killed and restarts without peers.
#[test]
fn lost_writes_are_reported_separately_and_can_be_allowed() {
    let output = run(&[Fault::LosesDataAt(300)], &["--keys=300"]).expect_code(1);
    assert_eq!(verdict(&output, "causal convergence"), "held");
    assert!(
        verdict(&output, "no write lost").starts_with("BROKEN: "),
        "{}",
        output.stdout
    );
    assert!(
        output.stdout.contains("VIOLATION lost write: "),
        "{}",
        output.stdout
    );
    assert_eq!(verdict(&output, "every node caught up"), "held");
    let output = run(&[Fault::LosesDataAt(300)], &["--keys=300", "--allow-lost"]).expect_code(0);
    assert!(
        verdict(&output, "no write lost").starts_with("BROKEN: "),
        "{}",
        output.stdout
    );
}

/// One node serves a write that the other node never receives. That write is not lost, so `causet
/// verify` must fail even with `--allow-lost`.
#[test]
fn a_node_that_never_catches_up_is_distinguished_from_a_lost_write() {
    let faults = [Fault::LosesDataAt(u64::MAX), Fault::RefusesMetadata];
    let output = run(&faults, &["--allow-lost"]).expect_code(1);
    assert_eq!(verdict(&output, "replicas converged"), "held");
    assert_eq!(verdict(&output, "no write lost"), "held");
    let behind = verdict(&output, "every node caught up");
    assert!(behind.starts_with("BROKEN: "), "{}", output.stdout);
    assert!(behind.contains("refused, though another node served"));
    assert!(output.number_before("refused") > 0, "{}", output.stdout);
}

/// A node refuses a request at once while it is overloaded or cannot reach an owner.
#[test]
fn a_node_that_refuses_only_at_times_has_caught_up() {
    let faults = [Fault::LosesDataAt(u64::MAX), Fault::RefusesAtTimes];
    let output = run(&faults, &[]).expect_code(0);
    assert_eq!(verdict(&output, "every node caught up"), "held");
    assert!(output.number_before("refused") > 0, "{}", output.stdout);
}

#[test]
fn a_server_that_only_returns_500_is_rejected_before_the_run() {
    let store = MockStore::start(&[Fault::AlwaysFails]);
    let output = verify(&[&store.nodes_flag()]).expect_code(1);
    assert!(
        output.stderr.starts_with("causet: no node responds: ")
            && output.stderr.contains("GET returned 500"),
        "{}",
        output.stderr
    );
    assert_eq!(output.stdout, "");
}

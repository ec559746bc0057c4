//! Tests the help text of `causet verify`, and the one-line errors that it prints when it cannot
//! start.

use super::verify;
use crate::support::ports;

#[test]
fn a_bad_argument_is_reported_by_name_in_one_line() {
    let node = &ports::unused_address();
    let table: &[(&[&str], &str)] = &[
        (
            &[],
            "causet: the following required arguments were not provided: --nodes ",
        ),
        (
            &["--nodes", "ftp://a:1"],
            "causet: invalid value 'ftp://a:1' for '--nodes ",
        ),
        (
            &["--nodes", node, "--seconds", "0"],
            "causet: invalid value '0' for '--seconds ",
        ),
        (
            &["--nodes", node, "--clients", "x"],
            "causet: invalid value 'x' for '--clients ",
        ),
        (
            &["--nodes", node, "--rate", "100000"],
            "causet: --rate 100000 for --seconds 60 makes more than 500000 requests",
        ),
        (
            &["--nodes", node, "--history", "/nowhere/at/all"],
            "causet: --history: cannot write /nowhere/at/all: ",
        ),
    ];
    for (arguments, expected) in table {
        let output = verify(arguments).expect_code(2);
        assert!(
            output.stderr.starts_with(expected),
            "{}should start with\n{expected}",
            output.stderr
        );
        assert_eq!(
            (output.stdout.as_str(), output.stderr.lines().count()),
            ("", 1),
            "{}",
            output.stderr
        );
    }
}

#[test]
fn an_unreachable_node_is_reported_with_the_reason() {
    let node = format!("127.0.0.1:{}", ports::take());
    let output = verify(&["--nodes", &node]).expect_code(1);
    assert!(
        output
            .stderr
            .starts_with(&format!("causet: no node responds: {node} (")),
        "{}",
        output.stderr
    );
    assert_eq!(output.stdout, "");
}

#[test]
fn the_help_has_an_example_and_the_exit_codes() {
    let output = verify(&["--help"]).expect_code(0);
    for expected in [
        "  causet verify --nodes http://127.0.0.1:8082,",
        "Exit codes: 0 ",
        "--allow-lost",
        "--history",
    ] {
        assert!(
            output.stdout.contains(expected),
            "{expected} is missing in\n{}",
            output.stdout
        );
    }
}

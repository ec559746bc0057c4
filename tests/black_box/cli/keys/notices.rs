//! The warnings and hints of commands that get less than they ask for.

use std::fs;

use super::Fixture;
use crate::support::files::{path_in, temp_dir};
use crate::support::{Cluster, Finished, TIMEOUT, eventually, timeouts};

#[track_caller]
fn assert_says(output: &Finished, text: &str) {
    assert!(output.stderr.contains(text), "{output:?}");
}

#[test]
fn a_write_with_fewer_copies_than_requested_gets_a_warning() {
    let (cluster, proxy) = Cluster::with_proxy_and_settings(2, &[("replicas", "2")]);
    let node = &cluster[0];
    let directory = temp_dir();
    // A node waits only briefly for copies, so a slow peer may miss some of these writes.
    let await_stderr = |flags: &[&str], expected: &str| {
        eventually(TIMEOUT, "a write reaches both replicas", || {
            let output = node
                .cli(&[&["put", "a", "1"], flags].concat())
                .expect_code(0);
            (output.stderr == expected).ok_or(output)
        });
    };
    await_stderr(&[], "");
    let warning = "causet: warning: the write has reached only 2 of the 3 requested replicas\n";
    await_stderr(&["--replicas", "3"], warning);
    proxy.partition();
    for arguments in [&["put", "a", "2"][..], &["delete", "a"]] {
        let output = node.cli(arguments).expect_code(0);
        assert_says(&output, "warning: the write has reached only 1 of the 2");
    }
    let file = path_in(&directory, "keys");
    fs::write(&file, r#"{"key":"b","value":1}"#).unwrap();
    let import = node.cli(&["import", &file]).expect_code(0);
    assert_says(&import, "warning: 1 key reached fewer replicas");
}

#[test]
fn a_session_with_a_missing_write_is_served_on_request_with_a_warning() {
    timeouts::detect_silence();
    let (cluster, proxy) = Cluster::with_proxy(2);
    let directory = temp_dir();
    let session = path_in(&directory, "session");
    let run = |node: usize, arguments: &[&str]| {
        cluster[node].cli(&[arguments, &["--session", &session]].concat())
    };
    proxy.partition();
    run(0, &["put", "there", "1"]).expect_code(0);
    cluster[1].create("here", "2");
    cluster.await_views(TIMEOUT, &[1], &[1]);

    let served = run(1, &["get", "here", "--prefer-available"]).expect_code(0);
    assert_eq!(served.stdout, "2\n");
    assert_says(&served, "warning: served without earlier writes");
}

#[test]
fn a_key_that_is_too_long_is_reported_with_its_length_and_the_setting() {
    let output = Fixture::new().run(&["put", &"ä".repeat(51), "1"]);
    let output = output.expect_code(1);
    assert_says(&output, "it has 51 characters; raise --key-max-chars");
}

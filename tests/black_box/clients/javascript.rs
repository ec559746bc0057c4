//! The JavaScript client under Node.js: its own tests, its example and its guide.

use std::process::Command;
use std::time::Duration;

use super::python::addresses;
use crate::support::credentials::Credentials;
use crate::support::javascript::node_js;
use crate::support::{Cluster, Process, Replica, slots, timeouts};

/// The deadline for a test suite or an example to finish.
const RUN_TIMEOUT: Duration = Duration::from_secs(600);

/// Asserts that these files of `clients/js/tests` have at least one test, and pass.
#[track_caller]
fn assert_passes(mut node: Command, files: &[&str]) {
    node.args(["--test", "--test-reporter=tap"]);
    node.args(files.iter().map(|file| format!("tests/{file}")));
    let output = Process::spawn(node).finish_within(RUN_TIMEOUT);
    let report = output.expect_code(0).stdout;
    assert!(!report.contains("\n# pass 0\n"), "{report}");
}

/// Runs `real_failures.js`, which kills node 0 and freezes node 1.
fn assert_survives_failures(mut node: Command, scheme: &str, settings: &[(&str, &str)]) {
    slots::HEAVY.take_slot();
    timeouts::detect_silence();
    // Each node acknowledges a write only once the nodes that outlast it have the write too.
    let builder = |replicas| {
        let builder = Replica::builder().settings(settings);
        builder.settings(&[("replicas", replicas)])
    };
    let cluster = Cluster::spawn(["3", "2", "1"].map(builder).into());
    cluster.await_ready();
    cluster.await_links(RUN_TIMEOUT);
    let url = |replica: &Replica| format!("{scheme}://{}", replica.address());
    let urls: Vec<String> = cluster.iter().map(url).collect();
    node.env("NODES", urls.join(","));
    node.env("PIDS", format!("{},{}", cluster[0].pid(), cluster[1].pid()));
    assert_passes(node, &["real_failures.js"]);
}

#[test]
fn the_single_file_is_current_with_its_modules() {
    let Some(mut node) = node_js() else {
        return;
    };
    node.args(["generate.js", "--check"]);
    let output = Process::spawn(node).finish_within(RUN_TIMEOUT);
    output.expect_code(0);
}

#[test]
fn the_unit_tests_pass() {
    if let Some(node) = node_js() {
        let files = [
            "session.js",
            "failover.js",
            "patch.js",
            "transport.js",
            "watch.js",
            "web.js",
        ];
        assert_passes(node, &files);
    }
}

#[test]
fn the_tests_against_real_nodes_pass() {
    let Some(mut node) = node_js() else {
        return;
    };
    let cluster = Cluster::with_settings(4, &[("shard-count", "2")]);
    node.env("NODES", addresses(&cluster).join(","));
    assert_passes(node, &["real_nodes.js"]);
}

#[test]
fn writes_and_a_watch_go_on_while_one_node_is_killed_and_another_frozen() {
    if let Some(node) = node_js() {
        assert_survives_failures(node, "http", &[]);
    }
}

#[test]
fn the_example_reads_question_and_answer_while_a_node_is_frozen() {
    let Some(mut node) = node_js() else {
        return;
    };
    let cluster = Cluster::start(3);
    cluster[2].freeze();
    node.arg("examples/dinner.js").args(addresses(&cluster));
    let output = Process::spawn(node).finish_within(RUN_TIMEOUT);
    let expected = "question: Where do we eat?\nanswer: Where do we eat? At the harbour.\n";
    assert_eq!(output.stdout, expected, "{}", output.stderr);
}

/// The blocks form one program. Each `console.log` has its output in a comment.
#[test]
fn the_guide_s_examples_print_what_their_comments_say() {
    let Some(mut node) = node_js() else {
        return;
    };
    let blocks = include_str!("../../../clients/js/README.md").split("```js\n");
    let code = blocks.skip(1).filter_map(|rest| rest.split("```").next());
    let mut program: String = code.collect();
    let cluster = Cluster::start(3);
    for (port, address) in (8090..).zip(addresses(&cluster)) {
        program = program.replace(&format!("127.0.0.1:{port}"), &address);
    }
    let prints = program.lines().filter(|line| line.contains("console.log("));
    let expected: Vec<&str> = prints.filter_map(|it| it.split("// ").nth(1)).collect();
    node.args(["--input-type=module", "--eval", &program]);
    node.env_remove("FORCE_COLOR");
    let output = Process::spawn(node).finish_within(RUN_TIMEOUT);
    let stdout = output.expect_code(0).stdout;
    assert_ne!(expected, [""; 0]);
    assert_eq!(stdout.lines().collect::<Vec<_>>(), expected);
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn writes_and_a_watch_also_survive_over_https_with_a_token() {
        let Some(mut node) = node_js() else {
            return;
        };
        let credentials = Credentials::new();
        node.env("NODE_EXTRA_CA_CERTS", &credentials.ca_file);
        node.env("TOKEN", credentials.token());
        assert_survives_failures(node, "https", &credentials.settings());
    }
}

//! The OpenAPI description, held against a running cluster by schemathesis.
//!
//! `schemathesis.toml` selects the checks. `hooks.py` adds stricter ones, and keeps generated
//! addresses away from the nodes. For a longer search, set `CAUSET_TEST_SCHEMATHESIS` to flags such
//! as `--seed=7 --max-examples=200`. `src/http/tests/openapi.rs` compares the description with the
//! code.

use std::env;
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::support::files::temp_dir;
use crate::support::{Cluster, Credentials, Process, Replica, ports, secured_mode, slots, tools};

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/system/openapi");

/// Only a run that hangs takes this long.
const DEADLINE: Duration = Duration::from_secs(600);

/// Some requests name writes that never arrive, so a request must not wait long for them.
const SHORT_WAITS: (&str, &str) = ("wait-max-ms", "50");

#[test]
fn a_sharded_cluster_responds_as_described() {
    if !prepare() {
        return;
    }
    let cluster = Cluster::with_settings(4, &[("shard-count", "2"), SHORT_WAITS]);
    let spare = Replica::builder().view(cluster.names().join(",")).start();
    schemathesis(&cluster[0], &spare, &["--exclude-checks=ignored_auth"]);
    let status = cluster[0].fetch("/shard/status").expect_status(200).json();
    assert_eq!(status["shard-count"], 2);
    for node in status["nodes"].as_array().unwrap() {
        let address = node["socket-address"].as_str().unwrap().to_owned();
        let is_own = address == spare.name() || cluster.names().contains(&address);
        assert!(is_own, "{address} has become a member");
    }
}

/// The token lacks `write` and `admin`, so that the run sees 403 as well as 200.
#[test]
fn a_node_with_tokens_responds_as_described() {
    if !prepare() {
        return;
    }
    let credentials = Credentials::new();
    let token = credentials.add_token("reader", &["--read-all", "--monitor"]);
    let node = Replica::builder().settings(&credentials.settings());
    let node = node.settings(&[SHORT_WAITS]).start();
    node.create("greeting", "1");
    let trust = format!("--tls-verify={}", credentials.ca_file);
    let bearer = format!("--header=Authorization: Bearer {token}");
    let few = ["--phases=examples,fuzzing", "--max-examples=2"];
    schemathesis(&node, &node, &[&trust, &bearer, few[0], few[1]]);
    schemathesis(&node, &node, &[&trust, "--phases=examples"]);
}

#[test]
fn a_generated_client_sends_the_metadata_of_each_response_back() {
    secured_mode::without_security();
    let generator = tools::require_program("openapi-python-client", &["--version"]);
    let Some(mut generator) = generator else {
        return;
    };
    let node = Replica::start();
    let directory = temp_dir();
    generator.args(["generate", "--meta=none", "--output-path=generated"]);
    generator.arg(format!("--url={}/openapi.json", node.url()));
    generator.current_dir(&directory).stdin(Stdio::null());
    let generated = Process::spawn(generator).finish_within(DEADLINE);
    generated.expect_code(0);

    // The generator's own interpreter has the packages that its clients need.
    let find = r#"exec "$(sed -n '1s/^#! *//p' "$(command -v openapi-python-client)")" "$@""#;
    let mut program = Command::new("sh");
    program.args([
        "-c",
        find,
        "sh",
        &format!("{DIRECTORY}/generated_client.py"),
    ]);
    program.arg(node.url()).env("PYTHONPATH", directory.path());
    let output = Process::spawn(program).finish_within(DEADLINE);
    assert_eq!(
        output.expect_code(0).stdout,
        "created replaced updated found deleted\n"
    );
}

/// Returns false if the calling test must be skipped.
#[track_caller]
fn prepare() -> bool {
    slots::HEAVY.take_slot();
    secured_mode::without_security();
    tools::require_program("schemathesis", &["--version"]).is_some()
}

/// Tests `node` by the description that it serves. `spare` is the only running node that the
/// requests may add to the view, remove from it, or assign to a shard.
#[track_caller]
fn schemathesis(node: &Replica, spare: &Replica, flags: &[&str]) {
    // schemathesis writes its caches to the working directory.
    let directory = temp_dir();
    let mut command = Command::new("schemathesis");
    command.current_dir(&directory).stdin(Stdio::null());
    command.arg(format!("--config-file={DIRECTORY}/schemathesis.toml"));
    command.args(["run", &format!("{}/openapi.json", node.url())]);
    let more_flags = env::var("CAUSET_TEST_SCHEMATHESIS").unwrap_or_default();
    command.args(flags).args(more_flags.split_whitespace());
    command.env("SCHEMATHESIS_HOOKS", format!("{DIRECTORY}/hooks.py"));
    command.env("PYTHONDONTWRITEBYTECODE", "1");
    command.env("SPARE_NODE", spare.name());
    command.env("UNUSED_ADDRESS", ports::unused_address());
    let finished = Process::spawn(command).finish_within(DEADLINE);
    println!("{}", finished.expect_code(0).stdout);
}

//! Runs programs that use the Python client.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use super::process::Process;
use super::tools;
use super::waiting::eventually;

const PACKAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/clients/python");
/// The virtual environment that `scripts/web-tools` creates.
const WEB_TOOLS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/web-tools");
/// The deadline for a Python test suite or example to finish.
pub(crate) const RUN_TIMEOUT: Duration = Duration::from_secs(600);

/// Returns a Python command that runs in `clients/python` and can import the client, or `None` if
/// the test must be skipped.
#[track_caller]
pub(crate) fn python() -> Option<Command> {
    tools::require_program("python3", &["--version"]).map(with_client)
}

/// Like [`python`], with the packages that the asyncio client, the middleware and the board need.
#[allow(dead_code, reason = "only the system tests may need these packages")]
#[track_caller]
pub(crate) fn web_python() -> Option<Command> {
    let program = format!("{WEB_TOOLS}/bin/python");
    let found = Path::new(WEB_TOOLS).join("installed").exists();
    let python = found.then(|| Command::new(program));
    tools::require("`scripts/web-tools`", python).map(with_client)
}

fn with_client(mut python: Command) -> Command {
    python.args(["-W", "error"]).current_dir(PACKAGE);
    python.env("PYTHONPATH", format!("{PACKAGE}/src"));
    python.env("PYTHONDONTWRITEBYTECODE", "1");
    python.stdin(Stdio::null());
    python
}

/// Asserts that a `unittest` command runs at least one test and passes. Returns its report.
#[track_caller]
pub(crate) fn assert_passes(tests: Command) -> String {
    let output = Process::spawn(tests).finish_within(RUN_TIMEOUT);
    let report = output.expect_code(0).stderr;
    let ran_tests = report.contains("\nRan ") && !report.contains("\nRan 0 tests");
    assert!(ran_tests, "{report}");
    report
}

/// A running `tests/roaming.py`. Its clients write at one replica and read at the others, and print
/// a line for each round. The program exits early if a call fails or a read returns a stale value.
#[derive(Debug)]
pub(crate) struct RoamingClients(Process);

impl RoamingClients {
    const CLIENTS: usize = 4;

    pub(crate) fn start(mut python: Command, nodes: &[String]) -> Self {
        python.arg("tests/roaming.py").args(nodes);
        python.stdin(Stdio::piped());
        Self(Process::spawn(python))
    }

    /// Waits until every client has finished more than `rounds` further rounds. `timeout` applies
    /// to each round, because the clients' speed depends on the machine.
    #[track_caller]
    pub(crate) fn await_rounds(&mut self, rounds: u32, timeout: Duration) {
        let before = self.rounds_by_client();
        for finished in 0..=rounds {
            self.await_more_than(finished, &before, timeout);
        }
    }

    #[track_caller]
    fn await_more_than(&mut self, rounds: u32, before: &BTreeMap<String, u32>, timeout: Duration) {
        eventually(timeout, "every client makes progress", || {
            assert!(self.0.exit_status().is_none(), "a client's call failed");
            let now = self.rounds_by_client();
            let advanced = now.iter().filter(|&(client, count)| {
                *count > before.get(client).copied().unwrap_or(0) + rounds
            });
            let all = advanced.count() == Self::CLIENTS;
            all.ok_or(now)
        });
    }

    /// Stops the clients and asserts that none of them saw a failure.
    #[track_caller]
    pub(crate) fn finish(mut self) {
        self.0.close_stdin();
        self.0.finish().expect_code(0);
    }

    fn rounds_by_client(&self) -> BTreeMap<String, u32> {
        let mut rounds = BTreeMap::new();
        let output = self.0.stdout();
        for (client, _) in output.lines().filter_map(|line| line.split_once(' ')) {
            *rounds.entry(client.to_owned()).or_default() += 1;
        }
        rounds
    }
}

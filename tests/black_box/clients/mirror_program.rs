//! Runs the programs that keep a mirror with the Python or the JavaScript client.

use std::process::{Command, Stdio};
use std::time::Duration;

use serde::Deserialize;

use super::python::addresses;
use crate::support::contents::Contents;
use crate::support::javascript::node_js;
use crate::support::python::python;
use crate::support::{Cluster, Process, eventually};

/// The deadline for a mirror to show a change.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);

/// A line of the output of a mirroring program.
#[derive(Debug, Deserialize)]
pub(super) struct MirrorState {
    pub(super) current: bool,
    pub(super) contents: Contents,
}

/// A running `mirroring.py` or `mirroring.js`, which mirrors the prefix `m-`.
pub(super) struct Mirror(Process);

impl Mirror {
    pub(super) fn in_python(mut python: Command, cluster: &Cluster) -> Self {
        python.arg("tests/mirroring.py");
        Self::start(python, &addresses(cluster))
    }

    /// Starts one mirror for each of the two languages that this machine has.
    pub(super) fn in_each_language(nodes: &[String], token: Option<&str>) -> Vec<Self> {
        let start = |(interpreter, file): (Option<Command>, &str)| {
            let mut program = interpreter?;
            program.arg(file).envs(token.map(|it| ("TOKEN", it)));
            Some(Self::start(program, nodes))
        };
        let programs = [
            (python(), "tests/mirroring.py"),
            (node_js(), "tests/mirroring.js"),
        ];
        programs.into_iter().filter_map(start).collect()
    }

    /// Returns once the mirror is current.
    fn start(mut program: Command, nodes: &[String]) -> Self {
        program.args(nodes).stdin(Stdio::piped());
        let mut mirror = Self(Process::spawn(program));
        mirror.await_state("the mirror is current", |state| state.current);
        mirror
    }

    #[track_caller]
    pub(super) fn await_state(&mut self, what: &str, condition: impl Fn(&MirrorState) -> bool) {
        eventually(PROGRESS_TIMEOUT, what, || {
            assert!(self.0.exit_status().is_none(), "{}", self.0.stderr());
            let output = self.0.stdout();
            // The last line may be incomplete.
            let mut lines = output.lines().rev();
            let state = lines.find_map(|line| serde_json::from_str(line).ok());
            let holds = state.as_ref().is_some_and(&condition);
            holds.ok_or(state)
        });
    }

    #[track_caller]
    pub(super) fn await_key(&mut self, key: &str) {
        let what = format!("the mirror has {key}");
        self.await_state(&what, |state| state.contents.contains_key(key));
    }

    #[track_caller]
    pub(super) fn finish(mut self) {
        self.0.close_stdin();
        assert_eq!(self.0.finish().expect_code(0).stderr, "");
    }
}

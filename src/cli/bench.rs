//! `causet bench`: measures the throughput and latency of a running cluster.

mod args;
mod progress;
mod report;

use std::process::ExitCode;

pub(super) use self::args::BenchArgs;
use self::progress::ProgressLine;
use super::node_args::warn_of_exposure;
use super::output::{self, Colours};
use super::signals::Signals;
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, exit_after, fail};
use crate::prose::pluralize;
use crate::terminal::eprint_line;
use crate::tools::admin::{Credentials, DenialKind, with_hint};
use crate::tools::bench::{Api, Bench, BenchError, Outcome, Settings};

/// The number of file descriptors that the process needs besides those of its connections.
const OTHER_FILES: u64 = 32;

pub(super) fn run(args: &BenchArgs, variables: &Variables) -> ExitCode {
    let (settings, credentials) = match args.resolve(variables) {
        Ok(resolved) => resolved,
        Err(reason) => return fail(USAGE_ERROR, &reason),
    };
    if let Err(reason) = allow_connections(settings.connections) {
        return fail(USAGE_ERROR, &reason);
    }
    warn_of_exposure(&credentials);
    let ended = match block_on(supervise(&settings, &credentials)) {
        Ok(ended) => ended,
        Err(reason) => return fail(FAILED, &reason),
    };
    let printed = match &ended.outcome.measured {
        Ok(Some(statistics)) if args.json => output::print(&report::json(&settings, statistics)),
        Ok(Some(statistics)) if !statistics.elapsed.is_zero() => {
            let colours = Colours::for_stdout(variables);
            output::print(&report::text(&settings, statistics, colours))
        }
        _ => Ok(()),
    };
    if !settings.cleans_up && ended.keys_remaining > 0 {
        eprint_line(&format!(
            "kept {}",
            keys_under(ended.keys_remaining, &settings)
        ));
    }
    let problems = ended.problems(&settings, args);
    if problems.is_empty() {
        return exit_after(printed, ExitCode::SUCCESS);
    }
    exit_after(printed, fail(FAILED, &problems.join("; ")))
}

/// Raises the limit on open files, and fails if the limit is still too low.
fn allow_connections(connections: usize) -> Result<(), String> {
    let needed = connections as u64 + OTHER_FILES;
    match rlimit::increase_nofile_limit(needed) {
        Ok(limit) if limit < needed => Err(format!(
            "--connections {connections} needs {needed} open files, but the limit is {limit}; \
             raise it with ulimit -n"
        )),
        // The limit suffices, or is unknown. If an unknown limit is too low, opening the
        // connections fails with an error later.
        _ => Ok(()),
    }
}

/// The result of a benchmark run that has completed or was stopped by a signal.
struct Ended {
    outcome: Outcome,
    was_interrupted: bool,
    keys_remaining: usize,
}

/// Runs the benchmark and shows its progress. The first signal stops the benchmark, and a second
/// signal abandons it.
async fn supervise(settings: &Settings, credentials: &Credentials) -> Result<Ended, String> {
    let mut signals =
        Signals::listen().map_err(|error| format!("cannot handle signals: {error}"))?;
    let bench = Bench::new(settings.clone(), credentials);
    let mut running = Box::pin(bench.run());
    let mut line = ProgressLine::new(settings);
    let mut was_interrupted = false;
    loop {
        tokio::select! {
            outcome = &mut running => {
                let keys_remaining = bench.keys_remaining();
                return Ok(Ended { outcome, was_interrupted, keys_remaining });
            }
            () = line.tick() => {
                let (phase, requests) = bench.progress();
                line.show(phase, requests);
            }
            _ = signals.next() => {
                if was_interrupted {
                    let keys = keys_under(bench.keys_remaining(), settings);
                    return Err(format!("interrupted again; about {keys} may remain"));
                }
                was_interrupted = true;
                bench.stop();
                line.clear();
                eprint_line("stopping; press Ctrl-C again to leave at once");
            }
        }
    }
}

impl Ended {
    /// Returns a message for each failure of the benchmark run. If the list is not empty, the
    /// command exits with a nonzero code.
    fn problems(&self, settings: &Settings, args: &BenchArgs) -> Vec<String> {
        let mut problems = Vec::new();
        match &self.outcome.measured {
            Err(error) => problems.push(explain(error, settings, args)),
            _ if self.was_interrupted => problems.push("interrupted".to_owned()),
            Ok(Some(measured)) if measured.requests() > 0 && measured.succeeded() == 0 => {
                problems.push("no request succeeded".to_owned());
            }
            Ok(_) => {}
        }
        if let Err(error) = &self.outcome.cleaned_up {
            let keys = keys_under(self.keys_remaining, settings);
            problems.push(format!(
                "the clean-up failed, so {keys} may remain: {error}"
            ));
        }
        problems
    }
}

/// Returns the message of `error`, followed by advice for the user if there is any.
fn explain(error: &BenchError, settings: &Settings, args: &BenchArgs) -> String {
    match error {
        BenchError::Request(error) if settings.api == Api::Causet => match error.denial() {
            Some(denial) if denial.kind == DenialKind::NotGranted => {
                let prefix = args.prefix.as_deref().unwrap_or("bench-");
                format!(
                    "{error}; bench needs --read {prefix} --write {prefix}, or a --prefix that \
                     the token may read and write"
                )
            }
            _ => with_hint(error),
        },
        _ => error.to_string(),
    }
}

fn keys_under(count: usize, settings: &Settings) -> String {
    format!(
        "{} under {:?}",
        pluralize(count as u64, "key"),
        settings.prefix
    )
}

//! `causet replica`: runs one replica until it is told to stop.
//!
//! The process may be PID 1 of a container, where the kernel ignores signals that have no handler.
//! The handlers for SIGTERM and SIGINT are therefore installed before the node starts.

mod args;
mod check;
mod error;
mod exposure;
mod mistakes;
mod own_node;
mod placement;
mod prefixes;
mod reloading;
mod review;

use std::fmt::Display;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use log::{Level, info};
use tokio::sync::oneshot;

use self::args::GivenSettings;
pub(super) use self::args::{ReplicaArgs, parse_file};
use self::error::GatherError;
use self::mistakes::Mistakes;
use self::review::Review;
use super::signals::{self, Signals};
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, logging, memory, succeed};
use crate::config::{LogFormat, RawSetting, Settings};
use crate::core::roles::RegionSettings;
use crate::node::{self, ServeError};
use crate::security::Security;
use crate::security::reload::Reloaded;

/// The time limit of a graceful stop, not counting the wait for running Redis scripts.
/// `docker stop` sends SIGKILL after 10 s, so this limit leaves time to log the failure.
const STOP_TIMEOUT: Duration = Duration::from_secs(8);

/// Runs the replica until a signal arrives (or standard input ends, if that was requested), and
/// then stops the replica gracefully.
pub(super) fn run(args: &ReplicaArgs, variables: &Variables) -> ExitCode {
    let given = match gather_patiently(args, variables) {
        Ok(given) => given,
        Err(error) => {
            let raw = args.settings.with_variables(variables);
            return fail_without_log(USAGE_ERROR, &raw, &error);
        }
    };
    let raw = given.raw.clone();
    let mut settings = match given.validated(variables) {
        Ok(settings) => settings,
        Err(error) => {
            // A misspelled variable may be the cause of a missing setting.
            let Mistakes { errors, warnings } = Mistakes::in_variables(variables, &raw);
            let causes = [vec![error.to_string()], errors, warnings].concat();
            return fail_without_log(USAGE_ERROR, &raw, &causes.join("; "));
        }
    };
    let Mistakes { errors, warnings } = Mistakes::of(&settings, &given, variables);
    if !errors.is_empty() {
        return fail_without_log(USAGE_ERROR, &raw, &errors.join("; "));
    }
    let (security, mut reloader) = match Security::load(&settings.security) {
        Ok(loaded) => loaded,
        Err(error) => return fail_without_log(USAGE_ERROR, &raw, &error),
    };
    let regions = match reloading::follow(&mut reloader, &given, &settings, variables) {
        Ok(regions) => regions,
        Err(error) => return fail_without_log(USAGE_ERROR, &raw, &error),
    };
    let memory = memory::usable();
    let review = Review::of(&mut settings, &given, warnings, &security, memory);
    if args.check {
        return succeed(&check::report(&settings, &given, &review, &security));
    }
    let format = settings.log_format;
    let log = match logging::start(&settings.log, format) {
        Ok(log) => log,
        Err(error) => return fail_without_log(FAILED, &raw, &RunError::Log(error)),
    };
    let stop_on_stdin_eof = args.stop_on_stdin_eof;
    let serving = async move {
        let _reloading = reloader.start().map_err(RunError::Reloader)?;
        serve(
            settings,
            security,
            regions,
            memory,
            &review,
            stop_on_stdin_eof,
        )
        .await
    };
    // Run the server as a spawned task, to avoid needless polls. The runtime polls its main future
    // whenever any task wakes, but polls a task only when that task is woken.
    let served = block_on(async { actix_rt::spawn(serving).await });
    let error = served.expect("a panic ends the process").err();
    let code = if error.is_some() { FAILED } else { 0 };
    log.finish(error.map(|error| logging::process_line(format, Level::Error, &error)));
    ExitCode::from(code)
}

/// Gathers the settings. While the name server is down, as it may be at boot, a start waits.
fn gather_patiently(
    args: &ReplicaArgs,
    variables: &Variables,
) -> Result<GivenSettings, GatherError> {
    let mut attempts = 0_u64;
    loop {
        match args.gather(variables, Path::new("")) {
            Err(GatherError::NameServer(cause)) if !args.check => {
                if attempts.is_multiple_of(30) {
                    let raw = args.settings.with_variables(variables);
                    print_without_log(Level::Warn, &raw, &format_args!("waiting: {cause}"));
                }
                attempts += 1;
                block_on(async { tokio::time::sleep(Duration::from_secs(1)).await });
            }
            result => return result,
        }
    }
}

fn fail_without_log(code: u8, raw: &[RawSetting], error: &dyn Display) -> ExitCode {
    print_without_log(Level::Error, raw, error);
    ExitCode::from(code)
}

/// Prints a line before the start of the log. Uses the requested log format, unless the
/// `log-format` setting is itself invalid.
fn print_without_log(level: Level, raw: &[RawSetting], text: &dyn Display) {
    let format = raw.iter().find(|raw| raw.flag == "log-format");
    let format = format.and_then(|raw| raw.log_format().ok());
    let line = logging::process_line(format.unwrap_or(LogFormat::Text), level, text);
    // If standard error is closed, the exit code still reports a failure.
    let _ = std::io::stderr().write_all(line.as_bytes());
}

/// The reason why a replica ended without a graceful stop.
#[derive(Debug, thiserror::Error)]
enum RunError {
    #[error(transparent)]
    Serve(#[from] ServeError),
    #[error("cannot start the log: {0}")]
    Log(std::io::Error),
    #[error("cannot start a thread to reload the files: {0}")]
    Reloader(std::io::Error),
    #[error("cannot handle signals: {0}")]
    Signals(std::io::Error),
    #[error("cannot watch standard input: {0}")]
    Stdin(std::io::Error),
    #[error("aborted by a second {0}")]
    StoppedTwice(&'static str),
    #[error("the graceful stop took longer than {STOP_TIMEOUT:?}")]
    StopTooSlow,
}

async fn serve(
    settings: Settings,
    security: Security,
    regions: Reloaded<RegionSettings>,
    memory: Option<u64>,
    review: &Review,
    stop_on_stdin_eof: bool,
) -> Result<(), RunError> {
    let mut requests = StopRequests::listen(stop_on_stdin_eof)?;
    signals::survive_others().map_err(RunError::Signals)?;
    review.log();
    let (begin_stop, stop) = oneshot::channel::<()>();
    let stop = async {
        // The result can be ignored. The sender is not dropped before the stop begins, so only a
        // stop request ends this wait.
        let _ = stop.await;
    };
    let (finishing_scripts, scripts_finished) = oneshot::channel();
    until_stopped(
        Box::pin(node::serve(
            settings,
            security,
            regions,
            memory,
            stop,
            finishing_scripts,
        )),
        begin_stop,
        scripts_finished,
        async || requests.next().await,
    )
    .await
}

/// Runs `serving` until it ends. The first stop request begins a graceful stop. Fails if a second
/// request arrives, or if the stop takes longer than [`STOP_TIMEOUT`].
async fn until_stopped<E>(
    serving: impl Future<Output = Result<(), E>>,
    begin_stop: oneshot::Sender<()>,
    scripts_finished: oneshot::Receiver<Duration>,
    mut next_request: impl AsyncFnMut() -> &'static str,
) -> Result<(), RunError>
where
    RunError: From<E>,
{
    let mut serving = std::pin::pin!(serving);
    tokio::select! {
        biased;
        result = &mut serving => return Ok(result?),
        request = next_request() => info!("{request}: stopping"),
    }
    let _ = begin_stop.send(());
    let overdue = async {
        let spent = scripts_finished.await.unwrap_or_default();
        tokio::time::sleep(STOP_TIMEOUT.saturating_sub(spent)).await;
    };
    tokio::select! {
        biased;
        result = &mut serving => Ok(result?),
        request = next_request() => Err(RunError::StoppedTwice(request)),
        () = overdue => Err(RunError::StopTooSlow),
    }
}

/// The sources of stop requests: signals and, optionally, the end of standard input.
struct StopRequests {
    signals: Signals,
    /// Fires when standard input ends. `None` if standard input has already ended, or if the
    /// replica ignores standard input.
    stdin_end: Option<oneshot::Receiver<()>>,
}

impl StopRequests {
    fn listen(stop_on_stdin_eof: bool) -> Result<Self, RunError> {
        Ok(Self {
            signals: Signals::listen().map_err(RunError::Signals)?,
            stdin_end: stop_on_stdin_eof.then(watch_stdin).transpose()?,
        })
    }

    /// Waits for the next stop request and returns its name, for the log.
    async fn next(&mut self) -> &'static str {
        let stdin_end = async {
            match &mut self.stdin_end {
                Some(end) => drop(end.await),
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            signal = self.signals.next() => signal,
            () = stdin_end => {
                self.stdin_end = None;
                "end of standard input"
            }
        }
    }
}

/// Returns a receiver that fires when standard input ends. A dedicated thread does the reading,
/// because a blocking read would delay the shutdown of the runtime.
fn watch_stdin() -> Result<oneshot::Receiver<()>, RunError> {
    let (ended, end) = oneshot::channel();
    let read_to_end = move || {
        let _ = std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink());
        let _ = ended.send(());
    };
    let thread = std::thread::Builder::new().name("stdin".to_owned());
    thread.spawn(read_to_end).map_err(RunError::Stdin)?;
    Ok(end)
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    /// Sends the stop `requests` in order to a fake replica whose graceful stop takes
    /// `stop_duration`. Returns the result of `until_stopped` and the elapsed time.
    async fn stop_with(
        stop_duration: Duration,
        requests: &[&'static str],
    ) -> (Result<(), RunError>, Duration) {
        let (begin_stop, stop) = oneshot::channel();
        let serving = async {
            stop.await.expect("the stop begins");
            sleep(stop_duration).await;
            Ok::<(), RunError>(())
        };
        let mut requests = requests.iter();
        let next_request = async || match requests.next() {
            Some(request) => *request,
            None => std::future::pending().await,
        };
        let (_, scripts_finished) = oneshot::channel();
        let start = Instant::now();
        let result = until_stopped(serving, begin_stop, scripts_finished, next_request).await;
        (result, start.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_stop_request_stops_gracefully() {
        let stop_duration = Duration::from_millis(1_500);
        let (result, elapsed) = stop_with(stop_duration, &["SIGTERM"]).await;
        assert!(result.is_ok());
        assert_eq!(elapsed, stop_duration);
    }

    #[tokio::test(start_paused = true)]
    async fn a_second_stop_request_aborts_at_once() {
        let (result, elapsed) = stop_with(Duration::from_secs(5), &["SIGTERM", "SIGINT"]).await;
        assert_eq!(
            result.unwrap_err().to_string(),
            "aborted by a second SIGINT"
        );
        assert_eq!(elapsed, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stop_that_hangs_is_abandoned_before_docker_kills_the_process() {
        let (result, elapsed) = stop_with(Duration::MAX, &["SIGTERM"]).await;
        assert_eq!(
            result.unwrap_err().to_string(),
            "the graceful stop took longer than 8s"
        );
        assert_eq!(elapsed, STOP_TIMEOUT);
    }
}

//! `causet replica`: runs one replica until it is told to stop.
//!
//! The process may be PID 1 of a container, where the kernel ignores signals that have no handler.
//! The handlers for SIGTERM and SIGINT are therefore installed before the node starts.

use std::fmt::Display;
use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;

use log::{Level, info, warn};
use tokio::sync::oneshot;

use super::default_command::ALONE_VARIABLE;
use super::settings::SettingsArgs;
use super::signals::{self, Signals};
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, exposure, logging, memory, prefixes};
use crate::config::{LogFormat, RawSetting, SettingSource, Settings, SettingsError};
use crate::core::id::Address;
use crate::node::{self, ServeError};
use crate::security::Security;

/// The process gives up on a graceful stop after this time. That leaves time to log the failure
/// before `docker stop` sends SIGKILL, which it does after 10 s. The wait for running scripts
/// does not count.
const STOP_TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Debug, clap::Args)]
#[command(
    after_help = "A SIZE may have a unit, in any case: kb, mb, gb and tb, or Ki, MiB and the like, are powers of 1024; k, m, g and t are powers of 1000."
)]
pub(super) struct ReplicaArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    #[arg(
        long,
        value_name = "IP:PORT",
        help = "Address to use if neither SOCKET_ADDRESS nor VIEW is set; the replica then runs alone [env: CAUSET_ALONE_AT]"
    )]
    alone_at: Option<Address>,
    /// Stop when standard input ends, so that the replica never outlives its parent process.
    #[arg(long, hide = true)]
    stop_on_stdin_eof: bool,
}

/// Marks an address as coming from `--alone-at`, so that error messages name that flag.
const ALONE: SettingSource = SettingSource::Flag("alone-at");

impl ReplicaArgs {
    /// Returns the unparsed settings from flags and variables. `--alone-at` supplies the address if
    /// neither an address nor a view is set.
    fn raw(&self, variables: &Variables) -> Vec<RawSetting> {
        let mut raw = self.settings.with_variables(variables);
        let named = |raw: &RawSetting| matches!(raw.flag, "socket-address" | "view");
        if !raw.iter().any(named) {
            let flag = self.alone_at.map(|address| address.to_string());
            let flag = flag.map(|address| RawSetting::new("socket-address", ALONE, &address));
            raw.extend(variables.flag_or(flag.as_ref(), "socket-address", ALONE_VARIABLE));
        }
        raw
    }

    /// Returns the validated settings. A flag takes precedence over its variable.
    pub(super) fn settings(&self, variables: &Variables) -> Result<Settings, SettingsError> {
        let raw = self.raw(variables);
        let mut settings = Settings::validated(&raw)?;
        // Other programs also read `RUST_LOG`, so its value is not validated.
        if let Some(filter) = variables.text("RUST_LOG")
            && raw.iter().all(|raw| raw.flag != "log")
        {
            filter.clone_into(&mut settings.log);
        }
        Ok(settings)
    }
}

/// Settings that only have an effect with a data directory.
const DISK_SETTINGS: [&str; 2] = ["sync", "sync-interval-ms"];

/// Runs the replica until a signal arrives (or standard input ends, if that was requested), and
/// then stops it gracefully.
pub(super) fn run(args: &ReplicaArgs, variables: &Variables) -> ExitCode {
    let raw = args.raw(variables);
    let settings = match args.settings(variables) {
        Ok(settings) => settings,
        Err(error) => return fail_without_log(USAGE_ERROR, &raw, &error),
    };
    let (security, reloader) = match Security::load(&settings.security) {
        Ok(loaded) => loaded,
        Err(error) => return fail_without_log(USAGE_ERROR, &raw, &error),
    };
    let format = settings.log_format;
    let log = match logging::start(&settings.log, format) {
        Ok(log) => log,
        Err(error) => return fail_without_log(FAILED, &raw, &RunError::Log(error)),
    };
    let stop_on_stdin_eof = args.stop_on_stdin_eof;
    let serving = async move {
        let _reloading = reloader.start().map_err(RunError::Reloader)?;
        serve(settings, security, &raw, stop_on_stdin_eof).await
    };
    // A runtime polls its main future whenever any task wakes, and a task only when it wakes itself.
    let served = block_on(async { actix_rt::spawn(serving).await });
    let error = served.expect("a panic ends the process").err();
    let code = if error.is_some() { FAILED } else { 0 };
    log.finish(error.map(|error| logging::process_line(format, Level::Error, &error)));
    ExitCode::from(code)
}

/// Prints an error from before the start of the log. Uses the requested log format, unless that
/// setting is itself invalid.
fn fail_without_log(code: u8, raw: &[RawSetting], error: &dyn Display) -> ExitCode {
    let format = raw.iter().find(|raw| raw.flag == "log-format");
    let format = format.and_then(|raw| raw.log_format().ok());
    let line = logging::process_line(format.unwrap_or(LogFormat::Text), Level::Error, error);
    // If standard error is closed, the exit code still reports the failure.
    let _ = std::io::stderr().write_all(line.as_bytes());
    ExitCode::from(code)
}

/// Logs the settings that have no effect, and those whose absence may surprise the operator.
fn log_surprises(settings: &Settings, raw: &[RawSetting]) {
    if settings.view.len() == 1 && settings.storage.data_dir.is_none() {
        info!("running alone: for a cluster, set SOCKET_ADDRESS and VIEW at each replica");
    }
    for raw in raw.iter().filter(|raw| raw.is_obsolete()) {
        warn!("{} has no effect any more", raw.source);
    }
    if settings.security.tls_cert_file.is_none() {
        for raw in raw.iter().filter(|raw| raw.flag == "plain-http") {
            warn!("{} has no effect without --tls-cert-file", raw.source);
        }
    }
    if settings.redis_port.is_none() && !settings.redis_local.is_empty() {
        warn!("--redis-local has no effect without --redis-port");
    }
    if settings.redis_site.is_some() {
        if settings.redis_port.is_none() {
            warn!("--redis-site has no effect without --redis-port");
        } else if !settings.redis_local.is_empty() {
            warn!("--redis-local has no effect with --redis-site");
        }
    }
    if let Some(warning) = siteless_warning(settings) {
        warn!("{warning}");
    }
    for warning in prefixes::warnings(settings, raw) {
        warn!("{warning}");
    }
    if settings.storage.data_dir.is_none() {
        info!("no --data-dir: all data is kept in memory and is lost when this process ends");
        for raw in raw.iter().filter(|raw| DISK_SETTINGS.contains(&raw.flag)) {
            warn!("{} has no effect without --data-dir", raw.source);
        }
    }
}

/// Describes what a Redis port without a site refuses.
fn siteless_warning(settings: &Settings) -> Option<String> {
    let exception = if settings.redis_local.is_empty() {
        ""
    } else {
        " outside --redis-local"
    };
    (settings.redis_port.is_some() && settings.redis_site.is_none()).then(|| {
        format!(
            "without --redis-site, the Redis port rejects scripts, WATCH, publishing, job queues, \
             and SET NX, SETNX and similar decisions{exception}; most frameworks need some of \
             these, so add --redis-site NAME, with one name for each region"
        )
    })
}

/// The reason why a replica ended without a graceful stop.
#[derive(Debug, thiserror::Error)]
enum RunError {
    #[error(transparent)]
    Serve(#[from] ServeError),
    #[error("cannot start the log: {0}")]
    Log(std::io::Error),
    #[error("cannot start a thread to reload the credentials: {0}")]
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
    mut settings: Settings,
    security: Security,
    raw: &[RawSetting],
    stop_on_stdin_eof: bool,
) -> Result<(), RunError> {
    let mut requests = StopRequests::listen(stop_on_stdin_eof)?;
    signals::survive_others().map_err(RunError::Signals)?;
    log_surprises(&settings, raw);
    let memory = memory::usable();
    if let Some(memory) = memory {
        fit_limits_to_memory(&mut settings, memory, raw);
    }
    if let Some(warning) = exposure::warning(&settings, &security) {
        warn!("{warning}");
    }
    let (begin_stop, stop) = oneshot::channel::<()>();
    let stop = async {
        // The sender lives until the stop has begun, so only its message ends the wait.
        let _ = stop.await;
    };
    let (finishing_scripts, scripts_finished) = oneshot::channel();
    until_stopped(
        Box::pin(node::serve(
            settings,
            security,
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
    /// Fires when standard input ends. `None` if it has already ended, or if the replica ignores
    /// it.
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

/// Fits the default limits to `memory` bytes, and logs the changes. Never changes a
/// limit that the operator set, but logs a warning if the limits are still too large.
fn fit_limits_to_memory(settings: &mut Settings, memory: u64, raw: &[RawSetting]) {
    let lowered = settings.fit_to_memory(memory, raw);
    if !lowered.is_empty() {
        let lowered = lowered
            .iter()
            .map(|(flag, value)| format!("{flag} = {value}"));
        let lowered = lowered.collect::<Vec<_>>().join(", ");
        info!("limits fitted to {} MiB of memory: {lowered}", memory >> 20);
    }
    if let Some(reason) = settings.memory_warning(memory, raw) {
        warn!("{reason}");
    }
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

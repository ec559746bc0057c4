//! `causet replica`: one replica, from its settings to its exit code.
//!
//! The process may be number 1 of a container, for which the kernel has no default handlers: SIGTERM
//! and SIGINT are handled before anything else starts.

use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;

use log::{error, info, warn};
use tokio::sync::oneshot;

use super::settings::SettingsArgs;
use super::signals::Signals;
use super::variables::Variables;
use super::{FAILED, MISUSED, fail, memory, wait_for};
use crate::config::{RawSetting, SettingSource, Settings, SettingsError};
use crate::core::id::Address;
use crate::node::{self, ServeError};

/// A stop that takes longer than this is given up: before `docker stop` would end it by SIGKILL (10 s)
/// without a word in the log.
const STOP_AT_MOST: Duration = Duration::from_secs(8);

#[derive(Debug, clap::Args)]
pub(super) struct ReplicaArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    #[arg(
        long,
        value_name = "IP:PORT",
        help = "Address to use where neither SOCKET_ADDRESS nor VIEW is set: the replica is then alone"
    )]
    alone_at: Option<Address>,
    /// Stop when standard input ends: a replica then never outlives the process that started it.
    #[arg(long, hide = true)]
    stop_on_stdin_eof: bool,
}

/// Where an address comes from that nobody gave.
const ALONE: SettingSource = SettingSource::Flag("alone-at");

impl ReplicaArgs {
    /// What flags say, else variables; else, where these name neither this replica nor others, that it is alone.
    fn given(&self, variables: &Variables) -> Vec<RawSetting> {
        let mut given = self.settings.or(variables);
        let named = |given: &RawSetting| matches!(given.flag, "socket-address" | "view");
        if let Some(address) = self.alone_at
            && !given.iter().any(named)
        {
            given.push(RawSetting::new(
                "socket-address",
                ALONE,
                &address.to_string(),
            ));
        }
        given
    }

    /// What is asked for by these flags, and by the variables of those that were not given.
    pub(super) fn settings(&self, variables: &Variables) -> Result<Settings, SettingsError> {
        let given = self.given(variables);
        let mut settings = Settings::validated(&given)?;
        // Shared with other programs, and hence taken as it is.
        if let Some(filter) = variables.text("RUST_LOG")
            && given.iter().all(|given| given.flag != "log")
        {
            filter.clone_into(&mut settings.log);
        }
        Ok(settings)
    }
}

/// Settings that are taken, but have lost their meaning.
const IDLE: [&str; 2] = ["join-sessions-max", "join-session-ms"];

/// Settings about what is on disk.
const OF_DISKS: [&str; 2] = ["sync", "sync-interval-ms"];

/// Runs until a signal (or the end of standard input, where that is asked for) and the graceful stop after it.
pub(super) fn run(args: &ReplicaArgs, variables: &Variables) -> ExitCode {
    let mut settings = match args.settings(variables) {
        Ok(settings) => settings,
        Err(error) => return fail(MISUSED, &error),
    };
    start_logging(&settings);
    abort_on_panic();
    let given = args.given(variables);
    if settings.view.len() == 1 && settings.storage.data_dir.is_none() {
        info!("alone: for a cluster, set SOCKET_ADDRESS and VIEW at each replica");
    }
    for given in given.iter().filter(|given| IDLE.contains(&given.flag)) {
        warn!("{} has no effect any more", given.source);
    }
    if settings.storage.data_dir.is_none() {
        info!("without --data-dir all is in memory, and goes with this process");
        for given in given.iter().filter(|given| OF_DISKS.contains(&given.flag)) {
            warn!("{} has no effect without --data-dir", given.source);
        }
    }
    if let Some(memory) = memory::usable() {
        fit_into(&mut settings, memory, &given);
    }
    match wait_for(serve(settings, args.stop_on_stdin_eof)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(FAILED, &error),
    }
}

/// Why a replica ended other than as asked; it runs no more.
#[derive(Debug, thiserror::Error)]
enum RunError {
    #[error(transparent)]
    Serve(#[from] ServeError),
    #[error("cannot handle signals: {0}")]
    Signals(std::io::Error),
    #[error("cannot watch standard input: {0}")]
    Stdin(std::io::Error),
    #[error("stopped at once by a second {0}")]
    StoppedTwice(&'static str),
    #[error("the graceful stop took longer than {STOP_AT_MOST:?}")]
    StopTooSlow,
}

async fn serve(settings: Settings, stop_on_stdin_eof: bool) -> Result<(), RunError> {
    let mut wishes = StopWishes::listen(stop_on_stdin_eof)?;
    let (begin_stop, stop) = oneshot::channel::<()>();
    let stop = async {
        // The sender lives until the stop has begun: only its message ends the wait.
        let _ = stop.await;
    };
    until_stopped(node::serve(settings, stop), begin_stop, async || {
        wishes.next().await
    })
    .await
}

/// Begins the stop at the first wish and gives it up at the second, or when it takes too long.
async fn until_stopped<E>(
    serving: impl Future<Output = Result<(), E>>,
    begin_stop: oneshot::Sender<()>,
    mut next_wish: impl AsyncFnMut() -> &'static str,
) -> Result<(), RunError>
where
    RunError: From<E>,
{
    let mut serving = std::pin::pin!(serving);
    tokio::select! {
        biased;
        result = &mut serving => return Ok(result?),
        wish = next_wish() => info!("{wish}: stopping"),
    }
    let _ = begin_stop.send(());
    tokio::select! {
        biased;
        result = &mut serving => Ok(result?),
        wish = next_wish() => Err(RunError::StoppedTwice(wish)),
        () = tokio::time::sleep(STOP_AT_MOST) => Err(RunError::StopTooSlow),
    }
}

/// All the ways to ask a replica to stop.
struct StopWishes {
    signals: Signals,
    /// `None` when standard input is not watched, or has ended already.
    stdin_end: Option<oneshot::Receiver<()>>,
}

impl StopWishes {
    fn listen(stop_on_stdin_eof: bool) -> Result<Self, RunError> {
        Ok(Self {
            signals: Signals::listen().map_err(RunError::Signals)?,
            stdin_end: stop_on_stdin_eof.then(watch_stdin).transpose()?,
        })
    }

    /// The name of the next one.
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

/// A thread of its own: reading standard input blocks, and would hold up the end of the runtime.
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

/// Has the limits that nobody gave fit into `memory`, and says what is other than usual.
fn fit_into(settings: &mut Settings, memory: u64, given: &[RawSetting]) {
    let lowered = settings.fit_to_memory(memory, given);
    if !lowered.is_empty() {
        let lowered = lowered
            .iter()
            .map(|(flag, value)| format!("{flag} = {value}"));
        let lowered = lowered.collect::<Vec<_>>().join(", ");
        info!("{} MiB of memory, hence {lowered}", memory >> 20);
    }
    if let Some(reason) = settings.memory_warning(memory, given) {
        warn!("{reason}");
    }
}

fn start_logging(settings: &Settings) {
    env_logger::Builder::new()
        .parse_filters(&settings.log)
        .format(|line, record| {
            let (at, level) = (::time::UtcDateTime::now(), record.level());
            let (date, (hour, minute, second)) = (at.date(), at.time().as_hms());
            let style = line.default_level_style(level);
            // A message stays one entry, whatever is in it.
            let message = record.args().to_string().replace('\n', "\n    ");
            let at = format_args!("{date}T{hour:02}:{minute:02}:{second:02}Z");
            writeln!(line, "[{at} {style}{level:<5}{style:#}] {message}")
        })
        .init();
}

/// A panic ends the process: a replica that has lost one of its actors would answer some requests and
/// forget others, while one that is gone is detected, restarted and caught up.
fn abort_on_panic() {
    std::panic::set_hook(Box::new(|panic| {
        error!("{panic}; aborting, since half a replica is worse than none");
        std::process::abort();
    }));
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    /// A replica whose stop takes `needed`, asked to stop by `wishes`, one after the other.
    async fn stopped(
        needed: Duration,
        wishes: &[&'static str],
    ) -> (Result<(), RunError>, Duration) {
        let (begin_stop, stop) = oneshot::channel();
        let serving = async {
            stop.await.expect("the stop begins");
            sleep(needed).await;
            Ok::<(), RunError>(())
        };
        let mut wishes = wishes.iter();
        let next_wish = async || match wishes.next() {
            Some(wish) => *wish,
            None => std::future::pending().await,
        };
        let start = Instant::now();
        let result = until_stopped(serving, begin_stop, next_wish).await;
        (result, start.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_wish_is_granted_gracefully() {
        let needed = Duration::from_millis(1_500);
        let (result, took) = stopped(needed, &["SIGTERM"]).await;
        assert!(result.is_ok());
        assert_eq!(took, needed);
    }

    #[tokio::test(start_paused = true)]
    async fn the_second_wish_ends_it_at_once() {
        let (result, took) = stopped(Duration::from_secs(5), &["SIGTERM", "SIGINT"]).await;
        assert_eq!(
            result.unwrap_err().to_string(),
            "stopped at once by a second SIGINT"
        );
        assert_eq!(took, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stop_that_hangs_is_given_up_before_docker_would() {
        let (result, took) = stopped(Duration::MAX, &["SIGTERM"]).await;
        assert_eq!(
            result.unwrap_err().to_string(),
            "the graceful stop took longer than 8s"
        );
        assert_eq!(took, STOP_AT_MOST);
    }
}

//! Handles the stop signals, SIGINT and SIGTERM, and the signals that a replica must survive.
//!
//! The process may be PID 1 of a container, where the kernel ignores signals that have no handler.

use std::{io, process, thread};

use tokio::runtime::Builder;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Receives SIGINT and SIGTERM.
pub(super) struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// Installs the handlers. From then on, these signals no longer terminate the process.
    pub(super) fn listen() -> io::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
        })
    }

    /// Waits for the next signal and returns its name.
    pub(super) async fn next(&mut self) -> &'static str {
        tokio::select! {
            biased;
            _ = self.interrupt.recv() => "SIGINT",
            _ = self.terminate.recv() => "SIGTERM",
        }
    }
}

/// Makes SIGINT and SIGTERM end the process, with the exit code that `finish` returns. A dedicated
/// thread waits for the signals, so they also end a command that is blocked on a full pipe or a
/// prompt.
pub(super) fn exit_on_stop(finish: fn() -> u8) -> io::Result<()> {
    let runtime = Builder::new_current_thread().enable_io().build()?;
    let mut signals = runtime.block_on(async { Signals::listen() })?;
    thread::Builder::new().spawn(move || {
        runtime.block_on(signals.next());
        process::exit(finish().into());
    })?;
    Ok(())
}

/// Keeps SIGHUP and SIGXFSZ from terminating the process.
///
/// - SIGHUP comes from a closed terminal, or from a tool that rotates logs or reloads services.
/// - SIGXFSZ is raised by a write beyond the file size limit (`RLIMIT_FSIZE`). If the process
///   survives, only the write fails: a log line is lost, or the data directory reports an error.
pub(super) fn survive_others() -> io::Result<()> {
    // Tokio keeps a handler installed after its receiver is dropped.
    drop(signal(SignalKind::from_raw(
        rustix::process::Signal::XFSZ.as_raw(),
    ))?);
    let mut hangups = signal(SignalKind::hangup())?;
    actix_rt::spawn(async move {
        while hangups.recv().await.is_some() {
            log::info!("SIGHUP: ignored; settings change only with a restart");
        }
    });
    Ok(())
}

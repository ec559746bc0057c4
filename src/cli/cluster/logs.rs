//! Merges the replicas' logs, and prefixes each line with the address of its replica.
//!
//! A blocked terminal must not block a replica. This module therefore never stops reading the
//! replicas' output. If the terminal falls too far behind, the module drops lines and counts them.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::ChildStderr;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::core::id::Address;

/// The number of lines that may wait to be printed. Further lines are dropped and counted.
const LINES_MAX: usize = 1_000;
/// The maximum length of a log line. The merger splits a longer line into several.
const LINE_MAX_BYTES: u64 = 8 << 10;
/// How long the shutdown waits for the remaining lines to be printed.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Merges the logs of all replicas into this process's standard error.
#[derive(Debug)]
pub(super) struct LogMerger {
    queue: LineQueue,
    printed: oneshot::Receiver<()>,
}

/// The sending end of the queue that carries log lines to the printing thread.
#[derive(Debug, Clone)]
struct LineQueue {
    lines: SyncSender<String>,
    dropped: Arc<AtomicU64>,
}

impl LineQueue {
    /// Queues a line, or counts it as dropped if the queue is full. Never blocks.
    fn push(&self, line: String) {
        if let Err(TrySendError::Full(_)) = self.lines.try_send(line) {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl LogMerger {
    /// Starts the printing thread. It is a separate thread because writing to a terminal may block.
    pub(super) fn start() -> std::io::Result<Self> {
        let (lines, to_print) = sync_channel(LINES_MAX);
        let (finished, printed) = oneshot::channel();
        let queue = LineQueue {
            lines,
            dropped: Arc::default(),
        };
        let dropped = Arc::clone(&queue.dropped);
        let thread = std::thread::Builder::new().name("logs".to_owned());
        thread.spawn(move || {
            print_all(&to_print, &dropped);
            let _ = finished.send(());
        })?;
        Ok(Self { queue, printed })
    }

    /// Prints a message from `causet cluster` itself.
    pub(super) fn note(&self, line: &str) {
        self.queue.push(format!("causet: {line}\n"));
    }

    /// Prints each line that the replica at `address` writes to `stderr`, until that pipe closes.
    pub(super) fn follow(&self, address: Address, stderr: ChildStderr) {
        let queue = self.queue.clone();
        actix_rt::spawn(async move {
            let mut stderr = BufReader::new(stderr);
            while let Some(line) = next_line(&mut stderr).await {
                queue.push(format!("{address} | {line}\n"));
            }
        });
    }

    /// Waits a limited time for all queued lines to be printed. Call it after the replicas have
    /// exited.
    pub(super) async fn finish(self) {
        drop(self.queue);
        let _ = timeout(FLUSH_TIMEOUT, self.printed).await;
    }
}

async fn next_line(stderr: &mut BufReader<ChildStderr>) -> Option<String> {
    let mut line = Vec::new();
    let read = stderr
        .take(LINE_MAX_BYTES)
        .read_until(b'\n', &mut line)
        .await;
    read.is_ok_and(|bytes| bytes > 0)
        .then(|| String::from_utf8_lossy(&line).trim_end().to_owned())
}

fn print_all(lines: &Receiver<String>, dropped: &AtomicU64) {
    while let Ok(line) = lines.recv() {
        let mut stderr = std::io::stderr().lock();
        let lost = dropped.swap(0, Ordering::Relaxed);
        if lost > 0 {
            let _ = writeln!(stderr, "causet: {lost} log lines were dropped");
        }
        // The cluster keeps running even if the terminal is gone.
        let _ = stderr.write_all(line.as_bytes());
    }
}

//! Writes log lines to standard error without ever waiting for its reader.
//!
//! A pipe or a terminal blocks its writer once the reader stalls, and a blocked replica would drop
//! out of its cluster. Lines for a pipe or a terminal pass through a bounded queue and a thread. A
//! regular file has no reader and is written directly, so that a killed process loses no line.
//! Errors are ignored, because there is no other place to report them.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use log::Level;

use super::process_line;
use crate::config::LogFormat;

/// The capacity of the queue of log lines, in bytes. While the queue is full, new lines are dropped
/// and counted.
const QUEUED_MAX_BYTES: usize = 1 << 20;

/// How long an ending process waits for its queued lines to be written.
const FINISH_TIMEOUT: Duration = Duration::from_secs(1);

/// The destination of log lines. All clones of a sink write to the same output.
#[derive(Debug, Clone)]
pub(in crate::cli) struct LogSink {
    /// The queue that a background thread drains. `None` if standard error is a regular file, which
    /// is written directly.
    queue: Option<Arc<Queue>>,
}

#[derive(Debug)]
struct Queue {
    backlog: Mutex<Backlog>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Backlog {
    entries: VecDeque<QueuedLine>,
    /// The size of the lines in `entries`.
    bytes: usize,
    is_writing: bool,
}

#[derive(Debug)]
enum QueuedLine {
    Line(String),
    /// The number of lines that were dropped at this position in the queue.
    Gap(u64),
}

impl LogSink {
    /// Returns a sink for standard error. The sink reports dropped lines in `format`.
    pub(in crate::cli) fn stderr(format: LogFormat) -> io::Result<Self> {
        let file = File::from(io::stderr().as_fd().try_clone_to_owned()?);
        if file.metadata().is_ok_and(|it| it.is_file()) {
            return Ok(Self { queue: None });
        }
        Self::queued(file, format)
    }

    fn queued(output: impl Write + Send + 'static, format: LogFormat) -> io::Result<Self> {
        let queue = Arc::new(Queue {
            backlog: Mutex::default(),
            changed: Condvar::new(),
        });
        let thread = std::thread::Builder::new();
        let shared = queue.clone();
        let write = move || shared.write_forever(output, format);
        thread.name("log".to_owned()).spawn(write)?;
        Ok(Self { queue: Some(queue) })
    }

    /// Writes `line`, which includes its line break, or drops the line if the queue is full.
    pub(in crate::cli) fn push(&self, line: String) {
        self.push_within(line, QUEUED_MAX_BYTES);
    }

    /// Writes the `last` line even if the queue is full, and waits a limited time for the queue to
    /// empty.
    pub(in crate::cli) fn finish(&self, last: Option<String>) {
        if let Some(line) = last {
            self.push_within(line, usize::MAX);
        }
        if let Some(queue) = &self.queue {
            let backlog = queue.lock();
            let changed = &queue.changed;
            let is_busy = |it: &mut Backlog| it.is_writing || !it.entries.is_empty();
            drop(changed.wait_timeout_while(backlog, FINISH_TIMEOUT, is_busy));
        }
    }

    fn push_within(&self, line: String, max_bytes: usize) {
        let Some(queue) = &self.queue else {
            let _ = io::stderr().write_all(line.as_bytes());
            return;
        };
        queue.lock().push(line, max_bytes);
        queue.changed.notify_all();
    }
}

/// Treats each call of `write` as one whole line, which is how `env_logger` calls it.
impl Write for LogSink {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.push(String::from_utf8_lossy(line).into_owned());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Backlog {
    fn push(&mut self, line: String, max_bytes: usize) {
        if self.bytes < max_bytes {
            self.bytes += line.len();
            self.entries.push_back(QueuedLine::Line(line));
        } else if let Some(QueuedLine::Gap(dropped)) = self.entries.back_mut() {
            *dropped += 1;
        } else {
            self.entries.push_back(QueuedLine::Gap(1));
        }
    }

    fn pop(&mut self) -> Option<QueuedLine> {
        let entry = self.entries.pop_front();
        if let Some(QueuedLine::Line(line)) = &entry {
            self.bytes -= line.len();
        }
        self.is_writing = entry.is_some();
        entry
    }
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, Backlog> {
        self.backlog.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn write_forever(&self, mut output: impl Write, format: LogFormat) {
        loop {
            let line = match self.next() {
                QueuedLine::Line(line) => line,
                QueuedLine::Gap(dropped) => {
                    let message = format_args!("{dropped} log lines were dropped");
                    process_line(format, Level::Warn, &message)
                }
            };
            let _ = output.write_all(line.as_bytes());
        }
    }

    fn next(&self) -> QueuedLine {
        let mut backlog = self.lock();
        loop {
            if let Some(entry) = backlog.pop() {
                return entry;
            }
            self.changed.notify_all();
            let woken = self.changed.wait(backlog);
            backlog = woken.unwrap_or_else(PoisonError::into_inner);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};

    use super::*;

    #[test]
    fn a_stalled_reader_later_gets_every_line_or_a_count_and_then_the_last_line() {
        const LINES: usize = 4_000;
        let (reader, writer) = io::pipe().unwrap();
        let sink = LogSink::queued(writer, LogFormat::Text).unwrap();
        for _ in 0..LINES {
            sink.push("x".repeat(999) + "\n");
        }
        sink.finish(Some("last\n".to_owned()));

        let lines = BufReader::new(reader).lines().map(Result::unwrap);
        let mut written = 0;
        let mut dropped = 0;
        for line in lines.take_while(|line| line != "last") {
            match line.strip_suffix(" log lines were dropped") {
                Some(count) => dropped += count["causet: ".len()..].parse::<usize>().unwrap(),
                None => written += 1,
            }
        }
        assert!(dropped > 0);
        assert_eq!(written + dropped, LINES);
    }
}

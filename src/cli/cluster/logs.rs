//! Merges the replicas' logs, and marks each line with the address of the replica that wrote it.
//!
//! This module never stops reading the replicas' output. If the terminal falls too far behind, the
//! [`LogSink`] drops lines and counts them.

use std::time::Duration;

use log::Level;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::ChildStderr;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::cli::logging::{LogSink, process_line};
use crate::config::LogFormat;
use crate::core::id::Address;

/// The maximum length of a log line. The merger splits a longer line into several.
const LINE_MAX_BYTES: u64 = 8 << 10;
/// How long the shutdown waits for the remaining lines to be read.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// Merges the logs of all replicas into this process's standard error.
#[derive(Debug)]
pub(super) struct LogMerger {
    sink: LogSink,
    format: LogFormat,
    /// A channel that detects the end of all logs. Each task that reads a log holds a clone of the
    /// sender, so the channel closes when all these tasks have ended.
    readers: (mpsc::Sender<()>, mpsc::Receiver<()>),
}

impl LogMerger {
    /// Returns a merger for replicas that log in `format`.
    pub(super) fn start(format: LogFormat) -> std::io::Result<Self> {
        Ok(Self {
            sink: LogSink::stderr(format)?,
            format,
            readers: mpsc::channel(1),
        })
    }

    /// Prints a message from `causet cluster` itself.
    pub(super) fn note(&self, line: &str) {
        self.sink
            .push(process_line(self.format, Level::Warn, &line));
    }

    /// Prints each line that the replica at `address` writes to `stderr`, until that pipe closes.
    pub(super) fn follow(&self, address: Address, stderr: ChildStderr) {
        let sink = self.sink.clone();
        let format = self.format;
        let reader = self.readers.0.clone();
        actix_rt::spawn(async move {
            let mut stderr = BufReader::new(stderr);
            while let Some(line) = next_line(&mut stderr).await {
                sink.push(mark(&line, address, format));
            }
            drop(reader);
        });
    }

    /// Waits a limited time for all lines to be printed. Call it after the replicas have exited.
    pub(super) async fn finish(self) {
        let (reader, mut readers) = self.readers;
        drop(reader);
        let _ = timeout(READ_TIMEOUT, readers.recv()).await;
        self.sink.finish(None);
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

/// Adds the replica's address to `line`: as a prefix of a text line, or as the field `node` of a
/// JSON line.
fn mark(line: &str, address: Address, format: LogFormat) -> String {
    if format == LogFormat::Text {
        return format!("{address} | {line}\n");
    }
    // A line that is not a JSON object is wrapped in a new JSON object. Examples are a piece of a
    // line that was split for its length, and a message from the Rust runtime.
    let object = match serde_json::from_str::<serde_json::Map<_, _>>(line) {
        Ok(members) if !members.is_empty() => format!("{}\n", line.trim_start()),
        _ => process_line(format, Level::Warn, &line),
    };
    format!(r#"{{"node":"{address}",{}"#, &object[1..])
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn every_merged_json_line_is_an_object_that_names_its_node() {
        let address = "127.0.0.1:8090".parse().unwrap();
        for (line, message) in [(r#"{"message":"a"}"#, "a"), (r#"{"mess"#, r#"{"mess"#)] {
            let marked = mark(line, address, LogFormat::Json);
            let event: Value = serde_json::from_str(&marked).unwrap();
            assert_eq!(event["node"], json!("127.0.0.1:8090"));
            assert_eq!(event["message"], json!(message));
        }
    }
}

//! Writes the lines of an export, so that an incomplete export never looks complete.
//!
//! A failed export ends with a failure marker line. A killed process cannot write that marker, so
//! the last bytes of the latest line are always held back. The output of a killed export thus stops
//! in the middle of a line, and `import` refuses it too.
//!
//! The writes run on a thread of their own. A write blocks if the process that reads the output has
//! paused, and the command must still be able to handle signals then.

use std::io;
use std::path::Path;
use std::sync::mpsc;

use tokio::sync::oneshot;

use super::commands::CommandWriter;
use super::destination::Destination;
use super::error::ExportError;
use crate::terminal::escape;
use crate::terminal::progress::KeyCounter;
use crate::time::{SystemClock, WallClock};
use crate::tools::export_format::{Checksum, FORMAT, Marker, Origin, WARNINGS_MEMBER};

/// The bytes at the end of the latest line that are held back: its closing brace and line break.
/// The output of a killed export thus ends within a line, and cannot look complete.
const HELD_BACK_BYTES: usize = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum OutputFormat {
    /// JSON lines, for `causet import`
    Causet,
    /// The keys of the Redis port, as input for `redis-cli --pipe`
    Redis,
}

type Commands = mpsc::Receiver<(Command, oneshot::Sender<io::Result<()>>)>;

/// The output of one export.
pub(crate) struct Output {
    pub(super) format: OutputFormat,
    /// The name of the destination in error messages.
    name: String,
    is_shared_with_stderr: bool,
    commands: mpsc::Sender<(Command, oneshot::Sender<io::Result<()>>)>,
}

/// A request to the thread that writes the output.
enum Command {
    Begin(Origin),
    Comment(String),
    Warning(String),
    Lines(Vec<u8>),
    Commit,
    Fail(String),
}

impl Output {
    /// Opens `path`, the argument of `--output`, or standard output if there is none. The begin and
    /// end marker lines, which prove an export complete, are written only if `path` is `Some`.
    pub(crate) fn open(path: Option<&Path>, format: OutputFormat) -> Result<Self, ExportError> {
        let name = path.filter(|path| *path != "-");
        let name = name.map_or("standard output".to_owned(), |it| it.display().to_string());
        let destination = path.map_or_else(Destination::stdout, Destination::open);
        let destination = destination.map_err(|error| ExportError::Output(name.clone(), error))?;
        let is_shared_with_stderr = destination.is_shared_with_stderr();
        let has_markers = path.is_some();
        let (commands, received) = mpsc::channel();
        std::thread::spawn(move || match format {
            OutputFormat::Causet => LineWriter::new(destination, has_markers).serve(&received),
            OutputFormat::Redis => serve_redis(CommandWriter::new(destination), &received),
        });
        Ok(Self {
            format,
            name,
            is_shared_with_stderr,
            commands,
        })
    }

    /// True if standard error goes to the same place as the export, so that a message would mix
    /// with the data.
    pub(crate) fn is_shared_with_stderr(&self) -> bool {
        self.is_shared_with_stderr
    }

    /// Prints a warning. If standard error goes to the same place as the export, the warning is
    /// written as a comment. Call this method before the first key.
    pub(super) async fn warn(&self, warning: String) -> Result<(), ExportError> {
        if self.is_shared_with_stderr {
            return self.run(Command::Comment(warning)).await;
        }
        KeyCounter::overwrite(&warning);
        Ok(())
    }

    /// Prints a reason why the export may lack writes, and also stores that reason in the export.
    pub(super) async fn record_warning(&self, warning: String) -> Result<(), ExportError> {
        self.run(Command::Warning(warning.clone())).await?;
        self.warn(warning).await
    }

    /// Sets the time, cluster and scope that the export's first line records. Call this method
    /// before the first key.
    pub(super) async fn begin(&self, origin: Origin) -> Result<(), ExportError> {
        self.run(Command::Begin(origin)).await
    }

    /// Writes one or more key lines, each with its line break.
    pub(super) async fn write(&self, lines: Vec<u8>) -> Result<(), ExportError> {
        self.run(Command::Lines(lines)).await
    }

    /// Ends the output as a complete export.
    pub(crate) async fn commit(&self) -> Result<(), ExportError> {
        self.run(Command::Commit).await
    }

    /// Ends the output as a failed export, after any write that is still in progress.
    pub(crate) async fn fail(&self, error: &ExportError) -> Result<(), ExportError> {
        self.run(Command::Fail(error.to_string())).await
    }

    async fn run(&self, command: Command) -> Result<(), ExportError> {
        let (reply, result) = oneshot::channel();
        // A failed send needs no check: it drops `reply`, so the wait for the reply below gets an
        // error.
        let _ = self.commands.send((command, reply));
        let result = result.await.unwrap_or_else(|it| Err(io::Error::other(it)));
        result.map_err(|error| ExportError::Output(self.name.clone(), error))
    }
}

/// Runs the writer thread of an [`Output`] of Redis commands. That format has no place for the
/// export's origin or warnings, so they are dropped.
fn serve_redis(mut writer: CommandWriter, commands: &Commands) {
    while let Ok((command, reply)) = commands.recv() {
        let result = match command {
            Command::Begin(_) | Command::Warning(_) => Ok(()),
            Command::Comment(text) => {
                writer.comment(&text);
                Ok(())
            }
            Command::Lines(lines) => writer.write(&lines),
            Command::Commit => return drop(reply.send(writer.commit())),
            Command::Fail(error) => return drop(reply.send(writer.fail(&error))),
        };
        let _ = reply.send(result);
    }
}

/// The state of the writer thread of an [`Output`] of JSON lines.
struct LineWriter {
    destination: Destination,
    /// `None` if the export has no begin and end markers.
    checksum: Option<Checksum>,
    /// The bytes to write before the next line: the begin marker, or the end of the previous line.
    pending: Vec<u8>,
    /// The warnings to write at the end of the export.
    warnings: Vec<String>,
}

impl LineWriter {
    fn new(destination: Destination, has_markers: bool) -> Self {
        let mut writer = Self {
            destination,
            checksum: has_markers.then(Checksum::default),
            pending: Vec::new(),
            warnings: Vec::new(),
        };
        writer.begin(None);
        writer
    }

    fn begin(&mut self, origin: Option<Origin>) {
        if self.checksum.is_some() {
            let format = FORMAT;
            self.pending = Marker::Begin { format, origin }.to_line().into_bytes();
        } else {
            let scope = origin.and_then(|it| it.scope.description());
            self.warnings
                .extend(scope.filter(|it| !self.warnings.contains(it)));
        }
    }

    fn serve(mut self, commands: &Commands) {
        // The writer is dropped before the last reply is sent, so any temporary file is gone by the
        // time the caller continues.
        while let Ok((command, reply)) = commands.recv() {
            let result = match command {
                Command::Begin(origin) => {
                    self.begin(Some(origin));
                    Ok(())
                }
                Command::Warning(text) => {
                    self.warnings.push(text);
                    Ok(())
                }
                Command::Comment(text) => self.destination.write(format!("# {text}\n").as_bytes()),
                Command::Lines(lines) => self.write(&lines),
                Command::Commit => return drop(reply.send(self.commit())),
                Command::Fail(error) => return drop(reply.send(self.fail(error))),
            };
            let _ = reply.send(result);
        }
    }

    fn write(&mut self, lines: &[u8]) -> io::Result<()> {
        if let Some(checksum) = &mut self.checksum {
            let lines = lines.split_inclusive(|byte| *byte == b'\n');
            lines.for_each(|line| checksum.add_line(line));
        }
        // `pending` holds a line break during the write. If the write fails in the middle of a
        // line, that line break makes the failure marker start on a line of its own.
        let mut bytes = std::mem::replace(&mut self.pending, b"\n".to_vec());
        bytes.extend(lines);
        let held_back = bytes.split_off(bytes.len().saturating_sub(HELD_BACK_BYTES));
        self.destination.write(&bytes)?;
        self.pending = held_back;
        Ok(())
    }

    fn commit(mut self) -> io::Result<()> {
        if let Some(checksum) = &self.checksum {
            let end = checksum.end_marker(Some(SystemClock.now_ms()), self.warnings);
            self.pending.extend(end.to_line().bytes());
        } else if !self.warnings.is_empty() && !self.pending.is_empty() {
            let warnings = escape::json(&serde_json::Value::from(self.warnings).to_string());
            self.pending = format!(",\"{WARNINGS_MEMBER}\":{warnings}}}\n").into_bytes();
        }
        self.destination.write(&self.pending)?;
        self.destination.commit()
    }

    fn fail(mut self, error: String) -> io::Result<()> {
        let marker = Marker::Failed { error }.to_line();
        self.pending.extend(marker.bytes());
        self.destination.write(&self.pending)
    }
}

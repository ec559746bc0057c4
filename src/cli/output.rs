//! Output helpers: printing, colours, tables, and sizes.

use std::fmt::Write as _;
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;

use tokio::io::Interest;
use tokio::net::unix::pipe;

use super::variables::Variables;
use crate::terminal::escape;

/// The reason why text did not reach standard output.
#[derive(Debug, thiserror::Error)]
pub(super) enum OutputError {
    /// The reader has closed the pipe.
    #[error("standard output was closed")]
    Closed,
    /// The write failed, for example on a full disk. The output is incomplete.
    #[error("cannot write to standard output: {0}")]
    Failed(io::Error),
}

impl From<io::Error> for OutputError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Self::Closed,
            _ => Self::Failed(error),
        }
    }
}

/// Writes `text` to standard output and flushes it. The caller must
/// [`escape`](crate::terminal::escape) any part that comes from a user or a server.
pub(super) fn print(text: &str) -> Result<(), OutputError> {
    let mut out = io::stdout().lock();
    Ok(out.write_all(text.as_bytes()).and_then(|()| out.flush())?)
}

/// Completes when the reader of the pipe on standard output closes that pipe. Never completes if
/// standard output is not a pipe, or if the operating system does not report the close. The caller
/// then learns of a closed output only when its next write fails.
pub(super) async fn closed() {
    // Use the unchecked constructor, because the checked one would make standard output
    // non-blocking.
    let descriptor = io::stdout().as_fd().try_clone_to_owned();
    if let Ok(pipe) = descriptor.and_then(pipe::Sender::from_owned_fd_unchecked)
        && pipe.ready(Interest::ERROR).await.is_ok()
    {
        return;
    }
    std::future::pending::<()>().await;
}

/// The role of a piece of text, which determines its colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tone {
    Plain,
    Good,
    Bad,
    Faint,
}

/// Whether output uses ANSI colours.
#[derive(Debug, Clone, Copy)]
pub(super) struct Colours(bool);

impl Colours {
    #[cfg(test)]
    pub(super) const NONE: Self = Self(false);

    /// Enables colours if standard output is a terminal that supports them and `NO_COLOR` is unset.
    pub(super) fn for_stdout(variables: &Variables) -> Self {
        let dumb = variables
            .text("TERM")
            .is_none_or(|terminal| terminal == "dumb");
        let disabled = variables.text("NO_COLOR").is_some();
        Self(io::stdout().is_terminal() && !dumb && !disabled)
    }

    /// Returns `text` in the colour for `tone`, or unchanged if colours are disabled.
    pub(super) fn paint(self, text: &str, tone: Tone) -> String {
        let code = match tone {
            Tone::Good if self.0 => 32,
            Tone::Bad if self.0 => 31,
            Tone::Faint if self.0 => 2,
            _ => return text.to_owned(),
        };
        format!("\x1b[{code}m{text}\x1b[0m")
    }
}

/// A text table with a header line. Columns whose cells are all empty are omitted.
#[derive(Debug)]
pub(super) struct Table {
    names: Vec<&'static str>,
    rows: Vec<Vec<(String, Tone)>>,
}

impl Table {
    pub(super) fn new(names: &[&'static str]) -> Self {
        Self {
            names: names.to_owned(),
            rows: Vec::new(),
        }
    }

    /// Appends a row, which must have one cell for each column.
    pub(super) fn row(&mut self, cells: Vec<(String, Tone)>) {
        debug_assert_eq!(cells.len(), self.names.len());
        let cells = cells.into_iter();
        let escaped = cells.map(|(text, tone)| (escape::line(&text), tone));
        self.rows.push(escaped.collect());
    }

    /// Renders the table. Every line ends with a line break.
    pub(super) fn text(&self, colours: Colours) -> String {
        let width = |column: usize| {
            let cells = self.rows.iter().map(|row| row[column].0.chars().count());
            let widest = cells.max().unwrap_or_default();
            (widest > 0).then(|| widest.max(self.names[column].len()))
        };
        let widths: Vec<_> = (0..self.names.len()).map(width).collect();
        let names = self.names.iter();
        let head = names
            .map(|name| ((*name).to_owned(), Tone::Faint))
            .collect();
        let mut text = String::new();
        for row in std::iter::once(&head).chain(&self.rows) {
            let row: &Vec<(String, Tone)> = row;
            let mut line = String::new();
            let mut gap = 0;
            for ((cell, tone), width) in row.iter().zip(&widths) {
                let Some(width) = width else { continue };
                if !cell.is_empty() {
                    let _ = write!(line, "{:gap$}{}", "", colours.paint(cell, *tone));
                    gap = 0;
                }
                gap += width - cell.chars().count() + 2;
            }
            text += &line;
            text.push('\n');
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned_and_empty_columns_are_omitted() {
        let mut table = Table::new(&["NAME", "NONE", "KEYS"]);
        let cell = |text: &str| (text.to_owned(), Tone::Bad);
        table.row(vec![cell("a"), cell(""), cell("12")]);
        table.row(vec![cell("a long one"), cell(""), cell("")]);
        let expected = "NAME        KEYS\na           12\na long one\n";
        assert_eq!(table.text(Colours(false)), expected);
    }
}

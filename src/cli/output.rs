//! What commands print: tables for people, who may see colours, and JSON for programs.

use std::fmt::Write as _;
use std::io::{self, IsTerminal, Write};

use super::variables::Variables;

/// Where nobody listens any more the exit code says it alone.
pub(super) fn print(text: &str) {
    let _ = try_print(text);
}

/// To standard output, at once.
pub(super) fn try_print(text: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes()).and_then(|()| out.flush())
}

/// Standard input. Whoever sits at a terminal is told that something is waited for.
pub(super) fn typed_or_piped() -> io::Stdin {
    let input = io::stdin();
    if input.is_terminal() {
        let _ = writeln!(io::stderr(), "reading from the terminal; Ctrl-D ends it");
    }
    input
}

/// What a text says by its colour, beside its words.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tone {
    Plain,
    Good,
    Bad,
    Faint,
}

/// Whether there are colours at all.
#[derive(Debug, Clone, Copy)]
pub(super) struct Colours(bool);

impl Colours {
    #[cfg(test)]
    pub(super) const NONE: Self = Self(false);

    /// On a terminal that knows them, unless `NO_COLOR` is set.
    pub(super) fn of_stdout(variables: &Variables) -> Self {
        let dumb = variables
            .text("TERM")
            .is_none_or(|terminal| terminal == "dumb");
        let unwanted = variables.text("NO_COLOR").is_some();
        Self(io::stdout().is_terminal() && !dumb && !unwanted)
    }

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

/// Columns below their names. A column in which nothing stands is left out.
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

    /// As many cells as there are names.
    pub(super) fn row(&mut self, cells: Vec<(String, Tone)>) {
        debug_assert_eq!(cells.len(), self.names.len());
        self.rows.push(cells);
    }

    /// Lines, each with its end.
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
            let (mut line, mut gap) = (String::new(), 0);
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

/// `1.5 MiB`.
pub(super) fn size(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    let mut unit = 0;
    let mut rest = bytes;
    let mut tenths = 0;
    while rest >= 1_024 && unit + 1 < UNITS.len() {
        tenths = rest % 1_024 * 10 / 1_024;
        rest /= 1_024;
        unit += 1;
    }
    if unit == 0 || rest >= 10 {
        format!("{rest} {}", UNITS[unit])
    } else {
        format!("{rest}.{tenths} {}", UNITS[unit])
    }
}

/// `12 s`, `3 min`, `5 h`, `2 days`: never more than there were.
pub(super) fn span(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

/// `1 key`, `2 keys`.
pub(super) fn count(number: u64, what: &str) -> String {
    let s = if number == 1 { "" } else { "s" };
    format!("{number} {what}{s}")
}

/// `a`, `a and b`, `a, b and c`.
pub(super) fn list<T: ToString>(parts: impl IntoIterator<Item = T>) -> String {
    let mut parts: Vec<String> = parts.into_iter().map(|part| part.to_string()).collect();
    let Some(last) = parts.pop() else {
        return String::new();
    };
    if parts.is_empty() {
        return last;
    }
    format!("{} and {last}", parts.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_stand_below_their_names_and_empty_ones_are_left_out() {
        let mut table = Table::new(&["NAME", "NONE", "KEYS"]);
        let cell = |text: &str| (text.to_owned(), Tone::Bad);
        table.row(vec![cell("a"), cell(""), cell("12")]);
        table.row(vec![cell("a long one"), cell(""), cell("")]);
        let expected = "NAME        KEYS\na           12\na long one\n";
        assert_eq!(table.text(Colours(false)), expected);
    }

    #[test]
    fn numbers_are_said_as_people_say_them() {
        for (bytes, said) in [
            (0, "0 B"),
            (1_023, "1023 B"),
            (1_536, "1.5 KiB"),
            (50 << 20, "50 MiB"),
            (5 << 30, "5.0 GiB"),
        ] {
            assert_eq!(size(bytes), said);
        }
        for (seconds, said) in [
            (5, "5 s"),
            (180, "3 min"),
            (7_200, "2 h"),
            (864_000, "10 days"),
        ] {
            assert_eq!(span(seconds), said);
        }
        assert_eq!(list(["a"]), "a");
        assert_eq!(list(["a", "b", "c"]), "a, b and c");
    }
}

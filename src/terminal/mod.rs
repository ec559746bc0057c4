//! Prints messages and progress on standard error, and escapes untrusted text so that it cannot
//! inject terminal escape sequences.

pub(crate) mod confirm;
pub(crate) mod escape;
pub(crate) mod progress;
pub(crate) mod ticker;
pub(crate) mod unused_prefixes;

use std::io::{self, IsTerminal, Write};

/// Writes `line` and a line break to standard error, and ignores errors. Control characters are
/// escaped, except line breaks, tabs, and a leading carriage return that overwrites a progress
/// count.
pub(crate) fn eprint_line(line: &str) {
    let (start, text) = line.split_at(usize::from(line.starts_with('\r')));
    let _ = writeln!(io::stderr(), "{start}{}", escape::lines(text));
}

/// Returns standard input. If standard input is a terminal, first prints a hint that the command
/// awaits input.
pub(crate) fn stdin_with_hint() -> io::Stdin {
    let input = io::stdin();
    if input.is_terminal() {
        eprint_line("reading from the terminal; press Ctrl-D to finish");
    }
    input
}

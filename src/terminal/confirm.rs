//! Asks the user before a command does something that cannot be undone.

use std::io::{self, BufRead, Write};

/// The error message of a command that needs confirmation, if standard input is not a terminal.
pub(crate) const NO_TERMINAL: &str =
    "cannot ask for confirmation without a terminal; pass --yes to proceed";

/// True only if the user types `y` or `yes`, in any letter case.
pub(crate) fn ask(question: &str) -> bool {
    let mut err = io::stderr();
    let _ = write!(err, "{question} [y/N] ").and_then(|()| err.flush());
    is_yes(&mut io::stdin().lock())
}

fn is_yes(input: &mut impl BufRead) -> bool {
    let mut line = String::new();
    input.read_line(&mut line).is_ok() && ["y", "yes"].contains(&&*line.trim().to_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_y_or_yes_confirms() {
        for (typed, is_confirmed) in [
            ("y\n", true),
            (" YES \r\n", true),
            ("\n", false),
            ("", false),
            ("no\n", false),
            ("yy\n", false),
            ("yesterday\n", false),
        ] {
            assert_eq!(is_yes(&mut typed.as_bytes()), is_confirmed, "{typed:?}");
        }
    }
}

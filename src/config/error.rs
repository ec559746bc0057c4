//! Errors in the settings. Each prints as one line that names the flag or variable to correct.

use std::fmt;

/// The flag or environment variable from which a value came.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SettingSource {
    /// A flag. The name is stored without the leading dashes, and printed with them.
    Flag(&'static str),
    /// An environment variable.
    Variable(&'static str),
}

impl fmt::Display for SettingSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flag(name) => write!(f, "--{name}"),
            Self::Variable(name) => f.write_str(name),
        }
    }
}

/// An invalid configuration; the node does not start. It prints as one line, because control
/// characters in the value are escaped.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SettingsError {
    /// A value that is not valid for its setting.
    #[error("{from}: {value} {problem}; expected {expected}")]
    BadValue {
        /// The flag or variable.
        from: SettingSource,
        /// The value or its invalid part, quoted and shortened.
        value: String,
        /// The fault, as a phrase such as "is not an address".
        problem: String,
        /// A description of the valid values.
        expected: String,
    },
    /// A value that is valid by itself, but conflicts with another setting.
    #[error("{from}: {value} conflicts with {other} = {other_value}; expected {expected}")]
    Conflict {
        /// The flag or variable that the operator set. If the operator set both conflicting
        /// settings, this is the one that the help lists first.
        from: SettingSource,
        /// The value of the setting in `from`, quoted.
        value: String,
        /// The other setting in the conflict: the flag or variable that set it, or its flag if it
        /// was left at the default.
        other: SettingSource,
        /// The other setting's value.
        other_value: String,
        /// The rule that the two values break.
        expected: &'static str,
    },
    /// `SOCKET_ADDRESS` is not set.
    #[error(
        "SOCKET_ADDRESS is not set{because}; expected the IP:PORT at which peers reach this replica, \
         such as SOCKET_ADDRESS=10.10.0.2:8090 (or --socket-address)"
    )]
    NoAddress {
        /// A clause for the message: ", but VIEW is" if `VIEW` was set; otherwise empty.
        because: String,
    },
}

/// Returns at most 80 characters of `text` in quotes, with control characters escaped.
pub(super) fn quoted(text: &str) -> String {
    const CHARS_MAX: usize = 80;
    let start: String = text.chars().take(CHARS_MAX).collect();
    let ellipsis = if start.len() < text.len() { "…" } else { "" };
    format!("{start:?}{ellipsis}")
}

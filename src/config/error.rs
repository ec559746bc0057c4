//! Errors in the settings. Each prints as one line that names the flag or variable to correct.

use std::fmt;

/// The flag, environment variable or line of the configuration file from which a value came.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SettingSource {
    /// A flag. The name is stored without the leading dashes, and printed with them.
    Flag(&'static str),
    /// An environment variable.
    Variable(&'static str),
    /// An entry of the configuration file.
    File {
        /// The name of the setting or table.
        name: &'static str,
        /// The number of the entry's line, from 1.
        line: u32,
    },
}

impl SettingSource {
    /// Returns the rank of this source. If a setting is given twice, the value from the source with
    /// the lower rank wins.
    pub fn precedence(self) -> u8 {
        match self {
            Self::Flag(_) => 0,
            Self::Variable(_) => 1,
            Self::File { .. } => 2,
        }
    }
}

impl fmt::Display for SettingSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flag(name) => write!(f, "--{name}"),
            Self::Variable(name) => f.write_str(name),
            Self::File { name, line } => {
                write!(f, "{name} in line {line} of the configuration file")
            }
        }
    }
}

/// An error in the configuration, which prevents the node from starting. The message is always one
/// line: it escapes any control characters in the operator's value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SettingsError {
    /// A value that is not valid for its setting.
    #[error("{from}: {value} {problem}; expected {expected}")]
    BadValue {
        /// The flag or variable.
        from: SettingSource,
        /// The invalid value, or the invalid part of it. The text is quoted, and shortened if it is
        /// long.
        value: String,
        /// A phrase that says what is wrong with the value, such as "is not an address".
        problem: String,
        /// A description of the valid values.
        expected: String,
    },
    /// A value that is valid by itself, but conflicts with another setting.
    #[error("{from}: {value} conflicts with {other} = {other_value}; expected {expected}")]
    Conflict {
        /// The flag or variable that the error blames. The error always blames a setting that the
        /// operator set. If the operator set both conflicting settings, the error blames the
        /// setting that `--help` lists first.
        from: SettingSource,
        /// The value of the setting in `from`, quoted.
        value: String,
        /// The flag or variable of the other setting in the conflict. If the operator left that
        /// setting at its default, this is the setting's flag.
        other: SettingSource,
        /// The other setting's value.
        other_value: String,
        /// The rule that the two values break.
        expected: &'static str,
    },
    /// A setting that is set, but requires another setting that is not set.
    #[error("{from} needs --{needed}: {reason}")]
    Incomplete {
        /// The flag or variable that the operator set.
        from: SettingSource,
        /// The flag of the missing setting, without the leading dashes.
        needed: &'static str,
        /// Why the setting in `from` requires the missing setting, for the error message.
        reason: &'static str,
    },
    /// The value of a setting that takes a path looks like a secret, a key or a token.
    #[error("{from}: the value looks like a file's contents; expected the path of the file")]
    CredentialAsPath {
        /// The flag or variable.
        from: SettingSource,
    },
    /// `SOCKET_ADDRESS` is not set.
    #[error(
        "SOCKET_ADDRESS is not set{because}; expected the IP:PORT at which peers reach this replica, \
         such as SOCKET_ADDRESS=10.10.0.2:8090 (or --socket-address)"
    )]
    NoAddress {
        /// Extra text for the message. If `VIEW` is set, this text makes the message read
        /// "`SOCKET_ADDRESS` is not set, but `VIEW` is". Otherwise the text is empty.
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

/// Returns the entry of `names` that is most similar to the misspelt `name`, or `None` if no entry
/// is similar enough.
pub(crate) fn closest_name<'a>(
    name: &str,
    names: impl Iterator<Item = &'a str>,
) -> Option<&'a str> {
    const SIMILARITY_MIN: f64 = 0.8;
    let scored = names.map(|it| (strsim::jaro(name, it), it));
    let (similarity, closest) = scored.max_by(|a, b| a.0.total_cmp(&b.0))?;
    (similarity >= SIMILARITY_MIN).then_some(closest)
}

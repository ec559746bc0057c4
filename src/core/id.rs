//! Identifiers of nodes, keys, shards and writes (protocol §1).
//!
//! Users choose the [`Address`] of a node and a [`Key`], and refer to a shard by its [`ShardId`].
//! Nodes assign each write a [`WriteId`](writer::WriteId), which consists of a
//! [`Writer`](writer::Writer) and a [`Timestamp`](timestamp::Timestamp).
//!
//! The parser accepts an address in any spelling of its IP address or host name. Every other
//! identifier has exactly one text form, and the parser rejects all other spellings.
//!
//! A write ID is called a *dot* in the literature; ours has a hybrid logical timestamp in place of
//! a counter. Start at [`writer`], then read [`timestamp`]. The modules `address` and `host` define
//! node addresses, `key` and `text` define keys, and `zone` names failure domains. `scope` says
//! which nodes send their Redis commands to the same node.

mod address;
mod host;
mod key;
mod scope;
pub(crate) mod text;
pub mod timestamp;
pub mod writer;
mod zone;

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

pub use self::address::Address;
pub use self::key::Key;
pub use self::scope::Scope;
pub use self::zone::Zone;

/// The text is not a valid identifier of the expected kind.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not {expected}")]
pub struct ParseIdError {
    /// The rejected text, truncated to 80 characters.
    pub text: String,
    /// The expected kind of identifier, worded for the error message: "an IP:PORT address".
    pub expected: &'static str,
}

impl ParseIdError {
    pub(super) fn new(text: &str, expected: &'static str) -> Self {
        Self {
            text: text.chars().take(80).collect(),
            expected,
        }
    }
}

/// True if `value` prints exactly as `text`. This function does not allocate, because every request
/// checks the identifiers in its metadata.
fn prints_as(value: &impl fmt::Display, text: &str) -> bool {
    struct Remainder<'a>(&'a str);
    impl fmt::Write for Remainder<'_> {
        fn write_str(&mut self, part: &str) -> fmt::Result {
            self.0 = self.0.strip_prefix(part).ok_or(fmt::Error)?;
            Ok(())
        }
    }
    let mut remainder = Remainder(text);
    fmt::write(&mut remainder, format_args!("{value}")).is_ok() && remainder.0.is_empty()
}

/// The index of a shard, printed as `s0`, `s1` and so on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ShardId(pub u32);

impl fmt::Display for ShardId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s{}", self.0)
    }
}

impl FromStr for ShardId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        let number = text.strip_prefix('s').and_then(|n| n.parse().ok());
        number
            .map(Self)
            .filter(|id| id.to_string() == text)
            .ok_or_else(|| ParseIdError::new(text, "a shard s0, s1, …"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_id_has_exactly_one_text_form() {
        assert_eq!("s12".parse(), Ok(ShardId(12)));
        assert_eq!(ShardId(12).to_string(), "s12");
        for text in ["s", "s01", "0", "s+1", "s-1", "S1", ""] {
            assert!(text.parse::<ShardId>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_parse_error_quotes_at_most_eighty_characters() {
        let error = "é".repeat(100).parse::<ShardId>().unwrap_err();
        assert_eq!(error.text, "é".repeat(80));
    }
}

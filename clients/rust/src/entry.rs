//! The result of a read, and the parser of its version.

use std::str::FromStr;
use std::time::Duration;

use serde_json::value::RawValue;

use crate::error::Error;
use crate::version::Version;

/// A key's value, expiry and version, as returned by a read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry<T> {
    /// The value.
    pub value: T,
    /// The remaining time to live; `None` if the key does not expire.
    pub expires_in: Option<Duration>,
    /// Pass this to `if_unchanged` to write only if the key has not changed since this read.
    pub version: Version,
}

impl FromStr for Version {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let json: Option<&RawValue> = serde_json::from_str(text).ok();
        let is_version = |json: &&RawValue| json.get() == "null" || json.get().starts_with('{');
        json.filter(is_version)
            .map(Self::new)
            .ok_or_else(|| Error::Input(format!("{text:?} is not a version of a key")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_round_trips_through_text() {
        for text in ["null", r#"{"stamp":7}"#] {
            assert_eq!(text.parse::<Version>().unwrap().to_string(), text);
        }
        for text in ["", "7", "{", "[]"] {
            let error = text.parse::<Version>().unwrap_err();
            assert_eq!(
                error.to_string(),
                format!("{text:?} is not a version of a key")
            );
        }
    }
}

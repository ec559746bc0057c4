//! Zones: the names that operators give to regions, data centres or racks.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::ParseIdError;

/// The maximum length of a zone's name, which is also that of a Kubernetes label value.
const NAME_MAX_BYTES: usize = 63;

const EXPECTED_ZONE: &str = "a zone name of 1 to 63 letters, digits, `-`, `_` or `.`";

/// A group of nodes that may fail together. Names ignore case and are stored in lower case.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Zone(Arc<str>);

impl Zone {
    /// The name of the region of the nodes that have a Redis port, but were given no region.
    pub const DEFAULT_REGION: &str = "default";

    /// Returns the region named [`Self::DEFAULT_REGION`].
    pub fn default_region() -> Self {
        Self(Self::DEFAULT_REGION.into())
    }
}

impl FromStr for Zone {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
        let is_name = (1..=NAME_MAX_BYTES).contains(&text.len()) && text.chars().all(is_allowed);
        let zone = is_name.then(|| Self(text.to_ascii_lowercase().into()));
        zone.ok_or_else(|| ParseIdError::new(text, EXPECTED_ZONE))
    }
}

impl TryFrom<String> for Zone {
    type Error = ParseIdError;

    fn try_from(text: String) -> Result<Self, ParseIdError> {
        text.parse()
    }
}

impl fmt::Display for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

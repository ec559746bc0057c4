//! The stored form of sorted sets (ADR 47).
//!
//! A sorted set is an object with one field for each member: `{"$z:ann":"1.5"}`. It thus merges by
//! member, like any object. Later releases must be able to read this form.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use super::value::Value;

/// The prefix of the field name under which a sorted set stores each member. The Redis port escapes
/// a leading `$` in a hash's field, so no hash field can look like a member.
pub const SCORE_MARKER: &str = "$z:";

/// The longest JSON text that is parsed as a score.
pub(crate) const SCORE_BYTES_MAX: usize = 64;

/// The score of a sorted-set member: a double other than NaN. Positive and negative zero are equal.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "f64")]
pub struct Score(f64);

impl Score {
    /// The score of every element of a list or a stream, so that elements are ranked by label
    /// alone.
    pub(crate) const ZERO: Self = Self(0.0);

    /// Parses the score from a stored field. Returns `None` unless the field represents a member of
    /// a sorted set.
    pub fn of_field(label: &[u8], json: &[u8]) -> Option<Self> {
        match json {
            [b'"', text @ .., b'"'] if has_marker(label) && json.len() <= SCORE_BYTES_MAX => {
                str::from_utf8(text)
                    .ok()?
                    .parse::<f64>()
                    .ok()?
                    .try_into()
                    .ok()
            }
            _ => None,
        }
    }

    /// Returns the shortest text that parses back to this score.
    pub(crate) fn to_text(self) -> String {
        format!("{:?}", self.0)
    }

    /// Returns the score as the JSON string that is stored in the member's field.
    pub fn to_value(self) -> Value {
        let text = self.to_text();
        Value::from_trusted(&["\"", text.trim_suffix(".0"), "\""].concat())
    }

    /// Returns the number.
    pub fn get(self) -> f64 {
        self.0
    }
}

pub(crate) fn has_marker(label: &[u8]) -> bool {
    label.starts_with(SCORE_MARKER.as_bytes())
}

impl TryFrom<f64> for Score {
    type Error = &'static str;

    fn try_from(number: f64) -> Result<Self, Self::Error> {
        (!number.is_nan())
            .then_some(Self(number))
            .ok_or("NaN is no score")
    }
}

impl Eq for Score {}

impl Ord for Score {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.partial_cmp(&other.0).unwrap_or(Ordering::Equal)
    }
}

impl PartialOrd for Score {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

//! Translates edits into requests and into their effects on parts, and values back into parts.

use std::collections::BTreeMap;
use std::sync::Arc;

use causet::core::id::Key;
use causet::core::request::{Change, ClientWrite};
use causet::core::write::Value;
use causet::core::write::patch::Patch;

use crate::plan::{Edit, PATCH_PREFIX, PlannedWrite, ValueType};
use crate::violation::Violation;

/// The base of a counter's digits. It is negative, so that half of all increments subtract.
const RADIX: i64 = -3;
/// The content of a part that can only be present or absent.
const PRESENT: u32 = 1;

/// Returns the patch clients' key with this number.
pub(crate) fn patch_key(number: u32) -> Key {
    Key::new(&format!("{PATCH_PREFIX}{number}")).expect("the name is short enough for a key")
}

pub(crate) fn is_patch_key(key: &Key) -> bool {
    key.as_str().starts_with(PATCH_PREFIX)
}

/// A value as its parts. The name of an increment is its digit, and a text has one unnamed part.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Parts {
    pub(super) value_type: ValueType,
    pub(super) contents: BTreeMap<String, u32>,
}

impl Parts {
    /// Fails if no edits can produce the value.
    pub(super) fn decode(json: &str) -> Result<Self, Violation> {
        let (value_type, contents) = match json.chars().next() {
            Some('{') => (ValueType::Object, fields(json)),
            Some('[') => (ValueType::Set, members(json)),
            Some('"') => {
                let number = json.trim_matches('"').parse().ok();
                (
                    ValueType::Text,
                    number.map(|it| [(String::new(), it)].into()),
                )
            }
            _ => (
                ValueType::Counter,
                json.parse().ok().map(digits).transpose()?,
            ),
        };
        let contents =
            contents.ok_or_else(|| Violation::new("malformed value", json.to_owned()))?;
        Ok(Self {
            value_type,
            contents,
        })
    }
}

fn fields(json: &str) -> Option<BTreeMap<String, u32>> {
    let fields: BTreeMap<String, u32> = serde_json::from_str(json).ok()?;
    let has_no_repeated_name = fields.len() == json.matches(':').count();
    has_no_repeated_name.then_some(fields)
}

fn members(json: &str) -> Option<BTreeMap<String, u32>> {
    let members: Vec<String> = serde_json::from_str(json).ok()?;
    let is_sorted_and_distinct = members.is_sorted_by(|a, b| a < b);
    is_sorted_and_distinct.then(|| members.into_iter().map(|it| (it, PRESENT)).collect())
}

fn digits(sum: i128) -> Result<BTreeMap<String, u32>, Violation> {
    let mut digits = BTreeMap::new();
    let mut rest = sum;
    let mut digit = 0;
    while rest != 0 {
        let times = rest.rem_euclid(RADIX.into());
        if times > 1 {
            let text = format!("{sum} has increment {digit} {times} times");
            return Err(Violation::new("counted twice", text));
        }
        digits.extend((times == 1).then(|| (digit.to_string(), PRESENT)));
        rest = (rest - times) / i128::from(RADIX);
        digit += 1;
    }
    Ok(digits)
}

/// The parts that an edit writes.
#[derive(Debug, Clone)]
pub(super) struct Effect {
    /// True for a PUT or DELETE, which also removes all other parts.
    pub(super) is_reset: bool,
    /// `None` for a DELETE or a touch.
    pub(super) value_type: Option<ValueType>,
    /// `None` removes the part.
    pub(super) contents: BTreeMap<String, Option<u32>>,
}

impl Effect {
    pub(super) fn is_put(&self) -> bool {
        self.is_reset && self.value_type.is_some()
    }

    pub(super) fn of(edit: &Edit) -> Self {
        let (value_type, contents) = match edit {
            Edit::Increment(digit) | Edit::IncrementOnce(digit) => (
                Some(ValueType::Counter),
                [(digit.to_string(), Some(PRESENT))].into(),
            ),
            Edit::Fields(fields) => (Some(ValueType::Object), fields.iter().cloned().collect()),
            Edit::Members(members) => {
                let part = |(name, is_added): (String, bool)| (name, is_added.then_some(PRESENT));
                let parts = members.iter().cloned().map(part);
                (Some(ValueType::Set), parts.collect())
            }
            Edit::Put(value_type, number) => {
                let parts = Parts::decode(&put_json(*value_type, *number));
                let parts = parts.into_iter().flat_map(|it| it.contents);
                let parts = parts.map(|(name, content)| (name, Some(content)));
                (Some(*value_type), parts.collect())
            }
            Edit::Delete | Edit::Touch => (None, BTreeMap::new()),
        };
        Self {
            is_reset: matches!(edit, Edit::Put(..) | Edit::Delete),
            value_type,
            contents,
        }
    }
}

fn put_json(value_type: ValueType, number: u32) -> String {
    match value_type {
        ValueType::Counter => RADIX.pow(number).to_string(),
        ValueType::Object => format!(r#"{{"a":{number},"b":{number}}}"#),
        ValueType::Set => format!(r#"["a","b","n{number}"]"#),
        ValueType::Text => format!(r#""{number}""#),
    }
}

/// Returns a planned write as a request, without its condition.
pub(super) fn request_for(planned: &PlannedWrite) -> ClientWrite {
    let key = patch_key(planned.key);
    let value = |json: String| Value::new(&json).expect("the value is not nested deeply");
    let increment = |digit: u32, has_id: bool| Patch::Increment {
        amount: RADIX.pow(digit),
        id: has_id.then(|| digit.to_string().into()),
    };
    let write = match &planned.edit {
        Edit::Increment(digit) => ClientWrite::patch(key, increment(*digit, false)),
        Edit::IncrementOnce(digit) => ClientWrite::patch(key, increment(*digit, true)),
        Edit::Fields(fields) => {
            let field = |(name, number): &(String, Option<u32>)| {
                (Arc::from(&**name), number.map(|it| value(it.to_string())))
            };
            ClientWrite::patch(key, Patch::Fields(fields.iter().map(field).collect()))
        }
        Edit::Members(members) => {
            let member = |(name, is_added): &(String, bool)| (Arc::from(&**name), *is_added);
            ClientWrite::patch(key, Patch::Members(members.iter().map(member).collect()))
        }
        Edit::Put(value_type, number) => {
            ClientWrite::put(key, value(put_json(*value_type, *number)))
        }
        Edit::Delete => ClientWrite::delete(key),
        Edit::Touch => ClientWrite::new(key, Change::Touch),
    };
    ClientWrite {
        ttl_ms: planned.ttl_ms,
        options: planned.options,
        ..write
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sum_shows_which_increments_it_holds() {
        let sum: i64 = [0, 1, 38, 39].map(|it| RADIX.pow(it)).iter().sum();
        let parts = Parts::decode(&sum.to_string()).unwrap();
        assert!(parts.contents.keys().eq(["0", "1", "38", "39"]));
    }

    #[test]
    fn values_that_no_edits_produce_are_violations() {
        for (json, violation) in [
            ("19", "counted twice"),
            ("-6", "counted twice"),
            (r#"["b","a"]"#, "malformed value"),
            (r#"["a","a"]"#, "malformed value"),
            (r#"{"a":1,"a":2}"#, "malformed value"),
            (r#"{"a":null}"#, "malformed value"),
        ] {
            assert_eq!(Parts::decode(json).unwrap_err().name, violation, "{json}");
        }
    }
}

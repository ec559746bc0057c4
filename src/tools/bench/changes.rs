//! Builds the JSON members of a write request's body, which describe the change to the key.
//!
//! Before the measurement, the fill phase gives each object all its fields, and each set all its
//! members. Each later request rewrites one of these fields or members, so the size of a key stays
//! the same however long a run takes. If the benchmark measures TTL changes (`WriteKind::Touch`),
//! the fill phase writes a plain value with a PUT.

use std::borrow::Cow;
use std::cell::Cell;
use std::ops::Range;

use super::keys::{NUMBER_DIGITS, Operation};
use super::settings::WriteKind;

/// The number of fields or members that one request writes while the keys get their initial values.
const FILL_STEP: usize = 100;

/// Builds the JSON members that describe each write to causet, such as `"increment":1`.
#[derive(Debug)]
pub(super) struct Changes {
    kind: WriteKind,
    /// The number of fields or members of each key. At least 1.
    members: usize,
    /// The value to write, as a JSON string. Unless the keys are objects or sets, the string is
    /// preceded by `"value":`.
    text: String,
    /// The number of the field or member that the next write changes, once the keys have their
    /// initial values.
    next: Cell<usize>,
}

impl Changes {
    /// Prepares writes of this `kind`, for keys with `members` fields or members each. `value` must
    /// need no escapes in a JSON string.
    pub(super) fn new(kind: WriteKind, members: usize, value: &str) -> Self {
        let name = if kind.has_members() {
            ""
        } else {
            r#""value":"#
        };
        Self {
            kind,
            members: if kind.has_members() { members } else { 1 },
            text: format!(r#"{name}"{value}""#),
            next: Cell::new(0),
        }
    }

    pub(super) fn is_patch(&self, operation: Operation) -> bool {
        self.kind_of(operation).is_patch()
    }

    fn kind_of(&self, operation: Operation) -> WriteKind {
        match (self.kind, operation) {
            (WriteKind::Touch, Operation::Fill { .. }) => WriteKind::Put,
            (kind, _) => kind,
        }
    }

    /// Returns the writes that give one key its initial value.
    pub(super) fn fill(&self) -> impl Iterator<Item = Operation> + use<> {
        let firsts = (0..self.members).step_by(FILL_STEP);
        firsts.map(|first| Operation::Fill { first })
    }

    /// Returns the JSON members that describe a write, without the enclosing braces.
    pub(super) fn of(&self, operation: Operation) -> Cow<'_, str> {
        let list = |suffix: &str| {
            let item = |number| format!(r#""{number:0NUMBER_DIGITS$}"{suffix}"#);
            let items: Vec<String> = self.numbers(operation).map(item).collect();
            items.join(",")
        };
        match self.kind_of(operation) {
            WriteKind::Put => self.text.as_str().into(),
            WriteKind::Increment => r#""increment":1"#.into(),
            WriteKind::Update => {
                format!(r#""fields":{{{}}}"#, list(&format!(":{}", self.text))).into()
            }
            WriteKind::Add => format!(r#""add":[{}]"#, list("")).into(),
            WriteKind::Touch => r#""expire":3600"#.into(),
        }
    }

    /// Returns the numbers of the fields or members to write.
    fn numbers(&self, operation: Operation) -> Range<usize> {
        if let Operation::Fill { first } = operation {
            return first..self.members.min(first + FILL_STEP);
        }
        let number = self.next.replace((self.next.get() + 1) % self.members);
        number..number + 1
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn parsed(changes: &Changes, operation: Operation) -> Value {
        serde_json::from_str(&format!("{{{}}}", changes.of(operation))).unwrap()
    }

    #[test]
    fn each_kind_has_its_body_and_fills_a_small_key_in_one_request() {
        let name = "0000000000000000";
        for (kind, expected) in [
            (WriteKind::Put, json!({"value": "v"})),
            (WriteKind::Increment, json!({"increment": 1})),
            (WriteKind::Update, json!({"fields": {name: "v"}})),
            (WriteKind::Add, json!({"add": [name]})),
            (WriteKind::Touch, json!({"expire": 3600})),
        ] {
            let changes = Changes::new(kind, 10, "v");
            assert_eq!(parsed(&changes, Operation::Write), expected);
            assert_eq!(changes.fill().count(), 1);
        }
    }

    #[test]
    fn the_load_writes_in_turn_the_members_that_the_fill_has_added() {
        let changes = Changes::new(WriteKind::Add, 250, "");
        let members = |operation| {
            parsed(&changes, operation)["add"]
                .as_array()
                .unwrap()
                .clone()
        };
        let filled: Vec<Value> = changes.fill().flat_map(members).collect();
        assert_eq!(filled.len(), 250);
        let written: Vec<Value> = (0..500).flat_map(|_| members(Operation::Write)).collect();
        assert_eq!(written, [filled.clone(), filled].concat());
    }
}

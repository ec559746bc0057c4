//! The failure that a simulation reports when one of its checks does not hold.

use serde::Serialize;

/// A failed check in a simulation run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Violation {
    /// The short name of the check. Shrinking treats violations of the same name as one failure.
    pub name: String,
    /// The details, for people.
    pub text: String,
}

impl Violation {
    /// Creates a violation of the check called `name`.
    pub fn new(name: &str, text: String) -> Self {
        let name = name.to_owned();
        Self { name, text }
    }
}

//! One result of examining a cluster.

/// One problem or warning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Finding {
    /// A description of the condition, without a final full stop.
    pub(super) what: String,
    /// Advice on what the operator should do next.
    pub(super) next: String,
}

impl Finding {
    pub(super) fn new(what: String, next: impl Into<String>) -> Self {
        let next = next.into();
        Self { what, next }
    }
}

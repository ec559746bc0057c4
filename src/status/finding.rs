//! A problem or warning that the health checks of a cluster have found, with advice.

/// One problem or warning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Finding {
    /// A description of the condition, without a final full stop.
    pub(crate) what: String,
    /// Advice on what the operator should do next.
    pub(crate) next: String,
}

impl Finding {
    pub(crate) fn new(what: String, next: impl Into<String>) -> Self {
        let next = next.into();
        Self { what, next }
    }
}

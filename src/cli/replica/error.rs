//! The error from gathering a replica's settings.

use std::fmt::Display;

/// The reason why a replica's settings are unknown.
#[derive(Debug, thiserror::Error)]
pub(crate) enum GatherError {
    #[error("{0}")]
    Mistake(String),
    /// The node cannot find itself in `[regions]` yet. A later attempt may succeed.
    #[error("{0}")]
    NameServer(String),
}

impl GatherError {
    pub(super) fn mistake(cause: impl Display) -> Self {
        Self::Mistake(cause.to_string())
    }
}

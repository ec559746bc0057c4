//! Says how long a request may wait for missing dependencies, and which dependencies it may wait
//! for (contract §2).

use serde::{Deserialize, Serialize};

/// The longest total wait of a request with [`Wait::Short`], in milliseconds.
pub const SHORT_WAIT_MAX_MS: u64 = 1_000;

/// A request's permission to wait for missing dependencies. Each variant holds the longest wait in
/// milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Wait {
    /// The request waits for any missing write. The client or the operator has asked for this.
    Stated(u64),
    /// The request waits only for writes that are on their way, and only for a few round trips.
    Short(u64),
}

impl Wait {
    /// The request is refused at once if a dependency is missing.
    pub const NEVER: Self = Self::Stated(0);

    /// Returns the wait that a server grants to a request that asks for `requested`. `default_ms`
    /// and `max_ms` are the settings `wait-default-ms` and `wait-max-ms`.
    pub fn granted(requested: Option<Self>, default_ms: Option<u64>, max_ms: u64) -> Self {
        let wait = requested.or(default_ms.map(Self::Stated));
        match wait.unwrap_or(Self::Short(SHORT_WAIT_MAX_MS)) {
            _ if max_ms == 0 => Self::NEVER,
            wait => wait.with_limit(wait.limit_ms().min(max_ms)),
        }
    }

    /// Returns the longest wait in milliseconds.
    pub fn limit_ms(self) -> u64 {
        let (Self::Stated(limit_ms) | Self::Short(limit_ms)) = self;
        limit_ms
    }

    /// Returns a wait of the same kind with another limit.
    #[must_use]
    pub fn with_limit(self, limit_ms: u64) -> Self {
        match self {
            Self::Stated(_) => Self::Stated(limit_ms),
            Self::Short(_) => Self::Short(limit_ms),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_short_wait_applies_only_if_neither_client_nor_operator_states_a_wait() {
        let granted = |requested, default_ms| Wait::granted(requested, default_ms, 20_000);
        assert_eq!(granted(None, None), Wait::Short(1_000));
        assert_eq!(granted(None, Some(0)), Wait::NEVER);
        assert_eq!(granted(None, Some(70)), Wait::Stated(70));
        assert_eq!(granted(Some(Wait::NEVER), None), Wait::NEVER);
        assert_eq!(granted(Some(Wait::Stated(5)), Some(70)), Wait::Stated(5));
    }

    #[test]
    fn the_maximum_caps_every_wait() {
        assert_eq!(Wait::granted(None, None, 30), Wait::Short(30));
        assert_eq!(Wait::granted(None, None, 0), Wait::NEVER);
        let stated = Some(Wait::Stated(u64::MAX));
        assert_eq!(Wait::granted(stated, None, 30), Wait::Stated(30));
    }
}

//! Limits how often a warning is logged, so that bad input from the network cannot flood the log.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};

use crate::core::Millis;
use crate::time::Uptime;

/// The maximum number of senders that a limiter remembers. At this number the limiter forgets all
/// senders, so it may repeat a warning early.
const SENDERS_MAX: usize = 1_024;
const INTERVAL_MS: Millis = 60_000;

/// Limits one kind of warning to once a minute for each sender. All clones share the same limits.
#[derive(Debug, Clone)]
pub(crate) struct LogLimiter {
    uptime: Uptime,
    last_logged: Arc<Mutex<BTreeMap<Option<IpAddr>, Millis>>>,
}

impl LogLimiter {
    pub(crate) fn new(uptime: Uptime) -> Self {
        Self {
            uptime,
            last_logged: Arc::default(),
        }
    }

    /// True if the caller may log a warning about `sender` now. In that case the limiter records
    /// the warning as logged. All unknown senders (`None`) count as one sender.
    pub(crate) fn allows(&self, sender: Option<IpAddr>) -> bool {
        self.allows_at(sender, self.uptime.now())
    }

    fn allows_at(&self, sender: Option<IpAddr>, now: Millis) -> bool {
        let lock = self.last_logged.lock();
        let mut last_logged = lock.unwrap_or_else(PoisonError::into_inner);
        if last_logged.len() >= SENDERS_MAX {
            last_logged.clear();
        }
        let last = last_logged.get(&sender);
        let is_due = last.is_none_or(|last| now.saturating_sub(*last) >= INTERVAL_MS);
        if is_due {
            last_logged.insert(sender, now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_limiter_allows_one_warning_a_minute_for_each_sender() {
        let limiter = LogLimiter::new(Uptime::starting());
        let sender = Some([127, 0, 0, 1].into());
        assert!(limiter.allows_at(sender, 0));
        assert!(!limiter.clone().allows_at(sender, INTERVAL_MS - 1));
        assert!(limiter.allows_at(None, 1), "another sender");
        let other = LogLimiter::new(Uptime::starting());
        assert!(other.allows_at(sender, 1), "another kind of warning");
        assert!(limiter.allows_at(sender, INTERVAL_MS));
    }
}

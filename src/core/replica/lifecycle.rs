//! Tracks whether the node is starting, serving, removed or stopping.
//!
//! Invariant: a node that is stopping never serves again. A node that was removed from the cluster
//! may serve again.

use crate::core::wire::ServingStatus;

/// The facts that decide a node's status, apart from its bootstrap.
#[derive(Debug, Default)]
pub(super) struct Lifecycle {
    is_removed: bool,
    is_stopping: bool,
    /// True if the membership was last told that the bootstrap has ended.
    has_announced_bootstrap: bool,
}

impl Lifecycle {
    pub(super) fn set_removed(&mut self, is_removed: bool) {
        self.is_removed = is_removed;
    }

    pub(super) fn stop(&mut self) {
        self.is_stopping = true;
    }

    /// Records `is_bootstrapped` as the value that the membership was last told. Returns true if it
    /// differs from the previous value.
    pub(super) fn announce_bootstrap(&mut self, is_bootstrapped: bool) -> bool {
        std::mem::replace(&mut self.has_announced_bootstrap, is_bootstrapped) != is_bootstrapped
    }

    pub(super) fn has_announced_bootstrap(&self) -> bool {
        self.has_announced_bootstrap
    }

    /// True if the node takes no more data from its peers.
    pub(super) fn is_closed(&self) -> bool {
        self.is_removed || self.is_stopping
    }

    pub(super) fn status(&self, is_bootstrapped: bool) -> ServingStatus {
        match (self.is_stopping, self.is_removed, is_bootstrapped) {
            (true, ..) => ServingStatus::Stopping,
            (_, true, _) => ServingStatus::Removed,
            (.., false) => ServingStatus::Starting,
            (.., true) => ServingStatus::Serving,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stopping_takes_precedence_over_removed_and_both_over_the_bootstrap_state() {
        let statuses = |of: &Lifecycle| [false, true].map(|it| of.status(it));
        let mut lifecycle = Lifecycle::default();
        assert_eq!(
            statuses(&lifecycle),
            [ServingStatus::Starting, ServingStatus::Serving]
        );
        lifecycle.set_removed(true);
        assert_eq!(statuses(&lifecycle), [ServingStatus::Removed; 2]);
        lifecycle.stop();
        assert_eq!(statuses(&lifecycle), [ServingStatus::Stopping; 2]);
    }
}

//! The counts that only INFO reports.

use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Debug, Default)]
pub(super) struct Statistics {
    pub(super) hits: Count,
    pub(super) misses: Count,
    pub(super) accepted: Count,
    /// Includes the connections that have sent nothing yet.
    pub(super) connected: Count,
    /// The connections in WAIT or CAUSET.AWAIT.
    pub(super) blocked: Count,
}

#[derive(Debug, Default)]
pub(super) struct Count(AtomicU64);

impl Count {
    pub(super) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn increment(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    /// Adds one until the result is dropped.
    pub(super) fn hold(&self) -> Counted<'_> {
        self.increment();
        Counted(self)
    }
}

#[derive(Debug)]
pub(crate) struct Counted<'a>(&'a Count);

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

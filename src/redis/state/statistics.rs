//! The counts that only INFO reports.

use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Debug, Default)]
pub(crate) struct Statistics {
    pub(crate) hits: Count,
    pub(crate) misses: Count,
    pub(crate) accepted: Count,
    /// Includes the connections that have sent nothing yet.
    pub(crate) connected: Count,
    /// The connections in WAIT or CAUSET.AWAIT.
    pub(crate) blocked: Count,
}

#[derive(Debug, Default)]
pub(crate) struct Count(AtomicU64);

impl Count {
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn increment(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    /// Adds one until the result is dropped.
    pub(crate) fn hold(&self) -> Counted<'_> {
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

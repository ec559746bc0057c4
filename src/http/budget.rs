//! Limits the total size of all request bodies in memory, and of the patches that were parsed from
//! them. The bodies of requests that wait for dependencies count too. Without this limit, every
//! connection could hold a body of the maximum size at once.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::error::ApiError;

/// A limit on the bytes reserved by all requests in progress. Clones share the count.
#[derive(Debug, Clone)]
pub(super) struct BodyBudget {
    used: Arc<AtomicUsize>,
    limit: usize,
}

impl BodyBudget {
    pub(super) fn with_limit(limit: usize) -> Self {
        Self {
            used: Arc::default(),
            limit,
        }
    }

    /// Returns an empty reservation for one request.
    pub(super) fn reservation(&self) -> Reservation<'_> {
        Reservation {
            budget: self,
            bytes: Cell::new(0),
        }
    }

    /// Returns the number of bytes that are currently reserved.
    pub(super) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }
}

/// One request's share of a [`BodyBudget`]. Dropping it releases the bytes.
#[derive(Debug)]
pub(super) struct Reservation<'a> {
    budget: &'a BodyBudget,
    bytes: Cell<usize>,
}

impl Reservation<'_> {
    /// Reserves `bytes` more. If that would exceed the budget, fails and reserves nothing.
    pub(super) fn grow(&self, bytes: usize) -> Result<(), ApiError> {
        let before = self.budget.used.fetch_add(bytes, Ordering::Relaxed);
        if before + bytes > self.budget.limit {
            self.budget.used.fetch_sub(bytes, Ordering::Relaxed);
            return Err(ApiError::BodyBudgetExceeded);
        }
        self.bytes.set(self.bytes.get() + bytes);
        Ok(())
    }

    /// Returns the most that the request could reserve further if it were the only one.
    pub(super) fn growth_max(&self) -> usize {
        self.budget.limit.saturating_sub(self.bytes.get())
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.budget
            .used
            .fetch_sub(self.bytes.get(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dropped_reservation_frees_its_bytes_for_other_requests() {
        let budget = BodyBudget::with_limit(10);
        let first = budget.reservation();
        let second = budget.reservation();
        first.grow(6).unwrap();
        assert_eq!(second.grow(5), Err(ApiError::BodyBudgetExceeded));
        second.grow(4).unwrap();
        drop(first);
        second.grow(6).unwrap();
        assert_eq!(budget.used(), 10);
        drop(second);
        assert_eq!(budget.used(), 0);
    }
}

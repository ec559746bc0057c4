//! Limits the total size of all request bodies in memory, and of the patches that were parsed from
//! them. The bodies of requests that wait for dependencies count too. Without this limit, every
//! connection could hold a body of the maximum size at once.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The budget has no room to grow a reservation. The reservation keeps its size.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BudgetExceeded;

/// A limit on the bytes reserved by all requests in progress. Clones share the count.
#[derive(Debug, Clone)]
pub(crate) struct BodyBudget {
    used: Arc<AtomicUsize>,
    limit: usize,
}

impl BodyBudget {
    pub(crate) fn with_limit(limit: usize) -> Self {
        Self {
            used: Arc::default(),
            limit,
        }
    }

    /// Returns an empty reservation for one request.
    pub(crate) fn reservation(&self) -> Reservation<'_> {
        Reservation {
            budget: self,
            bytes: Cell::new(0),
            may_overdraw: false,
        }
    }

    pub(crate) fn limit(&self) -> usize {
        self.limit
    }

    /// Returns the number of bytes that are currently reserved.
    pub(crate) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }
}

/// The bytes that one request has reserved in a [`BodyBudget`]. Dropping the reservation releases
/// the bytes.
#[derive(Debug)]
pub(crate) struct Reservation<'a> {
    budget: &'a BodyBudget,
    bytes: Cell<usize>,
    /// True if the reservation may grow even while other requests use up the budget.
    pub(crate) may_overdraw: bool,
}

impl Reservation<'_> {
    /// Reserves `bytes` more. If that would exceed the budget, fails and reserves nothing.
    pub(crate) fn grow(&self, bytes: usize) -> Result<(), BudgetExceeded> {
        let before = self.budget.used.fetch_add(bytes, Ordering::Relaxed);
        if before + bytes > self.budget.limit && !self.may_overdraw {
            self.budget.used.fetch_sub(bytes, Ordering::Relaxed);
            return Err(BudgetExceeded);
        }
        self.bytes.set(self.bytes.get() + bytes);
        Ok(())
    }

    /// Grows or shrinks the reservation to `bytes`.
    pub(crate) fn resize(&self, bytes: usize) -> Result<(), BudgetExceeded> {
        let present = self.bytes.get();
        if bytes > present {
            return self.grow(bytes - present);
        }
        self.shrink(bytes);
        Ok(())
    }

    /// Shrinks the reservation to `bytes`, if it is larger.
    pub(crate) fn shrink(&self, bytes: usize) {
        let present = self.bytes.get();
        if bytes < present {
            self.budget
                .used
                .fetch_sub(present - bytes, Ordering::Relaxed);
            self.bytes.set(bytes);
        }
    }

    /// Returns the size of the whole budget.
    pub(crate) fn limit(&self) -> usize {
        self.budget.limit
    }

    /// Returns how many more bytes this request could reserve if no other request held any.
    pub(crate) fn growth_max(&self) -> usize {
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
        assert_eq!(second.grow(5), Err(BudgetExceeded));
        second.grow(4).unwrap();
        drop(first);
        second.grow(6).unwrap();
        assert_eq!(budget.used(), 10);
        drop(second);
        assert_eq!(budget.used(), 0);
    }
}

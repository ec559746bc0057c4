//! Limits the memory of the responses that their receivers have not read yet.
//!
//! A response refers to the values that it sends, and keeps them in memory even after the store has
//! replaced them. A buffer that several responses send counts only once against the limit.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The address and the length of a buffer, which identify it while a response refers to it.
type BufferId = (usize, usize);

/// The buffers and the total bytes that count against a [`ResponseBudget`].
#[derive(Debug, Default)]
struct Usage {
    /// The number of references to each buffer.
    buffers: BTreeMap<BufferId, usize>,
    bytes: usize,
    /// True while a [`Charge`] holds the overdraft.
    is_overdraft_taken: bool,
}

/// A limit on the bytes that unsent responses refer to. Clones share the count.
#[derive(Debug, Clone)]
pub struct ResponseBudget {
    usage: Arc<Mutex<Usage>>,
    limit: usize,
}

impl ResponseBudget {
    /// Returns an unused budget of `limit` bytes.
    pub fn with_limit(limit: usize) -> Self {
        Self {
            usage: Arc::default(),
            limit,
        }
    }

    pub(crate) fn used(&self) -> usize {
        self.usage().bytes
    }

    /// True while over an eighth of the budget is free.
    pub(crate) fn has_spare_room(&self) -> bool {
        self.used() < self.limit - self.limit / 8
    }

    /// Counts `buffers` against the budget until the result is dropped. Returns `None` if they and
    /// the buffers of other responses together exceed the limit. If no other response counts
    /// against the budget, this one may have any size.
    pub(crate) fn hold<'a>(&self, buffers: impl Iterator<Item = &'a [u8]>) -> Option<Hold> {
        let buffers: Vec<BufferId> = buffers.map(|it| (it.as_ptr().addr(), it.len())).collect();
        let mut usage = self.usage();
        let mut added = 0;
        for id in &buffers {
            let references = usage.buffers.entry(*id).or_default();
            added += if *references == 0 { id.1 } else { 0 };
            *references += 1;
        }
        usage.bytes += added;
        let own: usize = buffers.iter().map(|(_, length)| length).sum();
        let fits = usage.bytes <= self.limit.max(own);
        drop(usage);
        // If the buffers do not fit, dropping the hold takes them out of the budget again.
        let budget = self.clone();
        let hold = Hold { budget, buffers };
        fits.then_some(hold)
    }

    /// Returns a [`Charge`] of 0 bytes, which counts a growing or shrinking buffer in this budget.
    pub(crate) fn charge(&self) -> Charge {
        let budget = self.clone();
        Charge {
            budget,
            bytes: 0,
            has_overdraft: false,
        }
    }

    fn usage(&self) -> MutexGuard<'_, Usage> {
        self.usage.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The bytes that one unshared buffer counts against a [`ResponseBudget`], until the charge is
/// dropped.
#[derive(Debug)]
pub(crate) struct Charge {
    budget: ResponseBudget,
    bytes: usize,
    has_overdraft: bool,
}

impl Charge {
    /// Sets the charge to `bytes`. Returns false if this charge and the other responses together
    /// exceed the limit. The bytes are counted even then, so the caller must not let its buffer
    /// grow further. A charge that fits gives up the overdraft.
    pub(crate) fn set(&mut self, bytes: usize) -> bool {
        let fits = self.resize(bytes);
        if fits && std::mem::take(&mut self.has_overdraft) {
            self.budget.usage().is_overdraft_taken = false;
        }
        fits
    }

    /// Like [`Charge::set`], for a reply whose command has had an effect, and so cannot be
    /// refused. It may exceed the limit. If the other responses already do so by an eighth, it
    /// needs the overdraft.
    pub(crate) fn overdraw(&mut self, bytes: usize) -> bool {
        let limit = self.budget.limit;
        self.resize(bytes)
            || self.has_overdraft
            || self.budget.used().saturating_sub(bytes) <= limit + limit / 8
    }

    /// Takes the *overdraft*: the right to exceed the limit by any amount, which one charge at a
    /// time holds. Returns false if it is taken already.
    pub(crate) fn take_overdraft(&mut self) -> bool {
        let was_taken = std::mem::replace(&mut self.budget.usage().is_overdraft_taken, true);
        self.has_overdraft |= !was_taken;
        !was_taken
    }

    pub(crate) fn has_overdraft(&self) -> bool {
        self.has_overdraft
    }

    fn resize(&mut self, bytes: usize) -> bool {
        if bytes == 0 && self.bytes == 0 {
            return true;
        }
        let mut usage = self.budget.usage();
        usage.bytes = usage.bytes - self.bytes + bytes;
        self.bytes = bytes;
        bytes == 0 || usage.bytes <= self.budget.limit.max(bytes)
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// A guard that counts the buffers of one response against a [`ResponseBudget`] until the guard is
/// dropped.
#[derive(Debug)]
pub(crate) struct Hold {
    budget: ResponseBudget,
    buffers: Vec<BufferId>,
}

impl Drop for Hold {
    fn drop(&mut self) {
        let mut usage = self.budget.usage();
        for id in &self.buffers {
            match usage.buffers.get_mut(id) {
                Some(references) if *references > 1 => *references -= 1,
                _ => {
                    usage.buffers.remove(id);
                    usage.bytes -= id.1;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_budget_can_be_overdrawn_until_it_is_exceeded_by_an_eighth() {
        let budget = ResponseBudget::with_limit(800);
        let [mut full, mut first, mut second, mut third] = [(); 4].map(|()| budget.charge());
        assert!(full.set(800) && !first.set(100));
        assert!(first.overdraw(100) && second.overdraw(500));
        assert!(!third.overdraw(1));
        drop(second);
        assert!(third.overdraw(1));
    }

    #[test]
    fn one_charge_at_a_time_holds_the_overdraft_until_it_fits_again() {
        let budget = ResponseBudget::with_limit(800);
        let [mut full, mut first, mut second] = [(); 3].map(|()| budget.charge());
        assert!(full.set(1_000) && !first.overdraw(500));
        assert!(first.take_overdraft() && first.overdraw(500) && first.overdraw(0));
        assert!(!first.set(500) && !second.take_overdraft());
        assert!(first.set(0) && second.take_overdraft());
        drop(second);
        assert!(first.take_overdraft());
    }

    #[test]
    fn a_shared_buffer_counts_once_and_a_refused_response_not_at_all() {
        let budget = ResponseBudget::with_limit(100);
        let buffers = [60, 30, 20, 500].map(|length| vec![0_u8; length]);
        let hold = |indexes: &[usize]| budget.hold(indexes.iter().map(|it| &buffers[*it][..]));
        let first = hold(&[0]).unwrap();
        let second = hold(&[0, 1]).unwrap();
        assert!(hold(&[0, 2]).is_none() && hold(&[3]).is_none());
        drop(second);
        assert_eq!(budget.used(), 60);
        drop(first);
        assert!(hold(&[3]).is_some());
        assert_eq!(budget.used(), 0);
    }
}

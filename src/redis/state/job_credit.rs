//! Lets a worker record the job that it has just popped, however full the store is (ADR 69).
//!
//! A worker such as Celery's pops a job, and then stores it again as unfinished, on another
//! connection. If that write were refused, the job would be in neither place. Each blocking pop
//! therefore earns credit at its home, with which such a record may exceed the store's limits. A
//! full store takes no pushes, so the waiting jobs bound this growth.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// A record holds the job and a little more, such as its ID and an entry of an index.
const CREDIT_PER_BYTE: usize = 2;

/// The request bytes that records of jobs may still add to a full store.
#[derive(Debug)]
pub(crate) struct JobCredit {
    bytes: AtomicUsize,
    /// Credit beyond this is dropped, because most workers keep no records and never spend it.
    limit: usize,
}

impl JobCredit {
    pub(crate) fn with_limit(limit: usize) -> Self {
        Self {
            bytes: AtomicUsize::new(0),
            limit,
        }
    }

    /// Adds the credit for a pop whose reply has `reply_bytes`.
    pub(crate) fn earn(&self, reply_bytes: usize) {
        let earned = reply_bytes * CREDIT_PER_BYTE;
        (self.bytes).update(Relaxed, Relaxed, |it| self.limit.min(it + earned));
    }

    /// Takes `bytes` of credit. Returns false, and takes nothing, if there is less.
    pub(crate) fn spend(&self, bytes: usize) -> bool {
        let rest = |credit: usize| credit.checked_sub(bytes);
        self.bytes.try_update(Relaxed, Relaxed, rest).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pop_pays_for_a_record_of_twice_its_size_up_to_the_limit() {
        let credit = JobCredit::with_limit(1_000);
        credit.earn(100);
        assert!(!credit.spend(201) && credit.spend(200) && !credit.spend(1));
        credit.earn(10_000);
        assert!(!credit.spend(1_001) && credit.spend(1_000));
    }
}

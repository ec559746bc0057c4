//! Counts the items and nodes that a thread visits within keys, so that a test can bound the work
//! of a command without a clock. No decision reads the count, and a release build keeps none.

use std::cell::Cell;

thread_local! {
    static VISITS: Cell<usize> = const { Cell::new(0) };
}

pub(crate) fn count(visits: usize) {
    if cfg!(debug_assertions) {
        VISITS.set(VISITS.get().wrapping_add(visits));
    }
}

/// Returns how many cells, buckets and summaries this thread has visited since the previous call.
/// Tests use it to bound the work of a command.
pub fn take_cell_visits() -> usize {
    VISITS.take()
}

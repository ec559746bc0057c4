//! Counts the cells, buckets and B-tree nodes that a thread visits, so that a test can bound the
//! work of a command without a clock. The count never affects behaviour, and a release build does
//! not keep it.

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

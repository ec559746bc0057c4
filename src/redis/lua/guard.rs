//! Bounds how long a run holds its caller's thread, by counting instructions and bytes.
//!
//! *Work* is an upper bound on time. Its unit is the comparison of one NUL byte, which is Lua's
//! slowest use of a byte and takes about 10 ns. An instruction may compare two whole strings, so it
//! weighs as much as the run's longest string.
//!
//! After each *slice* of work, the run pauses for the thread's other tasks. It must move to a
//! thread of its own if it meets a long string, or does much work with few calls.

use std::cell::Cell;

/// The work between two pauses: at worst about 4 ms, and usually 20 µs.
const SLICE: usize = 400_000;
/// A run with a longer string moves to its own thread. With shorter ones, the instructions between
/// two hooks fit in a slice.
const STRING_MAX_BYTES: usize = 4096;
/// The least work that an instruction counts as. It covers the instructions that copy or search a
/// whole table of a small state. The prelude reports no string that is shorter than this.
const INSTRUCTION_WEIGHT_MIN: usize = 256;
const NATIVE_STEP_WEIGHT: usize = 32;
/// A command may finish without letting other tasks run, so each call counts towards the slice.
const CALL_WEIGHT: usize = SLICE / 16;
const START_WEIGHT: usize = SLICE / 64;
const COLLECTION_WEIGHT: usize = SLICE / 4;
/// The work that a run may do without a call, before it must move to its own thread.
const CREDIT_MAX: usize = 16 * SLICE;
const CREDIT_PER_CALL: usize = SLICE / 2;
/// Native code cannot pause. It gives up when the slice has grown to this.
const NATIVE_SLICE_MAX: usize = 2 * SLICE;
/// A run is ended if its slice grows beyond this. That happens only if the script makes every hook
/// arrive where Lua cannot yield.
const OVERRUN_SLICE: usize = 8 * SLICE;

/// Counts the work of one Lua state, and decides when its run must pause or move. The count of a
/// slice carries over to the next run, so a series of short runs pauses too.
#[derive(Debug, Default)]
pub(super) struct Guard {
    /// False between runs, and once the run has moved. Nothing is counted then.
    is_inline: Cell<bool>,
    must_move: Cell<bool>,
    /// The work since the last pause.
    slice: Cell<usize>,
    credit: Cell<usize>,
    instruction_weight: Cell<usize>,
}

impl Guard {
    pub(super) fn begin(&self) {
        self.is_inline.set(true);
        self.credit.set(CREDIT_MAX);
        self.instruction_weight.set(INSTRUCTION_WEIGHT_MIN);
        self.count(START_WEIGHT);
    }

    /// Records that the run has ended or moved.
    pub(super) fn end(&self) {
        self.is_inline.set(false);
        self.must_move.set(false);
    }

    pub(super) fn is_inline(&self) -> bool {
        self.is_inline.get()
    }

    pub(super) fn must_move(&self) -> bool {
        self.must_move.get()
    }

    /// True if the run must pause or move.
    pub(super) fn must_yield(&self) -> bool {
        self.is_inline() && (self.must_move() || self.slice.get() >= SLICE)
    }

    pub(super) fn is_overrun(&self) -> bool {
        self.is_inline() && self.slice.get() > OVERRUN_SLICE
    }

    pub(super) fn demand_move(&self) {
        self.must_move.set(self.is_inline());
    }

    pub(super) fn begin_slice(&self) {
        self.slice.set(0);
    }

    /// Counts work that may have taken a whole slice, such as compiling.
    pub(super) fn count_slice(&self) {
        self.count(SLICE);
    }

    pub(super) fn count_collection(&self) {
        self.count(COLLECTION_WEIGHT);
    }

    pub(super) fn count_instructions(&self, count: usize) {
        self.count(count * self.instruction_weight.get());
    }

    pub(super) fn count_native_steps(&self, count: usize) {
        // Excessive native work is not done inline: the run moves first. The count is capped, so
        // that such work does not look like an overrun.
        let work = count.saturating_mul(NATIVE_STEP_WEIGHT);
        self.count(work.min(NATIVE_SLICE_MAX));
        if self.slice.get() >= NATIVE_SLICE_MAX {
            self.demand_move();
        }
    }

    pub(super) fn count_call(&self) {
        self.count(CALL_WEIGHT);
        self.credit
            .set(CREDIT_MAX.min(self.credit.get() + CREDIT_PER_CALL));
    }

    /// Records that the script can reach a string of this length.
    pub(super) fn note_string(&self, bytes: usize) {
        if bytes > STRING_MAX_BYTES {
            self.demand_move();
        } else if bytes > self.instruction_weight.get() {
            self.instruction_weight.set(bytes);
        }
    }

    fn count(&self, work: usize) {
        if !self.is_inline() {
            return;
        }
        self.slice.set(self.slice.get().saturating_add(work));
        match self.credit.get().checked_sub(work) {
            Some(credit) => self.credit.set(credit),
            None => self.demand_move(),
        }
    }
}

//! Bounds how long a running script holds its caller's thread, by counting instructions and bytes.
//!
//! The count is called *work*, and gives an upper bound on the time used. One unit is the time to
//! compare one NUL byte of two strings, about 10 ns, which is Lua's slowest operation per byte. An
//! instruction may compare two whole strings, so each instruction counts as many units as the
//! script's longest string has bytes.
//!
//! After each *slice* of work, the script pauses for the thread's other tasks. The script must move
//! to a thread of its own if it meets a long string, or does much work with few calls.

use std::cell::Cell;

/// The work units that a script may use before it yields to the thread's other tasks. This many
/// units take about 4 ms at worst, and usually 20 µs.
const SLICE: usize = 400_000;
/// A script that gets a string longer than this moves to its own thread. Up to this length, the
/// instructions between two calls of the instruction hook cost at most about one `SLICE` of work.
const STRING_MAX_BYTES: usize = 4096;
/// The fewest work units that one Lua instruction costs. This allows for instructions that copy or
/// search a whole table of a small Lua state. `prelude.lua` does not report strings that are
/// shorter than this.
const INSTRUCTION_WEIGHT_MIN: usize = 256;
const NATIVE_STEP_WEIGHT: usize = 32;
/// The work units that one `redis.call` costs. Calls must count, because a command may finish
/// without letting other tasks run.
const CALL_WEIGHT: usize = SLICE / 16;
const START_WEIGHT: usize = SLICE / 64;
const COLLECTION_WEIGHT: usize = SLICE / 4;
/// The most work units that a script may use without a `redis.call`. Beyond this, the script must
/// move to its own thread.
const CREDIT_MAX: usize = 16 * SLICE;
const CREDIT_PER_CALL: usize = SLICE / 2;
/// Native (Rust) functions cannot yield. Once the work since the last yield reaches this limit,
/// such functions are interrupted, and the script moves to its own thread.
const NATIVE_SLICE_MAX: usize = 2 * SLICE;
/// A script is aborted if it does more work than this without yielding. That happens only if every
/// instruction hook fires at a point where Lua cannot yield.
const OVERRUN_SLICE: usize = 8 * SLICE;

/// Keeps a script from blocking a shared thread. It counts the work of one Lua state, and decides
/// when the script must yield or move to its own thread. The count carries over to the next script,
/// so a series of short scripts yields too.
#[derive(Debug, Default)]
pub(super) struct Guard {
    /// True while a script runs on its caller's thread. Work is counted only then.
    is_inline: Cell<bool>,
    must_move: Cell<bool>,
    /// The work units used since the script last yielded to other tasks.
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

    /// Stops counting work, because the script has ended or has moved to its own thread.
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

    /// True if the script must yield, either to let other tasks run or to move to its own thread.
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

    /// Counts a full time slice of work, so that the script yields next. This is for work of
    /// unknown cost, such as compiling.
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
        // The counted work is capped, so that a large request does not get the script aborted for
        // overrunning its time slice. That work never runs on the shared thread, because the script
        // first moves to its own.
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

    /// Records that the script has access to a string of this length. Longer strings make each
    /// instruction cost more, and a very long one moves the script to its own thread.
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

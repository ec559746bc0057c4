//! Divides the memory budget among the threads.
//!
//! Half of the budget is split evenly, so that a small script never depends on others. The other
//! half is a reserve, from which runs borrow. Lua's allocator has a limit but cannot ask for more,
//! so a run borrows ahead of its need, and announces large allocations where it can.

use std::cell::Cell;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use mlua::Lua;

use super::admission::THREADS_MAX;
use super::limits::Limit;
use super::lock;

/// A run tries to keep its allowance at this multiple of its use.
const HEADROOM_FACTOR: usize = 4;
/// How long a run waits for others to return memory.
const WAIT_MAX: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct MemoryBudget {
    share: usize,
    loan_max: usize,
    /// This much of the reserve is lent only for announced needs, never as headroom.
    reserve_floor: usize,
    reserve: Mutex<usize>,
    repaid: Condvar,
    used: AtomicUsize,
}

impl MemoryBudget {
    pub(super) fn new(bytes: usize) -> Self {
        let reserve = bytes / 2;
        Self {
            share: reserve / THREADS_MAX,
            loan_max: reserve / 4 * 3,
            reserve_floor: reserve / 4,
            reserve: Mutex::new(reserve),
            repaid: Condvar::new(),
            used: AtomicUsize::new(0),
        }
    }

    pub(super) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }
}

/// The bytes that one thread may use, for its state and for buffers outside it.
#[derive(Debug)]
pub(super) struct Allowance {
    budget: Arc<MemoryBudget>,
    loan: Cell<usize>,
    outside: Cell<usize>,
    reported: Cell<usize>,
}

impl Allowance {
    pub(super) fn new(budget: Arc<MemoryBudget>) -> Self {
        Self {
            budget,
            loan: Cell::new(0),
            outside: Cell::new(0),
            reported: Cell::new(0),
        }
    }

    pub(super) fn share(&self) -> usize {
        self.budget.share
    }

    /// Borrows headroom if there is some, and sets the allocator's limit. It never waits.
    pub(super) fn adjust(&self, lua: &Lua) {
        let used = self.used(lua);
        let wanted = self
            .loan_for(used.saturating_mul(HEADROOM_FACTOR))
            .min(self.budget.loan_max);
        if wanted > self.loan.get() {
            let mut reserve = lock(&self.budget.reserve);
            let more =
                (wanted - self.loan.get()).min(reserve.saturating_sub(self.budget.reserve_floor));
            *reserve -= more;
            self.loan.set(self.loan.get() + more);
        }
        // Zero would mean no limit. The call fails only for states that mlua did not create.
        let limit = (self.share() + self.loan.get()).saturating_sub(self.outside.get());
        let _ = lua.set_memory_limit(limit.max(1));
        self.report(used);
    }

    /// Makes room for `bytes` more, and returns false if that would take a collection or a wait.
    pub(super) fn try_make_room(&self, lua: &Lua, bytes: usize) -> bool {
        self.borrow(lua, bytes, Duration::ZERO).is_ok()
    }

    /// Makes room for `bytes` more, if necessary by collecting garbage and waiting.
    pub(super) fn make_room(&self, lua: &Lua, bytes: usize) -> Result<(), Limit> {
        if !self.try_make_room(lua, bytes) {
            lua.gc_collect().map_err(|_| Limit::Memory)?;
            self.borrow(lua, bytes, WAIT_MAX)?;
        }
        Ok(())
    }

    /// Counts bytes outside the state, until they are released.
    pub(super) fn hold(&self, lua: &Lua, bytes: usize) -> Result<(), Limit> {
        self.make_room(lua, bytes)?;
        self.outside.set(self.outside.get() + bytes);
        self.adjust(lua);
        Ok(())
    }

    pub(super) fn release(&self, lua: &Lua, bytes: usize) {
        self.outside.set(self.outside.get().saturating_sub(bytes));
        self.adjust(lua);
    }

    /// Returns the loan after a run, which has left a state of `state_bytes`.
    pub(super) fn repay(&self, state_bytes: usize) {
        self.report(state_bytes);
        if self.loan.get() > 0 {
            *lock(&self.budget.reserve) += self.loan.take();
            self.budget.repaid.notify_all();
        }
    }

    fn borrow(&self, lua: &Lua, bytes: usize, wait: Duration) -> Result<(), Limit> {
        // The margin is for the small allocations that accompany a large one.
        let bytes = bytes.saturating_add(self.share() / 8);
        let loan = self.loan_for(self.used(lua).saturating_add(bytes));
        if loan > self.budget.loan_max {
            return Err(Limit::Memory);
        }
        let more = loan.saturating_sub(self.loan.get());
        if more > 0 {
            let (mut reserve, _) = self
                .budget
                .repaid
                .wait_timeout_while(lock(&self.budget.reserve), wait, |reserve| *reserve < more)
                .unwrap_or_else(PoisonError::into_inner);
            *reserve = reserve.checked_sub(more).ok_or(Limit::Memory)?;
            drop(reserve);
            self.loan.set(loan);
            self.adjust(lua);
        }
        Ok(())
    }

    fn loan_for(&self, bytes: usize) -> usize {
        bytes.saturating_sub(self.share())
    }

    fn used(&self, lua: &Lua) -> usize {
        lua.used_memory() + self.outside.get()
    }

    fn report(&self, used: usize) {
        // The addition wraps too, so a decrease is subtracted.
        let change = used.wrapping_sub(self.reported.replace(used));
        self.budget.used.fetch_add(change, Ordering::Relaxed);
    }
}

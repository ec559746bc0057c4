//! Divides the memory budget among the runs.
//!
//! Half of the budget is split evenly among the seats, so that a small script never depends on
//! others. The other half is a reserve, from which runs borrow. Lua's allocator has a limit but
//! cannot ask for more, so a run borrows ahead of its need, and announces large allocations where
//! it can.
//!
//! A run that has written may use twice as much, so that it can return or write back all that it
//! has read. Any call may be its first write, so it secures that *cover* before each call, while
//! failing still loses nothing. Any shortfall of the reserve comes from the shares of free
//! seats, which then stay empty. The sum of all allowances therefore never exceeds the budget.

use std::cell::{Cell, RefCell};
use std::fmt::Debug;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use mlua::Lua;

use super::admission::{BlockedSeats, THREADS_MAX};
use super::limits::Limit;
use super::lock;

/// A run tries to keep its allowance at this multiple of its use.
const HEADROOM_FACTOR: usize = 4;
/// The most times that a run waits for others to return memory. Each wait has a timeout, because no
/// signal tells when a seat becomes free.
const WAITS_MAX: usize = 20;
const WAIT: Duration = Duration::from_millis(50);
/// The number of seats that stay free for other scripts when a run outgrows its share.
const SEATS_KEPT_FREE: usize = 4;

/// Lends a run the memory shares of the seats that no run uses.
pub(super) trait FreeSeats: Debug + Send + Sync {
    /// Blocks `count` seats and frees their memory, if `kept_free` others are free too.
    fn vacate(&self, count: usize, kept_free: usize) -> Option<BlockedSeats>;
}

/// The memory of all runs: a fixed share for each seat, and a common reserve.
#[derive(Debug)]
pub(super) struct MemoryBudget {
    share: usize,
    /// The most that a run may use before it has written.
    reader_max: usize,
    /// The last part of the reserve. It is lent only for allocations that a run has announced, and
    /// never as headroom.
    reserve_floor: usize,
    reserve: Mutex<usize>,
    repaid: Condvar,
    seats: Box<dyn FreeSeats>,
    used: AtomicUsize,
}

impl MemoryBudget {
    pub(super) fn new(bytes: usize, seats: impl FreeSeats + 'static) -> Self {
        let reserve = bytes / 2;
        let share = reserve / THREADS_MAX;
        Self {
            share,
            reader_max: share + reserve / 4 * 3,
            reserve_floor: reserve / 4,
            reserve: Mutex::new(reserve),
            repaid: Condvar::new(),
            seats: Box::new(seats),
            used: AtomicUsize::new(0),
        }
    }

    pub(super) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }
}

/// The purpose for which a run needs memory.
#[derive(Debug, Clone, Copy)]
pub(super) enum Need {
    /// The run is about to allocate this many further bytes.
    Room(usize),
    /// The run secures twice its present use, for the time after its first write.
    Cover,
}

/// The bytes that one run may use, for its state and for buffers outside it.
#[derive(Debug)]
pub(super) struct Allowance {
    budget: Arc<MemoryBudget>,
    /// The bytes from the reserve.
    loan: Cell<usize>,
    seats: RefCell<Vec<BlockedSeats>>,
    /// The run's own share, its loan, and the shares of `seats`.
    granted: Cell<usize>,
    has_written: Cell<bool>,
    outside: Cell<usize>,
    reported: Cell<usize>,
}

impl Allowance {
    pub(super) fn new(budget: Arc<MemoryBudget>) -> Self {
        Self {
            loan: Cell::new(0),
            seats: RefCell::default(),
            granted: Cell::new(budget.share),
            has_written: Cell::new(false),
            outside: Cell::new(0),
            reported: Cell::new(0),
            budget,
        }
    }

    pub(super) fn share(&self) -> usize {
        self.budget.share
    }

    /// Doubles the most that the run may use. The next adjustment applies it.
    pub(super) fn record_write(&self) {
        self.has_written.set(true);
    }

    /// Borrows headroom if there is some, and sets the allocator's limit. It never waits.
    pub(super) fn adjust(&self, lua: &Lua) {
        let used = self.used(lua);
        let wanted = used
            .saturating_mul(HEADROOM_FACTOR)
            .min(self.budget.reader_max);
        if wanted > self.granted.get() {
            let mut reserve = lock(&self.budget.reserve);
            let spare = reserve.saturating_sub(self.budget.reserve_floor);
            self.take_loan(&mut reserve, spare.min(wanted - self.granted.get()));
        }
        if self.has_written.get() {
            self.grow_to(self.cover_for(used), used, true);
        }
        // A limit of zero would mean no limit, hence the minimum of 1. The call fails only for
        // states that mlua did not create.
        let limit = self.usable().saturating_sub(self.outside.get());
        let _ = lua.set_memory_limit(limit.max(1));
        self.report(used);
    }

    /// The bytes that the run can take without borrowing.
    pub(super) fn spare(&self, lua: &Lua) -> usize {
        self.usable().saturating_sub(self.used(lua) + self.margin())
    }

    /// Meets a need, and returns false if that would take a collection or a wait.
    pub(super) fn try_provide(&self, lua: &Lua, need: Need) -> bool {
        self.borrow(lua, need) == Some(true)
    }

    /// Meets a need, if necessary by collecting garbage and waiting.
    pub(super) fn provide(&self, lua: &Lua, need: Need) -> Result<(), Limit> {
        if self.try_provide(lua, need) {
            return Ok(());
        }
        lua.gc_collect().map_err(|_| Limit::Memory)?;
        for _ in 0..WAITS_MAX {
            if self.borrow(lua, need).ok_or(Limit::Memory)? {
                return Ok(());
            }
            let reserve = lock(&self.budget.reserve);
            drop(self.budget.repaid.wait_timeout(reserve, WAIT));
        }
        Err(Limit::Memory)
    }

    /// Counts bytes outside the state, until they are released. There must be room for them.
    pub(super) fn hold(&self, lua: &Lua, bytes: usize) {
        self.outside.set(self.outside.get() + bytes);
        self.adjust(lua);
    }

    pub(super) fn release(&self, lua: &Lua, bytes: usize) {
        self.outside.set(self.outside.get().saturating_sub(bytes));
        self.adjust(lua);
    }

    /// Repays all that the ended run has borrowed. Its Lua state still uses `state_bytes`.
    pub(super) fn repay(&self, state_bytes: usize) {
        self.report(state_bytes);
        self.has_written.set(false);
        if self.granted.replace(self.share()) > self.share() {
            self.seats.take();
            *lock(&self.budget.reserve) += self.loan.take();
            self.budget.repaid.notify_all();
        }
    }

    /// Borrows memory for `need`. Returns whether the need is met, or `None` if it exceeds the
    /// limit of a run.
    fn borrow(&self, lua: &Lua, need: Need) -> Option<bool> {
        let used = self.used(lua);
        let (total, may_block_seats) = match need {
            Need::Cover if self.has_written.get() => return Some(true),
            Need::Cover => (self.cover_for(used), true),
            Need::Room(bytes) => {
                let total = bytes.saturating_add(used + self.margin());
                if total > self.use_max() {
                    return None;
                }
                (total, self.has_written.get())
            }
        };
        if total <= self.granted.get() {
            return Some(true);
        }
        let is_met = self.grow_to(total, used, may_block_seats);
        self.adjust(lua);
        Some(is_met)
    }

    /// Raises the allowance to `total`. Returns false if there is not enough for that.
    fn grow_to(&self, total: usize, used: usize, may_block_seats: bool) -> bool {
        if total <= self.granted.get() {
            return true;
        }
        if may_block_seats {
            self.block_seats(total - self.granted.get(), used);
        }
        let more = total.saturating_sub(self.granted.get());
        let mut reserve = lock(&self.budget.reserve);
        let is_enough = more <= *reserve;
        if is_enough {
            self.take_loan(&mut reserve, more);
        }
        is_enough
    }

    /// Takes the memory shares of free seats: enough that the reserve can lend the rest of `bytes`,
    /// if possible without going below its floor.
    fn block_seats(&self, bytes: usize, used: usize) {
        // The lock must not be held below, because closing an idle state adjusts its allowance.
        let reserve = *lock(&self.budget.reserve);
        let seats_beside = |loan| bytes.saturating_sub(loan).div_ceil(self.share());
        let fewest = seats_beside(reserve).max(1);
        let most = seats_beside(reserve.saturating_sub(self.budget.reserve_floor));
        let kept_free = if used > self.share() {
            SEATS_KEPT_FREE
        } else {
            0
        };
        for count in (fewest..=most).rev() {
            if let Some(seats) = self.budget.seats.vacate(count, kept_free) {
                self.seats.borrow_mut().push(seats);
                self.granted.set(self.granted.get() + count * self.share());
                return;
            }
        }
    }

    fn take_loan(&self, reserve: &mut usize, bytes: usize) {
        *reserve -= bytes;
        self.loan.set(self.loan.get() + bytes);
        self.granted.set(self.granted.get() + bytes);
    }

    fn cover_for(&self, used: usize) -> usize {
        (2 * used + self.margin()).min(2 * self.budget.reader_max)
    }

    /// The room for the small allocations that accompany a large one.
    fn margin(&self) -> usize {
        self.share() / 8
    }

    fn use_max(&self) -> usize {
        let factor = if self.has_written.get() { 2 } else { 1 };
        factor * self.budget.reader_max
    }

    fn usable(&self) -> usize {
        self.granted.get().min(self.use_max())
    }

    fn used(&self, lua: &Lua) -> usize {
        lua.used_memory() + self.outside.get()
    }

    fn report(&self, used: usize) {
        // Both operations wrap, so a decrease is subtracted from the total.
        let change = used.wrapping_sub(self.reported.replace(used));
        self.budget.used.fetch_add(change, Ordering::Relaxed);
    }
}

impl Drop for Allowance {
    fn drop(&mut self) {
        self.repay(0);
    }
}

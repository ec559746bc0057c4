//! Divides the memory budget among the running scripts.
//!
//! Half of the budget is split evenly among the *seats* (the slots in which scripts run), so that a
//! small script never depends on others. The other half is a reserve, from which scripts borrow.
//! Lua's allocator has a limit but cannot ask for more. A script therefore borrows ahead of its
//! need, and requests large allocations explicitly where it can.
//!
//! A script that has written may use twice as much memory, so that it can return or write back all
//! that it has read. Any call may be its first write, so it reserves that extra memory (its
//! *cover*) before each call, while a failure still loses nothing. If the reserve is too small, the
//! rest comes from the shares of free seats, which then stay unused. The sum of all allowances
//! therefore never exceeds the budget.

use std::cell::{Cell, RefCell};
use std::fmt::Debug;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use mlua::Lua;

use super::admission::{BlockedSeats, THREADS_MAX};
use super::limits::Limit;
use super::lock;

/// A script tries to keep this multiple of its current memory use reserved, because Lua's allocator
/// cannot ask for more once the allocator's limit is reached.
const HEADROOM_FACTOR: usize = 4;
/// The most times that a script waits for other scripts to return memory. Each wait has a timeout,
/// because nothing signals the memory that a free seat (script slot) makes available.
const WAITS_MAX: usize = 20;
const WAIT: Duration = Duration::from_millis(50);
/// The number of seats (script slots) that must stay free for other scripts when a large script
/// borrows the memory of free seats.
const SEATS_KEPT_FREE: usize = 4;

/// Lets a running script borrow the memory that is set aside for unused seats (script slots).
pub(super) trait FreeSeats: Debug + Send + Sync {
    /// Takes `count` free seats out of use, and frees those seats' memory. Returns `None` if fewer
    /// than `kept_free` seats would remain free.
    fn vacate(&self, count: usize, kept_free: usize) -> Option<BlockedSeats>;
}

/// The memory budget of all scripts: a fixed share for each seat (script slot), and a common
/// reserve from which scripts borrow.
#[derive(Debug)]
pub(super) struct MemoryBudget {
    share: usize,
    /// The most memory that a script may use before its first write. Afterwards the script may use
    /// twice as much.
    reader_max: usize,
    /// The bytes of the reserve that are kept for allocations which a script explicitly requests.
    /// These bytes are never lent in advance of a need.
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

/// The purpose for which a script needs memory.
#[derive(Debug, Clone, Copy)]
pub(super) enum Need {
    /// The script is about to allocate this many further bytes.
    Room(usize),
    /// The script is about to call a command that may write. The script reserves twice its current
    /// memory use, so that it has enough to finish after the write.
    Cover,
}

/// The memory that one running script may use, for its Lua state and for buffers outside that
/// state.
#[derive(Debug)]
pub(super) struct Allowance {
    budget: Arc<MemoryBudget>,
    /// The bytes that the script has borrowed from the common reserve.
    loan: Cell<usize>,
    seats: RefCell<Vec<BlockedSeats>>,
    /// All bytes that the script has been granted: its fixed share, `loan`, and the shares of the
    /// unused `seats` that it has taken.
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

    /// Records that the script has written, which doubles its memory limit. The next call of
    /// `adjust` passes the new limit to Lua.
    pub(super) fn record_write(&self) {
        self.has_written.set(true);
    }

    /// Borrows memory ahead of the script's use if the reserve has some to spare, and updates the
    /// limit of Lua's allocator. This method never waits.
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

    /// Returns the bytes that the script can still allocate without borrowing more.
    pub(super) fn spare(&self, lua: &Lua) -> usize {
        self.usable().saturating_sub(self.used(lua) + self.margin())
    }

    /// Tries to get the memory for `need` at once. Returns false if getting the memory would need a
    /// garbage collection or a wait.
    pub(super) fn try_provide(&self, lua: &Lua, need: Need) -> bool {
        self.borrow(lua, need) == Some(true)
    }

    /// Gets the memory for `need`. If necessary, it collects garbage, and waits for other scripts
    /// to return memory.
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

    /// Counts `bytes` outside the Lua state against the script's memory, until the bytes are
    /// released. The caller must have made room for them.
    pub(super) fn hold(&self, lua: &Lua, bytes: usize) {
        self.outside.set(self.outside.get() + bytes);
        self.adjust(lua);
    }

    pub(super) fn release(&self, lua: &Lua, bytes: usize) {
        self.outside.set(self.outside.get().saturating_sub(bytes));
        self.adjust(lua);
    }

    /// Repays all that the finished script has borrowed. The script's Lua state still uses
    /// `state_bytes`.
    pub(super) fn repay(&self, state_bytes: usize) {
        self.report(state_bytes);
        self.has_written.set(false);
        if self.granted.replace(self.share()) > self.share() {
            self.seats.take();
            *lock(&self.budget.reserve) += self.loan.take();
            self.budget.repaid.notify_all();
        }
    }

    /// Borrows memory for `need`. Returns whether the need is met, or `None` if the need exceeds
    /// the memory limit of one script.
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

    /// Raises the script's granted memory to `total`. Returns false if too little memory is
    /// available.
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

    /// Borrows the memory of free seats (script slots), which stay unused meanwhile. It takes
    /// enough seats for the reserve to lend the rest of `bytes`, if possible without the reserve
    /// going below `reserve_floor`.
    fn block_seats(&self, bytes: usize, used: usize) {
        // The reserve's lock is released at once. Taking a seat below may close an idle Lua state,
        // which adjusts its own allowance and may need the same lock.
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

    /// Returns the extra bytes that are set aside for the small allocations which accompany a large
    /// allocation.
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

//! The context of a Lua state's native functions: the running script, its limits and its caller.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use mlua::{Error, Lua, Result, Table, Value, VmState};
use parking_lot::ReentrantMutex;

use super::ScriptEvent;
use super::exchange::Caller;
use super::guard::Guard;
use super::limits::{Limit, TimeMeter};
use super::memory::{Allowance, Need};
use super::reply::CallReply;

pub(super) const INSTRUCTIONS_PER_HOOK: u32 = 100;
/// Native code checks the limits after this many steps.
const STEPS_PER_CHECK: usize = 1024;
/// The deepest nesting of tables in a reply or in JSON. It bounds the recursion of conversions.
pub(super) const NESTING_MAX: usize = 100;
/// A script on its caller's thread moves to its own thread before it makes a larger allocation.
const INLINE_ROOM_MAX_BYTES: usize = 64 * 1024;
/// A script on its caller's thread yields for a garbage collection once its Lua state has grown by
/// this much. This keeps the script's tables small: one instruction can take quadratic time in the
/// size of a table whose keys collide.
pub(super) const INLINE_GROWTH_MAX_BYTES: usize = 48 * 1024;

/// A shared handle to a `Host`. Only one thread uses the `Host` at a time. The mutex exists only to
/// let the `Host` move to another thread together with its Lua state.
pub(super) type SharedHost = Arc<ReentrantMutex<Host>>;

/// The error that interrupts a native function on the caller's thread. The script then moves to its
/// own thread, and calls the function again.
#[derive(Debug, thiserror::Error)]
#[error("the script must move to another thread")]
struct Interruption;

/// The Rust side of one Lua state, which enforces the limits of the script that is running in that
/// state.
pub(super) struct Host {
    pub(super) memory: Allowance,
    pub(super) guard: Guard,
    /// The memory of the Lua state between script runs, after a garbage collection.
    pub(super) resting_bytes: Cell<usize>,
    meter: RefCell<Option<TimeMeter>>,
    /// The channel to the caller; `None` unless the script has moved to its own thread.
    caller: RefCell<Option<Caller>>,
    /// The limit that the script has reached. Once this field is set, every check fails until the
    /// script ends.
    reached: Cell<Option<Limit>>,
    steps: Cell<usize>,
}

impl Host {
    pub(super) fn new(memory: Allowance) -> Self {
        Self {
            memory,
            guard: Guard::default(),
            resting_bytes: Cell::default(),
            meter: RefCell::default(),
            caller: RefCell::default(),
            reached: Cell::default(),
            steps: Cell::default(),
        }
    }

    /// Begins a script's run on the caller's thread.
    pub(super) fn begin(&self, meter: TimeMeter) {
        if meter.has_written() {
            self.memory.record_write();
        }
        self.meter.replace(Some(meter));
        self.guard.begin();
    }

    /// Records that the script has moved to the current thread, which it shares with no other task.
    pub(super) fn settle(&self, caller: Caller) {
        self.guard.end();
        self.caller.replace(Some(caller));
        self.with_meter(TimeMeter::settle);
    }

    pub(super) fn end(&self) -> (Option<TimeMeter>, Option<Caller>) {
        self.guard.end();
        self.reached.set(None);
        (self.meter.take(), self.caller.take())
    }

    /// Applies `action` to the time meter of the running script. Returns `None` if no script is
    /// running.
    pub(super) fn with_meter<T>(&self, action: impl FnOnce(&mut TimeMeter) -> T) -> Option<T> {
        self.meter.borrow_mut().as_mut().map(action)
    }

    pub(super) fn reached(&self) -> Option<Limit> {
        self.reached.get()
    }

    /// Records that the script has reached `limit`, and returns the error that aborts it.
    pub(super) fn abort(&self, limit: Limit) -> Error {
        self.reached.set(self.reached().or(Some(limit)));
        Error::external(limit)
    }

    /// Fails if the script must end, because it has reached a limit or its caller has gone.
    pub(super) fn check(&self, lua: &Lua) -> Result<()> {
        if let Some(limit) = self.reached() {
            return Err(self.abort(limit));
        }
        if self.caller.borrow().as_ref().is_some_and(Caller::is_gone) {
            return Err(self.abort(Limit::Abandoned));
        }
        if let Some(meter) = self.meter.borrow_mut().as_mut() {
            meter.check().map_err(|limit| self.abort(limit))?;
            if meter.has_stalled_caller() {
                self.guard.demand_move();
            }
        }
        self.memory.adjust(lua);
        Ok(())
    }

    /// The body of the instruction hook: checks the script's limits, and asks Lua to yield if a
    /// yield is due. Lua ignores the request at points where it cannot yield.
    pub(super) fn check_instructions(&self, lua: &Lua) -> Result<VmState> {
        self.check(lua)?;
        self.guard
            .count_instructions(INSTRUCTIONS_PER_HOOK as usize);
        if self.guard.is_overrun() {
            Err(self.abort(Limit::Cpu))
        } else if self.guard.must_yield() || self.must_collect(lua) {
            Ok(VmState::Yield)
        } else {
            Ok(VmState::Continue)
        }
    }

    pub(super) fn must_collect(&self, lua: &Lua) -> bool {
        self.guard.is_inline() && self.growth(lua) > INLINE_GROWTH_MAX_BYTES
    }

    pub(super) fn growth(&self, lua: &Lua) -> usize {
        lua.used_memory().saturating_sub(self.resting_bytes.get())
    }

    /// Runs `work`, which must be safe to repeat. Returns `None` if the script must first yield or
    /// move to its own thread, and then try again.
    pub(super) fn attempt<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<Option<T>> {
        if self.guard.must_yield() {
            return Ok(None);
        }
        match work() {
            Err(error) if error.downcast_ref::<Interruption>().is_some() => Ok(None),
            result => result.map(Some),
        }
    }

    /// Fails if the script is still on its caller's thread. The enclosing [attempt](Self::attempt)
    /// is then repeated on a thread of the script's own.
    pub(super) fn require_thread(&self) -> Result<()> {
        self.guard.demand_move();
        self.follow_guard()
    }

    fn follow_guard(&self) -> Result<()> {
        if self.guard.must_move() {
            return Err(Error::external(Interruption));
        }
        Ok(())
    }

    /// Counts the script's run as heavy (slow) in advance of work that cannot be interrupted. Fails
    /// if too many other runs are heavy.
    pub(super) fn become_heavy(&self) -> Result<()> {
        self.with_meter(TimeMeter::become_heavy)
            .unwrap_or(Ok(()))
            .map_err(|limit| self.abort(limit))
    }

    /// Counts `steps` of work in Rust code towards the script's limits. The instruction hook sees
    /// only Lua code.
    pub(super) fn spend(&self, lua: &Lua, steps: usize) -> Result<()> {
        self.guard.count_native_steps(steps);
        self.follow_guard()?;
        self.steps.set(self.steps.get().saturating_add(steps));
        if self.steps.get() < STEPS_PER_CHECK {
            return Ok(());
        }
        self.steps.set(0);
        self.check(lua)
    }

    /// Makes sure that the Lua state may allocate `bytes` more.
    pub(super) fn make_room(&self, lua: &Lua, bytes: usize) -> Result<()> {
        self.spend(lua, 1 + bytes / 16)?;
        self.provide(lua, Need::Room(bytes))
    }

    /// Gets the memory for `need`. A script on its caller's thread first moves to its own thread if
    /// the amount is large, or if it would have to wait for the memory.
    pub(super) fn provide(&self, lua: &Lua, need: Need) -> Result<()> {
        let is_large = matches!(need, Need::Room(bytes) if bytes > INLINE_ROOM_MAX_BYTES);
        if !is_large && self.memory.try_provide(lua, need) {
            return Ok(());
        }
        self.require_thread()?;
        self.memory
            .provide(lua, need)
            .map_err(|limit| self.abort(limit))
    }

    /// Records that the script is about to get a string of this length. A long string makes the
    /// script move to its own thread.
    pub(super) fn admit_string(&self, bytes: usize) -> Result<()> {
        self.guard.note_string(bytes);
        self.follow_guard()
    }

    pub(super) fn string(&self, lua: &Lua, bytes: &[u8]) -> Result<Value> {
        self.admit_string(bytes.len())?;
        self.make_room(lua, bytes.len())?;
        lua.create_string(bytes).map(Value::String)
    }

    pub(super) fn array(&self, lua: &Lua, length: usize) -> Result<Table> {
        self.make_room(lua, length.saturating_mul(16))?;
        lua.create_table_with_capacity(length, 0)
    }

    /// Sends a `redis.call` from the script's own thread to the task that runs the script's
    /// commands, and blocks until the reply arrives.
    pub(super) fn exchange(&self, call: ScriptEvent) -> Result<CallReply> {
        let (reply, caller) = self
            .caller
            .take()
            .and_then(|caller| caller.call(call))
            .ok_or_else(|| self.abort(Limit::Abandoned))?;
        self.caller.replace(Some(caller));
        Ok(reply)
    }

    /// Records that a `redis.call` has been answered. If the script has written by now, its memory
    /// limit is raised.
    pub(super) fn count_call(&self) {
        self.guard.count_call();
        if let Some(meter) = self.meter.borrow_mut().as_mut() {
            meter.count_call();
            if meter.has_written() {
                self.memory.record_write();
            }
        }
    }
}

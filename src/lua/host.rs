//! What a thread's native functions share: the current run, its limits and its caller.

use std::cell::{Cell, RefCell};

use mlua::{Error, Lua, Result, Table, Value};

use super::ScriptEvent;
use super::limits::{Limit, TimeMeter};
use super::memory::{Allowance, Need};
use super::reply::CallReply;
use super::run::Caller;

/// Native code checks the limits after this many steps.
const STEPS_PER_CHECK: usize = 1024;
/// The deepest nesting of tables in a reply or in JSON. It bounds the recursion of conversions.
pub(super) const NESTING_MAX: usize = 100;

pub(super) struct Host {
    pub(super) memory: Allowance,
    meter: RefCell<Option<TimeMeter>>,
    caller: RefCell<Option<Caller>>,
    /// Once it is set, every check fails until the run ends.
    reached: Cell<Option<Limit>>,
    steps: Cell<usize>,
}

impl Host {
    pub(super) fn new(memory: Allowance) -> Self {
        Self {
            memory,
            meter: RefCell::default(),
            caller: RefCell::default(),
            reached: Cell::default(),
            steps: Cell::default(),
        }
    }

    pub(super) fn begin(&self, meter: TimeMeter, caller: Caller) {
        if meter.has_written() {
            self.memory.record_write();
        }
        self.meter.replace(Some(meter));
        self.caller.replace(Some(caller));
    }

    pub(super) fn end(&self) -> (Option<TimeMeter>, Option<Caller>) {
        self.reached.set(None);
        (self.meter.take(), self.caller.take())
    }

    pub(super) fn reached(&self) -> Option<Limit> {
        self.reached.get()
    }

    /// Ends the run, and returns the error that unwinds it.
    pub(super) fn abort(&self, limit: Limit) -> Error {
        self.reached.set(self.reached().or(Some(limit)));
        Error::external(limit)
    }

    /// Fails if the script must end.
    pub(super) fn check(&self, lua: &Lua) -> Result<()> {
        if let Some(limit) = self.reached() {
            return Err(self.abort(limit));
        }
        if self.caller.borrow().as_ref().is_some_and(Caller::is_gone) {
            return Err(self.abort(Limit::Abandoned));
        }
        if let Some(meter) = self.meter.borrow_mut().as_mut() {
            meter.check().map_err(|limit| self.abort(limit))?;
        }
        self.memory.adjust(lua);
        Ok(())
    }

    /// Announces slow work that cannot be interrupted.
    pub(super) fn become_heavy(&self) -> Result<()> {
        self.meter
            .borrow_mut()
            .as_mut()
            .map_or(Ok(()), TimeMeter::become_heavy)
            .map_err(|limit| self.abort(limit))
    }

    /// Counts work in native code, which the hook does not see.
    pub(super) fn spend(&self, lua: &Lua, steps: usize) -> Result<()> {
        self.steps.set(self.steps.get().saturating_add(steps));
        if self.steps.get() < STEPS_PER_CHECK {
            return Ok(());
        }
        self.steps.set(0);
        self.check(lua)
    }

    /// Announces an allocation in the state.
    pub(super) fn make_room(&self, lua: &Lua, bytes: usize) -> Result<()> {
        self.spend(lua, 1 + bytes / 16)?;
        self.provide(lua, Need::Room(bytes))
    }

    pub(super) fn provide(&self, lua: &Lua, need: Need) -> Result<()> {
        self.memory
            .provide(lua, need)
            .map_err(|limit| self.abort(limit))
    }

    pub(super) fn string(&self, lua: &Lua, bytes: &[u8]) -> Result<Value> {
        self.make_room(lua, bytes.len())?;
        lua.create_string(bytes).map(Value::String)
    }

    pub(super) fn array(&self, lua: &Lua, length: usize) -> Result<Table> {
        self.make_room(lua, length.saturating_mul(16))?;
        lua.create_table_with_capacity(length, 0)
    }

    /// Sends a command to the caller, and waits for its reply.
    pub(super) fn exchange(
        &self,
        lua: &Lua,
        arguments: Vec<Vec<u8>>,
        is_resp3: bool,
    ) -> Result<CallReply> {
        self.check(lua)?;
        let (reply, caller) = self
            .caller
            .take()
            .and_then(|caller| {
                caller.call(ScriptEvent::Call {
                    arguments,
                    is_resp3,
                })
            })
            .ok_or_else(|| self.abort(Limit::Abandoned))?;
        self.caller.replace(Some(caller));
        if let Some(meter) = self.meter.borrow_mut().as_mut() {
            meter.count_call();
            if meter.has_written() {
                self.memory.record_write();
            }
        }
        Ok(reply)
    }
}

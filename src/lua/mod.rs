//! Runs Redis' Lua scripts in a sandbox, on a small pool of threads.
//!
//! A script runs on a thread where `redis.call` blocks. The caller sees it as a sequence of
//! [`ScriptEvent`]s, and answers each call with RESP. This module knows no commands, keys or
//! grants, and imports nothing else from the crate.
//!
//! - Each thread reuses one Lua 5.4 state, in which all that a script can reach is read-only or
//!   belongs to its run. `prelude.lua` builds that environment, which imitates Redis 7.0's Lua 5.1.
//! - A hook enforces the time limits. Library functions that could run for long without reaching
//!   the hook are replaced. A script cannot catch the error of a limit.
//! - Each thread has a share of the memory for itself, and borrows more from a common reserve.
//! - Scripts that are new or were slow wait in queues of their own, so they never hold all threads.

mod admission;
mod buffer;
mod host;
mod json;
mod limits;
mod memory;
mod natives;
mod number;
mod pattern;
mod pool;
mod resp;
mod run;
mod sandbox;
mod script;
#[cfg(test)]
mod tests;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub(crate) use self::admission::PoolRefusal;
pub(crate) use self::pool::ScriptPool;
pub(crate) use self::run::{Invocation, ScriptEvent, ScriptRun};
pub(crate) use self::script::{SOURCE_MAX_BYTES, Script, ScriptHash};

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

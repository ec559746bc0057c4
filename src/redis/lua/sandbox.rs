//! One Lua state and its compiled scripts. A state in which a script has reached a limit is never
//! reused.

use std::collections::HashMap;
use std::sync::Arc;

use mlua::chunk::ChunkMode;
use mlua::{Error, Function, HookTriggers, Lua, LuaOptions, Result, StdLib, Table, Thread};
use parking_lot::ReentrantMutex;

use super::buffer::Charge;
use super::host::{Host, INLINE_GROWTH_MAX_BYTES, INSTRUCTIONS_PER_HOOK, NESTING_MAX, SharedHost};
use super::memory::{Allowance, Need};
use super::tokens::Tokens;
use super::{Script, ScriptHash, concatenation, escapes, natives, remainder, varargs};

/// Before a script with a longer source is compiled, the script moves from its caller's thread to a
/// thread of its own.
const INLINE_SOURCE_MAX_BYTES: usize = 4 * 1024;
/// A script moves from its caller's thread to its own if it keeps more memory than this after a
/// garbage collection.
const INLINE_LIVE_MAX_BYTES: usize = 32 * 1024;
/// A larger Lua state is not kept for reuse. The next script may have to collect or close that
/// state on a shared thread, which would take too long.
const IDLE_MAX_BYTES: usize = 2 << 20;
/// A Lua state is not reused if a script has left it larger by more than this. That memory may be
/// freed during the next run, whose own growth would then go unnoticed.
const LEFTOVER_MAX_BYTES: usize = 64 * 1024;
/// A script with a longer source counts as heavy (slow) from the start, because the instruction
/// hook cannot measure the compiler's work.
const LIGHT_SOURCE_MAX_BYTES: usize = 32 * 1024;
/// The most compiled scripts that a Lua state caches. A full cache is emptied.
const COMPILED_MAX: usize = 64;
/// The most Lua values to which Rust code holds references at once.
const REFERENCES_MAX: usize = 4 * NESTING_MAX + COMPILED_MAX + 64;
/// The Lua code that is prepended to each script. `_ENV` is made local, so that an assignment to
/// `_ENV` does not outlive the script's run. The to-be-closed variable prevents tail calls, after
/// which an error would have no line number. `__text` is for the calls that [`concatenation`]
/// inserts.
const PREFIX: &[u8] = b"local _ENV, __text = _ENV, __text; local _no_tail_calls <close> = nil; ";

#[derive(Clone)]
pub(super) struct Compiled {
    pub(super) function: Function,
    /// The length of the longest string that the script can create without reporting the string to
    /// the `Guard`, which weighs instructions by string length.
    pub(super) unseen_string_max: usize,
}

/// A Lua state with Redis' environment, and a cache of its compiled scripts.
pub(super) struct Sandbox {
    compiled: HashMap<ScriptHash, Compiled>,
    environment: Table,
    /// The table of Lua helper functions that `prelude.lua` shares with the sandbox's libraries.
    support: Table,
    runner: Function,
    /// Every script in this Lua state runs in this coroutine.
    pub(super) coroutine: Thread,
    pub(super) host: SharedHost,
    pub(super) lua: Lua,
}

impl Sandbox {
    pub(super) fn new(memory: Allowance) -> Result<Self> {
        let host = Arc::new(ReentrantMutex::new(Host::new(memory)));
        let libraries = StdLib::COROUTINE | StdLib::MATH | StdLib::STRING | StdLib::TABLE;
        let lua = Lua::new_with(libraries, LuaOptions::default())?;
        // mlua's stack of references is grown to its full size before any memory limit applies.
        // mlua may panic if that stack cannot grow later.
        drop(
            (0..REFERENCES_MAX)
                .map(|_| lua.create_string(""))
                .collect::<Result<Vec<_>>>()?,
        );
        let (environment, support, runner): (_, _, Function) = lua
            .load(include_str!("prelude.lua"))
            .set_name("=library")
            .call((natives::create(&host, &lua)?, rand::random::<i64>()))?;
        let hook_host = Arc::clone(&host);
        lua.set_global_hook(
            HookTriggers::new().every_nth_instruction(INSTRUCTIONS_PER_HOOK),
            move |lua, _| hook_host.lock().check_instructions(lua),
        )?;
        let sandbox = Self {
            compiled: HashMap::new(),
            environment,
            support,
            coroutine: lua.create_thread(runner.clone())?,
            runner,
            host,
            lua,
        };
        sandbox.rest()?;
        Ok(sandbox)
    }

    /// Tells the libraries whether the script is running on its caller's thread.
    pub(super) fn set_inline(&self, is_inline: bool) -> Result<()> {
        self.support.raw_set("is_inline", is_inline)
    }

    /// Resets the coroutine for a new script. The coroutine's first resume must pass the script's
    /// function, `KEYS` and `ARGV`.
    pub(super) fn rewind(&self) -> Result<()> {
        self.coroutine.reset(self.runner.clone())
    }

    /// Collects the garbage of a script that runs on its caller's thread. If much live data
    /// remains, the script must move to its own thread.
    pub(super) fn collect(&self, host: &Host) -> Result<()> {
        self.lua.gc_collect()?;
        host.guard.count_collection();
        if host.growth(&self.lua) > INLINE_LIVE_MAX_BYTES {
            host.guard.demand_move();
        }
        Ok(())
    }

    /// Returns the Lua state for reuse, after repaying all borrowed memory. Returns `None` if the
    /// state has grown too much. A reused state leaves the next script at least half of that
    /// script's memory share.
    pub(super) fn recycle(mut self) -> Option<Self> {
        let shared = Arc::clone(&self.host);
        let host = shared.lock();
        let idle_max = IDLE_MAX_BYTES.min(host.memory.share() / 2);
        if host.growth(&self.lua) > INLINE_GROWTH_MAX_BYTES / 2 || self.lua.used_memory() > idle_max
        {
            let before = host.resting_bytes.get();
            self.rest().ok()?;
            if self.lua.used_memory() > before + LEFTOVER_MAX_BYTES {
                return None;
            }
            if self.lua.used_memory() > idle_max / 4 * 3 {
                self.compiled.clear();
                self.rest().ok()?;
            }
        }
        host.memory.repay(self.lua.used_memory());
        (self.lua.used_memory() <= idle_max).then_some(self)
    }

    /// Collects all garbage, and records the remaining memory as the state's size between scripts.
    fn rest(&self) -> Result<()> {
        self.lua.gc_collect()?;
        let host = self.host.lock();
        host.guard.count_collection();
        host.resting_bytes.set(self.lua.used_memory());
        Ok(())
    }

    /// Compiles a script, or finds it in the cache of compiled scripts. The inner error says why
    /// the script is invalid.
    pub(super) fn compile(
        &mut self,
        host: &Host,
        script: &Script,
    ) -> Result<std::result::Result<Compiled, String>> {
        if let Some(compiled) = self.compiled.get(&script.hash()) {
            return Ok(Ok(compiled.clone()));
        }
        let body = match script.body() {
            Ok(body) => body,
            Err(reason) => return Ok(Err(reason)),
        };
        if body.len() > INLINE_SOURCE_MAX_BYTES {
            host.require_thread()?;
        }
        let outcome = self.convert_and_load(host, body)?;
        if let Ok(compiled) = &outcome {
            self.compiled.insert(script.hash(), compiled.clone());
        }
        self.rest()?;
        Ok(outcome)
    }

    fn convert_and_load(
        &mut self,
        host: &Host,
        body: &[u8],
    ) -> Result<std::result::Result<Compiled, String>> {
        let conversions = [
            escapes::without_idle_backslashes,
            varargs::with_implicit_arg,
            remainder::with_converted_divisors,
            concatenation::with_converted_operands,
        ];
        let converted = conversions.iter().fold(body.to_vec(), |text, convert| {
            convert(&text).unwrap_or(text)
        });
        if let Some(measured) = concatenation::with_measured_results(&converted)
            && let Ok(function) = self.load(host, &measured)?
        {
            let longest_token = Tokens::of(body).map(|it| it.len()).max();
            return Ok(Ok(Compiled {
                function,
                unseen_string_max: longest_token.unwrap_or(0),
            }));
        }
        // This rare path may compile the script twice more, so this path must not run on a shared
        // thread.
        host.require_thread()?;
        let outcome = match self.load(host, &converted)? {
            Ok(function) => Ok(function),
            // The original source is compiled for the error, so that the message quotes the user's
            // own text.
            Err(_) => self.load(host, body)?,
        };
        Ok(outcome.map(|function| Compiled {
            function,
            unseen_string_max: usize::MAX,
        }))
    }

    fn load(&mut self, host: &Host, body: &[u8]) -> Result<std::result::Result<Function, String>> {
        let source = [PREFIX, body].concat();
        if source.len() > LIGHT_SOURCE_MAX_BYTES {
            host.become_heavy()?;
        }
        let mut charge = Charge::new(host, &self.lua);
        charge.add(source.len())?;
        let room = 12 * source.len();
        // If memory is short, the cache of compiled scripts is dropped first. This script might
        // otherwise have to borrow from the common reserve, which other scripts may have used up.
        if self.compiled.len() >= COMPILED_MAX
            || !host.memory.try_provide(&self.lua, Need::Room(room))
        {
            self.compiled.clear();
        }
        host.make_room(&self.lua, room)?;
        let outcome = self
            .lua
            .load(source)
            .set_name("@user_script")
            .set_mode(ChunkMode::Text)
            .set_environment(self.environment.clone())
            .into_function();
        host.check(&self.lua)?;
        match outcome {
            Ok(function) => Ok(Ok(function)),
            Err(Error::SyntaxError { message, .. } | Error::RuntimeError(message)) => {
                let message = message
                    .replace(['\r', '\n'], " ")
                    .replace("<eof>", "'<eof>'");
                Ok(Err(format!(
                    "Error compiling script (new function): {message:.500}"
                )))
            }
            Err(error) => Err(error),
        }
    }
}

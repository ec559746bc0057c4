//! One Lua state and its compiled scripts. A state whose run reached a limit is never reused.

use std::collections::HashMap;
use std::rc::Rc;

use mlua::chunk::ChunkMode;
use mlua::{Error, Function, HookTriggers, Lua, LuaOptions, Result, StdLib, Table, Value, VmState};

use super::buffer::{Buffer, Charge};
use super::host::{Host, NESTING_MAX};
use super::memory::Need;
use super::resp::ReplyEncoder;
use super::{
    Invocation, Script, ScriptEvent, ScriptHash, concatenation, escapes, natives, remainder,
    varargs,
};

const INSTRUCTIONS_PER_CHECK: u32 = 200;
/// A longer script is heavy from the start, because the hook does not see the compiler.
const LIGHT_SOURCE_MAX_BYTES: usize = 32 * 1024;
/// Beyond this many scripts, the state forgets all compiled ones.
const COMPILED_MAX: usize = 64;
/// The most values that Rust refers to at once.
const REFERENCES_MAX: usize = 4 * NESTING_MAX + COMPILED_MAX + 64;
/// A local `_ENV` keeps an assignment to it from outliving the run. The variable to be closed
/// prevents tail calls, after which an error would have no line. [`concatenation`] uses `__text`.
const PREFIX: &[u8] = b"local _ENV, __text = _ENV, __text; local _no_tail_calls <close> = nil; ";

pub(super) struct Sandbox {
    compiled: HashMap<ScriptHash, Function>,
    environment: Table,
    runner: Function,
    host: Rc<Host>,
    lua: Lua,
}

impl Sandbox {
    pub(super) fn new(host: &Rc<Host>) -> Result<Self> {
        let libraries = StdLib::COROUTINE | StdLib::MATH | StdLib::STRING | StdLib::TABLE;
        let lua = Lua::new_with(libraries, LuaOptions::default())?;
        // mlua may panic if its stack of references cannot grow, so it grows before any limit.
        drop(
            (0..REFERENCES_MAX)
                .map(|_| lua.create_string(""))
                .collect::<Result<Vec<_>>>()?,
        );
        let (environment, runner) = lua
            .load(include_str!("prelude.lua"))
            .set_name("=library")
            .call((natives::create(host, &lua)?, rand::random::<i64>()))?;
        let hook_host = Rc::clone(host);
        lua.set_global_hook(
            HookTriggers::new().every_nth_instruction(INSTRUCTIONS_PER_CHECK),
            move |lua, _| hook_host.check(lua).map(|()| VmState::Continue),
        )?;
        Ok(Self {
            compiled: HashMap::new(),
            environment,
            runner,
            host: Rc::clone(host),
            lua,
        })
    }

    pub(super) fn memory_used(&self) -> usize {
        self.lua.used_memory()
    }

    /// Runs a script to its last event. An error means that it reached a limit.
    pub(super) fn run(&mut self, invocation: Invocation) -> Result<ScriptEvent> {
        self.host.memory.adjust(&self.lua);
        let function = match self.compile(&invocation.script)? {
            Ok(_) if invocation.only_compiles => return Ok(ScriptEvent::Done(Vec::new())),
            Ok(function) => function,
            Err(reason) => return Ok(ScriptEvent::Invalid(reason)),
        };
        let keys = self.strings(invocation.keys)?;
        let arguments = self.strings(invocation.arguments)?;
        let (mut value, is_script_resp3): (Value, Option<bool>) =
            self.runner.call((function, keys, arguments))?;
        if let (Value::Function(describe_error), None) = (&value, is_script_resp3) {
            value = describe_error.call(hex::encode(invocation.script.hash()))?;
        }
        let encoder = ReplyEncoder {
            host: &self.host,
            output: Buffer::new(&self.host, &self.lua),
            is_client_resp3: invocation.is_resp3,
            is_script_resp3: is_script_resp3 == Some(true),
        };
        encoder.encode(&value).map(ScriptEvent::Done)
    }

    /// Returns the state if it leaves the next script at least half of the thread's share.
    pub(super) fn recycle(mut self) -> Option<Self> {
        let idle_max = self.host.memory.share() / 2;
        if self.memory_used() > idle_max {
            self.lua.gc_collect().ok()?;
            if self.memory_used() > idle_max / 4 * 3 {
                self.compiled.clear();
                self.lua.gc_collect().ok()?;
            }
        }
        (self.memory_used() <= idle_max && self.host.reached().is_none()).then_some(self)
    }

    /// The inner error says why the script is invalid.
    fn compile(&mut self, script: &Script) -> Result<std::result::Result<Function, String>> {
        if let Some(function) = self.compiled.get(&script.hash()) {
            return Ok(Ok(function.clone()));
        }
        let body = match script.body() {
            Ok(body) => body,
            Err(reason) => return Ok(Err(reason)),
        };
        let conversions = [
            escapes::without_idle_backslashes,
            varargs::with_implicit_arg,
            remainder::with_converted_divisors,
            concatenation::with_converted_operands,
        ];
        let converted = conversions
            .iter()
            .fold(None, |text: Option<Vec<u8>>, convert| {
                convert(text.as_deref().unwrap_or(body)).or(text)
            });
        let outcome = match converted.map(|it| self.load(&it)).transpose()? {
            Some(Ok(function)) => Ok(function),
            // An error must quote the user's own text.
            Some(Err(_)) | None => self.load(body)?,
        };
        if let Ok(function) = &outcome {
            self.compiled.insert(script.hash(), function.clone());
        }
        Ok(outcome)
    }

    fn load(&mut self, body: &[u8]) -> Result<std::result::Result<Function, String>> {
        let source = [PREFIX, body].concat();
        if source.len() > LIGHT_SOURCE_MAX_BYTES {
            self.host.become_heavy()?;
        }
        let mut charge = Charge::new(&self.host, &self.lua);
        charge.add(source.len())?;
        let room = 12 * source.len();
        // Earlier scripts must not make this one depend on a reserve that others have drained.
        if self.compiled.len() >= COMPILED_MAX
            || !self.host.memory.try_provide(&self.lua, Need::Room(room))
        {
            self.compiled.clear();
        }
        self.host.make_room(&self.lua, room)?;
        let outcome = self
            .lua
            .load(source)
            .set_name("@user_script")
            .set_mode(ChunkMode::Text)
            .set_environment(self.environment.clone())
            .into_function();
        self.host.check(&self.lua)?;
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

    fn strings(&self, strings: Vec<Vec<u8>>) -> Result<Table> {
        // A script usually passes its arguments on to a command, which copies them. Borrowing for
        // both now makes it wait before its first call, and not while it holds half.
        self.host
            .make_room(&self.lua, 2 * strings.iter().map(Vec::len).sum::<usize>())?;
        let table = self.host.array(&self.lua, strings.len())?;
        for (index, bytes) in (1..).zip(strings) {
            table.raw_seti(index, self.host.string(&self.lua, &bytes)?)?;
        }
        Ok(table)
    }
}

//! The Rust functions that the prelude wraps. Scripts cannot reach them directly.
//!
//! None of these functions takes a variable number of arguments, because mlua needs a reference
//! slot for each argument.

use std::sync::Arc;

use mlua::{Error, FromLuaMulti, IntoLua, IntoLuaMulti, Lua, LuaString, Result, Table, Value};

use super::host::{Host, SharedHost};
use super::limits::Limit;
use super::pattern::Matcher;
use super::{command, json, script};

const LOG_MAX_BYTES: usize = 1024;

pub(super) fn create(host: &SharedHost, lua: &Lua) -> Result<Table> {
    let natives = Natives {
        host,
        lua,
        table: lua.create_table()?,
    };
    natives.table.raw_set("null", Value::NULL)?;
    natives.add("check", |host, lua, ()| host.check(lua))?;
    natives.add_repeatable("make_room", Host::make_room)?;
    natives.add_repeatable("admit_string", |host, _, bytes| host.admit_string(bytes))?;
    natives.add("adjust_memory", |host, lua, ()| {
        host.memory.adjust(lua);
        Ok(())
    })?;
    natives.add("out_of_memory", |host, _, ()| {
        Err::<(), _>(host.abort(Limit::Memory))
    })?;
    natives.add("line", |_, lua, ()| Ok(script_line(lua)))?;
    natives.add("call", |host, lua, (values, count, is_resp3)| {
        catchable(command::call(host, lua, &values, count, is_resp3))
    })?;
    natives.add_repeatable(
        "find",
        |host, lua, (subject, pattern, from, is_plain): (LuaString, LuaString, _, _)| {
            Matcher::new(host, lua, &subject.as_bytes()).find(&pattern.as_bytes(), from, is_plain)
        },
    )?;
    natives.add_repeatable("encode_json", |host, lua, value| {
        json::encode(host, lua, &value)
    })?;
    natives.add_repeatable("decode_json", |host, lua, text: LuaString| {
        json::decode(host, lua, &text.as_bytes())
    })?;
    natives.add_repeatable("sha1hex", |host, lua, text: LuaString| {
        let bytes = text.as_bytes();
        host.spend(lua, bytes.len())?;
        Ok(hex::encode(script::sha1(&bytes)))
    })?;
    natives.add("log", |_, _, text: LuaString| {
        let bytes = text.as_bytes();
        log::debug!(
            "script: {}",
            bytes[..bytes.len().min(LOG_MAX_BYTES)].escape_ascii()
        );
        Ok(())
    })?;
    natives.add_repeatable("compile_library", |host, lua, name: LuaString| {
        let source = match &*name.as_bytes() {
            b"bit" => include_str!("library/bit.lua"),
            b"cmsgpack" => include_str!("library/cmsgpack.lua"),
            b"math" => include_str!("library/math.lua"),
            b"redis" => include_str!("library/redis.lua"),
            b"string" => include_str!("library/string.lua"),
            b"struct" => include_str!("library/struct.lua"),
            b"table" => include_str!("library/table.lua"),
            _ => return Ok(None),
        };
        host.make_room(lua, 8 * source.len())?;
        lua.load(source)
            .set_name("=library")
            .into_function()
            .map(Some)
    })?;
    Ok(natives.table)
}

struct Natives<'a> {
    host: &'a SharedHost,
    lua: &'a Lua,
    table: Table,
}

impl Natives<'_> {
    fn add<A: FromLuaMulti, R: IntoLuaMulti>(
        &self,
        name: &str,
        body: impl Fn(&Host, &Lua, A) -> Result<R> + Send + 'static,
    ) -> Result<()> {
        let host = Arc::clone(self.host);
        let function = self
            .lua
            .create_function(move |lua, arguments| body(&host.lock(), lua, arguments))?;
        self.table.raw_set(name, function)
    }

    /// Makes a Rust function available to Lua. The function must have no side effects, so that it
    /// can be interrupted and called again. Its first result is a [`Status`]. `prelude.lua` calls
    /// it through the wrapper `checked`.
    fn add_repeatable<A: FromLuaMulti, R: IntoLuaMulti + Default>(
        &self,
        name: &str,
        body: impl Fn(&Host, &Lua, A) -> Result<R> + Send + 'static,
    ) -> Result<()> {
        self.add(name, move |host, lua, arguments| {
            let outcome = host.attempt(|| catchable(body(host, lua, arguments)))?;
            Ok(match outcome {
                Some((None, results)) => (Status::Done, results),
                Some((Some(message), results)) => (Status::Failed(message), results),
                None => (Status::Interrupted, R::default()),
            })
        })
    }
}

enum Status {
    Done,
    Failed(String),
    /// The script must yield, and then call the function again.
    Interrupted,
}

impl IntoLua for Status {
    fn into_lua(self, lua: &Lua) -> Result<Value> {
        match self {
            Self::Done => Ok(Value::Nil),
            Self::Failed(message) => message.into_lua(lua),
            Self::Interrupted => Ok(Value::Boolean(true)),
        }
    }
}

/// Turns a runtime error into a first result, which `prelude.lua` then raises as a Lua error that
/// the script can catch. Errors raised from Rust always end the script, because such errors hold
/// memory that the Lua state does not count.
pub(super) fn catchable<T: Default>(result: Result<T>) -> Result<(Option<String>, T)> {
    match result {
        Ok(value) => Ok((None, value)),
        Err(Error::RuntimeError(text)) => Ok((Some(text), T::default())),
        Err(error) => Err(error),
    }
}

/// Returns the line that the script's innermost function has reached.
fn script_line(lua: &Lua) -> usize {
    let line_at = |level| {
        lua.inspect_stack(level, |frame| {
            frame
                .current_line()
                .filter(|_| frame.source().source.as_deref() == Some("@user_script"))
        })
    };
    (1..64).map_while(line_at).flatten().next().unwrap_or(1)
}

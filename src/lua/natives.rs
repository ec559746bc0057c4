//! The Rust functions that the prelude wraps. Scripts cannot reach them directly.
//!
//! None takes a variable number of arguments, because mlua needs a reference slot for each.

use std::rc::Rc;

use mlua::{Error, FromLuaMulti, IntoLuaMulti, Lua, LuaString, Result, Table, Value};

use super::host::Host;
use super::limits::Limit;
use super::pattern::Matcher;
use super::{command, json, script};

const LOG_MAX_BYTES: usize = 1024;

pub(super) fn create(host: &Rc<Host>, lua: &Lua) -> Result<Table> {
    let natives = Natives {
        host,
        lua,
        table: lua.create_table()?,
    };
    natives.table.raw_set("null", Value::NULL)?;
    natives.add("check", |host, lua, ()| host.check(lua))?;
    natives.add("make_room", Host::make_room)?;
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
    natives.add(
        "find",
        |host, lua, (subject, pattern, from, is_plain): (LuaString, LuaString, _, _)| {
            catchable(Matcher::new(host, lua, &subject.as_bytes()).find(
                &pattern.as_bytes(),
                from,
                is_plain,
            ))
        },
    )?;
    natives.add("encode_json", |host, lua, value| {
        catchable(json::encode(host, lua, &value))
    })?;
    natives.add("decode_json", |host, lua, text: LuaString| {
        catchable(json::decode(host, lua, &text.as_bytes()))
    })?;
    natives.add("sha1hex", |host, lua, text: LuaString| {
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
    natives.add("compile_library", |host, lua, name: LuaString| {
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
    host: &'a Rc<Host>,
    lua: &'a Lua,
    table: Table,
}

impl Natives<'_> {
    fn add<A: FromLuaMulti, R: IntoLuaMulti>(
        &self,
        name: &str,
        body: impl Fn(&Host, &Lua, A) -> Result<R> + 'static,
    ) -> Result<()> {
        let host = Rc::clone(self.host);
        let function = self
            .lua
            .create_function(move |lua, arguments| body(&host, lua, arguments))?;
        self.table.raw_set(name, function)
    }
}

/// Returns a runtime error's text as the first result, for the prelude to raise. An error that
/// Rust raises itself ends the script: it holds memory that the state does not count.
fn catchable<T: Default>(result: Result<T>) -> Result<(Option<String>, T)> {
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

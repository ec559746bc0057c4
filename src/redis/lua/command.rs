//! Turns the arguments of `redis.call` into a command, and the command's reply into a Lua value.

use std::fmt::NumBuffer;

use mlua::{Error, Lua, Result, Table, Value};

use super::buffer::Charge;
use super::host::Host;
use super::memory::Need;
use super::reply::{CallReply, ItemKind, ReplyItem};
use super::{ScriptEvent, number};

/// Executes a `redis.call` for a script that runs on its own thread, and blocks until the reply
/// arrives. An error reply becomes a Lua runtime error.
pub(super) fn call(
    host: &Host,
    lua: &Lua,
    values: &Table,
    count: usize,
    is_resp3: bool,
) -> Result<Value> {
    let (arguments, charge) = arguments(host, lua, values, count)?;
    let reply = host.exchange(ScriptEvent::Call {
        arguments,
        is_resp3,
    })?;
    host.count_call();
    drop(charge);
    value_of(host, lua, &reply)
}

/// Converts the arguments of a `redis.call` to bytes. Also returns the charge that counts those
/// bytes against the script's memory.
pub(super) fn arguments<'a>(
    host: &'a Host,
    lua: &'a Lua,
    values: &Table,
    count: usize,
) -> Result<(Vec<Vec<u8>>, Charge<'a>)> {
    if count == 0 {
        return Err(Error::runtime(
            "ERR Please specify at least one argument for this redis lib call",
        ));
    }
    host.provide(lua, Need::Cover)?;
    let mut charge = Charge::new(host, lua);
    charge.add(count * (size_of::<Vec<u8>>() + number::TEXT_MAX_BYTES))?;
    host.spend(lua, count)?;
    let mut arguments = Vec::with_capacity(count);
    for index in 1..=count {
        arguments.push(match values.raw_get(index)? {
            Value::String(string) => {
                let bytes = string.as_bytes();
                if bytes.len() > number::TEXT_MAX_BYTES {
                    host.spend(lua, bytes.len() / 64)?;
                    charge.add(bytes.len())?;
                }
                bytes.to_vec()
            }
            Value::Integer(integer) => integer.format_into(&mut NumBuffer::new()).into(),
            Value::Number(float) => number::format(float, 17).into_bytes(),
            _ => {
                return Err(Error::runtime(
                    "ERR Lua redis lib command arguments must be strings or integers",
                ));
            }
        });
    }
    host.check(lua)?;
    Ok((arguments, charge))
}

/// Converts the reply to a `redis.call` into a Lua value. An error reply becomes a Lua runtime
/// error.
pub(super) fn value_of(host: &Host, lua: &Lua, reply: &CallReply) -> Result<Value> {
    let mut charge = Charge::new(host, lua);
    // Memory for the reply and for its Lua copy is reserved in one step. With two steps, the script
    // could wait for the second half while holding the first half, which other scripts then cannot
    // use.
    host.make_room(lua, 2 * reply.size())?;
    charge.add(reply.size())?;
    ReplyReader::new(host, lua, reply).value()
}

/// Converts a command's reply into a Lua value, by Redis' conversion rules.
struct ReplyReader<'a> {
    host: &'a Host,
    lua: &'a Lua,
    items: &'a [ReplyItem],
    texts: &'a [u8],
}

impl<'a> ReplyReader<'a> {
    fn new(host: &'a Host, lua: &'a Lua, reply: &'a CallReply) -> Self {
        Self {
            host,
            lua,
            items: &reply.items,
            texts: &reply.texts,
        }
    }

    fn value(&mut self) -> Result<Value> {
        let lua = self.lua;
        let tagged = |tag, value| lua.create_table_from([(tag, value)]).map(Value::Table);
        let item = self.items.split_off_first().ok_or_else(malformed)?;
        let length = item.length as usize;
        match item.kind {
            ItemKind::Integer => {
                let bytes = self.text(length)?.first_chunk().ok_or_else(malformed)?;
                Ok(Value::Integer(i64::from_ne_bytes(*bytes)))
            }
            ItemKind::Null => Ok(Value::Nil),
            ItemKind::NullString | ItemKind::NullArray => Ok(Value::Boolean(false)),
            ItemKind::String => self.string(length),
            ItemKind::Status => tagged("ok", self.string(length)?),
            ItemKind::Error => {
                self.host.admit_string(length)?;
                Err(Error::runtime(String::from_utf8_lossy(self.text(length)?)))
            }
            ItemKind::Double => tagged(
                "double",
                number::parse(self.text(length)?).ok_or_else(malformed)?,
            ),
            ItemKind::Verbatim => {
                let table = lua.create_table()?;
                table.raw_set("format", "txt")?;
                table.raw_set("string", self.string(length)?)?;
                tagged("verbatim_string", Value::Table(table))
            }
            ItemKind::Array | ItemKind::Push => {
                let table = self.host.array(lua, length)?;
                for index in 1..=length {
                    table.raw_seti(index, self.value()?)?;
                }
                Ok(Value::Table(table))
            }
            ItemKind::Set => tagged("set", self.pairs(length, |_| Ok(Value::Boolean(true)))?),
            ItemKind::Map => tagged("map", self.pairs(length, Self::value)?),
        }
    }

    fn pairs(&mut self, count: usize, value: fn(&mut Self) -> Result<Value>) -> Result<Value> {
        let table = self.lua.create_table()?;
        for _ in 0..count {
            table.raw_set(self.value()?, value(self)?)?;
        }
        Ok(Value::Table(table))
    }

    fn string(&mut self, length: usize) -> Result<Value> {
        self.host.string(self.lua, self.text(length)?)
    }

    fn text(&mut self, length: usize) -> Result<&'a [u8]> {
        self.texts.split_off(..length).ok_or_else(malformed)
    }
}

fn malformed() -> Error {
    Error::runtime("ERR the command's reply is malformed")
}

//! Turns the arguments of `redis.call` into a command, and its reply into a value.

use mlua::{Error, Lua, Result, Table, Value};

use super::buffer::Charge;
use super::host::Host;
use super::{number, resp};

/// Sends a command to the caller, and returns the reply. An error reply is a runtime error.
pub(super) fn call(
    host: &Host,
    lua: &Lua,
    values: &Table,
    count: usize,
    is_resp3: bool,
) -> Result<Value> {
    if count == 0 {
        return Err(Error::runtime(
            "ERR Please specify at least one argument for this redis lib call",
        ));
    }
    let mut charge = Charge::new(host, lua);
    charge.add(count * (size_of::<Vec<u8>>() + number::TEXT_MAX_BYTES))?;
    let mut arguments = Vec::with_capacity(count);
    for index in 1..=count {
        arguments.push(match values.raw_get(index)? {
            Value::String(string) => {
                let bytes = string.as_bytes();
                if bytes.len() > number::TEXT_MAX_BYTES {
                    charge.add(bytes.len())?;
                }
                bytes.to_vec()
            }
            Value::Integer(integer) => itoa::Buffer::new().format(integer).into(),
            Value::Number(float) => number::format(float, 17).into_bytes(),
            _ => {
                return Err(Error::runtime(
                    "ERR Lua redis lib command arguments must be strings or integers",
                ));
            }
        });
    }
    let reply = host.exchange(lua, arguments, is_resp3)?;
    charge = Charge::new(host, lua);
    // One loan for the reply and its copy, so that runs do not wait while holding half.
    host.make_room(lua, 2 * reply.len())?;
    charge.add(reply.len())?;
    resp::decode(host, lua, &reply)
}

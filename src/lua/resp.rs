//! Converts between RESP and Lua values by Redis' rules. No conversion runs a metamethod.

use std::str::FromStr;

use mlua::{Error, Lua, Result, Table, Value};

use super::buffer::Buffer;
use super::host::{Host, NESTING_MAX};
use super::limits::Limit;
use super::number;

/// Converts a command's reply. An error reply becomes a runtime error with its text.
pub(super) fn decode(host: &Host, lua: &Lua, reply: &[u8]) -> Result<Value> {
    Decoder {
        host,
        lua,
        rest: reply,
    }
    .value(0)
}

struct Decoder<'a> {
    host: &'a Host,
    lua: &'a Lua,
    rest: &'a [u8],
}

impl<'a> Decoder<'a> {
    fn value(&mut self, depth: usize) -> Result<Value> {
        if depth > NESTING_MAX {
            return Err(self.host.abort(Limit::Nesting));
        }
        let length = self
            .rest
            .iter()
            .position(|&byte| byte == b'\r')
            .ok_or_else(malformed)?;
        let (&kind, line) = self.take(length)?.split_first().ok_or_else(malformed)?;
        match kind {
            b':' => parse(line).map(Value::Integer),
            b'$' | b'*' if line == b"-1" => Ok(Value::Boolean(false)),
            b'$' => self.host.string(self.lua, self.take(parse(line)?)?),
            b'_' => Ok(Value::Nil),
            b'#' => Ok(Value::Boolean(line == b"t")),
            b'-' if depth == 0 => Err(Error::runtime(String::from_utf8_lossy(line))),
            b'-' => self.tagged("err", self.host.string(self.lua, line)?),
            b'+' => self.tagged("ok", self.host.string(self.lua, line)?),
            b'(' => self.tagged("big_number", self.host.string(self.lua, line)?),
            b',' => self.tagged("double", number::parse(line).ok_or_else(malformed)?),
            b'=' => {
                let (format, text) = self
                    .take(parse(line)?)?
                    .split_at_checked(4)
                    .ok_or_else(malformed)?;
                let table = self.lua.create_table()?;
                table.raw_set("format", self.host.string(self.lua, &format[..3])?)?;
                table.raw_set("string", self.host.string(self.lua, text)?)?;
                self.tagged("verbatim_string", Value::Table(table))
            }
            b'*' => {
                let count = parse(line)?;
                let table = self.host.array(self.lua, count)?;
                for index in 1..=count {
                    table.raw_seti(index, self.value(depth + 1)?)?;
                }
                Ok(Value::Table(table))
            }
            b'%' | b'~' => {
                let is_map = kind == b'%';
                let table = self.lua.create_table()?;
                for _ in 0..parse::<usize>(line)? {
                    let key = self.value(depth + 1)?;
                    let value = if is_map {
                        self.value(depth + 1)?
                    } else {
                        Value::Boolean(true)
                    };
                    table.raw_set(key, value)?;
                }
                self.tagged(if is_map { "map" } else { "set" }, Value::Table(table))
            }
            _ => Err(malformed()),
        }
    }

    /// Takes `length` bytes, and skips the line ending after them.
    fn take(&mut self, length: usize) -> Result<&'a [u8]> {
        let (bytes, rest) = self.rest.split_at_checked(length).ok_or_else(malformed)?;
        self.rest = rest.strip_prefix(b"\r\n").ok_or_else(malformed)?;
        Ok(bytes)
    }

    fn tagged(&self, tag: &str, value: Value) -> Result<Value> {
        self.lua.create_table_from([(tag, value)]).map(Value::Table)
    }
}

fn parse<T: FromStr>(line: &[u8]) -> Result<T> {
    str::from_utf8(line)
        .ok()
        .and_then(|text| text.parse().ok())
        .ok_or_else(malformed)
}

fn malformed() -> Error {
    Error::runtime("ERR the command's reply is malformed")
}

/// Converts a script's result into the client's reply.
pub(super) struct ReplyEncoder<'a> {
    pub(super) host: &'a Host,
    pub(super) output: Buffer<'a>,
    pub(super) is_client_resp3: bool,
    /// True after `redis.setresp(3)`, which changes the meaning of booleans.
    pub(super) is_script_resp3: bool,
}

impl ReplyEncoder<'_> {
    pub(super) fn encode(mut self, value: &Value) -> Result<Vec<u8>> {
        self.value(value, 0)?;
        Ok(self.output.into_bytes())
    }

    fn value(&mut self, value: &Value, depth: usize) -> Result<()> {
        match value {
            Value::String(string) => self.bulk(&string.as_bytes()),
            Value::Integer(integer) => self.header(b':', *integer),
            Value::Number(float) => self.header(b':', number::truncate(*float)),
            Value::Boolean(flag) if self.is_script_resp3 && self.is_client_resp3 => {
                self.line(b'#', if *flag { b"t" } else { b"f" })
            }
            Value::Boolean(flag) if *flag || self.is_script_resp3 => {
                self.header(b':', u8::from(*flag))
            }
            Value::Table(_) if depth >= NESTING_MAX => Err(self.host.abort(Limit::Nesting)),
            Value::Table(table) => self.table(table, depth + 1),
            _ if self.is_client_resp3 => self.line(b'_', b""),
            _ => self.header(b'$', -1),
        }
    }

    fn table(&mut self, table: &Table, depth: usize) -> Result<()> {
        if let Value::String(text) = table.raw_get("err")? {
            return self.line(b'-', &text.as_bytes());
        }
        if let Value::String(text) = table.raw_get("ok")? {
            return self.line(b'+', &text.as_bytes());
        }
        if let Some(double) = number::from_value(&table.raw_get("double")?) {
            return self.numeral(b',', number::format(double, 17).as_bytes());
        }
        if let Value::String(text) = table.raw_get("big_number")? {
            return self.numeral(b'(', &text.as_bytes());
        }
        if let Value::Table(verbatim) = table.raw_get("verbatim_string")?
            && let Value::String(format) = verbatim.raw_get("format")?
            && let Value::String(text) = verbatim.raw_get("string")?
        {
            return self.verbatim(&format.as_bytes(), &text.as_bytes());
        }
        if let Value::Table(map) = table.raw_get("map")? {
            let count = count_pairs(&map)?;
            if self.is_client_resp3 {
                self.header(b'%', count)?;
            } else {
                self.header(b'*', 2 * count)?;
            }
            return map.for_each(|key: Value, value: Value| {
                self.value(&key, depth)?;
                self.value(&value, depth)
            });
        }
        if let Value::Table(set) = table.raw_get("set")? {
            self.header(
                if self.is_client_resp3 { b'~' } else { b'*' },
                count_pairs(&set)?,
            )?;
            return set.for_each(|key: Value, _: bool| self.value(&key, depth));
        }
        let mut count = 0_usize;
        while !table.raw_get::<Value>(count + 1)?.is_nil() {
            self.output.tick()?;
            count += 1;
        }
        self.header(b'*', count)?;
        (1..=count).try_for_each(|index| self.value(&table.raw_get(index)?, depth))
    }

    fn numeral(&mut self, kind: u8, text: &[u8]) -> Result<()> {
        if self.is_client_resp3 {
            self.line(kind, text)
        } else {
            self.bulk(text)
        }
    }

    fn verbatim(&mut self, format: &[u8], text: &[u8]) -> Result<()> {
        if !self.is_client_resp3 {
            return self.bulk(text);
        }
        let mut prefix = *b"   :";
        let length = format.len().min(3);
        prefix[..length].copy_from_slice(&format[..length]);
        self.header(b'=', prefix.len() + text.len())?;
        self.output.push(&prefix)?;
        self.output.push(text)?;
        self.output.push(b"\r\n")
    }

    fn bulk(&mut self, bytes: &[u8]) -> Result<()> {
        self.header(b'$', bytes.len())?;
        self.output.push(bytes)?;
        self.output.push(b"\r\n")
    }

    fn header(&mut self, kind: u8, integer: impl itoa::Integer) -> Result<()> {
        self.line(kind, itoa::Buffer::new().format(integer).as_bytes())
    }

    /// Line breaks become spaces, so that a script cannot forge a second reply.
    fn line(&mut self, kind: u8, text: &[u8]) -> Result<()> {
        let mut separator = kind;
        for part in text.split(|byte| matches!(byte, b'\r' | b'\n')) {
            self.output.push(&[separator])?;
            self.output.push(part)?;
            separator = b' ';
        }
        self.output.push(b"\r\n")
    }
}

fn count_pairs(table: &Table) -> Result<usize> {
    table
        .pairs::<bool, bool>()
        .try_fold(0, |count, pair| pair.map(|_| count + 1))
}

//! `cjson.encode` and `cjson.decode`. Unlike `serde_json`, they accept strings that are not UTF-8.

use mlua::{Error, Lua, Result, Table, Value};

use super::buffer::Buffer;
use super::host::{Host, NESTING_MAX};
use super::number;

/// Each byte with a short escape, and the letter of that escape.
const ESCAPES: [(u8, u8); 8] = [
    (b'"', b'"'),
    (b'\\', b'\\'),
    (b'/', b'/'),
    (8, b'b'),
    (12, b'f'),
    (b'\n', b'n'),
    (b'\r', b'r'),
    (b'\t', b't'),
];

pub(super) fn encode(host: &Host, lua: &Lua, value: &Value) -> Result<Value> {
    let mut output = Buffer::new(host, lua);
    write_value(&mut output, value, 0)?;
    host.string(lua, output.as_bytes())
}

fn write_value(output: &mut Buffer, value: &Value, depth: usize) -> Result<()> {
    match value {
        Value::Nil | Value::LightUserData(_) => output.push(b"null"),
        Value::Boolean(flag) => output.push(if *flag { b"true" } else { b"false" }),
        Value::String(string) => write_string(output, &string.as_bytes()),
        Value::Table(table) => write_table(output, table, depth + 1),
        _ => match number::from_value(value) {
            Some(float) if float.is_finite() => output.push(number::format(float, 14).as_bytes()),
            Some(_) => Err(unsupported("number", "must not be NaN or Inf")),
            None => Err(unsupported(value.type_name(), "type not supported")),
        },
    }
}

fn write_table(output: &mut Buffer, table: &Table, depth: usize) -> Result<()> {
    if depth > NESTING_MAX {
        return Err(Error::runtime(format!(
            "Cannot serialise, excessive nesting ({depth})"
        )));
    }
    output.tick_table()?;
    let length = array_length(output, table)?;
    if length > 0 {
        for index in 1..=length {
            output.push(if index == 1 { b"[" } else { b"," })?;
            write_value(output, &table.raw_get(index)?, depth)?;
        }
        return output.push(b"]");
    }
    output.push(b"{")?;
    let mut members = Vec::new();
    let mut charge = output.new_charge();
    table.for_each(|key: Value, value: Value| {
        if !members.is_empty() {
            output.push(b",")?;
        }
        if members.len() == members.capacity() {
            charge.add(size_of_val(&members[..]))?;
        }
        let start = output.as_bytes().len();
        match (&key, number::from_value(&key)) {
            (Value::String(string), _) => write_string(output, &string.as_bytes())?,
            (_, Some(float)) => write_string(output, number::format(float, 14).as_bytes())?,
            _ => {
                return Err(unsupported(
                    key.type_name(),
                    "table key must be a number or string",
                ));
            }
        }
        output.push(b":")?;
        write_value(output, &value, depth)?;
        members.push(start..output.as_bytes().len());
        Ok(())
    })?;
    // The members are sorted, because Lua's order differs between states, and one table must always
    // give the same text.
    output.sort_last(members, b',')?;
    output.push(b"}")
}

/// Returns the length of the JSON array for `table`, which is the table's greatest index. Returns
/// zero if the table must be encoded as a JSON object.
fn array_length(output: &Buffer, table: &Table) -> Result<i64> {
    let mut length = 0;
    let mut count = 0;
    for pair in table.pairs::<Value, bool>() {
        output.tick()?;
        // Redis encodes a table as a JSON object if the table has an index beyond 31 bits.
        let (Value::Integer(index @ 1..=0x7fff_ffff), _) = pair? else {
            return Ok(0);
        };
        length = length.max(index);
        count += 1;
    }
    if length > 10 && length > 2 * count {
        return Err(unsupported("table", "excessively sparse array"));
    }
    Ok(length)
}

fn write_string(output: &mut Buffer, mut rest: &[u8]) -> Result<()> {
    output.push(b"\"")?;
    while let Some(at) = rest
        .iter()
        .position(|byte| matches!(byte, 0..32 | 127 | b'"' | b'\\' | b'/'))
    {
        output.push(&rest[..at])?;
        match ESCAPES.iter().find(|(byte, _)| *byte == rest[at]) {
            Some(&(_, letter)) => output.push(&[b'\\', letter])?,
            None => output.push(format!("\\u{:04x}", rest[at]).as_bytes())?,
        }
        rest = &rest[at + 1..];
    }
    output.push(rest)?;
    output.push(b"\"")
}

fn unsupported(kind: &str, reason: &str) -> Error {
    Error::runtime(format!("Cannot serialise {kind}: {reason}"))
}

pub(super) fn decode(host: &Host, lua: &Lua, text: &[u8]) -> Result<Value> {
    host.spend(lua, text.len())?;
    let mut parser = JsonParser {
        host,
        lua,
        length: text.len(),
        rest: text,
    };
    let value = parser.value(1)?;
    parser.rest = parser.rest.trim_ascii_start();
    if parser.rest.is_empty() {
        Ok(value)
    } else {
        Err(parser.expected("the end"))
    }
}

struct JsonParser<'a> {
    host: &'a Host,
    lua: &'a Lua,
    length: usize,
    rest: &'a [u8],
}

impl<'a> JsonParser<'a> {
    fn value(&mut self, depth: usize) -> Result<Value> {
        self.host.spend(self.lua, 4)?;
        if self.accept(b"\"") {
            self.string()
        } else if self.accept(b"[") {
            self.array(depth).map(Value::Table)
        } else if self.accept(b"{") {
            self.object(depth).map(Value::Table)
        } else if self.accept(b"true") {
            Ok(Value::Boolean(true))
        } else if self.accept(b"false") {
            Ok(Value::Boolean(false))
        } else if self.accept(b"null") {
            Ok(Value::NULL)
        } else {
            let (text, rest) =
                self.split(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte));
            let value = number::parse(text).ok_or_else(|| self.expected("value"))?;
            self.rest = rest;
            Ok(value)
        }
    }

    fn table(&self, depth: usize) -> Result<Table> {
        if depth > NESTING_MAX {
            return Err(Error::runtime(format!(
                "Found too many nested data structures ({depth})"
            )));
        }
        self.lua.create_table()
    }

    fn array(&mut self, depth: usize) -> Result<Table> {
        let table = self.table(depth)?;
        let mut length = 0;
        while !self.accept(b"]") {
            if length > 0 {
                self.require(b",", "comma or array end")?;
            }
            length += 1;
            table.raw_seti(length, self.value(depth + 1)?)?;
        }
        Ok(table)
    }

    fn object(&mut self, depth: usize) -> Result<Table> {
        let table = self.table(depth)?;
        let mut is_first = true;
        while !self.accept(b"}") {
            if !is_first {
                self.require(b",", "comma or object end")?;
            }
            is_first = false;
            self.require(b"\"", "object key string")?;
            let key = self.string()?;
            self.require(b":", "colon")?;
            table.raw_set(key, self.value(depth + 1)?)?;
        }
        Ok(table)
    }

    fn string(&mut self) -> Result<Value> {
        let mut output = Buffer::new(self.host, self.lua);
        loop {
            let (plain, rest) = self.split(|byte| !matches!(byte, b'"' | b'\\'));
            output.push(plain)?;
            self.rest = rest;
            if self.accept(b"\"") {
                return self.host.string(self.lua, output.as_bytes());
            }
            let character = self.escape().ok_or_else(|| self.expected("string end"))?;
            output.push(character.encode_utf8(&mut [0; 4]).as_bytes())?;
        }
    }

    fn escape(&mut self) -> Option<char> {
        if let Some(&(byte, _)) = ESCAPES
            .iter()
            .find(|(_, letter)| self.accept(&[b'\\', *letter]))
        {
            return Some(byte.into());
        }
        char::decode_utf16(std::iter::from_fn(|| self.code_unit()))
            .next()?
            .ok()
    }

    fn code_unit(&mut self) -> Option<u16> {
        let (digits, rest) = self.rest.strip_prefix(b"\\u")?.split_at_checked(4)?;
        let mut bytes = [0; 2];
        hex::decode_to_slice(digits, &mut bytes).ok()?;
        self.rest = rest;
        Some(u16::from_be_bytes(bytes))
    }

    fn split(&self, belongs: impl Fn(u8) -> bool) -> (&'a [u8], &'a [u8]) {
        self.rest
            .split_at(self.rest.iter().take_while(|&&byte| belongs(byte)).count())
    }

    /// Skips white space, and then `token` if that token comes next.
    fn accept(&mut self, token: &[u8]) -> bool {
        self.rest = self.rest.trim_ascii_start();
        let after = self.rest.strip_prefix(token);
        self.rest = after.unwrap_or(self.rest);
        after.is_some()
    }

    fn require(&mut self, token: &[u8], name: &str) -> Result<()> {
        if self.accept(token) {
            Ok(())
        } else {
            Err(self.expected(name))
        }
    }

    fn expected(&self, name: &str) -> Error {
        let found = if self.rest.is_empty() {
            "T_END"
        } else {
            "invalid token"
        };
        let position = self.length - self.rest.len() + 1;
        Error::runtime(format!(
            "Expected {name} but found {found} at character {position}"
        ))
    }
}

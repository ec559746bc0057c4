//! Converts a script's result into RESP by Redis' rules. No conversion runs a metamethod.

use std::fmt::NumBuffer;

use mlua::{Result, Table, Value};

use super::buffer::Buffer;
use super::host::{Host, NESTING_MAX};
use super::limits::Limit;
use super::number;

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
        self.output.tick_table()?;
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

    fn header(&mut self, kind: u8, integer: impl TryInto<i64>) -> Result<()> {
        let integer = integer.try_into().unwrap_or(i64::MAX);
        self.line(kind, integer.format_into(&mut NumBuffer::new()).as_bytes())
    }

    /// Writes a one-line reply. Line breaks become spaces, so that a script cannot forge a second
    /// reply.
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

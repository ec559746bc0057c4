//! Converts the exported keys that belong to causet's Redis port into commands for
//! `redis-cli --pipe`.
//!
//! `redis-cli` reports success even if its input is cut off. To make an incomplete export visible,
//! the first command sets a marker key that only the last command deletes. A failed export also
//! ends with a command that Redis refuses.

use std::borrow::Cow;
use std::io::{self, Write};

use serde::Deserialize;
use serde_json::value::RawValue;

use super::destination::Destination;
use crate::core::request::RedisType;
use crate::core::write::element::StreamId;
use crate::redis::portable::{self, StreamView};

/// A marker key that the first command sets and the last command deletes. The key thus remains in
/// database 0 of a Redis that has received only a part of an export.
const INCOMPLETE: &[u8] = b"causet-export-is-incomplete";

/// A collection is split over several commands. Each command ends once it has this many arguments,
/// or has reached [`COMMAND_BYTES`].
const COMMAND_ARGUMENTS: usize = 1_000;
const COMMAND_BYTES: usize = 256 << 10;

/// One line of an export, which describes one key.
#[derive(Deserialize)]
struct KeyLine<'a> {
    key: String,
    #[serde(borrow)]
    value: &'a RawValue,
    /// The time at which the key expires, in seconds since 1970.
    expires: Option<f64>,
    /// `"list"` or `"stream"` if the key is a Redis list or stream, and otherwise `None`.
    #[serde(rename = "redis-type")]
    redis_type: Option<&'a str>,
}

/// Converts the lines of an export to Redis commands, and writes them in the Redis protocol.
pub(super) struct CommandWriter {
    destination: Destination,
    /// The commands that have not been written yet.
    buffer: Vec<u8>,
    /// The database that the commands so far have selected. `None` before the first SELECT.
    database: Option<u8>,
}

impl CommandWriter {
    pub(super) fn new(destination: Destination) -> Self {
        let mut writer = Self {
            destination,
            buffer: Vec::new(),
            database: None,
        };
        writer.select(0);
        writer.push(&[b"SET", INCOMPLETE, b"1"]);
        writer
    }

    pub(super) fn comment(&mut self, text: &str) {
        self.push(&[b"ECHO", text.as_bytes()]);
    }

    /// Writes the Redis commands that recreate the keys in `lines`, which are JSON lines of an
    /// export.
    pub(super) fn write(&mut self, lines: &[u8]) -> io::Result<()> {
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            self.write_key(&serde_json::from_slice(line)?)?;
        }
        self.flush()
    }

    pub(super) fn commit(mut self) -> io::Result<()> {
        self.select(0);
        self.push(&[b"DEL", INCOMPLETE]);
        self.flush()?;
        self.destination.commit()
    }

    pub(super) fn fail(mut self, error: &str) -> io::Result<()> {
        self.push(&[b"causet export failed", error.as_bytes()]);
        self.flush()
    }

    fn write_key(&mut self, line: &KeyLine<'_>) -> io::Result<()> {
        let Some((database, name)) = portable::split_key(&line.key) else {
            return Ok(());
        };
        self.select(database);
        let json = line.value.get();
        match line.redis_type {
            Some("list") => self.write_collection(&name, RedisType::List, json)?,
            Some(_) => self.write_stream(
                &name,
                &StreamView::parse(json).ok_or(io::ErrorKind::InvalidData)?,
            )?,
            None => match portable::type_of(json) {
                RedisType::String => self.push(&[b"SET", &name, &portable::string_bytes(json)]),
                kind => self.write_collection(&name, kind, json)?,
            },
        }
        if let Some(seconds) = line.expires {
            self.push(&[
                b"PEXPIREAT",
                &name,
                format!("{:.0}", seconds * 1_000.0).as_bytes(),
            ]);
        }
        Ok(())
    }

    fn write_collection(&mut self, name: &[u8], kind: RedisType, json: &str) -> io::Result<()> {
        self.push(&[b"DEL", name]);
        let command: &[u8] = match kind {
            RedisType::List => b"RPUSH",
            RedisType::Hash => b"HSET",
            RedisType::SortedSet => b"ZADD",
            _ => b"SADD",
        };
        let parts: Box<dyn Iterator<Item = _>> = match kind {
            RedisType::List => {
                Box::new(portable::strings(json).map(|it| (it.into_owned(), Cow::default())))
            }
            _ => Box::new(portable::parts(kind, json)),
        };
        let mut parts = parts.peekable();
        while parts.peek().is_some() {
            let mut arguments: Vec<Cow<'_, [u8]>> = vec![command.into(), name.into()];
            let mut bytes = 0;
            while arguments.len() < COMMAND_ARGUMENTS
                && bytes < COMMAND_BYTES
                && let Some((part, content)) = parts.next()
            {
                bytes += part.len() + content.len();
                match kind {
                    RedisType::Hash => arguments.extend([part.into(), content]),
                    RedisType::SortedSet => arguments.extend([content, part.into()]),
                    _ => arguments.push(part.into()),
                }
            }
            self.push(&arguments.iter().map(AsRef::as_ref).collect::<Vec<_>>());
            if self.buffer.len() >= COMMAND_BYTES {
                self.flush()?;
            }
        }
        Ok(())
    }

    /// Writes the commands that rebuild a stream. In causet, two sites can give two entries the
    /// same ID. Redis refuses a repeated ID, so the second entry gets the next ID.
    fn write_stream(&mut self, name: &[u8], stream: &StreamView<'_>) -> io::Result<()> {
        self.push(&[b"DEL", name]);
        let mut latest = StreamId::ZERO;
        let mut add = |writer: &mut Self, id: StreamId, fields: &str| {
            latest = latest.next().map_or(id, |it| it.max(id));
            let id = latest.to_string();
            let fields: Vec<_> = portable::strings(fields).collect();
            let head = [b"XADD".as_slice(), name, id.as_bytes()];
            writer.push(
                &head
                    .into_iter()
                    .chain(fields.iter().map(AsRef::as_ref))
                    .collect::<Vec<_>>(),
            );
            id
        };
        for (id, fields) in &stream.entries {
            add(self, *id, fields);
            if self.buffer.len() >= COMMAND_BYTES {
                self.flush()?;
            }
        }
        if let Some(mark) = stream.mark() {
            let id = add(self, mark, r#"["",""]"#);
            self.push(&[b"XDEL", name, id.as_bytes()]);
        }
        Ok(())
    }

    fn select(&mut self, database: u8) {
        if self.database.replace(database) != Some(database) {
            self.push(&[b"SELECT", database.to_string().as_bytes()]);
        }
    }

    fn push(&mut self, arguments: &[&[u8]]) {
        // Writing to a vector cannot fail.
        let _ = write!(self.buffer, "*{}\r\n", arguments.len());
        for argument in arguments {
            let _ = write!(self.buffer, "${}\r\n", argument.len());
            self.buffer.extend_from_slice(argument);
            self.buffer.extend_from_slice(b"\r\n");
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.destination.write(&std::mem::take(&mut self.buffer))
    }
}

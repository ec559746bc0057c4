//! The one interface to which commands write their replies.
//!
//! Each method chooses an [`ItemKind`] by the version of RESP. A script gets the items themselves,
//! and a client gets the items encoded in RESP.

use super::{Encoding, Mark, Output};
use crate::core::write::Value;
use crate::core::write::score::Score;
use crate::redis::lua::{ItemKind, ReplyItem};
use crate::redis::resp::doubles;
use crate::redis::resp::error::{CommandError, CommandResult, DAMAGED};
use crate::redis::resp::request::write_header;

/// The kind of a reply that consists of other replies. RESP 2 encodes every kind as an array.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Aggregate {
    Array,
    Set,
    /// A map, whose length is the number of key-value pairs.
    Map,
    /// A list of pairs, whose length is the number of pairs. RESP 3 encodes each pair as a nested
    /// array, and RESP 2 flattens them.
    Pairs,
    /// An out-of-band message about a subscription.
    Push,
}

impl Output {
    pub(crate) fn ok(&mut self) {
        self.status("OK");
    }

    pub(crate) fn status(&mut self, text: &str) {
        self.push_text(ItemKind::Status, text.as_bytes());
    }

    pub(crate) fn error(&mut self, error: &CommandError) {
        let text = format!("{} {error}", error.code()).replace(['\r', '\n'], " ");
        self.push_text(ItemKind::Error, text.as_bytes());
    }

    pub(crate) fn integer(&mut self, number: impl TryInto<i64>) {
        let number = number.try_into().unwrap_or(i64::MAX);
        match self.encoding {
            Encoding::Resp => write_header(&mut self.bytes, b':', number),
            Encoding::Lua(_) => self.push_text(ItemKind::Integer, &number.to_ne_bytes()),
        }
    }

    /// Writes 1 or 0.
    pub(crate) fn flag(&mut self, is_true: bool) {
        self.integer(is_true);
    }

    pub(crate) fn null(&mut self) {
        self.push_null(ItemKind::NullString);
    }

    pub(crate) fn null_array(&mut self) {
        self.push_null(ItemKind::NullArray);
    }

    pub(crate) fn bulk(&mut self, bytes: impl AsRef<[u8]>) -> CommandResult {
        self.push_data(ItemKind::String, bytes.as_ref())
    }

    /// Writes a compressed string, without a copy of its expanded bytes.
    pub(crate) fn expanded(&mut self, string: &Value) -> CommandResult {
        let length = string.expanded_size();
        self.reserve(length)?;
        self.push(ItemKind::String, length);
        self.bytes.reserve(length + 2);
        let is_whole = string.expand_onto(&mut self.bytes);
        self.end_text();
        is_whole.ok_or(DAMAGED)
    }

    pub(crate) fn bulk_or_null(&mut self, bytes: Option<impl AsRef<[u8]>>) -> CommandResult {
        match bytes {
            Some(bytes) => self.bulk(bytes)?,
            None => self.null(),
        }
        Ok(())
    }

    pub(crate) fn score(&mut self, score: Score) -> CommandResult {
        let text = doubles::print(score);
        if !self.is_resp3 {
            return self.bulk(text);
        }
        self.push_data(ItemKind::Double, text.as_bytes())
    }

    /// Writes a human-readable text, which clients show without quotes.
    pub(crate) fn verbatim(&mut self, text: &str) -> CommandResult {
        if !self.is_resp3 {
            return self.bulk(text);
        }
        self.push_data(ItemKind::Verbatim, text.as_bytes())
    }

    /// Writes the header of an aggregate. Its items must follow.
    pub(crate) fn begin(&mut self, aggregate: Aggregate, length: usize) {
        match (aggregate, self.is_resp3) {
            (Aggregate::Set, true) => self.push(ItemKind::Set, length),
            (Aggregate::Push, true) => self.push(ItemKind::Push, length),
            (Aggregate::Map, true) => self.push(ItemKind::Map, length),
            (Aggregate::Map | Aggregate::Pairs, false) => self.push(ItemKind::Array, 2 * length),
            _ => self.push(ItemKind::Array, length),
        }
    }

    /// Wraps the items that were written after `mark` in an aggregate, such as an array, by
    /// inserting the aggregate's header before them.
    pub(crate) fn enclose(&mut self, mark: Mark, aggregate: Aggregate, length: usize) {
        let end = self.bytes.len();
        self.begin(aggregate, length);
        let header = self.bytes.len() - end;
        match &mut self.encoding {
            Encoding::Resp => self.bytes[mark.bytes..].rotate_right(header),
            Encoding::Lua(items) => items[mark.items..].rotate_right(1),
        }
    }

    fn push_null(&mut self, in_resp2: ItemKind) {
        let kind = if self.is_resp3 {
            ItemKind::Null
        } else {
            in_resp2
        };
        self.push(kind, 0);
    }

    /// Adds a string after reserving its memory in the response budget.
    fn push_data(&mut self, kind: ItemKind, text: &[u8]) -> CommandResult {
        self.reserve(text.len())?;
        self.push_text(kind, text);
        Ok(())
    }

    fn push_text(&mut self, kind: ItemKind, text: &[u8]) {
        self.push(kind, text.len());
        self.bytes.reserve(text.len() + 2);
        self.bytes.extend_from_slice(text);
        self.end_text();
    }

    fn push(&mut self, kind: ItemKind, length: usize) {
        match &mut self.encoding {
            Encoding::Resp => encode(kind, length, &mut self.bytes),
            Encoding::Lua(items) => items.push(ReplyItem::new(kind, length)),
        }
    }

    fn end_text(&mut self) {
        if let Encoding::Resp = self.encoding {
            self.bytes.extend_from_slice(b"\r\n");
        }
    }
}

/// Appends an item in RESP, up to the start of its text.
fn encode(kind: ItemKind, length: usize, bytes: &mut Vec<u8>) {
    match kind {
        ItemKind::Integer => bytes.push(b':'),
        ItemKind::Null => bytes.extend_from_slice(b"_\r\n"),
        ItemKind::NullString => bytes.extend_from_slice(b"$-1\r\n"),
        ItemKind::NullArray => bytes.extend_from_slice(b"*-1\r\n"),
        ItemKind::String => write_header(bytes, b'$', length),
        ItemKind::Status => bytes.push(b'+'),
        ItemKind::Error => bytes.push(b'-'),
        ItemKind::Double => bytes.push(b','),
        ItemKind::Verbatim => {
            write_header(bytes, b'=', b"txt:".len() + length);
            bytes.extend_from_slice(b"txt:");
        }
        ItemKind::Array => write_header(bytes, b'*', length),
        ItemKind::Push => write_header(bytes, b'>', length),
        ItemKind::Set => write_header(bytes, b'~', length),
        ItemKind::Map => write_header(bytes, b'%', length),
    }
}

//! The one interface to which commands write their replies.
//!
//! Each method chooses a [`ReplyItem`] by the version of RESP. A script gets the items themselves,
//! and a client their encoding.

use super::{Encoding, Mark, Output};
use crate::core::write::Value;
use crate::core::write::score::Score;
use crate::lua::ReplyItem;
use crate::redis::resp::doubles;
use crate::redis::resp::error::{CommandError, CommandResult, DAMAGED};
use crate::redis::resp::request::write_header;

/// The kind of a reply that consists of other replies. RESP 2 has arrays in place of all.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Aggregate {
    Array,
    Set,
    /// Its length counts pairs.
    Map,
    /// Its length counts pairs, which are arrays of their own in RESP 3.
    Pairs,
    /// It concerns a subscription.
    Push,
}

impl Output {
    pub(crate) fn ok(&mut self) {
        self.status("OK");
    }

    pub(crate) fn status(&mut self, text: &'static str) {
        self.push_text(ReplyItem::Status, text.as_bytes());
    }

    pub(crate) fn error(&mut self, error: &CommandError) {
        let text = format!("{} {error}", error.code()).replace(['\r', '\n'], " ");
        self.push_text(ReplyItem::Error, text.as_bytes());
    }

    pub(crate) fn integer(&mut self, number: impl TryInto<i64>) {
        self.push(ReplyItem::Integer(number.try_into().unwrap_or(i64::MAX)));
    }

    /// Writes 1 or 0.
    pub(crate) fn flag(&mut self, is_true: bool) {
        self.integer(is_true);
    }

    pub(crate) fn null(&mut self) {
        self.push(if self.is_resp3 {
            ReplyItem::Null
        } else {
            ReplyItem::NullString
        });
    }

    pub(crate) fn null_array(&mut self) {
        self.push(if self.is_resp3 {
            ReplyItem::Null
        } else {
            ReplyItem::NullArray
        });
    }

    pub(crate) fn bulk(&mut self, bytes: impl AsRef<[u8]>) -> CommandResult {
        self.push_data(ReplyItem::String, bytes.as_ref())
    }

    /// Writes a compressed string, without a copy of its expanded bytes.
    pub(crate) fn expanded(&mut self, string: &Value) -> CommandResult {
        let length = string.expanded_size();
        self.reserve(length)?;
        self.push(ReplyItem::String(length));
        self.bytes.reserve(length + 2);
        let is_whole = string.expand_onto(&mut self.bytes);
        self.end_text();
        is_whole.then_some(()).ok_or(DAMAGED)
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
        self.push_data(ReplyItem::Double, text.as_bytes())
    }

    /// Writes a text for people, which clients show without quotes.
    pub(crate) fn verbatim(&mut self, text: &str) -> CommandResult {
        if !self.is_resp3 {
            return self.bulk(text);
        }
        self.push_data(ReplyItem::Verbatim, text.as_bytes())
    }

    /// Writes the header of an aggregate. Its items must follow.
    pub(crate) fn begin(&mut self, aggregate: Aggregate, length: usize) {
        self.push(match (aggregate, self.is_resp3) {
            (Aggregate::Set, true) => ReplyItem::Set(length),
            (Aggregate::Push, true) => ReplyItem::Push(length),
            (Aggregate::Map, true) => ReplyItem::Map(length),
            (Aggregate::Map | Aggregate::Pairs, false) => ReplyItem::Array(2 * length),
            _ => ReplyItem::Array(length),
        });
    }

    /// Makes an aggregate of the items that follow `mark`.
    pub(crate) fn enclose(&mut self, mark: Mark, aggregate: Aggregate, length: usize) {
        let end = self.bytes.len();
        self.begin(aggregate, length);
        let header = self.bytes.len() - end;
        match &mut self.encoding {
            Encoding::Resp => self.bytes[mark.bytes..].rotate_right(header),
            Encoding::Lua(items) => items[mark.items..].rotate_right(1),
        }
    }

    /// Adds a text that needs room in the budget.
    fn push_data(&mut self, kind: fn(usize) -> ReplyItem, text: &[u8]) -> CommandResult {
        self.reserve(text.len())?;
        self.push_text(kind, text);
        Ok(())
    }

    fn push_text(&mut self, kind: fn(usize) -> ReplyItem, text: &[u8]) {
        self.push(kind(text.len()));
        self.bytes.reserve(text.len() + 2);
        self.bytes.extend_from_slice(text);
        self.end_text();
    }

    fn push(&mut self, item: ReplyItem) {
        match &mut self.encoding {
            Encoding::Resp => encode(item, &mut self.bytes),
            Encoding::Lua(items) => items.push(item),
        }
    }

    fn end_text(&mut self) {
        if let Encoding::Resp = self.encoding {
            self.bytes.extend_from_slice(b"\r\n");
        }
    }
}

/// Appends `item` in RESP, up to the start of its text.
fn encode(item: ReplyItem, bytes: &mut Vec<u8>) {
    match item {
        ReplyItem::Integer(number) => write_header(bytes, b':', number),
        ReplyItem::Null => bytes.extend_from_slice(b"_\r\n"),
        ReplyItem::NullString => bytes.extend_from_slice(b"$-1\r\n"),
        ReplyItem::NullArray => bytes.extend_from_slice(b"*-1\r\n"),
        ReplyItem::String(length) => write_header(bytes, b'$', length),
        ReplyItem::Status(_) => bytes.push(b'+'),
        ReplyItem::Error(_) => bytes.push(b'-'),
        ReplyItem::Double(_) => bytes.push(b','),
        ReplyItem::Verbatim(length) => {
            write_header(bytes, b'=', b"txt:".len() + length);
            bytes.extend_from_slice(b"txt:");
        }
        ReplyItem::Array(count) => write_header(bytes, b'*', count),
        ReplyItem::Push(count) => write_header(bytes, b'>', count),
        ReplyItem::Set(count) => write_header(bytes, b'~', count),
        ReplyItem::Map(count) => write_header(bytes, b'%', count),
    }
}

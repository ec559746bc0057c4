//! Splits a stream of bytes into server-sent events, as the HTML standard defines them.
//!
//! Only CR, LF and CRLF end a line. A message is complete at a blank line, so a message that the
//! connection cuts off is never returned. Each byte is examined once, however it is chunked.

use std::mem;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// One server-sent event.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Message {
    /// Empty if the message has no `event` field.
    pub(super) name: String,
    /// `None` if the message has no `id` field, or an empty one.
    pub(super) id: Option<String>,
    /// The `data` fields, joined by LF.
    pub(super) data: Vec<u8>,
}

#[derive(Debug, Default)]
pub(super) struct Parser {
    /// The start of a line whose end has not arrived.
    line: Vec<u8>,
    /// The fields since the last blank line. Each line of `data` still has its LF.
    message: Message,
    follows_cr: bool,
    is_past_first_line: bool,
}

impl Parser {
    /// Returns the messages that `bytes` complete.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> Vec<Message> {
        let mut messages = Vec::new();
        for piece in bytes.split_inclusive(|byte| matches!(byte, b'\r' | b'\n')) {
            let followed_cr = mem::replace(&mut self.follows_cr, piece.ends_with(b"\r"));
            match piece {
                [b'\n'] if followed_cr => {}
                [text @ .., b'\r' | b'\n'] => {
                    self.line.extend_from_slice(text);
                    messages.extend(self.end_line());
                }
                text => self.line.extend_from_slice(text),
            }
        }
        messages
    }

    fn end_line(&mut self) -> Option<Message> {
        let line = mem::take(&mut self.line);
        let mut line = line.as_slice();
        if !mem::replace(&mut self.is_past_first_line, true) {
            line = line.trim_prefix(BYTE_ORDER_MARK);
        }
        if line.is_empty() {
            let mut message = mem::take(&mut self.message);
            // A message without a `data` field is no event.
            return message.data.pop().map(|_| message);
        }
        let mut parts = line.splitn(2, |byte| *byte == b':');
        let field = parts.next()?;
        let value = parts.next().unwrap_or_default();
        let value = value.trim_prefix(b" ");
        let text = || String::from_utf8_lossy(value).into_owned();
        match field {
            b"event" => self.message.name = text(),
            b"id" => self.message.id = (!value.is_empty()).then(text),
            b"data" => {
                self.message.data.extend_from_slice(value);
                self.message.data.push(b'\n');
            }
            _ => {}
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(name: &str, id: Option<&str>, data: &str) -> Message {
        Message {
            name: name.to_owned(),
            id: id.map(str::to_owned),
            data: data.into(),
        }
    }

    /// Parses `text` in chunks of every size, and asserts that the size makes no difference.
    fn parse(text: &str) -> Vec<Message> {
        let whole = Parser::default().feed(text.as_bytes());
        for size in 1..text.len() {
            let mut parser = Parser::default();
            let chunks = text.as_bytes().chunks(size);
            let messages: Vec<_> = chunks.flat_map(|chunk| parser.feed(chunk)).collect();
            assert_eq!(messages, whole, "chunks of {size} bytes");
        }
        whole
    }

    #[test]
    fn lines_end_with_lf_cr_or_both() {
        for end in ["\n", "\r", "\r\n"] {
            let text = "event: put\nid: 7\ndata: {}\n\ndata: 1\n\n".replace('\n', end);
            let expected = [message("put", Some("7"), "{}"), message("", None, "1")];
            assert_eq!(parse(&text), expected, "{end:?}");
        }
    }

    #[test]
    fn data_lines_are_joined_and_lose_only_one_leading_space() {
        let expected = [message("", None, "a\n b\n\nc: d")];
        assert_eq!(parse("data:a\ndata:  b\ndata\ndata: c: d\n\n"), expected);
    }

    #[test]
    fn unicode_line_separators_and_field_names_in_data_stay_data() {
        let data = "\u{2028}data: x\u{2029}\u{85}\u{b}event: reset";
        let text = format!("data: {data}\n\n");
        assert_eq!(parse(&text), [message("", None, data)]);
    }

    #[test]
    fn a_byte_order_mark_comments_unknown_fields_and_messages_without_data_are_ignored() {
        let text =
            "\u{feff}data: 1\n:\nretry: 5\n: data: 2\n\n\nevent: reset\nid: 3\n\ndata: 4\n\n";
        let expected = [message("", None, "1"), message("", None, "4")];
        assert_eq!(parse(text), expected);
    }

    #[test]
    fn a_message_is_returned_only_after_its_blank_line() {
        let text = "event: put\nid: 7\ndata: {}\n\n";
        for length in 0..text.len() {
            assert!(parse(&text[..length]).is_empty(), "{length}");
        }
    }
}

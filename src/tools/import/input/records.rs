//! Splits a text into records, and holds only one record in memory at a time.
//!
//! A record is a JSON object, or a line of other text. The input may have one object per line,
//! objects that span several lines, or an array of objects. The array may be the `kvs` member of an
//! etcd response. In that case, the response's other members form one more record, which follows
//! the array's elements.
//!
//! The splitter only matches brackets and quotes; `serde_json` parses each record. `serde_json`
//! could not do the splitting too, because it cannot resume after a faulty line or skip a comment.

use std::fmt;
use std::io::{self, BufRead};

use super::members::is_etcd_response;
use crate::core::accounting::databases::REDIS_KEY_ROOT;

/// The size limit for a record. A longer record could not be written, because no replica accepts a
/// request of more than 1 GiB. Redis keys are exempt, because a Redis collection can be written in
/// several requests.
const RECORD_MAX_BYTES: usize = (1 << 30) + (64 << 10);
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// The position of a record in the input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) line: u64,
    /// The number of the record within its array, from 1. `None` outside an array.
    element: Option<u64>,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.element {
            None => write!(f, "line {}", self.line),
            Some(element) => write!(f, "line {}, entry {element}", self.line),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) place: Place,
    /// The text without surrounding whitespace. It may be invalid UTF-8.
    pub(crate) bytes: Vec<u8>,
    pub(crate) is_in_etcd_response: bool,
}

/// An array whose end has not been read yet.
struct OpenArray {
    first_line: u64,
    elements: u64,
    /// The text of the etcd response up to the array's first element. `None` for a plain array.
    response: Option<Vec<u8>>,
}

/// The reason why the reading of a JSON object stopped.
#[derive(PartialEq, Eq)]
enum Stop {
    Closed,
    /// The object lacks its end.
    CutOff,
    /// The `kvs` array of an etcd response has begun.
    EtcdArray,
}

/// Splits the input into records: JSON objects, or lines of other text.
pub(crate) struct Records<'a> {
    input: Box<dyn BufRead + 'a>,
    line: u64,
    /// The number of spaces and tabs at the start of the current line.
    indent: usize,
    is_in_indent: bool,
    is_after_carriage_return: bool,
    array: Option<OpenArray>,
    has_seen_array: bool,
}

impl<'a> Records<'a> {
    pub(crate) fn new(input: Box<dyn BufRead + 'a>) -> Self {
        Self {
            input,
            line: 1,
            indent: 0,
            is_in_indent: true,
            is_after_carriage_return: false,
            array: None,
            has_seen_array: false,
        }
    }

    /// Returns the next record, or `None` at the end. After an error, the rest of the input cannot
    /// be split.
    pub(crate) fn read(&mut self) -> io::Result<Option<Record>> {
        loop {
            let mut bytes = Vec::new();
            self.take_while(&mut bytes, |it| it.is_ascii_whitespace() || it == b',')?;
            bytes.clear();
            let line = self.line;
            match (self.peek()?, &self.array) {
                (None, None) => return Ok(None),
                (None, Some(array)) => return Err(array.damage("is cut off")),
                (Some(b'{'), _) => self.read_object(&mut bytes, 0)?,
                (Some(b'['), None) => self.open_array(&mut bytes)?,
                (Some(b']'), Some(_)) => self.close_array(&mut bytes)?,
                (Some(_), _) => self.read_text(&mut bytes)?,
            }
            bytes.truncate(bytes.trim_ascii_end().len());
            if !bytes.is_empty() {
                return Ok(Some(self.record(line, bytes)));
            }
        }
    }

    /// True if a top-level array or an etcd `kvs` array has begun in the input read so far, even an
    /// empty one.
    pub(crate) fn has_seen_array(&self) -> bool {
        self.has_seen_array
    }

    fn record(&mut self, line: u64, bytes: Vec<u8>) -> Record {
        let element = self.array.as_mut().map(|array| {
            array.elements += 1;
            array.elements
        });
        Record {
            place: Place { line, element },
            bytes,
            is_in_etcd_response: self.array.as_ref().is_some_and(|it| it.response.is_some()),
        }
    }

    /// Reads the rest of an object into `bytes`; `depth` is the number of its brackets that are
    /// already open. Leaves `bytes` empty if the object turns out to be an etcd response.
    fn read_object(&mut self, bytes: &mut Vec<u8>, depth: usize) -> io::Result<()> {
        let first_line = self.line;
        match (self.match_brackets(bytes, depth)?, &self.array) {
            (Stop::EtcdArray, _) => self.begin_array(Some(std::mem::take(bytes))),
            (Stop::CutOff, Some(array)) => {
                let fault = format!("is cut off or malformed in line {first_line}");
                return Err(array.damage(&fault));
            }
            (Stop::CutOff, None) if depth > 0 => {
                return Err(io::Error::other("the etcd response is cut off"));
            }
            (Stop::Closed, None) => self.take_trailing_text(bytes)?,
            (Stop::Closed, Some(_)) | (Stop::CutOff, None) => {}
        }
        Ok(())
    }

    fn match_brackets(&mut self, bytes: &mut Vec<u8>, mut depth: usize) -> io::Result<Stop> {
        // Outside an array, an unclosed object ends at the next line that starts with `{` and is
        // indented no further. Objects nested in a pretty-printed object are indented further, so
        // they do not end the outer object.
        let indent = self.indent;
        let is_top_level = self.array.is_none();
        let is_sibling = |records: &Self| records.is_in_indent && records.indent <= indent;
        loop {
            self.take_while(bytes, |it| !matches!(it, b'"' | b'{' | b'}' | b'[' | b']'))?;
            let bracket = match self.peek()? {
                Some(b'{') if is_top_level && depth > 0 && is_sibling(self) => {
                    return Ok(Stop::CutOff);
                }
                Some(b'"') if self.take_string(bytes)? => continue,
                None | Some(b'"') => return Ok(Stop::CutOff),
                Some(bracket) => bracket,
            };
            self.take_one(bytes)?;
            match (bracket, depth) {
                (b'[', 1) if is_top_level && opens_etcd_array(bytes) => return Ok(Stop::EtcdArray),
                (b'{' | b'[', _) => depth += 1,
                (_, 1) => return Ok(Stop::Closed),
                _ => depth -= 1,
            }
        }
    }

    /// Reads a string with its quotes. Returns false if the line ends before the closing quote.
    fn take_string(&mut self, bytes: &mut Vec<u8>) -> io::Result<bool> {
        self.take_one(bytes)?;
        let mut is_escaped = false;
        self.take_while(bytes, |byte| {
            let is_end = matches!(byte, b'\n' | b'\r') || (byte == b'"' && !is_escaped);
            is_escaped = byte == b'\\' && !is_escaped;
            !is_end
        })?;
        let is_closed = self.peek()? == Some(b'"');
        if is_closed {
            self.take_one(bytes)?;
        }
        Ok(is_closed)
    }

    /// Appends the rest of the line to the object in `bytes`, unless that rest is a comment or
    /// another object. The appended text makes the whole record invalid on purpose, because a stray
    /// brace may have closed the object early.
    fn take_trailing_text(&mut self, bytes: &mut Vec<u8>) -> io::Result<()> {
        let length = bytes.len();
        self.take_while(bytes, |it| matches!(it, b' ' | b'\t' | b','))?;
        if self.peek()? != Some(b'{') {
            let gap_end = bytes.len();
            self.take_line(bytes)?;
            if !is_blank_or_comment(&bytes[gap_end..]) {
                return Ok(());
            }
        }
        bytes.truncate(length);
        Ok(())
    }

    /// Consumes a `[`, and enters the array if the bracket starts an array of objects. Otherwise,
    /// as for the line `[backup]`, reads the line into `bytes` as plain text.
    fn open_array(&mut self, bytes: &mut Vec<u8>) -> io::Result<()> {
        self.take_one(bytes)?;
        self.take_while(bytes, |it| matches!(it, b' ' | b'\t'))?;
        if let None | Some(b'{' | b']' | b'\n' | b'\r' | b'#' | b'/') = self.peek()? {
            bytes.clear();
            self.begin_array(None);
            return Ok(());
        }
        self.take_line(bytes)
    }

    fn begin_array(&mut self, response: Option<Vec<u8>>) {
        self.has_seen_array = true;
        self.array = Some(OpenArray {
            first_line: self.line,
            elements: 0,
            response,
        });
    }

    /// Leaves an array, and reads the rest of the enclosing etcd response, if there is one.
    fn close_array(&mut self, bytes: &mut Vec<u8>) -> io::Result<()> {
        let Some(response) = self.array.take().and_then(|array| array.response) else {
            return self.take_one(&mut Vec::new());
        };
        *bytes = response;
        self.take_one(bytes)?;
        self.read_object(bytes, 1)
    }

    /// Reads a line that is not JSON. Leaves `bytes` empty for a comment, and for the byte order
    /// mark that starts each of several concatenated files.
    fn read_text(&mut self, bytes: &mut Vec<u8>) -> io::Result<()> {
        let mut mark = BYTE_ORDER_MARK.iter();
        self.take_while(bytes, |byte| mark.next() == Some(&byte))?;
        if bytes != BYTE_ORDER_MARK {
            self.take_line(bytes)?;
        }
        if bytes == BYTE_ORDER_MARK || is_blank_or_comment(bytes) {
            bytes.clear();
        } else if let Some(array) = &self.array {
            let fault = format!("holds something other than an object in line {}", self.line);
            return Err(array.damage(&fault));
        }
        Ok(())
    }

    fn peek(&mut self) -> io::Result<Option<u8>> {
        Ok(self.input.fill_buf()?.first().copied())
    }

    fn take_line(&mut self, bytes: &mut Vec<u8>) -> io::Result<()> {
        self.take_while(bytes, |it| !matches!(it, b'\n' | b'\r'))
    }

    fn take_one(&mut self, bytes: &mut Vec<u8>) -> io::Result<()> {
        let mut is_first = true;
        self.take_while(bytes, |_| std::mem::take(&mut is_first))
    }

    /// Moves input to `bytes`, up to the first byte that `accepts` rejects.
    fn take_while(
        &mut self,
        bytes: &mut Vec<u8>,
        mut accepts: impl FnMut(u8) -> bool,
    ) -> io::Result<()> {
        loop {
            let chunk = self.input.fill_buf()?;
            let end = chunk.iter().position(|byte| !accepts(*byte));
            let start = bytes.len();
            let length = end.unwrap_or(chunk.len());
            bytes.extend_from_slice(&chunk[..length]);
            self.input.consume(length);
            for byte in &bytes[start..] {
                self.advance_position(*byte);
            }
            if bytes.len() > RECORD_MAX_BYTES && !is_exported_redis_key(bytes) {
                let message = format!("the record in line {} is longer than 1 GiB", self.line);
                return Err(io::Error::other(message));
            }
            if end.is_some() || length == 0 {
                return Ok(());
            }
        }
    }

    /// Counts LF, CRLF and CR as one line end each.
    fn advance_position(&mut self, byte: u8) {
        match byte {
            b'\n' if self.is_after_carriage_return => {}
            b'\n' | b'\r' => (self.line, self.indent, self.is_in_indent) = (self.line + 1, 0, true),
            b' ' | b'\t' if self.is_in_indent => self.indent += 1,
            _ => self.is_in_indent = false,
        }
        self.is_after_carriage_return = byte == b'\r';
    }
}

impl OpenArray {
    fn damage(&self, fault: &str) -> io::Error {
        let line = self.first_line;
        io::Error::other(format!("the JSON array that starts in line {line} {fault}"))
    }
}

fn is_exported_redis_key(start: &[u8]) -> bool {
    let key = start.strip_prefix(br#"{"key":""#);
    key.is_some_and(|it| it.starts_with(REDIS_KEY_ROOT.as_bytes()))
}

fn is_blank_or_comment(text: &[u8]) -> bool {
    let is_blank = || str::from_utf8(text).is_ok_and(|text| text.trim().is_empty());
    text.starts_with(b"#") || text.starts_with(b"//") || is_blank()
}

/// True if `start`, which ends with a bracket, is an etcd response up to its first entry.
fn opens_etcd_array(start: &[u8]) -> bool {
    let name = start[..start.len() - 1].trim_ascii_end().strip_suffix(b":");
    name.is_some_and(|name| name.trim_ascii_end().ends_with(br#""kvs""#))
        && is_etcd_response(&[start, b"]}"].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns each record after its place, and then the error, if any. The result must not depend
    /// on the size of the reader's buffer.
    fn split(text: &str) -> Vec<String> {
        let [whole, bytewise] = [text.len(), 1].map(|capacity| {
            let input = io::BufReader::with_capacity(capacity, text.as_bytes());
            let mut records = Records::new(Box::new(input));
            let mut found = Vec::new();
            loop {
                match records.read() {
                    Ok(Some(Record { place, bytes, .. })) => {
                        found.push(format!("{place}: {}", String::from_utf8(bytes).unwrap()));
                    }
                    Ok(None) => return found,
                    Err(error) => return [found, vec![error.to_string()]].concat(),
                }
            }
        });
        assert_eq!(whole, bytewise);
        whole
    }

    #[test]
    fn lines_are_counted_alike_for_all_line_ends() {
        for end in ["\n", "\r\n", "\r"] {
            let text = ["[title]", "", "# {", "\u{feff}{} // }", " {},{}"].join(end);
            let expected = ["line 1: [title]", "line 4: {}", "line 5: {}", "line 5: {}"];
            assert_eq!(split(&text), expected);
        }
    }

    #[test]
    fn brackets_and_quotes_in_strings_end_nothing() {
        let object = r#"{"a":"}\"]\\","b":["{"]}"#;
        assert_eq!(split(object), [format!("line 1: {object}")]);
    }

    #[test]
    fn a_faulty_line_does_not_take_the_next_one_with_it() {
        for faulty in [
            r#"{"a":"b"#,
            r#"{"a":"b\"#,
            r#"{"a":["#,
            r#"{"a":1},"b":2}"#,
        ] {
            let expected = [format!("line 1: {faulty}"), "line 2: {}".to_owned()];
            assert_eq!(split(&format!("{faulty}\n{{}}")), expected);
            assert_eq!(split(&format!("  {faulty}\n  {{}}")), expected);
        }
    }

    #[test]
    fn a_pretty_printed_object_is_one_record() {
        let object = "{\n  \"a\": [\n    {}\n  ]\n}";
        let expected = [format!("line 1: {object}"), format!("line 6: {object}")];
        assert_eq!(split(&format!("{object}\n{object}\n")), expected);
    }

    #[test]
    fn an_etcd_response_follows_its_entries() {
        let expected = [
            r#"line 1, entry 1: {"a":1}"#,
            "line 1, entry 2: {}",
            r#"line 1: {"header":{"revision":1},"kvs":[],"count":2}"#,
        ];
        assert_eq!(
            split(r#"{"header":{"revision":1},"kvs":[{"a":1},{}],"count":2}"#),
            expected
        );
        let entry = r#"{"key":"k","kvs":[{}],"value":1}"#;
        assert_eq!(split(entry), [format!("line 1: {entry}")]);
    }

    #[test]
    fn a_document_that_is_cut_off_at_any_point_is_an_error() {
        for (start, rest) in [
            ("[", r#"{"a":"b"}, {}]"#),
            (r#"{"header":{"revision":1},"kvs":["#, r#"{}],"count":1}"#),
        ] {
            for length in 0..rest.len() {
                let found = split(&format!("{start}{}", &rest[..length]));
                assert!(found.last().unwrap().contains("is cut off"), "{found:?}");
            }
        }
    }
}

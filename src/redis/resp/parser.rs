//! Parses a stream of RESP requests: flat arrays of bulk strings, and inline commands.
//!
//! Invariants:
//! - The results do not depend on how the stream is split into reads.
//! - Memory grows only with the bytes that have arrived, never with a declared length.
//! - A request beyond the limits is reported at once and then skipped, so its connection stays
//!   usable, and no part of the request is taken for a command.

use super::inline;
use super::request::Request;
use crate::core::write::boxes::integer;

const LINE_MAX_BYTES: usize = 64 << 10;

/// The size of the largest string in Redis, which no client exceeds.
const DECLARED_MAX: usize = 512 << 20;

/// The limits on the size of one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequestLimits {
    /// The bytes of all arguments together.
    pub bytes: usize,
    /// The number of arguments, including the name.
    pub arguments: usize,
}

/// The reason why the parser could not produce a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ParseError {
    /// The request exceeds these limits. The parser goes on with the next request.
    TooLarge(RequestLimits),
    /// The node has no memory for the request at the moment. The parser goes on with the next
    /// request.
    NoRoom,
    /// The bytes are not RESP. The parser ignores all further input.
    Malformed(&'static str),
    /// The bytes are an HTTP request, which any web page can send. The parser ignores all further
    /// input.
    Http,
}

impl ParseError {
    /// True if the parser ignores all further input.
    pub(crate) fn ends_stream(self) -> bool {
        matches!(self, Self::Malformed(_) | Self::Http)
    }
}

/// The part of the stream that the parser expects next.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Expected {
    /// An array's header, or an inline command.
    #[default]
    Request,
    /// A bulk string's header.
    Length,
    /// This many bytes of a bulk string.
    Content(usize),
    /// The line break after a bulk string.
    End,
    Nothing,
}

/// An incremental parser for the requests of one connection.
#[derive(Debug, Default)]
pub struct Parser {
    expected: Expected,
    /// The start of a line whose end has not arrived.
    line: Vec<u8>,
    arguments_left: usize,
    /// The incomplete request; `None` between requests, and while a request is being skipped.
    request: Option<Request>,
}

type Step = Result<Option<Request>, ParseError>;

impl Parser {
    /// Consumes `input` up to the end of the next request. Returns `None` once `input` is used up.
    pub fn parse(
        &mut self,
        input: &mut &[u8],
        limits: RequestLimits,
    ) -> Option<Result<Request, ParseError>> {
        while !input.is_empty() {
            let step = match self.expected {
                Expected::Nothing => break,
                Expected::Content(left) => {
                    self.read_content(input, left);
                    continue;
                }
                Expected::End if self.line.is_empty() && input.starts_with(b"\r\n") => {
                    *input = &input[2..];
                    Ok(self.end_argument())
                }
                _ => self.read_line(input, limits),
            };
            if step.as_ref().is_err_and(|it| it.ends_stream()) {
                self.fail();
            }
            if let Some(result) = step.transpose() {
                return Some(result);
            }
        }
        *input = &[];
        None
    }

    /// Returns the memory of the incomplete request.
    pub fn weight(&self) -> usize {
        self.line.len() + self.request.as_ref().map_or(0, Request::weight)
    }

    /// True if a request has begun, and has not ended.
    pub(crate) fn is_within_request(&self) -> bool {
        self.expected != Expected::Request || !self.line.is_empty()
    }

    /// Discards the incomplete request for lack of memory, and returns the error to report for it.
    pub(crate) fn abandon(&mut self) -> ParseError {
        if self.request.take().is_some() {
            return ParseError::NoRoom;
        }
        self.fail();
        ParseError::Malformed("no memory for a long line")
    }

    fn fail(&mut self) {
        *self = Self::default();
        self.expected = Expected::Nothing;
    }

    fn read_content(&mut self, input: &mut &[u8], left: usize) {
        let (content, rest) = input.split_at(left.min(input.len()));
        *input = rest;
        if let Some(request) = &mut self.request {
            request.push(content);
        }
        self.expected = match left - content.len() {
            0 => Expected::End,
            left => Expected::Content(left),
        };
    }

    fn read_line(&mut self, input: &mut &[u8], limits: RequestLimits) -> Step {
        let end = input.iter().position(|byte| *byte == b'\n');
        let (part, rest) = input.split_at(end.unwrap_or(input.len()));
        *input = rest.get(1..).unwrap_or_default();
        if self.line.len() + part.len() > LINE_MAX_BYTES {
            return Err(ParseError::Malformed("too big inline request"));
        }
        if end.is_some() && self.line.is_empty() {
            return self.take_line(part, limits);
        }
        self.line.extend_from_slice(part);
        if end.is_none() {
            return Ok(None);
        }
        let line = std::mem::take(&mut self.line);
        self.take_line(&line, limits)
    }

    /// Handles a complete line. `line` lacks its final line feed.
    fn take_line(&mut self, line: &[u8], limits: RequestLimits) -> Step {
        match (self.expected, line) {
            (Expected::Request, [b'*', count @ ..]) => self.begin_request(count, limits),
            (Expected::Request, _) => parse_inline(line, limits),
            (Expected::Length, [b'$', length @ ..]) => self.begin_argument(length, limits),
            (Expected::Length, _) => Err(ParseError::Malformed("expected '$'")),
            (_, b"\r") => Ok(self.end_argument()),
            _ => Err(ParseError::Malformed(
                "a bulk string differs from its length",
            )),
        }
    }

    fn begin_request(&mut self, count: &[u8], limits: RequestLimits) -> Step {
        if matches!(count, b"0\r" | b"-1\r") {
            return Ok(None);
        }
        self.arguments_left =
            declared(count).ok_or(ParseError::Malformed("invalid multibulk length"))?;
        self.expected = Expected::Length;
        if self.arguments_left > limits.arguments {
            return Err(ParseError::TooLarge(limits));
        }
        self.request = Some(Request::preallocated());
        Ok(None)
    }

    fn begin_argument(&mut self, length: &[u8], limits: RequestLimits) -> Step {
        let length = declared(length).ok_or(ParseError::Malformed("invalid bulk length"))?;
        self.expected = Expected::Content(length);
        match self.request.take_if(|it| it.size() + length > limits.bytes) {
            Some(_) => Err(ParseError::TooLarge(limits)),
            None => Ok(None),
        }
    }

    fn end_argument(&mut self) -> Option<Request> {
        if let Some(request) = &mut self.request {
            request.end_argument();
        }
        self.arguments_left -= 1;
        if self.arguments_left > 0 {
            self.expected = Expected::Length;
            return None;
        }
        self.expected = Expected::Request;
        self.request.take()
    }
}

fn declared(text: &[u8]) -> Option<usize> {
    let number = usize::try_from(integer(text.strip_suffix(b"\r")?)?).ok();
    number.filter(|it| *it <= DECLARED_MAX)
}

fn parse_inline(line: &[u8], limits: RequestLimits) -> Step {
    if inline::is_http(line) {
        return Err(ParseError::Http);
    }
    let request =
        inline::split(line).ok_or(ParseError::Malformed("unbalanced quotes in request"))?;
    if request.count() > limits.arguments || request.size() > limits.bytes {
        return Err(ParseError::TooLarge(limits));
    }
    Ok(Some(request).filter(|it| it.count() > 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_gives_the_same_requests_in_pieces_of_any_size() {
        let limits = RequestLimits {
            bytes: 8,
            arguments: 3,
        };
        let stream = b"*2\r\n$3\r\na\r\n\r\n$0\r\n\r\n*0\r\n\r\n x\"\\x41 \" '\\''\n\
                       *2\r\n$9\r\nFLUSHALL\n\r\n$1\r\nb\r\nc\n*1\r\n:1\r\nignored\n";
        let expected = [
            Ok(b"a\r\n|".to_vec()),
            Ok(b"xA |'".to_vec()),
            Err(ParseError::TooLarge(limits)),
            Ok(b"c".to_vec()),
            Err(ParseError::Malformed("expected '$'")),
        ];
        for size in 1..=stream.len() {
            let mut parser = Parser::default();
            let mut results = Vec::new();
            for mut piece in stream.chunks(size) {
                while let Some(result) = parser.parse(&mut piece, limits) {
                    results.push(result.map(|it| it.arguments(0).collect::<Vec<_>>().join(&b'|')));
                }
            }
            assert_eq!(results, expected, "{size}");
        }
    }
}

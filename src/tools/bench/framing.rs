//! Finds the status, the body and the end of an HTTP/1.1 response (RFC 9112 §6).

use std::mem::MaybeUninit;

use httparse::Status;

const HEADERS_MAX: usize = 64;

/// The reason why the received bytes are not a valid HTTP response.
pub(super) type Malformed = &'static str;

/// Parses one response after another. It keeps its position between calls, so a long response is
/// scanned once.
#[derive(Debug, Default)]
pub(super) struct ResponseParser {
    /// `None` until the head is complete.
    framing: Option<Framing>,
    /// The offset of the first byte that has not been consumed.
    position: usize,
    pub(super) status: u16,
    pub(super) has_retry_after: bool,
    /// True if the server closes the connection after this response.
    pub(super) closes: bool,
    pub(super) body: Vec<u8>,
}

/// How the end of a body is marked.
#[derive(Debug, Clone, Copy)]
enum Framing {
    Length(usize),
    Chunks,
    Close,
}

impl ResponseParser {
    /// Prepares for the next response.
    pub(super) fn reset(&mut self) {
        self.framing = None;
        self.position = 0;
        self.body.clear();
    }

    /// Returns true if the response is complete. `input` holds all bytes since the last reset, and
    /// `has_ended` says that the server has closed the connection.
    pub(super) fn parse(&mut self, input: &[u8], has_ended: bool) -> Result<bool, Malformed> {
        while self.framing.is_none() {
            if !self.parse_head(input)? {
                return Ok(false);
            }
        }
        let rest = &input[self.position..];
        let body = match self.framing {
            Some(Framing::Chunks) => return self.parse_chunks(input),
            Some(Framing::Length(length)) => rest.get(..length),
            Some(Framing::Close) | None => has_ended.then_some(rest),
        };
        self.body.extend_from_slice(body.unwrap_or_default());
        Ok(body.is_some())
    }

    /// Consumes the status line and the headers, or returns false if they are incomplete. An
    /// interim (1xx) response leaves `framing` unset, so the next response's head is parsed too.
    fn parse_head(&mut self, input: &[u8]) -> Result<bool, Malformed> {
        let mut headers = [const { MaybeUninit::uninit() }; HEADERS_MAX];
        let mut head = httparse::Response::new(&mut []);
        let parsed = httparse::ParserConfig::default().parse_response_with_uninit_headers(
            &mut head,
            &input[self.position..],
            &mut headers,
        );
        let Status::Complete(length) = parsed.map_err(|_| "the head is malformed")? else {
            return Ok(false);
        };
        self.position += length;
        self.status = head.code.unwrap_or_default();
        self.closes = head.version == Some(0);
        self.has_retry_after = false;
        let mut framing = Framing::Close;
        for httparse::Header { name, value } in &*head.headers {
            if name.eq_ignore_ascii_case("content-length") && !matches!(framing, Framing::Chunks) {
                let length = str::from_utf8(value).ok().and_then(|it| it.parse().ok());
                framing = Framing::Length(length.ok_or("Content-Length is malformed")?);
            } else if name.eq_ignore_ascii_case("transfer-encoding") && lists(value, b"chunked") {
                framing = Framing::Chunks;
            } else if name.eq_ignore_ascii_case("connection") {
                self.closes = lists(value, b"close") || self.closes && !lists(value, b"keep-alive");
            } else if name.eq_ignore_ascii_case("retry-after") {
                self.has_retry_after = true;
            }
        }
        self.framing = match self.status {
            100..200 => None,
            204 | 304 => Some(Framing::Length(0)),
            _ => Some(framing),
        };
        self.closes |= matches!(self.framing, Some(Framing::Close));
        Ok(true)
    }

    /// Consumes all complete chunks, and returns true after the last one and its trailers.
    fn parse_chunks(&mut self, input: &[u8]) -> Result<bool, Malformed> {
        const MALFORMED: Malformed = "a chunk is malformed";
        loop {
            let rest = &input[self.position..];
            let size_line = httparse::parse_chunk_size(rest).map_err(|_| MALFORMED)?;
            let Status::Complete((start, size)) = size_line else {
                return Ok(false);
            };
            if size == 0 {
                return Ok(rest.windows(4).any(|bytes| bytes == b"\r\n\r\n"));
            }
            let size = usize::try_from(size).map_err(|_| MALFORMED)?;
            match rest[start..].split_at_checked(size) {
                Some((chunk, [b'\r', b'\n', ..])) => self.body.extend_from_slice(chunk),
                Some((_, [_, _, ..])) => return Err(MALFORMED),
                _ => return Ok(false),
            }
            self.position += start + size + 2;
        }
    }
}

/// True if `word` is an item of the comma-separated header value, ignoring case.
fn lists(value: &[u8], word: &[u8]) -> bool {
    let mut items = value.split(|byte| *byte == b',');
    items.any(|item| item.trim_ascii().eq_ignore_ascii_case(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_complete_with_its_last_byte_however_it_arrives() {
        let mut parser = ResponseParser::default();
        for (text, closes) in [
            ("HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\nabc", false),
            ("HTTP/1.0 200 OK\r\nContent-Length: 3\r\n\r\nabc", true),
            (
                "HTTP/1.1 200 OK\r\nConnection: x, Close\r\nContent-Length: 3\r\n\r\nabc",
                true,
            ),
            (
                "HTTP/1.1 103 Hints\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nabc",
                false,
            ),
            (
                "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n\
                 1\r\na\r\n2;x=y\r\nbc\r\n0\r\nTrailer: 1\r\n\r\n",
                false,
            ),
        ] {
            for step in [1, text.len()] {
                parser.reset();
                for end in (0..=text.len()).step_by(step) {
                    let parsed = parser.parse(&text.as_bytes()[..end], false);
                    assert_eq!(parsed, Ok(end == text.len()), "{:?}", &text[..end]);
                }
                assert_eq!((parser.status, parser.closes), (200, closes), "{text:?}");
                assert_eq!(parser.body, b"abc");
            }
        }
    }

    #[test]
    fn a_body_without_a_length_ends_with_the_connection() {
        let mut parser = ResponseParser::default();
        let input = b"HTTP/1.1 200 OK\r\n\r\nabc";
        assert_eq!(parser.parse(input, false), Ok(false));
        assert_eq!(parser.parse(input, true), Ok(true));
        assert!(parser.closes && parser.body == b"abc");
    }

    #[test]
    fn other_bytes_are_refused() {
        for text in [
            "-ERR unknown command\r\n",
            "HTTP/1.1 200 OK\r\nContent-Length: -1\r\n\r\n",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nx\r\n",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nabc",
        ] {
            let parsed = ResponseParser::default().parse(text.as_bytes(), false);
            assert!(parsed.is_err(), "{text:?}");
        }
    }
}

//! The HTTP/1.1 client of all tests.
//!
//! It is hand-written because tests must control every byte: they send bodies with GET and DELETE,
//! pipelined requests, chunks and truncated requests.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::Value;
use serde_json::value::RawValue;

use super::endpoint::{Endpoint, Stream};
use super::metadata::Metadata;
use super::waiting::{TIMEOUT, eventually, now, pause};

/// The deadline for a response. It exceeds the default cap on a request's wait.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(40);

/// The error of a write that a replica has refused because its process was just paused.
pub(crate) const PAUSED: &str = "Replica was paused; try again later";

/// Sends one request on a new connection.
///
/// A busy machine can pause a replica at any time, so the request is repeated if it is refused with
/// [`PAUSED`]. Such a refusal has no effect. A test that expects it must use a [`Connection`].
pub(crate) fn request(to: impl Into<Endpoint>, request: &Request) -> io::Result<Response> {
    let to = to.into();
    let is_paused = |response: &Response| {
        response.status == 503 && String::from_utf8_lossy(&response.body).contains(PAUSED)
    };
    repeat_while(is_paused, || Connection::open(&to)?.request(request))
}

/// Calls `send` until its response is not refused, or [`TIMEOUT`] has passed. Returns the last
/// response.
fn repeat_while(
    is_refused: impl Fn(&Response) -> bool,
    mut send: impl FnMut() -> io::Result<Response>,
) -> io::Result<Response> {
    let start = now();
    loop {
        let response = send()?;
        if !is_refused(&response) || start.elapsed() >= TIMEOUT {
            return Ok(response);
        }
        pause();
    }
}

/// Returns the status of a GET, or `None` if no response arrives.
pub(crate) fn status(to: impl Into<Endpoint>, target: &str) -> Option<u16> {
    let response = request(to, &Request::new("GET", target));
    response.ok().map(|response| response.status)
}

/// Repeats a GET until it returns `status`.
#[track_caller]
pub(crate) fn await_status(to: impl Into<Endpoint>, target: &str, status: u16) {
    let to = to.into();
    let what = format!("{}{target} returns {status}", to.url());
    eventually(TIMEOUT, &what, || {
        match request(&to, &Request::new("GET", target)) {
            Ok(response) if response.status == status => Ok(()),
            other => Err(other),
        }
    });
}

#[derive(Clone)]
pub(crate) struct Request {
    head: String,
    body: Vec<u8>,
}

impl Request {
    /// Creates a request without a body. `target` is sent unescaped.
    pub(crate) fn new(method: &str, target: &str) -> Self {
        Self {
            head: format!("{method} {target} HTTP/1.1\r\nHost: replica\r\n"),
            body: Vec::new(),
        }
    }

    pub(crate) fn header(mut self, name: &str, value: &str) -> Self {
        self.head.extend([name, ": ", value, "\r\n"]);
        self
    }

    /// Lets the replica wait up to [`TIMEOUT`] for the request's dependencies.
    pub(crate) fn waiting(self) -> Self {
        self.header("Prefer", &format!("wait={}", TIMEOUT.as_secs()))
    }

    /// Sets the body and `Content-Length`.
    pub(crate) fn body(mut self, body: impl Into<Vec<u8>>) -> Self {
        self.body = body.into();
        let length = self.body.len().to_string();
        self.header("Content-Length", &length)
    }

    /// Sets the body to the text of `body`.
    pub(crate) fn json(self, body: &Value) -> Self {
        self.body(body.to_string())
    }

    /// Sets a chunked body.
    pub(crate) fn chunks(mut self, chunks: &[&[u8]]) -> Self {
        for chunk in chunks {
            self.body
                .extend_from_slice(format!("{:x}\r\n", chunk.len()).as_bytes());
            self.body.extend_from_slice(chunk);
            self.body.extend_from_slice(b"\r\n");
        }
        self.body.extend_from_slice(b"0\r\n\r\n");
        self.header("Transfer-Encoding", "chunked")
    }

    /// Returns the request as it is sent without a token.
    pub(crate) fn bytes(&self) -> Vec<u8> {
        [self.head.as_bytes(), b"\r\n", &self.body].concat()
    }
}

impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&truncated(&self.bytes()))
    }
}

/// Returns the start of `bytes` as text, to keep large bodies out of failure messages.
fn truncated(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).chars().take(600).collect()
}

/// A connection that can carry many requests.
#[derive(Debug)]
pub(crate) struct Connection {
    stream: BufReader<Stream>,
    token: Option<String>,
}

impl Connection {
    pub(crate) fn open(to: impl Into<Endpoint>) -> io::Result<Self> {
        let to = to.into();
        let stream = TcpStream::connect_timeout(&to.address, TIMEOUT)?;
        Self::over(stream, to)
    }

    /// Uses a socket that is already connected to `to`.
    pub(crate) fn over(stream: TcpStream, to: Endpoint) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
        stream.set_write_timeout(Some(RESPONSE_TIMEOUT))?;
        Ok(Self {
            stream: BufReader::new(Stream::over(stream, to.tls)?),
            token: to.token,
        })
    }

    /// Returns the certificate that the server presented, in DER form. Panics without TLS.
    pub(crate) fn certificate(&self) -> Vec<u8> {
        let tls = self.stream.get_ref().tls.as_ref();
        let chain = tls.and_then(|it| it.peer_certificates());
        chain.expect("a TLS connection")[0].to_vec()
    }

    /// Returns the start of a request with this connection's token, if any, as its first header.
    fn with_token(&self, start: &[u8]) -> Vec<u8> {
        let line = |token| format!("Authorization: Bearer {token}\r\n");
        let line = self.token.as_ref().map_or_default(line);
        let newline = start.iter().position(|&byte| byte == b'\n');
        let (request_line, rest) = start.split_at(newline.expect("a request line") + 1);
        [request_line, line.as_bytes(), rest].concat()
    }

    /// Returns `request` as this connection sends it: with its token, unless the request has an
    /// `Authorization` header.
    pub(crate) fn encode(&self, request: &Request) -> Vec<u8> {
        let head = request.head.to_ascii_lowercase();
        if head.contains("\nauthorization:") {
            request.bytes()
        } else {
            self.with_token(&request.bytes())
        }
    }

    /// Sends a request without reading its response.
    pub(crate) fn send_request(&mut self, request: &Request) -> io::Result<()> {
        self.send(&self.encode(request))
    }

    /// Sends raw bytes that begin with a request line, and adds this connection's token.
    pub(crate) fn send_start(&mut self, start: &[u8]) -> io::Result<()> {
        self.send(&self.with_token(start))
    }

    /// Sends raw bytes, and adds no token.
    pub(crate) fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.get_mut().write_all(bytes)
    }

    /// Sends a request and reads its response. A failed send is ignored if a response arrives,
    /// because a server may respond and close before it has read the whole request.
    pub(crate) fn request(&mut self, request: &Request) -> io::Result<Response> {
        let sent = self.send_request(request);
        let response = self.read_response();
        response.map_err(|error| sent.err().unwrap_or(error))
    }

    /// Sends a request, and repeats it for up to [`TIMEOUT`] while the response is a 503.
    pub(crate) fn request_with_retries(&mut self, request: &Request) -> Response {
        repeat_while(|response| response.status == 503, || self.request(request)).unwrap()
    }

    pub(crate) fn read_response(&mut self) -> io::Result<Response> {
        Response::read(&mut self.stream)
    }

    /// Reads only the status and the headers. That is the whole response to a HEAD request, even if
    /// the headers announce a body.
    pub(crate) fn read_head(&mut self) -> io::Result<Response> {
        read_head(&mut self.stream)
    }

    /// Reads the rest of a response whose `head` came from [`Connection::read_head`].
    pub(crate) fn read_body(&mut self, mut head: Response) -> io::Result<Response> {
        head.body = read_body(&mut self.stream, &head)?;
        Ok(head)
    }

    /// Appends the next chunk of a chunked response to `body`. Returns false after the last chunk.
    pub(crate) fn read_chunk(&mut self, body: &mut Vec<u8>) -> io::Result<bool> {
        read_chunk(&mut self.stream, body)
    }

    /// True if the server has sent data or closed the connection. Does not block.
    pub(crate) fn has_input(&mut self) -> bool {
        self.set_nonblocking(true);
        let input = self.stream.fill_buf().map(drop);
        self.set_nonblocking(false);
        !matches!(input, Err(error) if error.kind() == io::ErrorKind::WouldBlock)
    }

    fn set_nonblocking(&self, is_on: bool) {
        let socket = &self.stream.get_ref().socket;
        socket.set_nonblocking(is_on).expect("an open socket");
    }

    /// Waits until the server sends data or closes the connection. Returns true if it closed the
    /// connection.
    pub(crate) fn gets_closed(&mut self) -> bool {
        match self.stream.fill_buf() {
            Ok(bytes) => bytes.is_empty(),
            Err(error) => error.kind() == io::ErrorKind::ConnectionReset,
        }
    }
}

fn read_head(input: &mut impl BufRead) -> io::Result<Response> {
    let line = read_line(input)?;
    let status = line.split(' ').nth(1).and_then(|it| it.parse().ok());
    let mut response = Response {
        status: status.ok_or_else(|| io::Error::other("no status line"))?,
        headers: Vec::new(),
        body: Vec::new(),
    };
    loop {
        let line = read_line(input)?;
        if line.is_empty() {
            return Ok(response);
        }
        let (name, value) = line
            .split_once(':')
            .ok_or_else(|| io::Error::other(format!("not a header: {line}")))?;
        let header = (name.to_ascii_lowercase(), value.trim().to_owned());
        response.headers.push(header);
    }
}

fn read_body(input: &mut impl BufRead, head: &Response) -> io::Result<Vec<u8>> {
    let mut body = Vec::new();
    if let Some(length) = head.header("content-length") {
        body = vec![0; length.parse().map_err(io::Error::other)?];
        input.read_exact(&mut body)?;
    } else if head.header("transfer-encoding") == Some("chunked") {
        while read_chunk(input, &mut body)? {}
    } else {
        input.read_to_end(&mut body)?;
    }
    Ok(body)
}

/// Appends one chunk to `body`. Returns false after the last chunk.
fn read_chunk(input: &mut impl BufRead, body: &mut Vec<u8>) -> io::Result<bool> {
    let length = usize::from_str_radix(&read_line(input)?, 16).map_err(io::Error::other)?;
    let mut chunk = vec![0; length];
    input.read_exact(&mut chunk)?;
    body.append(&mut chunk);
    read_line(input)?;
    Ok(length > 0)
}

fn read_line(input: &mut impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    if input.read_line(&mut line)? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    line.truncate(line.trim_end_matches(['\r', '\n']).len());
    Ok(line)
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Response {
    pub(crate) status: u16,
    headers: Vec<(String, String)>,
    /// The body, with any chunked encoding removed.
    pub(crate) body: Vec<u8>,
}

impl Response {
    /// Reads the next response from `input`, skipping interim (1xx) responses.
    pub(crate) fn read(input: &mut impl BufRead) -> io::Result<Self> {
        loop {
            let mut response = read_head(input)?;
            if response.status >= 200 {
                response.body = read_body(input, &response)?;
                return Ok(response);
            }
        }
    }

    /// Returns the first header called `name`, which must be in lower case.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers(name).first().copied()
    }

    /// Like [`Response::header`], for a header that may be repeated.
    pub(crate) fn headers(&self, name: &str) -> Vec<&str> {
        let named = self.headers.iter().filter(|(n, _)| n == name);
        named.map(|(_, value)| value.as_str()).collect()
    }

    #[track_caller]
    pub(crate) fn text(&self) -> &str {
        std::str::from_utf8(&self.body).expect("a body in UTF-8")
    }

    #[track_caller]
    pub(crate) fn json(&self) -> Value {
        match serde_json::from_slice(&self.body) {
            Ok(json) => json,
            Err(error) => panic!("not JSON ({error}): {self:?}"),
        }
    }

    /// Returns the JSON text of a field of the body, exactly as it was sent.
    #[track_caller]
    pub(crate) fn member(&self, name: &str) -> Option<String> {
        let members: BTreeMap<String, Box<RawValue>> = match serde_json::from_slice(&self.body) {
            Ok(members) => members,
            Err(error) => panic!("not a JSON object ({error}): {self:?}"),
        };
        members.get(name).map(|raw| raw.get().to_owned())
    }

    #[track_caller]
    pub(crate) fn metadata(&self) -> Metadata {
        match self.member("causal-metadata") {
            Some(text) => Metadata::raw(text),
            None => panic!("no causal-metadata in {self:?}"),
        }
    }

    /// Returns the response as `Ok` if it has this status, and otherwise as `Err`.
    pub(crate) fn check_status(self, status: u16) -> Result<Self, Self> {
        if self.status == status {
            Ok(self)
        } else {
            Err(self)
        }
    }

    /// Asserts the status.
    #[track_caller]
    pub(crate) fn expect_status(self, status: u16) -> Self {
        assert!(self.status == status, "expected {status}, got {self:?}");
        self
    }

    /// Asserts the status, the JSON content type and the `result` field.
    #[track_caller]
    pub(crate) fn expect_result(self, status: u16, result: &str) -> Self {
        self.expect_member(status, "result", result)
    }

    /// Asserts the status, the JSON content type and the `error` field.
    #[track_caller]
    pub(crate) fn expect_error(self, status: u16, error: &str) -> Self {
        self.expect_member(status, "error", error)
    }

    #[track_caller]
    fn expect_member(self, status: u16, member: &str, text: &str) -> Self {
        let response = self.expect_status(status);
        let content_type = response.header("content-type").unwrap_or_default();
        assert!(content_type.starts_with("application/json"), "{response:?}");
        let found = response.member(member);
        assert_eq!(found, Some(format!("{text:?}")), "{response:?}");
        response
    }
}

impl fmt::Debug for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let body = truncated(&self.body);
        write!(f, "{} {:?} {body}", self.status, self.headers)
    }
}

//! An HTTP server whose responses a test chooses, and the request parser of all mock servers.

use std::io::{self, BufRead, BufReader, Write};

use super::http::Request;
use super::listener::{Listener, Server};

/// Answers each request at `listener` with the result of `script`. A connection stays open until
/// the client or a [`Reply::then_close`] closes it.
pub(crate) fn serve(
    listener: Listener,
    script: impl Fn(&Incoming) -> Reply + Send + Sync + 'static,
) -> Server {
    listener.serve(move |stream| {
        let mut input = BufReader::new(&stream);
        for turn in 0.. {
            let request = Incoming::read(&mut input)?;
            let reply = script(&Incoming { turn, ..request });
            (&stream).write_all(&reply.bytes)?;
            if reply.closes {
                break;
            }
        }
        Ok(())
    })
}

/// Like [`serve`], on a port that the system chooses.
pub(crate) fn start(script: impl Fn(&Incoming) -> Reply + Send + Sync + 'static) -> Server {
    serve(Listener::on_any_port(), script)
}

/// A request that a mock server has received.
#[derive(Debug, Clone)]
pub(crate) struct Incoming {
    /// The number of earlier requests on the connection. Only [`serve`] counts them.
    pub(crate) turn: usize,
    pub(crate) method: String,
    pub(crate) target: String,
    /// All headers except `Host` and `Content-Length`, with their names in lower case.
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: Vec<u8>,
}

impl Incoming {
    /// Reads the next request. Its body, if any, must have a `Content-Length`.
    pub(crate) fn read(input: &mut impl BufRead) -> io::Result<Self> {
        let lines = input.lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let (request_line, fields) = head.split_first().ok_or(io::ErrorKind::UnexpectedEof)?;
        let mut words = request_line.split(' ').map(str::to_owned);
        let mut request = Self {
            turn: 0,
            method: words.next().unwrap_or_default(),
            target: words.next().unwrap_or_default(),
            headers: Vec::new(),
            body: Vec::new(),
        };
        for (name, value) in fields.iter().filter_map(|field| field.split_once(':')) {
            let value = value.trim();
            match name.to_ascii_lowercase().as_str() {
                "content-length" => request.body = vec![0; value.parse().expect("a length")],
                "host" => {}
                name => request.headers.push((name.to_owned(), value.to_owned())),
            }
        }
        input.read_exact(&mut request.body)?;
        Ok(request)
    }

    /// Returns the target without its query.
    pub(crate) fn path(&self) -> &str {
        self.target.split('?').next().unwrap_or_default()
    }

    /// Returns the first header called `name`, which must be in lower case.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(it, _)| it == name);
        found.map(|(_, value)| value.as_str())
    }

    /// Returns the same request, to be sent to another server.
    pub(crate) fn to_request(&self) -> Request {
        let mut request = Request::new(&self.method, &self.target);
        for (name, value) in &self.headers {
            request = request.header(name, value);
        }
        request.body(self.body.clone())
    }
}

/// The reaction of a scripted server to one request.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) bytes: Vec<u8>,
    closes: bool,
}

impl Reply {
    /// Sends a response with this status and body.
    pub(crate) fn new(status: u16, body: impl AsRef<[u8]>) -> Self {
        Self::with_headers(status, "", body)
    }

    /// Like [`Reply::new`]. Each line of `headers` must end with `\r\n`.
    pub(crate) fn with_headers(status: u16, headers: &str, body: impl AsRef<[u8]>) -> Self {
        let body = body.as_ref();
        let length = body.len();
        let head = format!("HTTP/1.1 {status} Status\r\n{headers}Content-Length: {length}\r\n\r\n");
        Self::raw([head.as_bytes(), body].concat())
    }

    /// Sends exactly these bytes. If there are none, the client gets no response.
    pub(crate) fn raw(bytes: impl Into<Vec<u8>>) -> Self {
        Self {
            bytes: bytes.into(),
            closes: false,
        }
    }

    /// Closes the connection after the bytes, without announcing that in a header.
    pub(crate) fn then_close(mut self) -> Self {
        self.closes = true;
        self
    }
}

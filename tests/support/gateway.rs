//! An HTTP proxy between a client and a replica, with the faults that real gateways have.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::http::{self, Request, Response};
use super::waiting::sleep;

const METADATA: &str = "causal-metadata";

/// The pause between the pieces of a trickling response.
const TRICKLE_PAUSE: Duration = Duration::from_millis(100);

/// The behaviour of a gateway. The default forwards everything.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Faults {
    pub(crate) always: Vec<Fault>,
    /// One further fault for each request, in order. The last one applies to all later requests.
    pub(crate) in_turn: Vec<Fault>,
    /// The number of requests after which connections are refused. Each has its own connection.
    /// No later retry is sent, so the deadline cannot leave a write in doubt.
    pub(crate) requests_max: Option<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Fault {
    None,
    /// Drops the body of a GET or DELETE.
    DropBody,
    /// Responds with 403 to a GET or DELETE that has a body.
    RejectBody,
    /// Removes the `Causal-Metadata` header of the request.
    RemoveHeader,
    /// Removes the `Causal-Metadata` header of the response.
    RemoveEcho,
    /// Responds with 502 if the response has a `Causal-Metadata` header.
    RejectEcho,
    /// Responds with `status` to a longer `Causal-Metadata` header, or hangs up if there is none.
    HeaderLimit {
        bytes: usize,
        status: Option<u16>,
    },
    /// Responds with this status, and forwards nothing.
    Respond(u16),
    /// Repeats the previous response with an `Age` header, and forwards nothing.
    Cached,
    /// Accepts the whole request at once, and forwards it at this many bits per second.
    Uplink(u32),
    /// Forwards the request, and hangs up without a response.
    LoseResponse,
    /// Forwards nothing, and never responds.
    Silent,
    /// Spreads the response over 3 s. The head comes within 0.3 s, because `fetch` reports
    /// no progress before its end.
    Trickle,
    /// Sends a response whose head never ends.
    EndlessHead,
    /// Sends a 200 response whose body never ends.
    EndlessBody,
}

/// The traffic of a gateway so far.
#[derive(Debug, Default)]
pub(crate) struct Log {
    requests: usize,
    is_stopped: bool,
    /// The PUTs and DELETEs that the replica has applied.
    pub(crate) writes: usize,
    /// The metadata of the requests that the replica has served, as compact JSON.
    pub(crate) delivered: BTreeSet<String>,
    previous_response: Option<Response>,
}

/// A running gateway. It stops accepting connections when it is dropped.
#[derive(Debug)]
pub(crate) struct Gateway {
    address: SocketAddr,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    replica: SocketAddr,
    faults: Faults,
    log: Mutex<Log>,
}

impl Gateway {
    pub(crate) fn start(replica: SocketAddr, faults: Faults) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().unwrap();
        let shared = Arc::new(Shared {
            replica,
            faults,
            log: Mutex::default(),
        });
        let for_listener = Arc::clone(&shared);
        thread::spawn(move || for_listener.listen(listener));
        Self { address, shared }
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub(crate) fn log(&self) -> MutexGuard<'_, Log> {
        self.shared.log.lock().unwrap()
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        if let Ok(mut log) = self.shared.log.lock() {
            log.is_stopped = true;
        }
        // The connection wakes the listener's thread.
        let _ = TcpStream::connect(self.address);
    }
}

impl Shared {
    fn listen(self: &Arc<Self>, listener: TcpListener) {
        let serve = |client: TcpStream| {
            let shared = Arc::clone(self);
            // An error only means that one side has closed its connection.
            thread::spawn(move || shared.serve(&client));
        };
        let is_running = |_: &TcpStream| !self.log.lock().unwrap().is_stopped;
        let mut clients = listener.incoming().flatten().take_while(is_running);
        let count = self.faults.requests_max.unwrap_or(usize::MAX);
        clients.by_ref().take(count - 1).for_each(serve);
        // The last response must not come while the listener could still queue a connection.
        let last = clients.next();
        drop(listener);
        last.into_iter().for_each(serve);
    }

    fn serve(&self, mut client: &TcpStream) -> io::Result<()> {
        let mut input = BufReader::new(client);
        loop {
            let request = Incoming::read(&mut input)?;
            let faults = self.next_faults();
            let has = |fault| faults.contains(&fault);
            if has(Fault::Silent) {
                return io::copy(&mut input, &mut io::sink()).map(drop);
            } else if has(Fault::EndlessHead) {
                return send_endless(client, "HTTP/1.1 200 OK\r\nX-Padding: ");
            } else if has(Fault::EndlessBody) {
                return send_endless(client, "HTTP/1.1 200 OK\r\nContent-Length: 999999\r\n\r\n");
            }
            let response = self.respond(request, &faults)?;
            if self.faults.requests_max.is_some() {
                return client.write_all(&closing(&response));
            }
            if has(Fault::Trickle) {
                let head = response.windows(4).position(|it| it == b"\r\n\r\n");
                let (head, body) = response.split_at(head.map_or(0, |end| end + 4));
                for piece in pieces(head, 3).chain(pieces(body, 27)) {
                    sleep(TRICKLE_PAUSE);
                    client.write_all(piece)?;
                }
            } else {
                client.write_all(&response)?;
            }
        }
    }

    fn next_faults(&self) -> Vec<Fault> {
        let mut log = self.log.lock().unwrap();
        let (always, in_turn) = (&self.faults.always, &self.faults.in_turn);
        let turn = in_turn.get(log.requests).or(in_turn.last());
        log.requests += 1;
        always.iter().chain(turn).copied().collect()
    }

    /// Returns the bytes of the response, or an error to hang up.
    fn respond(&self, mut request: Incoming, faults: &[Fault]) -> io::Result<Vec<u8>> {
        let hang_up = || io::Error::other("the gateway hangs up");
        let has_optional_body = request.method != "PUT" && !request.body.is_empty();
        for fault in faults {
            match *fault {
                Fault::DropBody if has_optional_body => request.body.clear(),
                Fault::RejectBody if has_optional_body => return Ok(own_response(403)),
                Fault::RemoveHeader => request.headers.retain(|(name, _)| name != METADATA),
                Fault::HeaderLimit { bytes, status } if request.header_tokens().len() > bytes => {
                    return status.map(own_response).ok_or_else(hang_up);
                }
                Fault::Respond(status) => return Ok(own_response(status)),
                Fault::Cached => {
                    let previous = self.log.lock().unwrap().previous_response.clone();
                    return Ok(relayed(&previous.ok_or_else(hang_up)?, faults));
                }
                Fault::Uplink(bits_per_s) => {
                    sleep(Duration::from_secs(8 * request.body.len() as u64) / bits_per_s);
                }
                _ => {}
            }
        }
        let response = self.forward(&request)?;
        if faults.contains(&Fault::LoseResponse) {
            return Err(hang_up());
        }
        if faults.contains(&Fault::RejectEcho) && response.header(METADATA).is_some() {
            return Ok(own_response(502));
        }
        Ok(relayed(&response, faults))
    }

    fn forward(&self, request: &Incoming) -> io::Result<Response> {
        let headers = request.headers.iter();
        let head = headers.fold(
            Request::new(&request.method, &request.target),
            |head, (name, value)| head.header(name, value),
        );
        let response = http::request(self.replica, &head.body(request.body.clone()))?;
        let mut log = self.log.lock().unwrap();
        if matches!(response.status, 200 | 201 | 404 | 409) {
            log.delivered.extend(request.tokens());
        }
        log.writes += usize::from(request.method != "GET" && response.status < 300);
        log.previous_response = Some(response.clone());
        Ok(response)
    }
}

/// A client's request, without its `Host` and `Content-Length` headers.
#[derive(Debug)]
struct Incoming {
    method: String,
    target: String,
    headers: Vec<(String, String)>,
    body: Vec<u8>,
}

impl Incoming {
    fn read(input: &mut impl BufRead) -> io::Result<Self> {
        let lines = input.lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let (first, lines) = head.split_first().ok_or(io::ErrorKind::UnexpectedEof)?;
        let mut words = first.split(' ').map(str::to_owned);
        let (mut headers, mut length) = (Vec::new(), 0);
        for (name, value) in lines.iter().filter_map(|line| line.split_once(": ")) {
            match name.to_lowercase().as_str() {
                "content-length" => length = value.parse().expect("a length"),
                "host" => {}
                name => headers.push((name.to_owned(), value.to_owned())),
            }
        }
        let mut body = vec![0; length];
        input.read_exact(&mut body)?;
        Ok(Self {
            method: words.next().unwrap_or_default(),
            target: words.next().unwrap_or_default(),
            headers,
            body,
        })
    }

    fn header_tokens(&self) -> String {
        let lines = self.headers.iter().filter(|(name, _)| name == METADATA);
        let lines: Vec<&str> = lines.map(|(_, value)| value.as_str()).collect();
        lines.join(",")
    }

    /// Returns the metadata of a well-formed request.
    fn tokens(&self) -> Vec<String> {
        let body: BTreeMap<&str, &RawValue> =
            serde_json::from_slice(&self.body).unwrap_or_default();
        let in_body = body.get(METADATA).map_or("null", |token| token.get());
        let all = format!("{in_body},{}", self.header_tokens());
        let all = format!("[{}]", all.trim_end_matches(','));
        let tokens: Vec<Value> = serde_json::from_str(&all).expect("JSON");
        tokens.iter().map(Value::to_string).collect()
    }
}

fn message(status: u16, headers: &str, body: &[u8]) -> Vec<u8> {
    let length = body.len();
    let head = format!("HTTP/1.1 {status} Status\r\n{headers}Content-Length: {length}\r\n\r\n");
    [head.as_bytes(), body].concat()
}

/// Adds `Connection: close` to a response.
fn closing(response: &[u8]) -> Vec<u8> {
    let line = response.iter().position(|it| *it == b'\n');
    let (status, rest) = response.split_at(line.expect("a status line") + 1);
    [status, b"Connection: close\r\n", rest].concat()
}

fn own_response(status: u16) -> Vec<u8> {
    let is_redirect = (300..400).contains(&status);
    let location = is_redirect.then_some("Location: /kvs/redirected\r\n");
    message(status, location.unwrap_or(""), b"<html>gateway</html>")
}

fn relayed(response: &Response, faults: &[Fault]) -> Vec<u8> {
    let echo = response.header(METADATA);
    let echo = echo.filter(|_| !faults.contains(&Fault::RemoveEcho));
    let mut headers = String::new();
    for (name, value) in [
        (METADATA, echo),
        ("retry-after", response.header("retry-after")),
        ("age", faults.contains(&Fault::Cached).then_some("5")),
    ] {
        headers.extend(value.map(|value| format!("{name}: {value}\r\n")));
    }
    message(response.status, &headers, &response.body)
}

fn send_endless(mut client: &TcpStream, start: &str) -> io::Result<()> {
    client.write_all(start.as_bytes())?;
    loop {
        sleep(TRICKLE_PAUSE);
        client.write_all(b"x")?;
    }
}

/// Cuts `bytes` into `count` pieces of nearly equal length.
fn pieces(bytes: &[u8], count: usize) -> impl Iterator<Item = &[u8]> {
    let offset = move |index| index * bytes.len() / count;
    (0..count).map(move |index| &bytes[offset(index)..offset(index + 1)])
}

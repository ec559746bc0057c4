//! An HTTP proxy between a client and a replica, with the faults that real gateways have.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::http::{self, Response};
use super::listener::{Listener, Server};
use super::scripted_http::Incoming;
use super::waiting::sleep;

const METADATA: &str = "causal-metadata";

/// The behaviour of a gateway. The default forwards everything.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Faults {
    pub(crate) always: Vec<Fault>,
    /// One further fault for each request, in order. The last one applies to all later requests.
    pub(crate) in_turn: Vec<Fault>,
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
    /// Waits this many milliseconds before it forwards the request.
    DelayMs(u64),
    /// Forwards the request, and hangs up without a response.
    LoseResponse,
    /// Sends a 200 response whose body never ends.
    EndlessBody,
}

/// The traffic of a gateway so far.
#[derive(Debug, Default)]
pub(crate) struct Log {
    requests: usize,
    /// The PUTs and DELETEs that the replica has applied.
    pub(crate) writes: usize,
    /// The metadata of the requests that the replica has served, as compact JSON.
    pub(crate) delivered: BTreeSet<String>,
    previous_response: Option<Response>,
}

/// A running gateway. It stops accepting connections when it is dropped.
#[derive(Debug)]
pub(crate) struct Gateway {
    server: Server,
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
        let shared = Arc::new(Shared {
            replica,
            faults,
            log: Mutex::default(),
        });
        let for_server = Arc::clone(&shared);
        let server = Listener::on_any_port().serve(move |client| for_server.serve(&client));
        Self { server, shared }
    }

    pub(crate) fn url(&self) -> String {
        self.server.url()
    }

    pub(crate) fn log(&self) -> MutexGuard<'_, Log> {
        self.shared.log.lock().unwrap()
    }
}

impl Shared {
    fn serve(&self, mut client: &TcpStream) -> io::Result<()> {
        let mut input = BufReader::new(client);
        loop {
            let request = Incoming::read(&mut input)?;
            let faults = self.next_faults();
            if faults.contains(&Fault::EndlessBody) {
                return send_endless_body(client);
            }
            client.write_all(&self.respond(request, &faults)?)?;
        }
    }

    fn next_faults(&self) -> Vec<Fault> {
        let mut log = self.log.lock().unwrap();
        let always = &self.faults.always;
        let in_turn = &self.faults.in_turn;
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
                Fault::HeaderLimit { bytes, status } if header_tokens(&request).len() > bytes => {
                    return status.map(own_response).ok_or_else(hang_up);
                }
                Fault::Respond(status) => return Ok(own_response(status)),
                Fault::Cached => {
                    let previous = self.log.lock().unwrap().previous_response.clone();
                    return Ok(relayed(&previous.ok_or_else(hang_up)?, faults));
                }
                Fault::DelayMs(ms) => sleep(Duration::from_millis(ms)),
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
        let response = http::request(self.replica, &request.to_request())?;
        let mut log = self.log.lock().unwrap();
        if matches!(response.status, 200 | 201 | 404 | 409) {
            log.delivered.extend(tokens(request));
        }
        log.writes += usize::from(request.method != "GET" && response.status < 300);
        log.previous_response = Some(response.clone());
        Ok(response)
    }
}

fn header_tokens(request: &Incoming) -> String {
    let lines = request.headers.iter().filter(|(name, _)| name == METADATA);
    let lines: Vec<&str> = lines.map(|(_, value)| value.as_str()).collect();
    lines.join(",")
}

/// Returns the metadata of a well-formed request.
fn tokens(request: &Incoming) -> Vec<String> {
    let body: BTreeMap<&str, &RawValue> = serde_json::from_slice(&request.body).unwrap_or_default();
    let in_body = body.get(METADATA).map_or("null", |token| token.get());
    let all = format!("{in_body},{}", header_tokens(request));
    let all = format!("[{}]", all.trim_end_matches(','));
    let tokens: Vec<Value> = serde_json::from_str(&all).expect("JSON");
    tokens.iter().map(Value::to_string).collect()
}

fn message(status: u16, headers: &str, body: &[u8]) -> Vec<u8> {
    let length = body.len();
    let head = format!("HTTP/1.1 {status} Status\r\n{headers}Content-Length: {length}\r\n\r\n");
    [head.as_bytes(), body].concat()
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

fn send_endless_body(mut client: &TcpStream) -> io::Result<()> {
    client.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 999999\r\n\r\n")?;
    loop {
        sleep(Duration::from_millis(100));
        client.write_all(b"x")?;
    }
}

//! Nodes with scripted responses, which a session reaches through streams in memory.

use std::collections::VecDeque;
use std::future::ready;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fmt, io};

use causet_client::internal::{Connecting, Network, Overrides, Stream};
use causet_client::{Session, SessionBuilder};
use serde_json::{Map, Value};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

use Behavior::{Events, HangsUp, Respond, RetryAfter, Silent, Streams, Truncated};

/// The bytes that a connection holds in each direction.
const BUFFER_BYTES: usize = 1 << 20;

/// How a mock node handles one request.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Behavior {
    /// Responds with this status and body.
    Respond(u16, &'static str),
    /// Responds with this status and body, and a `Retry-After` header.
    RetryAfter(u16, &'static str),
    /// Sends the start of a 200 response, then closes the connection.
    Truncated,
    /// Closes the connection without responding.
    HangsUp,
    /// Keeps the connection open and never responds.
    Silent,
    /// Sends these server-sent events, then breaks the connection.
    Events(&'static str),
    /// Sends the first text as server-sent events, then the second one again and again.
    Streams(&'static str, &'static str),
}

/// A mock node that handles each request with the next `Behavior` in its script. At the end of the
/// script, it keeps repeating the last one.
#[derive(Debug, Clone)]
pub(crate) struct MockNode {
    pub(crate) address: String,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// Empty if the node refuses connections.
    script: VecDeque<Behavior>,
    requests: Vec<String>,
    connections: usize,
}

impl State {
    fn take_request(&mut self, request: String) -> Behavior {
        self.requests.push(request);
        let behavior = self.script[0];
        if self.script.len() > 1 {
            self.script.pop_front();
        }
        behavior
    }
}

impl MockNode {
    pub(crate) fn new(script: &[Behavior]) -> Self {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let state = State {
            script: script.iter().copied().collect(),
            ..State::default()
        };
        Self {
            address: format!("node-{number}.test:1"),
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Returns a node that refuses connections.
    pub(crate) fn down() -> Self {
        Self::new(&[])
    }

    /// Returns the text of each request received so far: request line, headers, blank line and
    /// body.
    pub(crate) fn requests(&self) -> Vec<String> {
        self.state.lock().unwrap().requests.clone()
    }

    /// Returns the body of each request received so far, without its metadata.
    pub(crate) fn bodies(&self) -> Vec<Value> {
        let parse = |request: &String| {
            let (_head, body) = request.split_once("\r\n\r\n").unwrap();
            let mut members: Map<String, Value> = serde_json::from_str(body).unwrap_or_default();
            members.remove("causal-metadata");
            Value::Object(members)
        };
        self.requests().iter().map(parse).collect()
    }

    /// Returns the number of connections accepted so far.
    pub(crate) fn connections(&self) -> usize {
        self.state.lock().unwrap().connections
    }

    fn accept(&self) -> io::Result<Box<dyn Stream>> {
        let mut state = self.state.lock().unwrap();
        if state.script.is_empty() {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        state.connections += 1;
        let (client, server) = duplex(BUFFER_BYTES);
        tokio::spawn(serve(server, Arc::clone(&self.state)));
        Ok(Box::new(client))
    }
}

struct MockNetwork(Vec<MockNode>);

// The requests stay out, because a test checks that a session's output hides its access token.
impl fmt::Debug for MockNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MockNetwork")
    }
}

impl Network for MockNetwork {
    fn connect(&self, host: &str) -> Connecting {
        let node = self.0.iter().find(|it| it.address.starts_with(host));
        Box::pin(ready(node.unwrap().accept()))
    }
}

pub(crate) fn builder(nodes: &[&MockNode]) -> SessionBuilder {
    let network = MockNetwork(nodes.iter().copied().cloned().collect());
    let overrides = Overrides {
        network: Some(Arc::new(network)),
        ..Overrides::default()
    };
    overrides.apply(Session::builder(nodes.iter().map(|node| &node.address)))
}

pub(crate) fn session(nodes: &[&MockNode]) -> Session {
    builder(nodes).build().unwrap()
}

async fn serve(mut stream: DuplexStream, state: Arc<Mutex<State>>) {
    while let Some(request) = request(&mut stream).await {
        let echo = if request.contains("\r\ncausal-metadata: ") {
            "Causal-Metadata: {}\r\n"
        } else {
            ""
        };
        let behavior = if let Some(rejection) = probe_rejection(&request) {
            Respond(400, rejection)
        } else {
            state.lock().unwrap().take_request(request)
        };
        let response = |status, headers, body: &str| {
            let length = body.len();
            format!("HTTP/1.1 {status} X\r\n{headers}Content-Length: {length}\r\n\r\n{body}")
        };
        let text = match behavior {
            Respond(status, body) => response(status, echo, body),
            RetryAfter(status, body) => response(status, "Retry-After: 1\r\n", body),
            Truncated => "HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n{".to_owned(),
            HangsUp => return,
            Silent => std::future::pending().await,
            Events(events) => return drop(send_events(&mut stream, events, None).await),
            Streams(first, then) => return drop(send_events(&mut stream, first, Some(then)).await),
        };
        stream.write_all(text.as_bytes()).await.unwrap();
        if matches!(behavior, Truncated) {
            return;
        }
    }
}

async fn send_events(stream: &mut DuplexStream, first: &str, then: Option<&str>) -> io::Result<()> {
    let chunk = |text: &str| match text.len() {
        0 => String::new(),
        length => format!("{length:x}\r\n{text}\r\n"),
    };
    let fields = "Content-Type: text/event-stream; charset=utf-8\r\nTransfer-Encoding: chunked";
    let start = format!("HTTP/1.1 200 OK\r\n{fields}\r\n\r\n{}", chunk(first));
    stream.write_all(start.as_bytes()).await?;
    let Some(then) = then else { return Ok(()) };
    loop {
        tokio::time::sleep(Duration::from_millis(20)).await;
        stream.write_all(chunk(then).as_bytes()).await?;
    }
}

/// Returns a node's response to a request with a malformed body or header. Such probes are not part
/// of a script.
fn probe_rejection(request: &str) -> Option<&'static str> {
    if request.ends_with("\r\n\r\n0") {
        return Some(r#"{"error":"Request body is not a JSON object"}"#);
    }
    let has_malformed_header = request.contains(",0\r\n");
    has_malformed_header.then_some(r#"{"error":"causal-metadata is malformed"}"#)
}

async fn request(stream: &mut DuplexStream) -> Option<String> {
    let mut text = String::new();
    loop {
        if let Some((head, body)) = text.split_once("\r\n\r\n") {
            let mut lines = head.lines();
            let length = lines.find_map(|line| line.strip_prefix("content-length: "));
            if body.len() == length.unwrap_or("0").parse::<usize>().unwrap() {
                return Some(text);
            }
        }
        let mut bytes = [0; 4096];
        let read = stream
            .read(&mut bytes)
            .await
            .ok()
            .filter(|read| *read > 0)?;
        text.push_str(std::str::from_utf8(&bytes[..read]).unwrap());
    }
}

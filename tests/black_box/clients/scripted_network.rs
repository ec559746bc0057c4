//! The nodes of a scripted case, which the Rust client reaches through streams in memory.
//! [`crate::support::client_cases::scripted`] describes their format.

use std::collections::BTreeMap;
use std::future::{pending, ready};
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use causet_client::SessionBuilder;
use causet_client::internal::{Connecting, Network, Overrides, Stream};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, DuplexStream, duplex};
use tokio::time::{Instant, sleep};

/// The bytes that a connection holds in each direction.
const BUFFER_BYTES: usize = 64 << 10;

#[derive(Debug, Clone)]
pub(super) struct ScriptedNetwork(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    /// The nodes by their hosts, with the replies that they have yet to give.
    nodes: Value,
    /// The time, the host and the `Prefer` header of each request or failed connection.
    requests: Vec<(Instant, String, Option<String>)>,
}

impl ScriptedNetwork {
    pub(super) fn new(nodes: &Value) -> Self {
        Self(Arc::new(Mutex::new(State {
            nodes: nodes.clone(),
            requests: Vec::new(),
        })))
    }

    /// Makes the session use this network.
    pub(super) fn attach(&self, builder: SessionBuilder) -> SessionBuilder {
        let overrides = Overrides {
            network: Some(Arc::new(self.clone())),
            ..Overrides::default()
        };
        overrides.apply(builder)
    }

    /// Returns the requests since the last call, with times that count from `began`.
    pub(super) fn take_requests(&self, began: Instant) -> Value {
        let mut state = self.0.lock().unwrap();
        let describe = |(at, host, prefer): (Instant, _, _)| json!({"ms": (at - began).as_millis(), "host": host, "prefer": prefer});
        state.requests.drain(..).map(describe).collect()
    }

    fn record(&self, host: &str, prefer: Option<String>) {
        let request = (Instant::now(), host.to_owned(), prefer);
        self.0.lock().unwrap().requests.push(request);
    }

    fn next_reply(&self, host: &str) -> Vec<(u64, Option<String>)> {
        let mut state = self.0.lock().unwrap();
        let replies = state.nodes[host].as_array_mut().unwrap();
        let reply = replies[0].clone();
        if replies.len() > 1 {
            replies.remove(0);
        }
        serde_json::from_value(reply).unwrap()
    }

    async fn serve(self, host: String, stream: DuplexStream) -> io::Result<()> {
        let mut stream = BufReader::new(stream);
        loop {
            let mut headers = read_request(&mut stream).await?;
            self.record(&host, headers.remove("prefer"));
            for (pause_ms, text) in self.next_reply(&host) {
                sleep(Duration::from_millis(pause_ms)).await;
                let Some(text) = text else { return Ok(()) };
                stream.write_all(text.as_bytes()).await?;
            }
        }
    }
}

impl Network for ScriptedNetwork {
    fn connect(&self, host: &str) -> Connecting {
        let node = self.0.lock().unwrap().nodes[host].clone();
        if node.is_array() {
            let (client, server) = duplex(BUFFER_BYTES);
            tokio::spawn(self.clone().serve(host.to_owned(), server));
            return Box::pin(ready(Ok(Box::new(client) as Box<dyn Stream>)));
        }
        self.record(host, None);
        if node == "stalls" {
            Box::pin(pending())
        } else {
            Box::pin(ready(Err(io::ErrorKind::ConnectionRefused.into())))
        }
    }
}

/// Reads a whole request, and returns its headers. The values of a repeated header are joined.
async fn read_request(
    stream: &mut BufReader<DuplexStream>,
) -> io::Result<BTreeMap<String, String>> {
    let mut headers = BTreeMap::new();
    let mut line = String::new();
    while line != "\r\n" {
        line.clear();
        if stream.read_line(&mut line).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if let Some((name, value)) = line.trim_end().split_once(": ") {
            let entry = headers.entry(name.to_lowercase());
            let entry = entry.and_modify(|earlier| *earlier = format!("{earlier}, {value}"));
            entry.or_insert_with(|| value.to_owned());
        }
    }
    let length = headers.get("content-length");
    let mut body = vec![0; length.map_or(0, |it| it.parse().unwrap())];
    stream.read_exact(&mut body).await?;
    Ok(headers)
}

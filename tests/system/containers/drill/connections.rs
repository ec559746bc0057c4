//! A site's requests over HTTPS.

use std::net::TcpStream;
use std::time::{Duration, Instant};

use causet_simulator::site::{Action, Answer, Call, Connections, Failure, Timer};
use serde_json::{Value, json};

use crate::support::waiting::sleep;
use crate::support::{Connection, Endpoint, Request};

/// A container that is gone refuses no connection, so a site tries the next node after this time.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);

/// One persistent connection to each node.
pub(super) struct Https {
    endpoints: [Endpoint; 4],
    open: [Option<Connection>; 4],
    started: Instant,
}

impl Https {
    pub(super) fn new(endpoints: [Endpoint; 4], started: Instant) -> Self {
        Self {
            endpoints,
            open: Default::default(),
            started,
        }
    }

    fn connection(&mut self, node: usize) -> std::io::Result<Connection> {
        // An idle connection has input only if the node has closed it.
        if let Some(mut open) = self.open[node].take()
            && !open.has_input()
        {
            return Ok(open);
        }
        let endpoint = self.endpoints[node].clone();
        Connection::over(
            TcpStream::connect_timeout(&endpoint.address, CONNECT_TIMEOUT)?,
            endpoint,
        )
    }
}

impl Timer for Https {
    fn now_ms(&self) -> u64 {
        self.started.elapsed().as_millis().try_into().unwrap()
    }

    async fn sleep_ms(&self, ms: u64) {
        sleep(Duration::from_millis(ms));
    }
}

impl Connections for Https {
    #[expect(
        clippy::unused_async_trait_impl,
        reason = "it blocks, and must do so only once it is awaited"
    )]
    async fn send(&mut self, node: usize, call: &Call<'_>) -> Result<Answer, Failure> {
        let mut connection = self
            .connection(node)
            .map_err(|it| Failure::Refused(it.to_string()))?;
        let response = connection
            .request(&request(call))
            .map_err(|it| Failure::Unknown(it.to_string()))?;
        self.open[node] = Some(connection);
        let body = response.json();
        match response.status {
            200 | 201 | 404 => Ok(Answer {
                exists: response.status != 404,
                number: body["value"].as_u64(),
                metadata: body["causal-metadata"].to_string(),
                is_flagged: body.get("missing").or(body.get("lost")).is_some(),
            }),
            503 if response.header("retry-after").is_some() => {
                Err(Failure::Refused(body.to_string()))
            }
            503 => Err(Failure::Unknown(body.to_string())),
            507 => Err(Failure::Full),
            _ => panic!("{response:?} for {call:?}"),
        }
    }
}

fn request(call: &Call<'_>) -> Request {
    let seconds = |ms: &u64| Duration::from_millis(*ms).as_secs_f64();
    let (method, mut body) = match &call.action {
        Action::Get => ("GET", json!({})),
        Action::Put(text, _) => ("PUT", json!({"value": text.parse::<Value>().unwrap()})),
        Action::Touch(ms) => ("PATCH", json!({"expire": seconds(ms)})),
        Action::Save(ms) => (
            "PATCH",
            json!({"fields": {"seen": true}, "if-exists": true, "expire": seconds(ms)}),
        ),
        Action::Increment(_) => ("PATCH", json!({"increment": 1})),
        Action::Delete => ("DELETE", json!({"force": true})),
    };
    if let Action::Put(_, Some(ms)) | Action::Increment(Some(ms)) = &call.action {
        body["ttl"] = json!(seconds(ms));
    }
    if !call.metadata.is_empty() {
        body["causal-metadata"] = call.metadata.parse().unwrap();
    }
    Request::new(method, &format!("/kvs/{}", call.key))
        .header("Prefer", "available")
        .json(&body)
}

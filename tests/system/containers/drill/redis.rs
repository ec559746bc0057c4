//! A site's requests through the Redis port. Its users carry tokens, because they change nodes.

use std::io;
use std::time::{Duration, Instant};

use causet::core::metadata::Metadata;
use causet_simulator::site::{Action, Answer, Call, Connections, Failure, Timer};

use super::connections::CONNECT_TIMEOUT;
use crate::support::Endpoint;
use crate::support::redis::{Client, Reply};
use crate::support::waiting::sleep;

pub(super) const PORT: u16 = 6379;

/// One persistent connection to each node.
pub(super) struct Resp {
    endpoints: [Endpoint; 4],
    open: [Option<Client>; 4],
    started: Instant,
}

impl Resp {
    pub(super) fn new(mut endpoints: [Endpoint; 4], started: Instant) -> Self {
        for endpoint in &mut endpoints {
            endpoint.address.set_port(PORT);
        }
        Self {
            endpoints,
            open: Default::default(),
            started,
        }
    }

    /// Returns a connection, and whether its node lacks writes of `token`.
    fn prepare(&mut self, node: usize, token: &str) -> Result<(Client, bool), Failure> {
        let refused = |error: io::Error| Failure::Refused(error.to_string());
        let open = self.open[node]
            .take()
            .and_then(|mut it| (!it.has_input()).then_some(it));
        let mut client = open
            .map_or_else(|| Client::open(&self.endpoints[node], CONNECT_TIMEOUT), Ok)
            .map_err(refused)?;
        let reply = client
            .try_call(&["CAUSET.AWAIT", token, "20"])
            .map_err(refused)?;
        let is_flagged = reply.code() == Some("LOST") || reply.to_string().contains("dependencies");
        if reply.code().is_some() && !is_flagged {
            return Err(Failure::Refused(reply.to_string()));
        }
        Ok((client, is_flagged))
    }
}

impl Timer for Resp {
    fn now_ms(&self) -> u64 {
        self.started.elapsed().as_millis().try_into().unwrap()
    }

    async fn sleep_ms(&self, ms: u64) {
        sleep(Duration::from_millis(ms));
    }
}

impl Connections for Resp {
    async fn send(&mut self, node: usize, call: &Call<'_>) -> Result<Answer, Failure> {
        let (mut client, is_flagged) = self.prepare(node, call.metadata)?;
        let key = call.key;
        let command = match &call.action {
            Action::Get => format!("GET {key}"),
            Action::Put(text, None) => format!("SET {key} {text}"),
            Action::Put(text, Some(ms)) => format!("PSETEX {key} {ms} {text}"),
            Action::Touch(ms) => format!("GETEX {key} PX {ms}"),
            Action::Save(ms) => format!("SET {key} seen-{} XX PX {ms}", self.now_ms()),
            Action::Increment(_) => format!("INCR {key}"),
            Action::Delete => format!("DEL {key}"),
        };
        let reply = run(&mut client, &command)?;
        if let Action::Increment(Some(ms)) = call.action {
            run(&mut client, &format!("PEXPIRE {key} {ms} NX"))?;
        }
        let mut token =
            Metadata::from_json(&run(&mut client, "CAUSET.TOKEN")?.to_string()).unwrap();
        if is_flagged {
            token.merge(&Metadata::from_json(call.metadata).unwrap());
        }
        self.open[node] = Some(client);
        Ok(Answer {
            exists: !matches!(reply, Reply::Null(_)),
            number: reply.number().map(i64::unsigned_abs),
            metadata: token.to_json(),
            is_flagged,
        })
    }
}

fn run(client: &mut Client, command: &str) -> Result<Reply, Failure> {
    let reply = client.try_call(&command.split(' ').collect::<Vec<_>>());
    let reply = reply.map_err(|error| Failure::Unknown(error.to_string()))?;
    match reply.code() {
        None => Ok(reply),
        Some("TRYAGAIN") => Err(Failure::Refused(reply.to_string())),
        Some("INDOUBT") => Err(Failure::Unknown(reply.to_string())),
        Some("OOM") => Err(Failure::Full),
        Some(_) => panic!("{reply:?} for {command:.100}"),
    }
}

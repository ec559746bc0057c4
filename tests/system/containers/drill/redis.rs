//! A site's requests through the Redis port. Its users carry tokens, because they change nodes.
//!
//! Like a common Redis client, it retries no error, and reconnects once if its connection has
//! ended. Any other failure ends the drill, unless the region's nodes were killed.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};

use causet::core::metadata::Metadata;
use causet_simulator::site::{Action, Answer, CACHE_PREFIX, Call, Connections, Failure, Timer};

use super::connections::CONNECT_TIMEOUT;
use crate::support::redis::{COMPRESSED_MIN_BYTES, Client, Reply, encode, incompressible};
use crate::support::waiting::sleep;
use crate::support::{Endpoint, TIMEOUT};

pub(super) const PORT: u16 = 6379;

/// For each node, a count that is odd from its kill until it listens again.
pub(super) type Crashes = Arc<[AtomicU64; 4]>;

/// One persistent connection to each node.
pub(super) struct Resp {
    endpoints: [Endpoint; 4],
    open: [Option<Client>; 4],
    crashes: Crashes,
    started: Instant,
}

impl Resp {
    pub(super) fn new(mut endpoints: [Endpoint; 4], crashes: Crashes, started: Instant) -> Self {
        for endpoint in &mut endpoints {
            endpoint.address.set_port(PORT);
        }
        Self {
            endpoints,
            open: Default::default(),
            crashes,
            started,
        }
    }

    /// Writes cache entries, which the other region must fetch after a cut.
    pub(super) fn write_backlog(&self, node: usize, entries: usize) {
        let mut client = Client::open(&self.endpoints[node], TIMEOUT).unwrap();
        client.fill(&format!("{CACHE_PREFIX}backlog{node}:"), entries, 20_000);
    }

    fn crashes_near(&self, node: usize) -> [u64; 2] {
        [node, sibling(node)].map(|it| self.crashes[it].load(SeqCst))
    }

    /// Like a load balancer, takes the region's other node if `node` accepts no connection.
    fn connect(&self, node: usize) -> io::Result<(usize, Client)> {
        let open = |at: usize| Ok((at, Client::open(&self.endpoints[at], CONNECT_TIMEOUT)?));
        open(node).or_else(|_: io::Error| open(sibling(node)))
    }

    /// Sends the commands as one pipeline.
    fn exchange(&mut self, node: usize, commands: &[String]) -> io::Result<Vec<Reply>> {
        let pooled = self.open[node]
            .take()
            .and_then(|mut it| (!it.has_input()).then_some((node, it)));
        let (node, mut client) = pooled.map_or_else(|| self.connect(node), Ok)?;
        let requests = commands
            .iter()
            .flat_map(|it| encode(&it.split(' ').collect::<Vec<_>>()));
        client.send(requests.collect::<Vec<_>>())?;
        let replies = commands
            .iter()
            .map(|_| client.receive())
            .collect::<io::Result<_>>()?;
        self.open[node] = Some(client);
        Ok(replies)
    }

    fn run(&mut self, node: usize, commands: &[String]) -> Result<Vec<Reply>, Failure> {
        let before = self.crashes_near(node);
        for _ in 0..2 {
            match self.exchange(node, commands) {
                Ok(replies) => return Ok(replies),
                Err(error)
                    if self.crashes_near(node) != before || before.iter().any(|it| it % 2 == 1) =>
                {
                    return Err(Failure::Unknown(error.to_string()));
                }
                Err(error) => println!("{} ms: reconnecting after {error}", self.now_ms()),
            }
        }
        panic!("one reconnect was not enough for {:.100}", commands[1]);
    }
}

fn sibling(node: usize) -> usize {
    node ^ 1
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
        let key = call.key;
        let command = match &call.action {
            Action::Get => format!("GET {key}"),
            // The site's pages repeat one letter, and would not fill the cache once compressed.
            Action::Put(page, None) if page.len() >= COMPRESSED_MIN_BYTES => {
                format!("SET {key} {}", incompressible(page.len()))
            }
            Action::Put(text, None) => format!("SET {key} {text}"),
            Action::Put(text, Some(ms)) => format!("PSETEX {key} {ms} {text}"),
            Action::Touch(ms) => format!("GETEX {key} PX {ms}"),
            Action::Save(ms) => format!("SET {key} seen-{} XX PX {ms}", self.now_ms()),
            Action::Increment(_) => format!("INCR {key}"),
            Action::Delete => format!("DEL {key}"),
        };
        let mut commands = vec![format!("CAUSET.AWAIT {} 20", call.metadata), command];
        if let Action::Increment(Some(ms)) = call.action {
            commands.push(format!("PEXPIRE {key} {ms} NX"));
        }
        commands.push("CAUSET.TOKEN".to_owned());
        let replies = self.run(node, &commands)?;
        let is_flagged =
            replies[0].code() == Some("LOST") || replies[0].to_string().contains("dependencies");
        let error = replies[is_flagged.into()..]
            .iter()
            .find(|it| it.code().is_some());
        assert_eq!(
            error,
            None,
            "at {} ms, for {:.100}",
            self.now_ms(),
            commands[1]
        );
        let reply = &replies[1];
        let mut token = Metadata::from_json(&replies.last().unwrap().to_string()).unwrap();
        if is_flagged {
            token.merge(&Metadata::from_json(call.metadata).unwrap());
        }
        Ok(Answer {
            exists: !matches!(reply, Reply::Null(_)),
            number: reply.number().map(i64::unsigned_abs),
            metadata: token.to_json(),
            is_flagged,
        })
    }
}

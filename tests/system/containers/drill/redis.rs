//! A site's requests through each region's balancer, to the Redis ports of its nodes. Its users
//! carry tokens, because they change regions.
//!
//! Like a common Redis client, it retries no error, and reconnects once if its connection has
//! ended. Any other failure ends the drill, unless the region's nodes were killed.

use std::convert::identity;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use causet::core::metadata::Metadata;
use causet_simulator::site::{
    Action, Answer, CACHE_PREFIX, Call, Connections, Failure, Region, Timer,
};

use super::connections::CONNECT_TIMEOUT;
use super::faults::Faults;
use super::machines::region_of;
use crate::rigs::haproxy::{self, Haproxy};
use crate::support::redis::{COMPRESSED_MIN_BYTES, Client, Reply, encode, incompressible};
use crate::support::waiting::sleep;
use crate::support::{Endpoint, TIMEOUT, eventually, ports};

pub(super) const PORT: u16 = 6379;

const NO_HOME: &str = "-TRYAGAIN no home";

/// A pool replaces a connection after this many uses, so that a restarted node gets clients again.
const USES_MAX: u32 = 100;

/// Starts a round-robin balancer. East has that of the guide. West's has no health check, so a node
/// gets clients once it listens.
pub(super) fn start_balancer(
    region: Region,
    [first, second]: [Ipv4Addr; 2],
) -> (Haproxy, SocketAddr) {
    let address = ports::loopback(ports::take());
    let plain = format!(
        "global
            maxconn 100
        listen causet
            bind {address}
            timeout connect {}ms
            timeout client 1h
            timeout server 1h
            balance roundrobin
            option redispatch 1
            server first {first}:{PORT}
            server second {second}:{PORT}\n",
        CONNECT_TIMEOUT.as_millis()
    );
    let configuration = match region {
        Region::East => haproxy::template("balance roundrobin")
            .replace("127.0.0.1:6379", &address.to_string())
            .replace("east-1", &first.to_string())
            .replace("east-2", &second.to_string()),
        Region::West => plain,
    };
    let proxy = Haproxy::spawn(&configuration, identity);
    eventually(TIMEOUT, "the balancer listens", || {
        TcpStream::connect(address)
    });
    (proxy, address)
}

/// A pool of two connections to each region's balancer, which it uses in turn.
pub(super) struct Resp {
    balancers: [Endpoint; 2],
    /// Each connection has the number of its uses.
    open: [[Option<(Client, u32)>; 2]; 2],
    faults: Arc<Faults>,
    started: Instant,
}

impl Resp {
    pub(super) fn new(balancers: [Endpoint; 2], faults: Arc<Faults>, started: Instant) -> Self {
        Self {
            balancers,
            open: Default::default(),
            faults,
            started,
        }
    }

    /// Writes cache entries, which the other region must fetch after a cut.
    pub(super) fn write_backlog(&self, region: Region, entries: usize) {
        let mut client = self.connect(region).unwrap();
        client.fill(
            &format!("{CACHE_PREFIX}backlog{region:?}:"),
            entries,
            20_000,
        );
    }

    /// Runs one command. Fails if the reply is an error, or a kill has prevented it.
    pub(super) fn call(&mut self, region: Region, command: &str) -> Result<Reply, String> {
        match self.run(region, &[command.to_owned()]).as_deref() {
            Ok([reply]) if reply.code().is_none() => Ok(reply.clone()),
            failure => Err(format!("{command}: {failure:?}")),
        }
    }

    /// Like [`Resp::call`], for the commands of a transaction.
    pub(super) fn transact(
        &mut self,
        region: Region,
        commands: &[String],
    ) -> Result<Vec<Reply>, String> {
        let pipeline = [&["MULTI".to_owned()], commands, &["EXEC".to_owned()]].concat();
        match self.run(region, &pipeline).as_deref() {
            Ok([.., Reply::Aggregate(_, replies)])
                if replies.iter().all(|it| it.code().is_none()) =>
            {
                Ok(replies.clone())
            }
            failure => Err(format!("{commands:?}: {failure:?}")),
        }
    }

    pub(super) fn connect(&self, region: Region) -> io::Result<Client> {
        Client::open(&self.balancers[region as usize], TIMEOUT)
    }

    /// Sends the commands as one pipeline.
    fn exchange(&mut self, region: Region, commands: &[String]) -> io::Result<Vec<Reply>> {
        let pooled = self.open[region as usize][0]
            .take()
            .and_then(|(mut it, uses)| (uses < USES_MAX && !it.has_input()).then_some((it, uses)));
        let (mut client, uses) = match pooled {
            Some(pooled) => pooled,
            None => (self.connect(region)?, 0),
        };
        let requests = commands
            .iter()
            .flat_map(|it| encode(&it.split(' ').collect::<Vec<_>>()));
        client.send(requests.collect::<Vec<_>>())?;
        let replies = commands
            .iter()
            .map(|_| client.receive())
            .collect::<io::Result<_>>()?;
        self.open[region as usize][0] = Some((client, uses + 1));
        Ok(replies)
    }

    pub(super) fn run(
        &mut self,
        region: Region,
        commands: &[String],
    ) -> Result<Vec<Reply>, Failure> {
        let epoch = self.faults.kills(region).get();
        self.open[region as usize].reverse();
        for _ in 0..2 {
            let result = self.exchange(region, commands);
            let was_killed = !self.faults.kills(region).is_calm_since(epoch);
            match result {
                Ok(replies) if was_killed && replies.iter().any(follows_from_kill) => {
                    return Err(Failure::Unknown(format!("{replies:?}")));
                }
                Ok(replies) => return Ok(replies),
                Err(error) if was_killed => return Err(Failure::Unknown(error.to_string())),
                Err(error) => println!("{} ms: reconnecting after {error}", self.now_ms()),
            }
        }
        panic!(
            "one reconnect was not enough for {:.500}",
            commands.join("; ")
        );
    }
}

/// A node may lose its home, or have none yet. With shards, a lone node lacks half the keys.
fn follows_from_kill(reply: &Reply) -> bool {
    reply.code() == Some("INDOUBT")
        || reply.to_string().starts_with(NO_HOME)
        || super::shard_count().is_some() && reply.to_string().contains("no owner of the shard")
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
    #[expect(
        clippy::unused_async_trait_impl,
        reason = "it blocks, and must do so only once it is awaited"
    )]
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
        let replies = self.run(region_of(node), &commands)?;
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

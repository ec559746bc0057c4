//! A client for the Redis port, and nodes that have that port.

use std::fmt;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::endpoint::Stream;
use super::proxy::Proxy;
use super::{Cluster, Endpoint, Replica, ReplicaBuilder, TIMEOUT, eventually, ports, timeouts};

/// Database 1 is a cache.
pub(crate) const DATABASES: &[(&str, &str)] = &[("evict", "redis/1/")];

/// The port tries to compress strings of this size or more.
pub(crate) const COMPRESSED_MIN_BYTES: usize = 2_048;

/// Prepares a node whose Redis port follows its HTTP port. It is in the default region.
pub(crate) fn node(settings: &[(&str, &str)]) -> ReplicaBuilder {
    node_at(Ipv4Addr::LOCALHOST, settings)
}

/// Like [`node`], for one with this address.
pub(crate) fn node_at(ip: Ipv4Addr, settings: &[(&str, &str)]) -> ReplicaBuilder {
    let first = ports::take_range(2).start;
    let builder = ReplicaBuilder::fixed((ip, first).into());
    builder
        .settings(&[("redis-port", &(first + 1).to_string())])
        .settings(settings)
}

/// Gives each of `nodes` a region of its own, so that each runs its own clients' commands.
pub(crate) fn in_own_regions(
    nodes: impl IntoIterator<Item = ReplicaBuilder>,
) -> Vec<ReplicaBuilder> {
    let numbered = nodes.into_iter().enumerate();
    numbered
        .map(|(index, node)| node.settings(&[("redis-site", &format!("region{index}"))]))
        .collect()
}

/// Starts four nodes in two shards and four regions. The even ones own `s0`.
pub(crate) fn sharded(settings: &[(&str, &str)]) -> Cluster {
    let nodes = (0..4).map(|_| node(settings).settings(&[("shard-count", "2")]));
    let cluster = Cluster::spawn(in_own_regions(nodes));
    cluster.await_connected();
    cluster
}

/// Prepares a [`node`] of the site `name`.
pub(crate) fn site_node(name: &str, settings: &[(&str, &str)]) -> ReplicaBuilder {
    node(settings).settings(&[("redis-site", name)])
}

/// Starts `count` nodes of the site `east`, and waits until they agree on a home.
pub(crate) fn site(count: usize, settings: &[(&str, &str)]) -> Cluster {
    site_of((0..count).map(|_| site_node("east", settings)))
}

/// Like [`site`], for these nodes.
pub(crate) fn site_of(nodes: impl IntoIterator<Item = ReplicaBuilder>) -> Cluster {
    let cluster = Cluster::spawn(nodes.into_iter().collect());
    cluster.await_connected();
    await_home(&cluster);
    cluster
}

/// Waits until all nodes are on the roster and agree on their site's home. Returns its index.
#[track_caller]
pub(crate) fn await_home(cluster: &Cluster) -> usize {
    let all: Vec<_> = (0..cluster.iter().len()).collect();
    await_home_among(cluster, &all, "site")
}

/// Like [`await_home`], for a home among these `nodes`. `scope` is `site`, or `global` for the home
/// of the site that serves the global keys.
#[track_caller]
pub(crate) fn await_home_among(cluster: &Cluster, nodes: &[usize], scope: &str) -> usize {
    let home_of = |node: &usize| {
        let metrics = cluster[*node].metrics();
        let is_set = |series: &str| metrics.value(series) == Some(1.0);
        let home = nodes.iter().copied().find(|it| {
            let name = cluster[*it].name();
            is_set(&format!(
                r#"causet_redis_home{{home="{name}",scope="{scope}"}}"#
            ))
        });
        home.filter(|_| is_set("causet_redis_healthy"))
    };
    eventually(TIMEOUT, "healthy nodes agree on a home", || {
        let homes: Vec<_> = nodes.iter().map(home_of).collect();
        let common = homes[0].filter(|_| homes.iter().all(|it| *it == homes[0]));
        common.ok_or(homes)
    })
}

/// Waits until a load balancer would use `node`. A site that lacks a node may take 10 s for that.
#[track_caller]
pub(crate) fn await_service(node: &Replica) {
    eventually(4 * TIMEOUT, "the node has a home", || {
        let response = node.fetch("/ready?linked");
        (response.status == 200).ok_or(response)
    });
}

/// Waits until the roster of `home` has this many voters. Only then is the next failure a single
/// one.
#[track_caller]
pub(crate) fn await_voters(home: &Replica, count: u32) {
    eventually(TIMEOUT, &format!("the roster has {count} voters"), || {
        let voters = home.metrics().sum(&["causet_redis_roster"]);
        ((voters - f64::from(count)).abs() < 0.5).ok_or(voters)
    });
}

/// Lets one test at a time open 10,000 connections. Returns `None` if the test must be skipped.
pub(crate) fn reserve_files_for_clients() -> Option<MutexGuard<'static, ()>> {
    static FILES: Mutex<()> = Mutex::new(());
    let files = rlimit::increase_nofile_limit(16_384).ok();
    super::tools::require("16,384 open files", files.filter(|it| *it >= 16_384))?;
    let turn = FILES.lock().unwrap_or_else(PoisonError::into_inner);
    super::slots::HEAVY.take_slot();
    Some(turn)
}

/// Returns a text that keeps its size in the store, in JSON and as one word of a command.
///
/// Each character carries 6.5 bits, so compression cannot save a quarter. It could with letters.
pub(crate) fn incompressible(bytes: usize) -> String {
    let alphabet: Vec<char> = ('!'..='~').filter(|it| !"\"\\;".contains(*it)).collect();
    let character = |byte: u8| alphabet[usize::from(byte) % alphabet.len()];
    noise(bytes).into_iter().map(character).collect()
}

/// Returns random bytes, which depend only on their number.
pub(crate) fn noise(bytes: usize) -> Vec<u8> {
    let mut noise = vec![0; bytes];
    ChaCha8Rng::seed_from_u64(bytes as u64).fill(&mut noise[..]);
    noise
}

/// Returns the Redis port of a [`node`].
pub(crate) fn endpoint(node: &Replica) -> Endpoint {
    let mut endpoint = node.endpoint();
    endpoint.address.set_port(endpoint.address.port() + 1);
    endpoint
}

/// Two regions of one node each, with [`DATABASES`] and a link that can be cut.
#[derive(Debug)]
pub(crate) struct TwoSites {
    pub(crate) cluster: Cluster,
    pub(crate) proxy: Proxy,
}

impl TwoSites {
    pub(crate) fn start() -> Self {
        timeouts::detect_silence();
        Self::with_settings(&[])
    }

    /// Starts the sites with the test's own [`timeouts`]. By default, no silence breaks their link.
    pub(crate) fn with_settings(settings: &[(&str, &str)]) -> Self {
        let site = |name| {
            site_node(
                name,
                &[DATABASES, timeouts::QUICK_RECOVERY, settings].concat(),
            )
        };
        let (cluster, proxy) = Cluster::behind_proxy(["east", "west"].map(site));
        // Some merges begin only after the upgrade check.
        for node in cluster.iter() {
            eventually(TIMEOUT, "the upgrade check has passed", || {
                let value = node.metrics().value("causet_upgrade_finished");
                value.is_none_or(|it| it > 0.5).ok_or(value)
            });
        }
        Self { cluster, proxy }
    }

    pub(crate) fn clients(&self, database: u8) -> [Client; 2] {
        [0, 1].map(|site| Client::of(&self.cluster[site]).select(database))
    }

    /// Cuts the link, once both sites have the same data.
    pub(crate) fn cut(&self) {
        self.cluster.await_convergence(TIMEOUT);
        self.proxy.partition();
        self.cluster.await_separation();
    }

    pub(crate) fn heal(&self) {
        self.proxy.heal();
        self.cluster.await_connected();
        self.cluster.await_convergence(TIMEOUT);
    }
}

/// A reply of RESP 2 or 3. Each variant has the reply's first byte.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reply {
    Null(u8),
    /// A status, an error, a number or a string.
    Scalar(u8, Vec<u8>),
    /// A map has two items for each pair.
    Aggregate(u8, Vec<Reply>),
}

impl Reply {
    #[track_caller]
    pub(crate) fn bytes(&self) -> &[u8] {
        match self {
            Self::Scalar(kind, bytes) if *kind != b'-' => bytes,
            _ => panic!("expected a scalar: {self:?}"),
        }
    }

    #[track_caller]
    pub(crate) fn items(&self) -> &[Self] {
        match self {
            Self::Aggregate(_, items) => items,
            _ => panic!("expected an aggregate: {self:?}"),
        }
    }

    pub(crate) fn number(&self) -> Option<i64> {
        self.to_string().parse().ok()
    }

    /// Returns the first word of an error.
    pub(crate) fn code(&self) -> Option<&str> {
        match self {
            Self::Scalar(b'-', text) => str::from_utf8(text).unwrap().split(' ').next(),
            _ => None,
        }
    }
}

/// Prints `nil`, a scalar's text, or `[A B]`. An error keeps its `-`.
impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null(_) => f.write_str("nil"),
            Self::Scalar(b'-', text) => write!(f, "-{}", String::from_utf8_lossy(text)),
            Self::Scalar(_, bytes) => f.write_str(&String::from_utf8_lossy(bytes)),
            Self::Aggregate(_, items) => write!(
                f,
                "[{}]",
                items
                    .iter()
                    .map(Self::to_string)
                    .collect::<Vec<_>>()
                    .join(" ")
            ),
        }
    }
}

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null(kind) => write!(f, "{}nil", char::from(*kind)),
            Self::Scalar(kind, bytes) => write!(
                f,
                "{}{}",
                char::from(*kind),
                bytes[..bytes.len().min(300)].escape_ascii()
            ),
            Self::Aggregate(kind, items) => write!(f, "{}{items:?}", char::from(*kind)),
        }
    }
}

pub(crate) fn encode(arguments: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", arguments.len()).into_bytes();
    for argument in arguments {
        write!(bytes, "${}\r\n", argument.as_ref().len()).unwrap();
        bytes.extend_from_slice(argument.as_ref());
        bytes.extend_from_slice(b"\r\n");
    }
    bytes
}

#[derive(Debug)]
pub(crate) struct Client(BufReader<Stream>);

impl Client {
    #[track_caller]
    pub(crate) fn of(node: &Replica) -> Self {
        Self::open(&endpoint(node), TIMEOUT).unwrap()
    }

    /// Connects within `timeout`, and sends the endpoint's token. A reply may also take `timeout`,
    /// or four times [`TIMEOUT`] if that is longer.
    pub(crate) fn open(to: &Endpoint, timeout: Duration) -> io::Result<Self> {
        let socket = TcpStream::connect_timeout(&to.address, timeout)?;
        socket.set_nodelay(true)?;
        let reply_timeout = timeout.max(4 * TIMEOUT);
        socket.set_read_timeout(Some(reply_timeout))?;
        socket.set_write_timeout(Some(reply_timeout))?;
        let mut client = Self(BufReader::new(Stream::over(socket, to.tls.clone())?));
        if let Some(token) = &to.token
            && let Some(code) = client.try_call(&["AUTH", token])?.code()
        {
            return Err(io::Error::other(code));
        }
        Ok(client)
    }

    #[track_caller]
    pub(crate) fn select(mut self, database: u8) -> Self {
        self.expect(&format!("SELECT {database}"), "OK");
        self
    }

    pub(crate) fn send(&mut self, bytes: impl AsRef<[u8]>) -> io::Result<()> {
        self.0.get_mut().write_all(bytes.as_ref())
    }

    pub(crate) fn try_call(&mut self, arguments: &[impl AsRef<[u8]>]) -> io::Result<Reply> {
        self.send(encode(arguments))?;
        self.receive()
    }

    /// Runs a command whose arguments are separated by single blanks.
    #[track_caller]
    pub(crate) fn call(&mut self, command: &str) -> Reply {
        self.try_call(&command.split(' ').collect::<Vec<_>>())
            .unwrap()
    }

    /// Asserts the printed form of the reply. Of an error, `expected` is only the start.
    #[track_caller]
    pub(crate) fn expect(&mut self, command: &str, expected: &str) {
        let reply = self.call(command);
        let text = reply.to_string();
        let matches = text == expected || reply.code().is_some() && text.starts_with(expected);
        assert!(
            matches,
            "{command:.200}: expected {expected:.200}, got {reply:?}"
        );
    }

    /// Runs a script. `arguments` begin with the number of keys, and are separated by blanks.
    #[track_caller]
    pub(crate) fn eval(&mut self, source: &str, arguments: &str) -> Reply {
        let words = ["EVAL", source].into_iter().chain(arguments.split(' '));
        self.try_call(&words.collect::<Vec<_>>()).unwrap()
    }

    /// Asserts the printed form of the next reply or message.
    #[track_caller]
    pub(crate) fn expect_next(&mut self, expected: &str) {
        assert_eq!(self.receive().unwrap().to_string(), expected);
    }

    /// Sends all commands before it reads their replies.
    #[track_caller]
    pub(crate) fn pipeline(
        &mut self,
        commands: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Vec<Reply> {
        let encoded = |command: &str| encode(&command.split(' ').collect::<Vec<_>>());
        let requests: Vec<_> = commands
            .into_iter()
            .map(|it| encoded(it.as_ref()))
            .collect();
        self.send(requests.concat()).unwrap();
        requests.iter().map(|_| self.receive().unwrap()).collect()
    }

    /// Like [`Client::expect`], for the commands of one pipeline. An error is given by its code.
    #[track_caller]
    pub(crate) fn expect_all(&mut self, steps: &[(impl AsRef<str>, &str)]) {
        let replies = self.pipeline(steps.iter().map(|(command, _)| command));
        for ((command, expected), reply) in steps.iter().zip(&replies) {
            let text = reply
                .code()
                .map_or_else(|| reply.to_string(), |code| format!("-{code}"));
            assert_eq!(text, *expected, "{:.200} in {replies:?}", command.as_ref());
        }
    }

    /// Asserts that the key's deadline was set to `seconds`, a multiple of 1,000.
    #[track_caller]
    pub(crate) fn expect_ttl(&mut self, key: &str, seconds: i64) {
        let left = self.call(&format!("TTL {key}")).number().unwrap();
        assert!((seconds - 999..=seconds).contains(&left), "{key}: {left}");
    }

    /// Runs a pipeline in which no command may fail.
    #[track_caller]
    pub(crate) fn run_all(&mut self, commands: impl IntoIterator<Item = impl AsRef<str>>) {
        let replies = self.pipeline(commands);
        assert_eq!(replies.iter().find(|it| it.code().is_some()), None);
    }

    /// Writes `count` values of this size, whose keys begin with `prefix`.
    #[track_caller]
    pub(crate) fn fill(&mut self, prefix: &str, count: usize, bytes: usize) {
        let value = incompressible(bytes);
        self.run_all((0..count).map(|it| format!("SET {prefix}{it} {value}")));
    }

    pub(crate) fn receive(&mut self) -> io::Result<Reply> {
        let mut line = Vec::new();
        self.0.read_until(b'\n', &mut line)?;
        let [kind, ref text @ .., b'\r', b'\n'] = line[..] else {
            return Err(io::ErrorKind::UnexpectedEof.into());
        };
        let length = || str::from_utf8(text).unwrap().parse::<usize>().unwrap();
        Ok(match (kind, text) {
            (b'+' | b'-' | b':' | b',' | b'#' | b'(', _) => Reply::Scalar(kind, text.to_vec()),
            (b'_', b"") | (b'$' | b'*', b"-1") => Reply::Null(kind),
            (b'$' | b'=', _) => {
                let mut bytes = vec![0; length() + 2];
                self.0.read_exact(&mut bytes)?;
                assert_eq!(bytes.split_off(length()), b"\r\n");
                Reply::Scalar(kind, bytes)
            }
            (b'*' | b'~' | b'%' | b'>', _) => {
                let count = length() * if kind == b'%' { 2 } else { 1 };
                Reply::Aggregate(
                    kind,
                    (0..count)
                        .map(|_| self.receive())
                        .collect::<io::Result<_>>()?,
                )
            }
            _ => panic!("not RESP: {}", line.escape_ascii()),
        })
    }

    /// True if bytes or the end of the connection have arrived.
    pub(crate) fn has_input(&mut self) -> bool {
        self.0.get_ref().socket.set_nonblocking(true).unwrap();
        let is_idle = self
            .0
            .fill_buf()
            .is_err_and(|it| it.kind() == io::ErrorKind::WouldBlock);
        self.0.get_ref().socket.set_nonblocking(false).unwrap();
        !is_idle
    }

    /// True if the connection ends before another reply.
    pub(crate) fn gets_closed(&mut self) -> bool {
        self.receive()
            .is_err_and(|error| error.kind() != io::ErrorKind::WouldBlock)
    }
}

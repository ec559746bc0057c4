//! The clients of the load, and the tally of their requests' outcomes.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fmt, thread};

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::mix::{Kind, Mix};
use crate::support::waiting::{now, sleep};
use crate::support::{Connection, Endpoint, Response};

const CLIENTS: usize = 200;

/// The longest time for which a client follows a watch, or leaves a response unread.
const LINGER_MS_MAX: u64 = 4_000;
/// The longest pause of a client between two requests.
const PAUSE_MS_MAX: u64 = 100;

/// The outcome of one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Status(u16),
    /// The client closed the connection during its request, or right after it.
    Left,
    /// The node closed the connection. It does so after some refusals, which the client may then
    /// not receive, and to clients that are too slow.
    Closed,
}

/// The outcomes of requests.
#[derive(Debug, Default)]
pub(super) struct Tally {
    /// The number of requests by the name of their kind and their outcome.
    counts: BTreeMap<&'static str, BTreeMap<Outcome, u64>>,
    /// The first response or failure that the contract does not allow, by the name of the kind.
    violations: BTreeMap<&'static str, String>,
}

impl Tally {
    fn count(&mut self, kind: &'static str, outcome: Outcome, count: u64) {
        *self
            .counts
            .entry(kind)
            .or_default()
            .entry(outcome)
            .or_default() += count;
    }

    pub(super) fn merge(&mut self, other: Self) {
        for (kind, counts) in other.counts {
            for (outcome, count) in counts {
                self.count(kind, outcome, count);
            }
        }
        for (kind, violation) in other.violations {
            self.violations.entry(kind).or_insert(violation);
        }
    }

    /// Asserts that the node has served requests, and has refused others only as documented.
    #[track_caller]
    pub(super) fn assert_documented(&self) {
        assert!(self.violations.is_empty(), "{:#?}", self.violations);
        let mut outcomes = self.counts.values().flat_map(BTreeMap::keys);
        assert!(
            outcomes.any(|it| *it == Outcome::Status(200)),
            "no request was served"
        );
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (kind, counts) in &self.counts {
            write!(f, "  {kind:24}")?;
            for (outcome, count) in counts {
                match outcome {
                    Outcome::Status(status) => write!(f, "  {status}: {count}")?,
                    Outcome::Left => write!(f, "  left: {count}")?,
                    Outcome::Closed => write!(f, "  closed: {count}")?,
                }
            }
            writeln!(f)?;
        }
        Ok(())
    }
}

/// True if nothing listens at the node's port any more.
pub(super) fn is_gone(error: &io::Error) -> bool {
    error.kind() == ErrorKind::ConnectionRefused
}

/// Runs all clients for `span`, or until the node is gone.
pub(super) fn run(node: &Endpoint, mix: &Mix, seed: u64, span: Duration) -> Tally {
    let round = Round {
        node,
        mix,
        end: now() + span,
        is_aborted: AtomicBool::new(false),
    };
    thread::scope(|scope| {
        let start = |number| {
            let client = Client::new(&round, seed, number);
            scope.spawn(move || client.run(number))
        };
        let clients: Vec<_> = (0..CLIENTS).map(start).collect();
        let mut tally = Tally::default();
        for client in clients {
            tally.merge(client.join().unwrap());
        }
        tally
    })
}

/// The state that the clients of one round share.
struct Round<'a> {
    node: &'a Endpoint,
    mix: &'a Mix,
    end: Instant,
    /// Set once the node is gone. Its port is then free for other programs, and must get no load.
    is_aborted: AtomicBool,
}

impl Round<'_> {
    fn is_over(&self) -> bool {
        now() >= self.end || self.is_aborted.load(Ordering::SeqCst)
    }
}

/// A client's behaviour during one request.
#[derive(Debug, Clone, Copy)]
enum Manner {
    Reads,
    /// Reads the head of the response, but not its body.
    Stalls,
    LeavesWithinBody,
    LeavesAfterRequest,
}

/// A client with one connection at a time.
struct Client<'a> {
    round: &'a Round<'a>,
    random: ChaCha8Rng,
    /// `None` if the next request needs a new connection.
    connection: Option<Connection>,
    tally: Tally,
}

impl<'a> Client<'a> {
    fn new(round: &'a Round<'a>, seed: u64, number: usize) -> Self {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        random.set_stream(number as u64);
        Self {
            round,
            random,
            connection: None,
            tally: Tally::default(),
        }
    }

    fn run(mut self, number: usize) -> Tally {
        let mix = self.round.mix;
        // The first requests cover all kinds, however slow the machine is.
        let mut kind = &mix.kinds[number % mix.kinds.len()];
        loop {
            self.attempt(kind);
            sleep(Duration::from_millis(
                self.random.random_range(0..=PAUSE_MS_MAX),
            ));
            if self.round.is_over() {
                return self.tally;
            }
            kind = mix.pick(&mut self.random);
        }
    }

    fn attempt(&mut self, kind: &Kind) {
        let outcome = self.exchange(kind).unwrap_or_else(|error| {
            if is_gone(&error) {
                self.round.is_aborted.store(true, Ordering::SeqCst);
            }
            let is_closed = matches!(
                error.kind(),
                ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe
            );
            if !is_closed {
                self.tally
                    .violations
                    .entry(kind.name)
                    .or_insert(error.to_string());
            }
            Outcome::Closed
        });
        self.tally.count(kind.name, outcome, 1);
    }

    /// Sends one request. An undocumented response is an error.
    fn exchange(&mut self, kind: &Kind) -> io::Result<Outcome> {
        // All draws come first, so that the node's responses do not change the later requests.
        let (head, body) = kind.pick(&mut self.random);
        let linger = Duration::from_millis(self.random.random_range(0..=LINGER_MS_MAX));
        let manner = match self.random.random_range(0..100) {
            0..2 => Manner::LeavesWithinBody,
            2..4 => Manner::LeavesAfterRequest,
            4..20 if kind.is_read() => Manner::Stalls,
            _ => Manner::Reads,
        };
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::open(self.round.node)?,
        };
        let body = match manner {
            Manner::LeavesWithinBody => &body[..body.len() / 2],
            _ => body,
        };
        // The node may respond and close before it has read the whole request.
        let sent = connection.send(&head).and_then(|()| connection.send(body));
        if matches!(
            manner,
            Manner::LeavesWithinBody | Manner::LeavesAfterRequest
        ) {
            return Ok(Outcome::Left);
        }
        let head = connection
            .read_head()
            .map_err(|error| sent.err().unwrap_or(error))?;
        let outcome = Outcome::Status(head.status);
        let until = self.round.end.min(now() + linger);
        if head.status == 200 && matches!(manner, Manner::Stalls) {
            sleep(until.saturating_duration_since(now()));
        } else if head.status == 200 && kind.is_stream() {
            while now() < until && connection.read_chunk(&mut Vec::new())? {}
        } else {
            let response = connection.read_body(head)?;
            check(kind, &response)?;
            if response.header("connection") != Some("close") {
                self.connection = Some(connection);
            }
        }
        Ok(outcome)
    }
}

fn check(kind: &Kind, response: &Response) -> io::Result<()> {
    let error = || {
        let body: serde_json::Value = serde_json::from_slice(&response.body).ok()?;
        body["error"].as_str().map(str::to_owned)
    };
    let is_served = matches!(response.status, 200 | 201);
    if is_served || error().is_some_and(|error| kind.allows(response.status, &error)) {
        Ok(())
    } else {
        Err(io::Error::other(format!("{response:?}")))
    }
}

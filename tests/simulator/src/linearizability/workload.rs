//! Draws the commands of one region's clients, and records their replies.
//!
//! All clients use the same five groups of keys, one of each kind, so a second home soon
//! contradicts the first. A fresh group replaces one whose history has become costly to judge.
//! Clients go on reading the former groups, which shows lost writes.

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::Command::{Delete, Get, Increment, Pop, Push, Range, Set, SetIfAbsent};
use super::{Call, Form, History, Operation, Outcome, WrongReply};
use crate::neighbours::neighbour_of;
use crate::work::WorkStep;

/// A group is replaced after so many calls.
const CALLS_MAX: usize = 60;

/// A group is also replaced once so many of its writes are open or in doubt. The cost of the search
/// is exponential in this number.
const PENDING_WRITES_MAX: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Counter,
    Register,
    Lock,
    List,
    /// A counter and a register, which transactions and scripts change together.
    Pair,
}

impl Kind {
    const ALL: [Self; 5] = [
        Self::Counter,
        Self::Register,
        Self::Lock,
        Self::List,
        Self::Pair,
    ];

    fn prefix(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Register => "register",
            Self::Lock => "lock",
            Self::List => "queue",
            Self::Pair => "pair",
        }
    }

    fn read(self) -> Operation {
        match self {
            Self::List => Operation::plain(Range),
            Self::Pair => Operation::new(Form::Transaction, &[(0, Get), (1, Get)]),
            _ => Operation::plain(Get),
        }
    }

    fn draw(self, rng: &mut ChaCha8Rng, value: u64) -> Operation {
        let form = [Form::Transaction, Form::Script][rng.random_range(0..2)];
        match (self, rng.random_range(0..10)) {
            (Self::Counter, 0..7) => Operation::plain(Increment),
            (Self::Register, 0..4) => Operation::plain(Set(value)),
            (Self::Lock, 0..5) => Operation::plain(SetIfAbsent(value)),
            (Self::Register, 4) | (Self::Lock, 5..8) => Operation::plain(Delete),
            (Self::List, 0..4) => Operation::plain(Push(value)),
            (Self::List, 4..8) => Operation::plain(Pop),
            (Self::Pair, 0..5) => {
                Operation::new(form, &[(1, Get), (0, Increment), (1, Set(value))])
            }
            (Self::Pair, 5) => Operation::new(form, &[(0, Increment), (1, SetIfAbsent(value))]),
            (Self::Pair, 6) => Operation::new(Form::Plain, &[(1, Delete)]),
            (Self::Pair, 7) => Operation::new(Form::Script, &[(0, Get), (1, Get)]),
            _ => self.read(),
        }
    }
}

/// A call that has begun. Send its pipeline, and pass it to [`Workload::end`].
#[derive(Debug)]
pub struct Request {
    /// Commands that `"; "` separates. Single spaces separate their arguments.
    pub pipeline: String,
    group: usize,
    call: usize,
}

/// The result of judging all groups of a region.
#[derive(Debug, Default)]
pub struct Verdict {
    /// The number of answered calls.
    pub answered: usize,
    /// The number of writes in doubt.
    pub in_doubt: usize,
    /// The number of those that have merged late in a way that one Redis cannot give.
    pub late_merges: usize,
    /// The first wrong reply of each group that has one, from the earliest.
    pub wrong_replies: Vec<WrongReply>,
}

/// The commands and replies of all clients of one region.
#[derive(Debug)]
pub struct Workload {
    region: usize,
    /// The prefix that assigns all keys to the region, if other regions use them too.
    shared_prefix: Option<String>,
    rng: ChaCha8Rng,
    groups: Vec<(Kind, History)>,
    last_value: u64,
    /// The duration of the next transaction or script that writes, if that is to be a long span.
    long_span_ms: Option<u64>,
}

impl Workload {
    /// Returns a workload whose keys differ from those of other regions. The names of its lists
    /// begin with `queue{region}:`, and the nodes must assign that prefix to the region.
    pub fn new(region: usize, seed: u64) -> Self {
        Self {
            region,
            shared_prefix: None,
            rng: ChaCha8Rng::seed_from_u64(seed),
            groups: Vec::new(),
            last_value: 0,
            long_span_ms: None,
        }
    }

    /// Makes this a workload for the clients of all regions. The nodes must assign `prefix` to the
    /// region. Each operation is a decision, because any region may serve the others in a cut.
    #[must_use]
    pub fn shared(self, prefix: &str) -> Self {
        Self {
            shared_prefix: Some(prefix.to_owned()),
            ..self
        }
    }

    /// Makes the next transaction or script that writes last so long. Only the simulator obeys.
    pub fn request_long_span(&mut self, ms: u64) {
        self.long_span_ms = Some(ms);
    }

    /// Draws a call for a client of `node`.
    pub fn begin(&mut self, node: usize, now_ms: u64) -> Request {
        if !self.groups.is_empty() && self.rng.random_bool(0.1) {
            let recent = self.groups.len().saturating_sub(15)..self.groups.len();
            let group = self.rng.random_range(recent);
            return self.begin_read(group, node, now_ms);
        }
        let kind = Kind::ALL[self.rng.random_range(0..Kind::ALL.len())];
        self.last_value += 1;
        let mut operation = kind.draw(&mut self.rng, self.last_value);
        if operation.form != Form::Plain && operation.is_write() {
            operation.work = self.long_span_ms.take().map(|ms| WorkStep {
                group: self.last_value,
                step: 0,
                ms,
            });
        }
        let group = self.group_in_use(kind);
        self.record(group, node, operation, now_ms)
    }

    /// Returns the number of groups so far.
    pub fn groups(&self) -> usize {
        self.groups.len()
    }

    /// Begins a read of all keys of a group.
    pub fn begin_read(&mut self, group: usize, node: usize, now_ms: u64) -> Request {
        self.record(group, node, self.groups[group].0.read(), now_ms)
    }

    /// Records the outcome of a call.
    pub fn end(&mut self, request: &Request, outcome: Outcome, now_ms: u64) {
        let history = &mut self.groups[request.group].1;
        history.end(request.call, outcome, now_ms);
    }

    /// Returns all calls so far, group by group.
    pub fn calls(&self) -> impl Iterator<Item = &Call> {
        self.groups.iter().flat_map(|it| it.1.calls())
    }

    /// Judges each group. An unexpected error is a wrong reply too.
    pub fn judge(&self) -> Verdict {
        let mut verdict = Verdict::default();
        for (_, history) in &self.groups {
            match history.judge() {
                Ok(late_merges) => verdict.late_merges += late_merges,
                Err(wrong) => verdict.wrong_replies.push(wrong),
            }
            for call in history.calls() {
                verdict.answered += usize::from(call.outcome.is_answered());
                verdict.in_doubt += usize::from(call.is_pending_write());
                if let Outcome::Unexpected(reply) = &call.outcome {
                    let commands = call.operation.describe(history.keys());
                    verdict.wrong_replies.push(WrongReply {
                        at_ms: call.ended_ms.unwrap_or_default(),
                        text: format!("n{} replied `{reply}` to `{commands}`", call.node),
                    });
                }
            }
        }
        verdict.wrong_replies.sort_by_key(|it| it.at_ms);
        verdict
    }

    fn group_in_use(&mut self, kind: Kind) -> usize {
        let latest = self.groups.iter().rposition(|it| it.0 == kind);
        let has_room = |group: &usize| {
            let calls = self.groups[*group].1.calls();
            let pending = calls.iter().filter(|it| it.is_pending_write());
            calls.len() < CALLS_MAX && pending.count() < PENDING_WRITES_MAX
        };
        latest.filter(has_room).unwrap_or_else(|| {
            let shared = self.shared_prefix.as_deref().filter(|_| kind != Kind::List);
            let prefix = format!("{}{}", shared.unwrap_or_default(), kind.prefix());
            let name = format!("{prefix}{}:{}", self.region, self.groups.len());
            // A transaction over two shards is not atomic.
            let neighbour = neighbour_of(&name);
            self.groups.push((kind, History::new([name, neighbour])));
            self.groups.len() - 1
        })
    }

    fn record(&mut self, group: usize, node: usize, operation: Operation, now_ms: u64) -> Request {
        let operation = match self.shared_prefix {
            Some(_) => operation.into_decision(),
            None => operation,
        };
        let history = &mut self.groups[group].1;
        Request {
            pipeline: operation.pipeline(history.keys()),
            group,
            call: history.begin(node, operation, now_ms),
        }
    }
}

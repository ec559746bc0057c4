//! A small in-memory causal store with injectable bugs, and clients that move between its replicas.

use std::collections::{BTreeMap, BTreeSet};

use causet::checker::{Absence, Action, FinalState, Held, History, Operation, Outcome};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt as _, SeedableRng as _};

/// A bug injected into the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bug {
    /// The store is correct.
    None,
    /// Reads are served without checking their dependencies.
    ReadsUnchecked,
    /// A read returns metadata that omits the write that it read.
    ReadForgotten,
    /// A write returns metadata that omits the write itself.
    WriteForgotten,
    /// Replicas apply writes before their dependencies. Clients cannot detect this bug. A read
    /// returns metadata that lists all dependencies, so the replica refuses the client's next
    /// request until they arrive.
    DeliveryUnchecked,
    /// Some reads return an older version.
    OlderVersion,
    /// Some writes are acknowledged and dropped.
    WriteLost,
    /// A write's timestamp may be lower than those of its dependencies.
    TimeIgnoresPast,
    /// The last write to arrive at a replica wins.
    ArrivalWins,
    /// Replicas drop a tombstone as soon as they apply it.
    TombstoneDropped,
    /// Replicas ignore some of the deletes that they receive.
    DeleteSkipped,
}

/// The parameters of a run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    pub(crate) operations: u64,
    pub(crate) keys: usize,
    /// The probability that a replica receives a given pending write between two operations. Only
    /// writes that the replica is ready to apply count.
    pub(crate) delivery: f64,
    pub(crate) bug: Bug,
    /// True if the response for a deleted key says which DELETE removed it.
    pub(crate) identifies_deletes: bool,
}

#[derive(Debug, Clone)]
struct Write {
    key: usize,
    value: Option<String>,
    time: (u64, usize),
    deps: BTreeSet<usize>,
}

#[derive(Debug, Clone, Default)]
struct Metadata {
    parents: Vec<u64>,
    seen: BTreeSet<usize>,
    time: u64,
}

#[derive(Debug, Default)]
struct Replica {
    applied: BTreeSet<usize>,
    current: BTreeMap<usize, usize>,
    time: u64,
}

struct Run {
    plan: Plan,
    random: ChaCha8Rng,
    writes: Vec<Write>,
    replicas: Vec<Replica>,
    clients: Vec<Metadata>,
    /// All metadata that responses have carried so far.
    issued: Vec<Metadata>,
    history: History,
}

const REPLICAS: usize = 3;
const CLIENTS: usize = 4;

/// Runs the store and its clients, and returns the history with the final states.
pub(crate) fn run(plan: Plan) -> History {
    let mut run = Run {
        plan,
        random: ChaCha8Rng::seed_from_u64(plan.seed),
        writes: Vec::new(),
        replicas: (0..REPLICAS).map(|_| Replica::default()).collect(),
        clients: vec![Metadata::default(); CLIENTS],
        issued: vec![Metadata::default()],
        history: History::default(),
    };
    for id in 0..plan.operations {
        run.deliver(plan.delivery);
        run.operate(id);
    }
    run.finish();
    run.history
}

impl Run {
    fn deliver(&mut self, probability: f64) -> bool {
        let mut moved = false;
        for replica in 0..REPLICAS {
            for write in 0..self.writes.len() {
                let applied = &self.replicas[replica].applied;
                if applied.contains(&write) || !self.random.random_bool(probability) {
                    continue;
                }
                let unchecked = self.plan.bug == Bug::DeliveryUnchecked;
                if unchecked || self.writes[write].deps.is_subset(applied) {
                    self.apply(replica, write);
                    moved = true;
                }
            }
        }
        moved
    }

    fn apply(&mut self, at: usize, write: usize) {
        let version = &self.writes[write];
        let replica = &mut self.replicas[at];
        replica.applied.insert(write);
        replica.time = replica.time.max(version.time.0);
        let current_time = replica
            .current
            .get(&version.key)
            .map(|w| self.writes[*w].time);
        let wins = current_time.is_none_or(|time| version.time > time);
        let skips = self.plan.bug == Bug::DeleteSkipped && version.value.is_none();
        if skips && self.random.random_bool(0.3) {
            return;
        }
        if wins || self.plan.bug == Bug::ArrivalWins {
            replica.current.insert(version.key, write);
            if version.value.is_none() && self.plan.bug == Bug::TombstoneDropped {
                replica.current.remove(&version.key);
            }
        }
    }

    fn metadata(&mut self, client: usize) -> Metadata {
        let any = |run: &mut Self| run.issued[run.random.random_range(0..run.issued.len())].clone();
        match self.random.random_range(0..10) {
            0 => Metadata::default(),
            1 => any(self),
            2 => {
                let mut one = self.clients[client].clone();
                let other = any(self);
                one.parents.extend(other.parents);
                one.seen.extend(other.seen);
                one.time = one.time.max(other.time);
                one
            }
            _ => self.clients[client].clone(),
        }
    }

    fn operate(&mut self, id: u64) {
        let client = self.random.random_range(0..CLIENTS);
        let replica = self.random.random_range(0..REPLICAS);
        let key = self.random.random_range(0..self.plan.keys);
        let sent = self.metadata(client);
        let action = match self.random.random_range(0..20) {
            0..9 => Action::Get,
            9..17 => Action::Put {
                value: format!("v{id}"),
            },
            _ => Action::Delete,
        };
        let lost = self.random.random_bool(0.05);
        let is_satisfied = sent.seen.is_subset(&self.replicas[replica].applied);
        let unchecked = self.plan.bug == Bug::ReadsUnchecked && action == Action::Get;
        let mut returned = sent.clone();
        let outcome = if is_satisfied || unchecked {
            self.serve(replica, key, &action, &mut returned)
        } else {
            Outcome::Refused
        };
        let outcome = if lost { Outcome::Unknown } else { outcome };
        let mut operation =
            Operation::new(id, &format!("k{key}"), action, outcome).after(&sent.parents);
        operation.client = format!("c{client}");
        operation.replica = format!("r{replica}");
        operation.metadata = format!("{:?}", sent.seen);
        if operation.outcome.gives_metadata() {
            returned.parents = vec![id];
            self.issued.push(returned.clone());
            self.clients[client] = returned;
        }
        self.history.operations.push(operation);
    }

    fn serve(
        &mut self,
        replica: usize,
        key: usize,
        action: &Action,
        returned: &mut Metadata,
    ) -> Outcome {
        let found = self.version(replica, key);
        let live = found.is_some_and(|w| self.writes[w].value.is_some());
        match action {
            Action::Put { value } => self.write(replica, key, Some(value.clone()), returned),
            Action::Delete if live => self.write(replica, key, None, returned),
            Action::Delete if self.is_overtaken(found, returned) => {
                let acknowledged = self.write(replica, key, None, returned);
                if self.plan.identifies_deletes {
                    acknowledged
                } else {
                    Outcome::Absent(Absence::Unnamed)
                }
            }
            _ => self.read(found, returned),
        }
    }

    /// True if a DELETE should write although its key is absent. This models a concurrent DELETE
    /// that was applied between the lookup and the write.
    fn is_overtaken(&mut self, found: Option<usize>, returned: &Metadata) -> bool {
        found.is_some_and(|w| !returned.seen.contains(&w)) && self.random.random_bool(0.5)
    }

    fn version(&mut self, replica: usize, key: usize) -> Option<usize> {
        if self.plan.bug == Bug::OlderVersion && self.random.random_bool(0.2) {
            let of_key = |w: &&usize| self.writes[**w].key == key;
            return self.replicas[replica].applied.iter().find(of_key).copied();
        }
        self.replicas[replica].current.get(&key).copied()
    }

    fn write(
        &mut self,
        replica: usize,
        key: usize,
        value: Option<String>,
        returned: &mut Metadata,
    ) -> Outcome {
        let number = self.writes.len();
        let past = self.replicas[replica].time.max(returned.time) + 1;
        let skewed = self.random.random_range(0..100);
        let ignores = self.plan.bug == Bug::TimeIgnoresPast;
        let time = if ignores { skewed } else { past + skewed / 20 };
        let mut deps = returned.seen.clone();
        deps.remove(&number);
        self.writes.push(Write {
            key,
            value,
            time: (time, replica),
            deps,
        });
        if self.plan.bug == Bug::WriteLost && self.random.random_bool(0.1) {
            self.writes[number].deps.insert(usize::MAX);
        } else {
            self.apply(replica, number);
        }
        if self.plan.bug != Bug::WriteForgotten && self.replicas[replica].applied.contains(&number)
        {
            returned.seen.insert(number);
            returned.time = time;
        }
        Outcome::Acknowledged {
            identity: Some(identity_of(number)),
        }
    }

    fn read(&mut self, found: Option<usize>, returned: &mut Metadata) -> Outcome {
        let Some(write) = found else {
            return Outcome::Absent(self.identifies_deletes(Absence::Initial));
        };
        if self.plan.bug != Bug::ReadForgotten {
            returned.seen.insert(write);
            returned.seen.extend(&self.writes[write].deps);
            returned.time = returned.time.max(self.writes[write].time.0);
        }
        match &self.writes[write].value {
            Some(value) => Outcome::Found {
                value: value.clone(),
            },
            None => Outcome::Absent(self.identifies_deletes(Absence::By(identity_of(write)))),
        }
    }

    fn identifies_deletes(&self, absence: Absence) -> Absence {
        if self.plan.identifies_deletes {
            absence
        } else {
            Absence::Unnamed
        }
    }

    fn finish(&mut self) {
        while self.deliver(1.0) {}
        for (number, replica) in self.replicas.iter().enumerate() {
            let value = replica.current.iter().map(|(key, write)| {
                let value = match &self.writes[*write].value {
                    Some(value) => Held::Value(value.clone()),
                    None => Held::Absent(self.identifies_deletes(Absence::By(identity_of(*write)))),
                };
                (format!("k{key}"), value)
            });
            let state = FinalState {
                replica: format!("r{number}"),
                held: value.collect(),
            };
            self.history.final_states.push(state);
        }
    }
}

fn identity_of(write: usize) -> String {
    format!("w#{write}")
}

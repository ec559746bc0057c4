//! Checks counters and sets, whose concurrent writes merge.
//!
//! A [`MergeChecker`] follows a test run as it happens: the caller announces each request before it
//! is sent, and then reports its response. Each response yields a [`Past`], which the caller passes
//! on wherever the caller passes the response's metadata. The checker keeps no history, and uses no
//! clock.
//!
//! The checks rest on three rules for the workload:
//!
//! - Every increment adds 1, so a counter never falls.
//! - Each member is added by one request, and removed only by sessions that have seen it. A removal
//!   therefore always wins over the addition.
//! - The keys start absent, and get no PUT, DELETE or time to live.
//!
//! A write without a response may take effect at any later time, or never. Such a write can explain
//! a value, but no read is required to reflect the write until some read has reflected it.

mod counters;
mod past;
mod report;
mod sets;

use std::collections::BTreeMap;
use std::fmt;

use self::counters::Counter;
pub use self::past::Past;
pub use self::report::{MergeCounts, MergeKind, MergeReport};
use self::sets::Set;

/// The request of an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MergeAction {
    /// Adds 1 to a counter.
    Increment {
        /// Increments with the same ID count once.
        id: Option<String>,
    },
    /// Adds a member to a set. No other request may add the same member.
    Add(String),
    /// Removes a member that the session has added or read.
    Remove(String),
    /// Reads the key.
    Get,
}

/// The value of a counter or a set, as returned in a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MergedValue {
    /// The key does not exist, which stands for 0 or the empty set.
    Absent,
    /// The value of a counter.
    Count(u64),
    /// The members of a set, in the order of the response.
    Members(Vec<String>),
    /// The text of any other value.
    Other(String),
}

impl fmt::Display for MergedValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Absent => f.write_str("nothing"),
            Self::Count(count) => write!(f, "{count}"),
            Self::Members(members) => write!(f, "[{}]", members.join(", ")),
            Self::Other(text) => f.write_str(text),
        }
    }
}

/// The response to an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MergeOutcome {
    /// The request was served. A GET or an increment returns the key's value.
    Served(Option<MergedValue>),
    /// The request had no effect.
    Refused,
    /// The request may or may not take effect.
    Unknown,
}

/// A request that was passed to [`MergeChecker::start`] and has no outcome yet.
#[derive(Debug)]
pub struct Started {
    key: String,
    action: MergeAction,
    /// A lower bound on the writes that the request's session will have seen once the request is
    /// served.
    past: Past,
}

/// A violation found in a counter or a set: its kind, and the text that follows the key and the
/// replica in the violation's explanation.
type Finding = (MergeKind, String);

/// Checks the operations on some counters and sets.
#[derive(Debug)]
pub struct MergeChecker {
    counters: BTreeMap<String, Counter>,
    sets: BTreeMap<String, Set>,
    report: MergeReport,
}

impl MergeChecker {
    /// Returns a checker for the counters and the sets with these keys. The checker ignores other
    /// keys.
    pub fn new(counters: &[String], sets: &[String]) -> Self {
        let counter = |(slot, key): (usize, &String)| (key.clone(), Counter::new(slot));
        let set = |(slot, key): (usize, &String)| (key.clone(), Set::new(slot));
        Self {
            counters: counters.iter().enumerate().map(counter).collect(),
            sets: sets.iter().enumerate().map(set).collect(),
            report: MergeReport::default(),
        }
    }

    /// Records a request before it is sent. `past` holds the writes that the request's session has
    /// seen, as represented by the causal metadata that the request carries.
    pub fn start(&mut self, key: &str, action: MergeAction, mut past: Past) -> Started {
        match (&action, self.counters.get_mut(key), self.sets.get_mut(key)) {
            (MergeAction::Increment { id }, Some(counter), _) => {
                counter.start(id.as_deref(), &mut past);
            }
            (MergeAction::Add(member), _, Some(set)) => set.start_add(member, &mut past),
            (MergeAction::Remove(member), _, Some(set)) => set.start_remove(member, &mut past),
            _ => {}
        }
        let key = key.to_owned();
        Started { key, action, past }
    }

    /// Checks the `outcome` that `replica` returned for a started request. If the request was
    /// served, returns all writes that the session has seen, including those in this response.
    pub fn finish(
        &mut self,
        started: Started,
        replica: &str,
        outcome: &MergeOutcome,
    ) -> Option<Past> {
        self.report.counts.count(&started.action, outcome);
        let value = match outcome {
            MergeOutcome::Served(value) => value,
            MergeOutcome::Refused => {
                self.settle(&started, Fate::Refused);
                return None;
            }
            MergeOutcome::Unknown => return None,
        };
        self.settle(&started, Fate::Acknowledged);
        let Started { key, mut past, .. } = started;
        if let Some(value) = value {
            let findings = self.check_read(&key, value, &mut past);
            self.record(&format!("{key} at {replica}"), findings);
        }
        Some(past)
    }

    /// Checks the value that each replica holds for `key` once the cluster has converged.
    pub fn check_final(&mut self, key: &str, held: &[(String, MergedValue)]) {
        self.report.counts.final_values += held.len() as u64;
        let Some((first, expected)) = held.first() else {
            return;
        };
        for (replica, value) in held {
            let mut findings = match (self.counters.get(key), self.sets.get(key)) {
                (Some(counter), _) => counter.check_final(value),
                (_, Some(set)) => set.check_final(value),
                _ => Vec::new(),
            };
            if value != expected {
                let text = format!("ends with {value}, but {first} has {expected}");
                findings.push((MergeKind::Divergence, text));
            }
            self.record(&format!("{key} at {replica}"), findings);
        }
    }

    /// Returns the result of all checks so far.
    pub fn report(&self) -> &MergeReport {
        &self.report
    }

    fn settle(&mut self, Started { key, action, .. }: &Started, fate: Fate) {
        match (action, self.counters.get_mut(key), self.sets.get_mut(key)) {
            (MergeAction::Increment { id }, Some(counter), _) => {
                counter.settle(id.as_deref(), fate);
            }
            (MergeAction::Add(member), _, Some(set)) => set.settle_add(member, fate),
            (MergeAction::Remove(member), _, Some(set)) => set.settle_remove(member, fate),
            _ => {}
        }
    }

    fn check_read(&mut self, key: &str, value: &MergedValue, past: &mut Past) -> Vec<Finding> {
        match (self.counters.get_mut(key), self.sets.get_mut(key)) {
            (Some(counter), _) => counter.check_read(value, past),
            (_, Some(set)) => set.check_read(value, past),
            _ => Vec::new(),
        }
    }

    fn record(&mut self, subject: &str, findings: Vec<Finding>) {
        for (kind, text) in findings {
            self.report.add(kind, format!("{subject} {text}"));
        }
    }
}

/// The known outcome of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Acknowledged,
    Refused,
}

/// Tracks all attempts at one logical write, such as the retries of an increment with one ID.
#[derive(Debug, Clone, Copy, Default)]
struct Attempts {
    /// The number of attempts that were sent and not refused.
    unrefused: u64,
    /// True once a response has shown that the change took effect.
    is_certain: bool,
}

impl Attempts {
    fn is_possible(self) -> bool {
        self.unrefused > 0
    }

    fn settle(&mut self, fate: Fate) {
        match fate {
            Fate::Acknowledged => self.is_certain = true,
            Fate::Refused => self.unrefused -= 1,
        }
    }
}

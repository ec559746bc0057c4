//! Converts histories to and from the text format of public consistency checkers: Plume (OOPSLA
//! 2024), `PolySI` (VLDB 2023) and AWDIT (PLDI 2025).
//!
//! # The format
//!
//! Each line is one event: `w(KEY,VALUE,SESSION,TRANSACTION)` for a write or `r(…)` for a read.
//! Blank lines and comments are not allowed. All fields are non-negative integers, except that
//! transaction −1 marks an aborted transaction. The lines of a session appear in session order, and
//! transaction numbers are unique across sessions. Value 0 is the initial state. Plume's
//! `TextHistoryLoader` and AWDIT's `parse_plume_history` accept this format; see "Formats" in
//! AWDIT's README and "History Subfolders" in Plume's.
//!
//! # Encoding a history
//!
//! These checkers assume that each session is a linear sequence of operations. In a causet history,
//! sessions can fork and merge. The encoding converts such a history as follows:
//!
//! - Each operation, or each snapshot, is its own transaction. It continues the session of a parent
//!   if that parent is the last transaction of its session. Otherwise it starts a new session.
//! - An edge from any other parent becomes an extra key, which the parent's transaction writes and
//!   the child's reads. Session order plus reads-from then equals the causal order of
//!   [`check`](super::check).
//! - The first transaction writes an initial value to every key and to a marker key, which every
//!   session reads first. The initial state is thus in every operation's causal past, and the
//!   result does not depend on how a checker treats value 0, which is never used.
//! - A DELETE writes a unique value, and an absent read returns that value or the initial one. An
//!   absent read that several deletes can explain keeps its edges, but its read event is omitted.
//! - A refused PUT is an aborted write. A write without a response is an ordinary transaction; it
//!   is in no operation's causal past unless a read returned it.
//!
//! The names of keys, values, clients and replicas are not preserved.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::ops::Range;

use super::history::{Absence, Action, History, Operation, OperationId, Outcome, Snapshot};
use super::reads;
use super::traced::{ReadSource, Role, TracedHistory};

/// A line that does not match the format.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {reason}")]
pub struct TextError {
    /// The line number, starting at 1.
    pub line: usize,
    /// Why the line is invalid.
    pub reason: &'static str,
}

/// Encodes a history as text, with a newline after every line.
///
/// # Errors
/// The violations of a [malformed](super::Kind::Malformed) history.
pub fn write(history: &History) -> Result<String, Vec<super::Violation>> {
    write_with_snapshots(history, &[])
}

/// Like [`write()`], but encodes each snapshot as one transaction.
///
/// # Errors
/// The violations of a [malformed](super::Kind::Malformed) history.
pub fn write_with_snapshots(
    history: &History,
    snapshots: &[Snapshot],
) -> Result<String, Vec<super::Violation>> {
    let mut traced = TracedHistory::new(history, snapshots, &mut Vec::new())?;
    // A causal cycle is encoded as it is, because the other checkers detect it too.
    let order = super::causal_order(&mut traced);
    let is_ambiguous = |node: usize| match &order {
        Ok(order) => reads::is_ambiguous(&traced, order, order.rank[node]),
        Err(_) => true,
    };
    let mut writer = TextWriter::new(&traced);
    writer.write_initial_state();
    for node in (0..traced.nodes.len()).filter(|node| members(&traced, *node).start == *node) {
        writer.transaction(node, is_ambiguous);
    }
    writer.write_aborted();
    Ok(writer.text)
}

/// Returns the graph nodes in the same transaction as `node`: all reads of `node`'s snapshot, or
/// else `node` alone. The first graph node identifies the transaction.
fn members(traced: &TracedHistory<'_>, node: usize) -> Range<usize> {
    traced.nodes[node]
        .snapshot
        .clone()
        .unwrap_or(node..node + 1)
}

/// Returns the transactions whose response metadata was sent with the transaction that contains
/// `node`. Each transaction is given as its first graph node.
fn parents(traced: &TracedHistory<'_>, node: usize) -> Vec<usize> {
    let all = members(traced, node).flat_map(|member| &traced.nodes[member].parents);
    let mut parents = Vec::new();
    for parent in all.map(|parent| members(traced, *parent).start) {
        if !parents.contains(&parent) {
            parents.push(parent);
        }
    }
    parents
}

struct TextWriter<'a, 'h> {
    traced: &'a TracedHistory<'h>,
    text: String,
    sessions: Sessions,
    /// The numbers that encode values that were never stored, such as the values of refused PUTs.
    unwritten_values: HashMap<&'h str, usize>,
    /// The number of the next transaction.
    transaction: usize,
}

impl<'a, 'h> TextWriter<'a, 'h> {
    fn new(traced: &'a TracedHistory<'h>) -> Self {
        Self {
            traced,
            text: String::new(),
            sessions: Sessions::new(traced),
            unwritten_values: HashMap::new(),
            transaction: 1,
        }
    }

    /// Returns the number of the key that every session reads first. The history's own keys have
    /// lower numbers. The extra keys that encode dependencies between sessions have higher numbers.
    fn marker_key(&self) -> usize {
        self.traced.keys.len()
    }

    /// Returns the number that encodes the value written by the operation with index `node`. The
    /// initial value of key `k` is `k + 1`. The result is larger than all initial values.
    fn value(&self, node: usize) -> usize {
        self.marker_key() + 2 + node
    }

    fn event(&mut self, letter: char, key: usize, value: usize, session: usize) {
        let transaction = self.transaction;
        let _ = writeln!(self.text, "{letter}({key},{value},{session},{transaction})");
    }

    fn write_initial_state(&mut self) {
        self.transaction = 0;
        for key in 0..=self.marker_key() {
            self.event('w', key, key + 1, 0);
        }
        self.transaction = 1;
    }

    fn transaction(&mut self, node: usize, is_ambiguous: impl Fn(usize) -> bool) {
        let traced = self.traced;
        let (session, continued) = self.sessions.by_node[node];
        if continued.is_none() {
            self.event('r', self.marker_key(), self.marker_key() + 1, session);
        }
        for parent in parents(traced, node)
            .iter()
            .filter(|p| Some(**p) != continued)
        {
            if let Some(key) = self.sessions.link_keys.get(parent).copied() {
                self.event('r', key, self.value(*parent), session);
            }
        }
        for member in members(traced, node) {
            self.operation(member, session, is_ambiguous(member));
        }
        if let Some(key) = self.sessions.link_keys.get(&node).copied() {
            self.event('w', key, self.value(node), session);
        }
        self.transaction += 1;
    }

    fn operation(&mut self, node: usize, session: usize, is_ambiguous: bool) {
        let key = self.traced.nodes[node].key;
        match self.traced.nodes[node].role {
            Role::Put | Role::Delete => self.event('w', key, self.value(node), session),
            Role::Read(ReadSource::Write(writer)) => {
                self.event('r', key, self.value(writer), session);
            }
            Role::Read(ReadSource::Unspecified) if is_ambiguous => {}
            // Encode a read of an absent key as a read of the key's initial value, if no delete
            // explains the absence.
            Role::Read(ReadSource::Initial | ReadSource::Unspecified) => {
                self.event('r', key, key + 1, session);
            }
            Role::Read(ReadSource::Invalid) => {
                let value = self.invalid_read_value(node);
                self.event('r', key, value, session);
            }
        }
    }

    /// Returns the number that encodes the result of an invalid read: one that returned something
    /// never written to the key that was read. If a PUT wrote the same value to another key,
    /// returns the number of that PUT's value.
    fn invalid_read_value(&mut self, node: usize) -> usize {
        let name = match self.traced.operation(node).map(|o| &o.outcome) {
            Some(Outcome::Found { value }) => match self.traced.put_of_value(value) {
                Some(writer) => return self.value(writer),
                None => value,
            },
            Some(Outcome::Absent(Absence::By(name))) => name,
            _ => "",
        };
        self.unwritten_value(name)
    }

    fn unwritten_value(&mut self, name: &'h str) -> usize {
        let fresh = self.value(self.traced.nodes.len() + self.unwritten_values.len());
        *self.unwritten_values.entry(name).or_insert(fresh)
    }

    fn write_aborted(&mut self) {
        for operation in &self.traced.history.operations {
            let Action::Put { value } = &operation.action else {
                continue;
            };
            if operation.outcome == Outcome::Refused
                && self.traced.put_of_value(value).is_none()
                && let Some(key) = self.traced.key(&operation.key)
            {
                let number = self.unwritten_value(value);
                let _ = writeln!(self.text, "w({key},{number},0,-1)");
            }
        }
    }
}

/// An assignment of the operations to linear sessions, as the text format requires. Session 0
/// writes the initial state.
struct Sessions {
    /// For each operation, its session and the preceding operation in that session, if any.
    by_node: Vec<(usize, Option<usize>)>,
    /// Maps an operation to an extra key, if another session uses the operation's metadata. The
    /// operation writes this key and the other session reads it, which encodes the dependency.
    link_keys: HashMap<usize, usize>,
}

impl Sessions {
    fn new(traced: &TracedHistory<'_>) -> Self {
        let mut by_node: Vec<(usize, Option<usize>)> = Vec::with_capacity(traced.nodes.len());
        let mut continued = vec![false; traced.nodes.len()];
        let mut link_keys = HashMap::new();
        let mut sessions = 1;
        for node in 0..traced.nodes.len() {
            if let Some(first) = by_node.get(members(traced, node).start) {
                by_node.push(*first);
                continue;
            }
            let parents = parents(traced, node);
            let own = parents.iter().copied().find(|p| !continued[*p]);
            let session = own.map_or(sessions, |parent| by_node[parent].0);
            match own {
                Some(parent) => continued[parent] = true,
                None => sessions += 1,
            }
            by_node.push((session, own));
            for parent in parents.iter().filter(|p| Some(**p) != own) {
                let key = traced.keys.len() + 1 + link_keys.len();
                link_keys.entry(*parent).or_insert(key);
            }
        }
        Self { by_node, link_keys }
    }
}

/// Parses a history. Each event becomes an operation whose parent is the previous event of the same
/// session.
///
/// A transaction with several events is therefore checked event by event, which is weaker than a
/// transactional check. Keys are named by their numbers. Value `v` of key `k` is named `k=v`,
/// because the format requires values to be unique only within a key.
///
/// # Errors
/// The first line that does not match the format.
pub fn read(text: &str) -> Result<History, TextError> {
    let events: Result<Vec<Event>, TextError> = text
        .lines()
        .enumerate()
        .map(|(index, line)| Event::parse(index + 1, line))
        .collect();
    let events = events?;
    let mut last: HashMap<u64, OperationId> = HashMap::new();
    let mut history = History::default();
    for (index, event) in events.iter().enumerate() {
        let Some(mut operation) = event.operation(index as u64) else {
            continue;
        };
        if operation.outcome.gives_metadata() {
            operation.parents = last
                .insert(event.session, operation.id)
                .into_iter()
                .collect();
        }
        history.operations.push(operation);
    }
    Ok(history)
}

struct Event {
    is_write: bool,
    key: u64,
    value: u64,
    session: u64,
    aborted: bool,
}

impl Event {
    fn parse(line: usize, text: &str) -> Result<Self, TextError> {
        let error = |reason| TextError { line, reason };
        let is_write = match text.as_bytes().first() {
            Some(b'w') => true,
            Some(b'r') => false,
            _ => return Err(error("neither r(…) nor w(…)")),
        };
        let inner = text[1..]
            .strip_prefix('(')
            .and_then(|rest| rest.strip_suffix(')'));
        let fields: Vec<&str> = inner.ok_or(error("no parentheses"))?.split(',').collect();
        let [key, value, session, transaction] = fields.as_slice() else {
            return Err(error("not four numbers"));
        };
        let number = |text: &str| {
            let digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
            digits
                .then(|| text.parse().ok())
                .flatten()
                .ok_or(error("not a non-negative integer"))
        };
        let aborted = *transaction == "-1";
        if !aborted {
            number(transaction)?;
        }
        Ok(Self {
            is_write,
            key: number(key)?,
            value: number(value)?,
            session: number(session)?,
            aborted,
        })
    }

    /// Converts the event to an operation. Returns `None` for a read in an aborted transaction, and
    /// for a write of the initial value.
    fn operation(&self, id: u64) -> Option<Operation> {
        let value = format!("{}={}", self.key, self.value);
        let (action, outcome) = match (self.is_write, self.aborted) {
            (false, true) => return None,
            (true, _) if self.value == 0 => return None,
            (true, true) => (Action::Put { value }, Outcome::Refused),
            (true, false) => (
                Action::Put { value },
                Outcome::Acknowledged { identity: None },
            ),
            (false, false) if self.value == 0 => (Action::Get, Outcome::Absent(Absence::Initial)),
            (false, false) => (Action::Get, Outcome::Found { value }),
        };
        let mut operation = Operation::new(id, &self.key.to_string(), action, outcome);
        operation.client = self.session.to_string();
        Some(operation)
    }
}

//! Traces each read of a history to the write that it returned.
//!
//! Tracing also finds the violations that can be detected without ordering the operations. These
//! are a read of a value that no PUT wrote, a read of another key's value, a write ID that two
//! writes share, and a malformed history.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use super::history::{Absence, Action, History, Operation, OperationId, Outcome, Snapshot};
use super::report::{Kind, Violation};

/// The origin of a read's result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadSource {
    /// The read saw the key's initial state, before any write.
    Initial,
    /// The read returned a write. The number is that write's index in the list of graph nodes.
    Write(usize),
    /// The read found the key absent, and the response does not say whether a delete caused that.
    Unspecified,
    /// No write explains the result. Tracing has reported a violation, so later checks skip the
    /// read.
    Invalid,
}

/// The effect of an operation on its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// Writes a value.
    Put,
    /// Writes a tombstone.
    Delete,
    /// Reads the key.
    Read(ReadSource),
}

/// A vertex of the causal graph: a read that got a response, or a write that was not refused.
///
/// A read can return the write ID of a delete that was never acknowledged. If that ID cannot be
/// matched to exactly one DELETE in the history, the graph gets an extra node for the delete. Such
/// a node has no operation and no parents.
#[derive(Debug, Clone)]
pub(super) struct Node {
    /// The operation's index in the history. `None` for a delete that was inferred from a read.
    pub(super) operation: Option<usize>,
    /// The key's index in [`TracedHistory::keys`].
    pub(super) key: usize,
    pub(super) role: Role,
    /// The graph nodes of the direct predecessors. This operation's request carried the metadata
    /// from their responses.
    pub(super) parents: Vec<usize>,
    /// The graph nodes of this read's snapshot, if the read belongs to a snapshot.
    pub(super) snapshot: Option<Range<usize>>,
}

impl Node {
    pub(super) fn is_write(&self) -> bool {
        !matches!(self.role, Role::Read(_))
    }
}

/// A history as a graph of operations, with each read linked to the write that it returned.
#[derive(Debug)]
pub(super) struct TracedHistory<'h> {
    pub(super) history: &'h History,
    pub(super) nodes: Vec<Node>,
    /// The names of the keys, by key index.
    pub(super) keys: Vec<&'h str>,
    key_numbers: HashMap<&'h str, usize>,
    /// Maps each value to the history index of the PUT that wrote it. If several PUTs sent the same
    /// value, a PUT that the store did not refuse takes precedence.
    values: HashMap<&'h str, usize>,
    /// The history index of each operation.
    positions: HashMap<OperationId, usize>,
    /// Maps each history index to its graph node. The entry is `None` for a refused operation and
    /// for a read that got no response.
    node_at: Vec<Option<usize>>,
    /// Maps each write ID to its graph node. An ID comes from the response to a write, or from a
    /// read that names the delete that removed the key.
    identities: HashMap<&'h str, usize>,
}

impl<'h> TracedHistory<'h> {
    /// Builds the graph, and appends the violations found while tracing reads to `violations`.
    ///
    /// # Errors
    /// Fails if the history is malformed. The caller should then run no other check.
    pub(super) fn new(
        history: &'h History,
        snapshots: &[Snapshot],
        violations: &mut Vec<Violation>,
    ) -> Result<Self, Vec<Violation>> {
        let mut traced = Self {
            history,
            nodes: Vec::with_capacity(history.operations.len()),
            keys: Vec::new(),
            key_numbers: HashMap::new(),
            values: HashMap::new(),
            positions: HashMap::new(),
            node_at: Vec::with_capacity(history.operations.len()),
            identities: HashMap::new(),
        };
        let mut malformed = Vec::new();
        for (position, operation) in history.operations.iter().enumerate() {
            traced.add_operation(position, operation, &mut malformed);
        }
        for snapshot in snapshots {
            if traced.add_snapshot(snapshot).is_none() {
                let message = format!(
                    "the snapshot {:?} is not a row of independent reads",
                    snapshot.reads
                );
                malformed.push(violation_of(Kind::Malformed, &[], &message));
            }
        }
        if !malformed.is_empty() {
            return Err(malformed);
        }
        traced.index_identities(violations);
        traced.match_anonymous_deletes();
        for node in 0..traced.nodes.len() {
            if let Some(violation) = traced.trace(node) {
                violations.push(violation);
            }
        }
        Ok(traced)
    }

    /// Returns a graph node's operation, or `None` for a delete that was inferred from a read.
    pub(super) fn operation(&self, node: usize) -> Option<&'h Operation> {
        let position = self.nodes[node].operation?;
        Some(&self.history.operations[position])
    }

    /// Returns the graph node of the PUT that wrote `value`. Returns `None` if no PUT sent that
    /// value, or if the store refused the PUT.
    pub(super) fn put_of_value(&self, value: &str) -> Option<usize> {
        self.node_at[*self.values.get(value)?]
    }

    /// Returns the graph node of the write with this write ID.
    pub(super) fn write_with_identity(&self, identity: &str) -> Option<usize> {
        self.identities.get(identity).copied()
    }

    /// Returns the index of a key, if any operation uses that key.
    pub(super) fn key(&self, name: &str) -> Option<usize> {
        self.key_numbers.get(name).copied()
    }

    /// True if the graph node is a DELETE that returned "absent" but may have written a tombstone.
    ///
    /// A DELETE can find a value, and then lose a race: a concurrent DELETE removes the value
    /// first. The slower DELETE still writes its tombstone. The metadata in the slower DELETE's
    /// response includes that tombstone, but not the tombstone of the faster DELETE.
    pub(super) fn may_have_deleted(&self, node: usize) -> bool {
        self.nodes[node].role == Role::Read(ReadSource::Unspecified)
            && self.operation(node).is_some_and(|o| {
                o.action == Action::Delete && o.outcome == Outcome::Absent(Absence::Unnamed)
            })
    }

    /// True if the graph node is a DELETE that may have written a tombstone, and the history does
    /// not record the tombstone's write ID.
    pub(super) fn is_anonymous_delete(&self, node: usize) -> bool {
        let has_no_identity = |o: &Operation| {
            matches!(
                o.outcome,
                Outcome::Unknown | Outcome::Acknowledged { identity: None }
            )
        };
        let wrote = self.nodes[node].role == Role::Delete
            && self.operation(node).is_some_and(has_no_identity);
        wrote || self.may_have_deleted(node)
    }

    /// Marks a graph node as a delete. The checker calls this once it has inferred that the
    /// operation wrote a tombstone.
    pub(super) fn mark_as_delete(&mut self, node: usize) {
        self.nodes[node].role = Role::Delete;
    }

    /// True if the history lists this graph node's write as forgiven. The store may lose a forgiven
    /// write without causing a violation.
    pub(super) fn is_forgiven(&self, node: usize) -> bool {
        let forgiven = &self.history.forgiven;
        !forgiven.is_empty()
            && self
                .operation(node)
                .is_some_and(|o| forgiven.contains(&o.id))
    }

    /// Returns the operation IDs of these graph nodes. Skips the graph nodes that have no
    /// operation.
    pub(super) fn ids(&self, nodes: &[usize]) -> Vec<OperationId> {
        let ids = nodes.iter().filter_map(|n| self.operation(*n));
        ids.map(|operation| operation.id).collect()
    }

    /// Returns a one-line description of a graph node, for use in violation reports.
    pub(super) fn describe(&self, node: usize) -> String {
        match self.operation(node) {
            Some(operation) => operation.to_string(),
            None => format!(
                "a DELETE {} without a response",
                self.keys[self.nodes[node].key]
            ),
        }
    }

    fn add_operation(
        &mut self,
        position: usize,
        operation: &'h Operation,
        malformed: &mut Vec<Violation>,
    ) {
        let mut reject =
            |message: String| malformed.push(violation_of(Kind::Malformed, &[operation], &message));
        if !outcome_fits(&operation.action, &operation.outcome) {
            reject("the response does not match the request".to_owned());
        }
        if self.positions.insert(operation.id, position).is_some() {
            reject("an earlier operation has the same ID".to_owned());
        }
        if let Action::Put { value } = &operation.action {
            let old = self.values.insert(value, position);
            if let Some(old) = old.filter(|old| self.node_at[*old].is_some()) {
                if operation.outcome != Outcome::Refused {
                    reject("an earlier operation writes the same value".to_owned());
                }
                self.values.insert(value, old);
            }
        }
        let mut parents = Vec::with_capacity(operation.parents.len());
        for parent in &operation.parents {
            match self
                .positions
                .get(parent)
                .filter(|parent| **parent < position)
            {
                None => reject(format!("its parent {parent} is not an earlier operation")),
                Some(found) if !self.history.operations[*found].outcome.gives_metadata() => {
                    reject(format!("its parent {parent} returned no metadata"));
                }
                Some(found) => parents.extend(self.node_at[*found]),
            }
        }
        let node = self.add_node(position, operation, parents);
        self.node_at.push(node);
    }

    fn add_node(
        &mut self,
        position: usize,
        operation: &'h Operation,
        parents: Vec<usize>,
    ) -> Option<usize> {
        let keys = &mut self.keys;
        let key = *self.key_numbers.entry(&operation.key).or_insert_with(|| {
            keys.push(&operation.key);
            keys.len() - 1
        });
        let role = match (&operation.action, operation.may_write()) {
            (Action::Put { .. }, true) => Role::Put,
            (_, true) => Role::Delete,
            (_, false) if operation.outcome.gives_metadata() => Role::Read(ReadSource::Unspecified),
            (_, false) => return None,
        };
        self.nodes.push(Node {
            operation: Some(position),
            key,
            role,
            parents,
            snapshot: None,
        });
        Some(self.nodes.len() - 1)
    }

    /// Records in the graph node of each read that the read belongs to `snapshot`. Returns `None`
    /// unless the snapshot consists of consecutive reads that do not depend on each other.
    fn add_snapshot(&mut self, snapshot: &Snapshot) -> Option<()> {
        let node_of = |id| self.node_at[*self.positions.get(id)?];
        let members: Vec<usize> = snapshot.reads.iter().map(node_of).collect::<Option<_>>()?;
        let first = members.first().copied().unwrap_or_default();
        for (expected, member) in (first..).zip(&members) {
            let node = &mut self.nodes[*member];
            let is_independent = node.parents.iter().all(|parent| *parent < first);
            (expected == *member && is_independent && !node.is_write()).then_some(())?;
            node.snapshot = Some(first..first + members.len());
        }
        Some(())
    }

    fn index_identities(&mut self, violations: &mut Vec<Violation>) {
        for node in 0..self.nodes.len() {
            let Some(operation) = self.operation(node) else {
                continue;
            };
            let Outcome::Acknowledged {
                identity: Some(identity),
            } = &operation.outcome
            else {
                continue;
            };
            if let Some(first) = self.identities.insert(identity, node) {
                let operations: Vec<_> = [first, node]
                    .iter()
                    .filter_map(|n| self.operation(*n))
                    .collect();
                let message = format!("{identity} identifies two writes");
                violations.push(violation_of(Kind::ReusedIdentity, &operations, &message));
                self.identities.insert(identity, first);
            }
        }
    }

    /// Assigns graph nodes to the deletes whose write IDs appear only in reads.
    ///
    /// Such an ID must belong to a DELETE of the same key whose own write ID is unknown. Each
    /// DELETE makes at most one write, so it accounts for at most one ID.
    fn match_anonymous_deletes(&mut self) {
        let mut anonymous: Vec<Vec<usize>> = vec![Vec::new(); self.keys.len()];
        let mut unclaimed: Vec<Vec<&'h str>> = vec![Vec::new(); self.keys.len()];
        let mut seen = HashSet::new();
        for (index, node) in self.nodes.iter().enumerate() {
            if self.is_anonymous_delete(index) {
                anonymous[node.key].push(index);
            }
            if let Some(operation) = self.operation(index)
                && let Outcome::Absent(Absence::By(identity)) = &operation.outcome
                && !self.identities.contains_key(identity.as_str())
                && seen.insert(identity.as_str())
            {
                unclaimed[node.key].push(identity);
            }
        }
        for (key, identities) in unclaimed.into_iter().enumerate() {
            match (identities.as_slice(), anonymous[key].as_slice()) {
                ([identity], [only]) => {
                    self.identities.insert(identity, *only);
                    self.mark_as_delete(*only);
                }
                (identities, candidates) => {
                    for identity in identities.iter().take(candidates.len()) {
                        self.add_inferred_delete(key, identity);
                    }
                }
            }
        }
    }

    fn add_inferred_delete(&mut self, key: usize, identity: &'h str) {
        self.identities.insert(identity, self.nodes.len());
        self.nodes.push(Node {
            operation: None,
            key,
            role: Role::Delete,
            parents: Vec::new(),
            snapshot: None,
        });
    }

    /// Links a read to the write or initial state that it returned. Returns a violation if nothing
    /// explains the read's result.
    fn trace(&mut self, node: usize) -> Option<Violation> {
        let Role::Read(_) = self.nodes[node].role else {
            return None;
        };
        let operation = self.operation(node)?;
        let (source, violation) = match &operation.outcome {
            Outcome::Absent(Absence::Initial) => (ReadSource::Initial, None),
            Outcome::Found { value } => self.trace_value(node, operation, value),
            Outcome::Absent(Absence::By(identity)) => self.trace_delete(node, operation, identity),
            _ => (ReadSource::Unspecified, None),
        };
        self.nodes[node].role = Role::Read(source);
        violation
    }

    fn trace_value(
        &self,
        node: usize,
        read: &Operation,
        value: &str,
    ) -> (ReadSource, Option<Violation>) {
        let reject = |kind, operations: &[&Operation], message: &str| {
            (
                ReadSource::Invalid,
                Some(violation_of(kind, operations, message)),
            )
        };
        let Some(position) = self.values.get(value) else {
            let message = format!("no PUT wrote {value}");
            return reject(Kind::ThinAirRead, &[read], &message);
        };
        let put = &self.history.operations[*position];
        match self.node_at[*position] {
            None => reject(
                Kind::ThinAirRead,
                &[put, read],
                &format!("the PUT of {value} was refused, so it had no effect"),
            ),
            Some(writer) if self.nodes[writer].key != self.nodes[node].key => {
                let message = format!(
                    "{value} was written to {} and read from {}",
                    put.key, read.key
                );
                reject(Kind::ForeignRead, &[put, read], &message)
            }
            Some(writer) => (ReadSource::Write(writer), None),
        }
    }

    fn trace_delete(
        &self,
        node: usize,
        read: &Operation,
        identity: &str,
    ) -> (ReadSource, Option<Violation>) {
        let reject = |kind, operations: &[&Operation], message: &str| {
            (
                ReadSource::Invalid,
                Some(violation_of(kind, operations, message)),
            )
        };
        let Some(writer) = self.write_with_identity(identity) else {
            let message = format!("no DELETE of {} can have the identity {identity}", read.key);
            return reject(Kind::ThinAirRead, &[read], &message);
        };
        let involved: Vec<&Operation> = self.operation(writer).into_iter().chain([read]).collect();
        if self.nodes[writer].role != Role::Delete {
            let message = format!("{identity} was reported as a delete, but identifies a PUT");
            return reject(Kind::ThinAirRead, &involved, &message);
        }
        if self.nodes[writer].key != self.nodes[node].key {
            let message = format!("{identity} deleted a key other than {}", read.key);
            return reject(Kind::ForeignRead, &involved, &message);
        }
        (ReadSource::Write(writer), None)
    }
}

fn outcome_fits(action: &Action, outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Refused | Outcome::Unknown => true,
        Outcome::Acknowledged { .. } => *action != Action::Get,
        Outcome::Found { .. } => *action == Action::Get,
        Outcome::Absent(_) => matches!(action, Action::Get | Action::Delete),
    }
}

/// Builds a violation whose explanation is `message` followed by one line per operation.
pub(super) fn violation_of(kind: Kind, operations: &[&Operation], message: &str) -> Violation {
    let lines: Vec<String> = operations.iter().map(|o| format!("\n    {o}")).collect();
    Violation {
        kind,
        guarantee: None,
        operations: operations.iter().map(|o| o.id).collect(),
        explanation: format!("{message}{}", lines.concat()),
    }
}

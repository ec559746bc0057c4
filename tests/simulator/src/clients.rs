//! The simulated clients. They build requests from a plan, record each operation for the checker,
//! and check the metadata in every response.

mod availability;
mod batches;
mod history;
mod snapshots;

use std::collections::BTreeMap;
use std::sync::Arc;

use causet::checker::{self, Absence, OperationId, Outcome};
use causet::core::id::Key;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::{WriteId, Writer};
use causet::core::metadata::{Metadata, read_token};
use causet::core::request::{ClientWrite, KeyOutcome};
use causet::core::wire::forward::{KvsOperation, KvsRequest, KvsResponse, Wait};
use causet::core::write::{Dependencies, Value};
use causet::service::ServiceError;

use super::clock::EPOCH_MS;
use super::ledger::abbreviated;
use super::plan::{Action, CLIENTS, MetadataSource, PlannedRequest};
use super::violation::Violation;

/// Returns the time to live for the PUT with this ID, or `None` if its value never expires. One in
/// eight PUTs has a time to live.
fn ttl_ms(id: u64, max_ms: u64) -> Option<u64> {
    (id % 8 == 3).then_some(100 + (id * 137) % (max_ms - 100))
}

/// True if the write with this ID requires its key to be unchanged since the client's last read.
/// One in four writes is conditional in this way.
fn is_conditional(id: usize) -> bool {
    id % 4 == 2
}

/// Returns the name of the key with this number.
pub fn key_name(number: u32) -> String {
    format!("k{number}")
}

/// A client's causal metadata, and the operations whose responses supplied that metadata.
#[derive(Debug, Clone, Default)]
struct SessionState {
    metadata: Metadata,
    parents: Vec<OperationId>,
}

impl SessionState {
    /// Adds the client, the node, the time and this session to the record of a request.
    fn describe(
        &self,
        record: checker::Operation,
        planned: &PlannedRequest,
        now_ms: u64,
    ) -> checker::Operation {
        checker::Operation {
            client: format!("c{}", planned.client),
            replica: format!("n{}", planned.node),
            start_ms: now_ms,
            parents: self.parents.clone(),
            metadata: self.metadata.to_json(),
            ..record
        }
    }

    fn merged_with(&self, other: &Self) -> Self {
        let mut merged = self.clone();
        merged.metadata.merge(&other.metadata);
        merged.parents.extend(&other.parents);
        merged.parents.sort_unstable();
        merged.parents.dedup();
        merged
    }
}

/// A client request that is in the history of operations and has no response yet.
#[derive(Debug)]
pub struct PendingRequest {
    /// The index of this request in the history of operations.
    id: usize,
    client: usize,
    /// The operations whose responses supplied the request's metadata.
    parents: Vec<OperationId>,
    key: Key,
    sent_at_ms: u64,
    /// The request to pass to a node's router.
    pub request: KvsRequest,
}

/// The sessions of all clients, and the history of their operations.
#[derive(Debug)]
pub struct Clients {
    /// The latest session state of each client.
    newest: Vec<SessionState>,
    /// The session state after each response so far. Clients use these to send old metadata again.
    issued: Vec<SessionState>,
    operations: Vec<checker::Operation>,
    snapshots: Vec<checker::Snapshot>,
    /// The dependencies of a client that follows this operation.
    needs: BTreeMap<OperationId, Arc<Dependencies>>,
    /// The request of each write whose client received a success response.
    acknowledged: BTreeMap<WriteId, OperationId>,
    /// The timestamp in each request's metadata. The later writes of a batch have none, and the
    /// reads of a snapshot have that of its cut.
    sent_timestamps: BTreeMap<OperationId, Timestamp>,
    /// The successful conditional writes. The map's key has two parts: the token of the version
    /// that the write expected, and the writer (one run of a node) that made the write.
    conditional_writes: BTreeMap<(u64, Writer), OperationId>,
    counts: BTreeMap<&'static str, u64>,
    /// The description of the first violation of each kind.
    violations: BTreeMap<&'static str, String>,
}

impl Default for Clients {
    fn default() -> Self {
        Self {
            newest: vec![SessionState::default(); CLIENTS],
            issued: Vec::new(),
            operations: Vec::new(),
            snapshots: Vec::new(),
            needs: BTreeMap::new(),
            acknowledged: BTreeMap::new(),
            sent_timestamps: BTreeMap::new(),
            conditional_writes: BTreeMap::new(),
            counts: BTreeMap::new(),
            violations: BTreeMap::new(),
        }
    }
}

impl Clients {
    /// Builds the request for a planned step, and adds it to the history with an unknown outcome.
    ///
    /// # Panics
    /// Never: the generated keys are short and the values are flat.
    pub fn send(&mut self, planned: &PlannedRequest, now_ms: u64) -> PendingRequest {
        let mut session = self.session_for(planned);
        if let Some(ahead_ms) = planned.foreign_read_ahead_ms {
            let read = Timestamp::from_ms(EPOCH_MS.unsigned_abs() + now_ms + ahead_ms);
            session.metadata.timestamp = session.metadata.timestamp.max(read);
        }
        let id = self.operations.len();
        let key = Key::new(&key_name(planned.key)).expect("the name is short enough for a key");
        let (operation, action) = operation_for(planned, id, key.clone());
        let record = checker::Operation::new(id as u64, key.as_str(), action, Outcome::Unknown);
        let record = session.describe(record, planned, now_ms);
        self.sent_timestamps
            .insert(record.id, session.metadata.timestamp);
        let expiry = has_ttl(&operation).then(|| expiry_of(&record));
        self.operations.push(record);
        self.operations.extend(expiry);
        let mut request = KvsRequest::new(operation, session.metadata.clone());
        request.wait = planned.wait_s.map(|seconds| Wait::Stated(seconds * 1_000));
        if planned.options.is_none() && is_conditional(id) && request.operation.is_write() {
            request.require_unchanged(&session.metadata);
        }
        PendingRequest {
            id,
            client: planned.client,
            parents: session.parents,
            key,
            sent_at_ms: now_ms,
            request,
        }
    }

    fn session_for(&self, planned: &PlannedRequest) -> SessionState {
        let own = &self.newest[planned.client];
        match planned.metadata {
            MetadataSource::Own => own.clone(),
            MetadataSource::Fresh => SessionState::default(),
            MetadataSource::Borrowed(other) => self.newest[other].clone(),
            MetadataSource::Merged(other) => own.merged_with(&self.newest[other]),
            MetadataSource::Replayed(n) => {
                let index = n.checked_rem(self.issued.len());
                index.map_or_else(SessionState::default, |index| self.issued[index].clone())
            }
        }
    }

    /// Records the result of a request, checks it, and updates the client's session.
    pub fn record_response(
        &mut self,
        sent: &PendingRequest,
        result: &Result<KvsResponse, ServiceError>,
        now_ms: u64,
    ) {
        let outcome = match result {
            Ok(response) => self.outcome(sent, response),
            Err(error @ ServiceError::Invalid(_)) => {
                return self.report("valid request rejected", format!("{}: {error}", sent.id));
            }
            Err(error) if error.may_have_applied() => Outcome::Unknown,
            Err(_) => Outcome::Refused,
        };
        let record = &mut self.operations[sent.id];
        record.end_ms = Some(now_ms);
        record.outcome = outcome;
        if let Ok(response) = result {
            if now_ms > sent.sent_at_ms + 100 {
                self.count("parked requests executed");
            }
            self.record_success(sent, response);
        }
    }

    fn record_success(&mut self, sent: &PendingRequest, response: &KvsResponse) {
        let id = OperationId(sent.id as u64);
        if response.outcome == KeyOutcome::Conflict {
            // A failed conditional write changes nothing and returns the current value, like a
            // read.
            self.operations[sent.id].action = checker::Action::Get;
            self.count("conditional writes rejected");
        } else if has_ttl(&sent.request.operation) {
            self.operations[sent.id + 1].parents = vec![id];
        }
        if !response.lost.is_empty() {
            self.count("responses that reported lost writes");
        }
        self.check_metadata(sent, response);
        if let Some(write) = written_id(response) {
            if sent.request.is_conditional() {
                self.check_conditional_write(sent, &write);
            }
            self.acknowledged.insert(write, id);
        }
        // A waiver has removed some of the request's parents, but the session keeps them.
        let kept = &self.operations[sent.id].parents;
        let waived = sent.parents.iter().filter(|it| !kept.contains(it));
        let session = SessionState {
            metadata: response.metadata.clone(),
            parents: waived.copied().chain([id]).collect(),
        };
        self.continue_session(sent.client, session);
    }

    fn continue_session(&mut self, client: usize, session: SessionState) {
        for parent in &session.parents {
            let needs = self.needs.entry(*parent);
            needs.or_insert_with(|| session.metadata.deps.clone());
        }
        self.newest[client] = session.clone();
        self.issued.push(session);
    }

    fn outcome(&self, sent: &PendingRequest, response: &KvsResponse) -> Outcome {
        if response.outcome.is_write() {
            let identity = written_id(response).map(|write| write.to_string());
            return Outcome::Acknowledged { identity };
        }
        self.read_outcome(sent.key.as_str(), returned_value(response))
    }

    fn read_outcome(&self, key: &str, value: Option<String>) -> Outcome {
        match value {
            Some(value) => Outcome::Found { value },
            None => Outcome::Absent(self.absence(key)),
        }
    }

    /// Returns the cause to record when a response says that `key` is absent. It is `Initial` if
    /// the history has no delete of the key. Otherwise it is `Unnamed`, because a response does not
    /// say which delete removed the key.
    fn absence(&self, key: &str) -> Absence {
        let deletes = |o: &checker::Operation| o.key == key && o.action == checker::Action::Delete;
        if self.operations.iter().any(deletes) {
            Absence::Unnamed
        } else {
            Absence::Initial
        }
    }

    /// Checks three properties of a response's metadata. A JSON round trip must not change it. It
    /// must still include the request's dependencies, unless they are reported as lost. After a
    /// write, its timestamp must be later than the request's.
    fn check_metadata(&mut self, sent: &PendingRequest, response: &KvsResponse) {
        let before = &sent.request.metadata;
        let after = &response.metadata;
        let describe = || {
            format!(
                "{} sent {} and got {}",
                sent.id,
                before.to_json(),
                after.to_json()
            )
        };
        if Metadata::from_json(&after.to_json()).as_ref() != Ok(after) {
            self.report("metadata does not survive JSON", describe());
        }
        let is_covered = |(writer, timestamp)| {
            let covered = after.deps.clock.get(&writer).max(after.deps.base);
            covered >= timestamp || reports_lost(response, &WriteId { timestamp, writer })
        };
        if after.timestamp < before.timestamp || !before.deps.clock.iter().all(is_covered) {
            self.report("metadata does not cover what was sent", describe());
        }
        if response.outcome.is_write() && after.timestamp <= before.timestamp {
            self.report("timestamp not above a dependency", describe());
        }
    }

    /// Reports a violation if one replica has accepted two conditional writes that both expected
    /// the same version.
    fn check_conditional_write(&mut self, sent: &PendingRequest, write: &WriteId) {
        self.count("conditional writes accepted");
        let absent = read_token(&sent.key, None);
        // A key can be absent many times, so several creates may succeed.
        let expected = sent
            .request
            .operation
            .as_write()
            .and_then(|it| it.if_unchanged);
        let Some(token) = expected.filter(|token| *token != absent) else {
            return;
        };
        let id = OperationId(sent.id as u64);
        if let Some(other) = self.conditional_writes.insert((token, write.writer), id) {
            let text = format!("{other} and {id} both replaced the same version");
            self.report("two conditional writes succeeded", text);
        }
    }

    fn report(&mut self, kind: &'static str, description: String) {
        self.violations.entry(kind).or_insert(description);
    }

    fn count(&mut self, event: &'static str) {
        *self.counts.entry(event).or_default() += 1;
    }

    /// Returns the counts of events seen in responses, such as accepted conditional writes, by
    /// name.
    pub fn counts(&self) -> &BTreeMap<&'static str, u64> {
        &self.counts
    }

    /// Returns the request of each acknowledged write.
    pub(super) fn acknowledged(&self) -> &BTreeMap<WriteId, OperationId> {
        &self.acknowledged
    }

    /// Returns the timestamp in the metadata of each request.
    pub(super) fn stamps(&self) -> &BTreeMap<OperationId, Timestamp> {
        &self.sent_timestamps
    }

    /// True if the write's client received a success response.
    pub fn is_acknowledged(&self, write: &WriteId) -> bool {
        self.acknowledged.contains_key(write)
    }

    /// Returns the latest metadata of all clients, merged.
    pub fn newest(&self) -> Metadata {
        let mut merged = Metadata::default();
        for session in &self.newest {
            merged.merge(&session.metadata);
        }
        merged
    }

    /// Returns the metadata of every response so far.
    pub fn issued(&self) -> impl Iterator<Item = &Metadata> {
        self.issued.iter().map(|session| &session.metadata)
    }

    /// Returns the history of all operations, in the order in which they were sent.
    pub fn operations(&self) -> &[checker::Operation] {
        &self.operations
    }

    /// Returns the reads that must form snapshots.
    pub fn snapshots(&self) -> &[checker::Snapshot] {
        &self.snapshots
    }

    /// Returns the violations that the clients found in responses. Only the first of each kind is
    /// kept.
    pub fn violations(&self) -> impl Iterator<Item = Violation> + '_ {
        let violations = self.violations.iter();
        violations.map(|(kind, description)| Violation::new(kind, description.clone()))
    }
}

/// Builds the operation with this ID in two forms: one to send to a node, and one to record in the
/// history. Each PUT writes a unique value.
fn operation_for(planned: &PlannedRequest, id: usize, key: Key) -> (KvsOperation, checker::Action) {
    match planned.action {
        Action::Get | Action::List | Action::Snapshot => {
            (KvsOperation::Get { key }, checker::Action::Get)
        }
        Action::Delete => (
            KvsOperation::Write(ClientWrite::delete(key)),
            checker::Action::Delete,
        ),
        Action::Put | Action::Batch => {
            let json = format!("\"v{id}{}\"", ".".repeat(planned.padding_bytes));
            let value = Value::new(&json).expect("a string is not nested");
            let put = KvsOperation::Write(ClientWrite {
                ttl_ms: planned
                    .options
                    .map_or_else(|| ttl_ms(id as u64, planned.ttl_max_ms), |it| it.ttl_ms),
                ..ClientWrite::put(key, value)
            });
            (
                put,
                checker::Action::Put {
                    value: abbreviated(&json),
                },
            )
        }
    }
}

fn has_ttl(operation: &KvsOperation) -> bool {
    operation
        .as_write()
        .is_some_and(|write| write.ttl_ms.is_some())
}

/// Returns the history entry that represents the expiry of a PUT's value. The entry is a delete
/// with an unknown outcome, and it directly follows the PUT in the history.
fn expiry_of(put: &checker::Operation) -> checker::Operation {
    let delete = checker::Action::Delete;
    let mut expiry = checker::Operation::new(put.id.0 + 1, &put.key, delete, Outcome::Unknown);
    "expiry".clone_into(&mut expiry.client);
    expiry.start_ms = put.start_ms;
    expiry.parents.clone_from(&put.parents);
    expiry
}

/// Returns the write that a request made, if any. The write's ID is the latest entry in the
/// response's metadata, because a write is later than all of its dependencies.
pub(super) fn written_id(response: &KvsResponse) -> Option<WriteId> {
    if !response.outcome.is_write() {
        return None;
    }
    let timestamp = response.metadata.timestamp;
    let mut clock = response.metadata.deps.clock.iter();
    let (writer, _) = clock.find(|(_, last)| *last == timestamp)?;
    Some(WriteId { timestamp, writer })
}

/// Returns the abbreviated JSON text of the value in a response, if it has one.
pub(super) fn returned_value(response: &KvsResponse) -> Option<String> {
    value_in(response).map(abbreviated)
}

/// Returns the JSON text of the value in a response.
pub(super) fn value_in(response: &KvsResponse) -> Option<&str> {
    response.value.as_ref().map(|stored| stored.value.json())
}

/// True if the response reports this write as lost. The comparison ignores the writer's shard
/// range, because the JSON that real clients get does not show it.
fn reports_lost(response: &KvsResponse, id: &WriteId) -> bool {
    response.lost.writes.iter().any(|(writer, (after, upto))| {
        (writer.member, writer.generation) == (id.writer.member, id.writer.generation)
            && *after < id.timestamp
            && id.timestamp <= *upto
    })
}

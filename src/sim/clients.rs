//! The clients of a simulation: what they send, what they have seen, and what was wrong with the answers.

use std::collections::BTreeMap;

use serde_json::Value;

use super::clock::EPOCH_MS;
use super::plan::{Action, CLIENTS, MetadataSource, PlannedRequest};
use super::violation::Violation;
use crate::checker::{self, Absence, OperationId, Outcome};
use crate::core::causality::metadata::{Metadata, read_token};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{WriteId, Writer};
use crate::core::wire::{KvsAnswer, KvsMethod, KvsRequest};

/// A value of a simulation that expires does so within this time.
pub const TTL_MAX_MS: u64 = 1_000;

/// Some writes are of values that expire, and some are done only if the key is as their client has read it: which ones follows from their
/// numbers.
fn ttl_ms(id: usize) -> Option<u64> {
    let ttl_ms = 100 + (id as u64 * 137) % (TTL_MAX_MS - 100);
    (id % 8 == 3).then_some(ttl_ms)
}

/// True if the PUT with this ID writes a value that expires.
pub(super) fn expires(id: OperationId) -> bool {
    usize::try_from(id.0).is_ok_and(|id| ttl_ms(id).is_some())
}

fn is_compared(id: usize) -> bool {
    id % 4 == 2
}

/// What a client carries: metadata, and the operations whose answers it is made of.
#[derive(Debug, Clone, Default)]
pub struct SessionState {
    /// As a replica gave it out.
    pub metadata: Metadata,
    by: Vec<OperationId>,
}

/// A request on its way.
#[derive(Debug)]
pub struct PendingRequest {
    id: usize,
    is_compared: bool,
    client: usize,
    at_ms: u64,
    observed: SessionState,
    /// As HTTP brings it.
    pub request: KvsRequest,
}

/// A write that was made for a client.
#[derive(Debug, Clone)]
pub struct AcknowledgedWrite {
    /// Where.
    pub key: Key,
    /// By which name.
    pub id: WriteId,
}

/// All clients.
#[derive(Debug)]
pub struct Clients {
    newest: Vec<SessionState>,
    issued: Vec<SessionState>,
    operations: Vec<checker::Operation>,
    acknowledged: BTreeMap<OperationId, AcknowledgedWrite>,
    /// Who has changed what a client had read, by that and the stream.
    changed: BTreeMap<(u64, Writer), OperationId>,
    counts: BTreeMap<&'static str, u64>,
    /// Of each promise the first time that it was seen broken, which says enough.
    broken: BTreeMap<&'static str, String>,
}

/// The text of a key, by its number.
pub fn key_name(number: u32) -> String {
    format!("k{number}")
}

impl Default for Clients {
    fn default() -> Self {
        Self {
            newest: vec![SessionState::default(); CLIENTS],
            issued: Vec::new(),
            operations: Vec::new(),
            acknowledged: BTreeMap::new(),
            changed: BTreeMap::new(),
            counts: BTreeMap::new(),
            broken: BTreeMap::new(),
        }
    }
}

/// What an answer says.
#[derive(Debug)]
pub struct ClientResponse {
    /// The HTTP status.
    pub status: u16,
    /// What the client has observed from now on.
    pub metadata: Metadata,
    /// By writer the first and the last stamp that is lost.
    pub lost: BTreeMap<String, (u64, u64)>,
    value: Option<String>,
}

impl ClientResponse {
    /// Reads an answer.
    ///
    /// # Errors
    /// In words what is wrong with its form.
    pub fn read(answer: &KvsAnswer) -> Result<Self, String> {
        let text = String::from_utf8_lossy(&answer.body);
        let wrong = |why: &str| format!("{} {text}: {why}", answer.status);
        let body: Value = serde_json::from_str(&text).map_err(|e| wrong(&e.to_string()))?;
        let is_refused = [503, 507].contains(&answer.status);
        if !is_refused && ![200, 201, 404, 409].contains(&answer.status) {
            return Err(wrong("unexpected"));
        }
        let metadata = if is_refused {
            Metadata::default()
        } else {
            Metadata::from_json(&body["causal-metadata"].to_string())
                .map_err(|e| wrong(&e.to_string()))?
        };
        let lost = body.get("lost").cloned();
        let lost = lost.map_or_else(|| Ok(BTreeMap::new()), serde_json::from_value);
        Ok(Self {
            status: answer.status,
            metadata,
            lost: lost.map_err(|e| wrong(&e.to_string()))?,
            value: body.get("value").map(Value::to_string),
        })
    }

    /// The value that it brings.
    pub fn value(&self) -> Option<&str> {
        self.value.as_deref()
    }

    /// Whether it says that this write is lost.
    pub fn reports_lost(&self, name: &WriteId) -> bool {
        let range = self.lost.get(&name.writer.label().to_string());
        range.is_some_and(|(from, to)| (*from..=*to).contains(&name.timestamp.as_u64()))
    }
}

impl Clients {
    /// Writes down that a request goes out.
    ///
    /// # Panics
    /// Never: the names of its keys are short.
    pub fn send(&mut self, request: &PlannedRequest, now_ms: u64) -> PendingRequest {
        let mut observed = self.observed(request);
        if let Some(ahead_ms) = request.foreign_read_ahead_ms {
            let read = Timestamp::from_ms(EPOCH_MS.unsigned_abs() + now_ms + ahead_ms);
            observed.metadata.timestamp = observed.metadata.timestamp.max(read);
        }
        let id = self.operations.len();
        let (key, value) = (key_name(request.key), format!("\"v{id}\""));
        let metadata = observed.metadata.to_json();
        let (method, action, mut member) = match request.action {
            Action::Put => {
                let member = format!(r#""value":{value},"#);
                (KvsMethod::Put, checker::Action::Put { value }, member)
            }
            Action::Get => (KvsMethod::Get, checker::Action::Get, String::new()),
            Action::Delete => (KvsMethod::Delete, checker::Action::Delete, String::new()),
        };
        let is_compared = is_compared(id) && request.action != Action::Get;
        if is_compared {
            member = format!(r#"{member}"if-unchanged":{metadata},"#);
        }
        let ttl_ms = ttl_ms(id).filter(|_| request.action == Action::Put);
        if let Some(ms) = ttl_ms {
            member = format!(r#"{member}"ttl":{}.{:03},"#, ms / 1_000, ms % 1_000);
        }
        let mut record = checker::Operation::new(id as u64, &key, action, Outcome::Unknown);
        record.client = format!("c{}", request.client);
        record.replica = format!("n{}", request.node);
        record.start_ms = now_ms;
        record.parents.clone_from(&observed.by);
        record.metadata.clone_from(&metadata);
        if ttl_ms.is_some() {
            // As if somebody deletes it then.
            let number = id as u64 + 1;
            let delete = checker::Action::Delete;
            let mut expiry = checker::Operation::new(number, &key, delete, Outcome::Unknown);
            (expiry.client, expiry.start_ms) = ("expiry".to_owned(), now_ms);
            expiry.parents.clone_from(&record.parents);
            self.operations.extend([record, expiry]);
        } else {
            self.operations.push(record);
        }
        let request_with = KvsRequest {
            method,
            key: Key::new(&key).expect("a short name is a key"),
            body: format!(r#"{{{member}"causal-metadata":{metadata}}}"#).into(),
            metadata: Vec::new(),
            wait_ms: request.wait_s.map(|seconds| seconds * 1_000),
            replicas: 1,
            replicas_wait_ms: 0,
        };
        PendingRequest {
            id,
            is_compared,
            client: request.client,
            at_ms: now_ms,
            observed,
            request: request_with,
        }
    }

    fn observed(&self, request: &PlannedRequest) -> SessionState {
        let own = &self.newest[request.client];
        match request.metadata {
            MetadataSource::Own => own.clone(),
            MetadataSource::Fresh => SessionState::default(),
            MetadataSource::Borrowed(other) => self.newest[other].clone(),
            MetadataSource::Merged(other) => merged(own, &self.newest[other]),
            MetadataSource::Replayed(n) => {
                let at = n.checked_rem(self.issued.len());
                at.map_or_else(SessionState::default, |at| self.issued[at].clone())
            }
        }
    }

    /// Nobody was there to ask: nothing has happened.
    pub fn record_refusal(&mut self, sent: &PendingRequest) {
        self.operations[sent.id].outcome = Outcome::Refused;
    }

    /// Writes down what came of a request. Returns the write that was made by it.
    pub fn record_response(
        &mut self,
        sent: &PendingRequest,
        answer: &KvsAnswer,
        now_ms: u64,
    ) -> Option<OperationId> {
        let told = match ClientResponse::read(answer) {
            Ok(told) => told,
            Err(why) => {
                self.note("malformed answer", || format!("{}: {why}", sent.id));
                return None;
            }
        };
        let id = OperationId(sent.id as u64);
        let outcome = self.outcome(sent, &told, answer);
        let record = &mut self.operations[sent.id];
        (record.end_ms, record.outcome) = (Some(now_ms), outcome);
        if !record.outcome.gives_metadata() {
            return None;
        }
        if told.status == 409 {
            // Its client has read what there is, and done nothing.
            record.action = checker::Action::Get;
            self.count("writes refused since the key had changed");
        } else if ttl_ms(sent.id).is_some() && sent.request.method == KvsMethod::Put {
            self.operations[sent.id + 1].parents = vec![id];
        }
        if now_ms > sent.at_ms + 100 {
            self.count("requests parked and done");
        }
        if !told.lost.is_empty() {
            self.count("answers that told of lost writes");
        }
        self.judge_metadata(sent, &told);
        let made = matches!(
            self.operations[sent.id].outcome,
            Outcome::Acknowledged { .. }
        );
        let made = made.then(|| written(sent, &told)).flatten();
        if let Some(made) = made.as_ref().filter(|_| sent.is_compared) {
            self.judge_comparison(sent, made);
        }
        let observed = SessionState {
            metadata: told.metadata,
            by: vec![id],
        };
        self.newest[sent.client] = observed.clone();
        self.issued.push(observed);
        self.acknowledged.insert(id, made?);
        Some(id)
    }

    fn outcome(&self, sent: &PendingRequest, told: &ClientResponse, answer: &KvsAnswer) -> Outcome {
        match (told.status, &told.value) {
            (503 | 507, _) => {
                // It went to another node, which may have done it.
                let is_unknown =
                    String::from_utf8_lossy(&answer.body).contains("may have been done");
                if is_unknown {
                    Outcome::Unknown
                } else {
                    Outcome::Refused
                }
            }
            (404, _) | (409, None) => Outcome::Absent(self.absence(sent.request.key.as_str())),
            (_, Some(value)) => Outcome::Found {
                value: value.clone(),
            },
            (..) => Outcome::Acknowledged {
                identity: written(sent, told).map(|made| made.id.to_string()),
            },
        }
    }

    /// An answer does not name the delete that it tells of.
    fn absence(&self, key: &str) -> Absence {
        let deletes = |o: &checker::Operation| o.key == key && o.action == checker::Action::Delete;
        if self.operations.iter().any(deletes) {
            Absence::Unnamed
        } else {
            Absence::Initial
        }
    }

    /// What a client gets covers what it sent, and a write is stamped above that.
    fn judge_metadata(&mut self, sent: &PendingRequest, told: &ClientResponse) {
        let (before, after) = (&sent.observed.metadata, &told.metadata);
        let is_there = |(stream, timestamp)| {
            let name = WriteId {
                timestamp,
                writer: stream,
            };
            let covered = after.deps.clock.get(&stream).max(after.deps.base);
            covered >= timestamp || told.reports_lost(&name)
        };
        let is_less = after.timestamp < before.timestamp || !before.deps.clock.iter().all(is_there);
        if is_less {
            let (before, after) = (before.to_json(), after.to_json());
            let text = || format!("{} sent {before} and got {after}", sent.id);
            self.note("metadata does not cover what was sent", text);
        }
        let is_write = matches!(
            self.operations[sent.id].outcome,
            Outcome::Acknowledged { .. }
        );
        if is_write && told.metadata.timestamp <= sent.observed.metadata.timestamp {
            let text = || format!("{} has observed {before:?} and made {after:?}", sent.id);
            self.note("stamp below a cause", text);
        }
    }

    /// Of two who change what both have read only one succeeds at the same replica.
    fn judge_comparison(&mut self, sent: &PendingRequest, made: &AcknowledgedWrite) {
        self.count("writes done since the key had not changed");
        let read = sent.observed.metadata.read_token;
        if sent.observed.metadata == Metadata::default() || read == read_token(&made.key, None) {
            return;
        }
        let id = OperationId(sent.id as u64);
        if let Some(other) = self.changed.insert((read, made.id.writer), id) {
            let text = || format!("{other} and {id} have changed the same value");
            self.note("changed twice", text);
        }
    }

    fn note(&mut self, name: &'static str, text: impl FnOnce() -> String) {
        self.broken.entry(name).or_insert_with(text);
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    /// How often what happened.
    pub fn counts(&self) -> &BTreeMap<&'static str, u64> {
        &self.counts
    }

    /// The writes that were made for clients that were told so.
    pub fn acknowledged(&self) -> &BTreeMap<OperationId, AcknowledgedWrite> {
        &self.acknowledged
    }

    /// All that clients have observed in the end.
    pub fn newest(&self) -> Metadata {
        let mut all = Metadata::default();
        for observed in &self.newest {
            all.merge(&observed.metadata);
        }
        all
    }

    /// Every metadata that was ever given to a client.
    pub fn issued(&self) -> impl Iterator<Item = &Metadata> {
        self.issued.iter().map(|observed| &observed.metadata)
    }

    /// Everything that they have done, in the order of the requests.
    pub fn operations(&self) -> &[checker::Operation] {
        &self.operations
    }

    /// Returns the operation with this ID.
    pub(super) fn operation(&self, id: OperationId) -> &checker::Operation {
        &self.operations[usize::try_from(id.0).unwrap_or(usize::MAX)]
    }

    /// What was wrong with answers.
    pub fn violations(&self) -> impl Iterator<Item = Violation> + '_ {
        let broken = self.broken.iter();
        broken.map(|(name, text)| Violation::new(name, text.clone()))
    }
}

/// The write that was made: nothing that its client has seen is stamped as late.
fn written(sent: &PendingRequest, told: &ClientResponse) -> Option<AcknowledgedWrite> {
    let timestamp = told.metadata.timestamp;
    let mut clock = told.metadata.deps.clock.iter();
    let (stream, _) = clock.find(|(_, last)| *last == timestamp)?;
    Some(AcknowledgedWrite {
        key: sent.request.key.clone(),
        id: WriteId {
            timestamp,
            writer: stream,
        },
    })
}

fn merged(one: &SessionState, other: &SessionState) -> SessionState {
    let mut both = one.clone();
    both.metadata.merge(&other.metadata);
    both.by.extend(&other.by);
    both.by.sort_unstable();
    both.by.dedup();
    both
}

//! Builds the string clients' requests from a plan, and records each response for the oracle.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use causet::core::id::Key;
use causet::core::metadata::Metadata;
use causet::core::request::{ClientWrite, KeyOutcome};
use causet::core::snapshot::Snapshot;
use causet::core::store::Selection;
use causet::core::wire::forward::{KvsOperation, KvsRequest, KvsResponse};
use causet::core::write::{Dependencies, Value};
use causet::service::ServiceError;

use super::port;
use super::texts::string_key;
use crate::ledger::RecordedWrite;
use crate::patches::{Sighting, TimeBounds};
use crate::plan::{PlannedStringRequest, STRING_KEYS, StringCommand, Text};
use crate::sessions::{Session, Sessions};
use crate::violation::Violation;

/// A write that a client has sent.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) write: ClientWrite,
    /// The answers whose metadata the request carried.
    pub(super) parents: Vec<usize>,
    /// The earliest time that the node can have had for the request.
    pub(super) earliest_ms: u64,
    /// `None` if the client does not know.
    pub(super) has_written: Option<bool>,
}

/// A statement of the cluster about one moment.
#[derive(Debug)]
pub(super) struct Answer {
    /// Names the client and the node, for people.
    pub(super) source: String,
    /// The earlier answers that this one must include.
    pub(super) parents: Vec<usize>,
    /// The number of the request that the answer acknowledges.
    pub(super) request: Option<usize>,
    /// Keys that form a snapshot, each with its text unless it is absent.
    pub(super) views: Vec<(Key, Option<Text>)>,
    /// The writes that the response's metadata names. Later answers must include them.
    pub(super) deps: Dependencies,
    /// The virtual time of the response.
    pub(super) at_ms: u64,
    /// The range of the time by which the node has judged expiry.
    pub(super) time_ms: RangeInclusive<u64>,
    /// True for a read of the converged cluster, which must include every write.
    pub(super) is_final: bool,
}

/// A request that has no response yet.
#[derive(Debug)]
pub(crate) struct Sent {
    pub(crate) planned: PlannedStringRequest,
    /// Identifies the request in the ledger, as the read token of its metadata. Never zero.
    pub(crate) number: usize,
    pub(crate) session: Session,
    /// True if the request skips dependencies. It then follows no earlier answer.
    pub(crate) is_waived: bool,
    earliest_ms: u64,
}

impl Sent {
    /// Returns a request for one key, as the Redis port passes it to its router.
    pub(crate) fn kvs_request(&self) -> KvsRequest {
        let key = string_key(self.planned.key);
        let write = self.write(key.clone());
        let operation = write.map_or(KvsOperation::Get { key }, KvsOperation::Write);
        let mut request = KvsRequest::new(operation, self.session.metadata.clone());
        request.metadata.read_token = self.number as u64;
        request
    }

    fn write(&self, key: Key) -> Option<ClientWrite> {
        let command = self.planned.command;
        let mut write = match command {
            StringCommand::Get | StringCommand::Snapshot | StringCommand::List => return None,
            StringCommand::Set(text, expire) => port::save(key, &text.encode(), expire),
            StringCommand::SetExisting(text, ttl) => port::save(key, &text.encode(), Some(ttl)),
            StringCommand::Import(text, ttl) => {
                port::json_put(key, &text.encode(), ttl, self.number)
            }
            StringCommand::Touch(expire) => ClientWrite::touch(key, expire),
            StringCommand::Delete => ClientWrite::delete(key),
        };
        write.options.if_exists = matches!(command, StringCommand::SetExisting(..));
        write.options.force = command == StringCommand::Delete;
        Some(write)
    }

    fn parents(&self) -> Vec<usize> {
        if self.is_waived {
            return Vec::new();
        }
        self.session.parents.clone()
    }
}

#[derive(Debug, Default)]
pub(crate) struct StringClients {
    pub(crate) sessions: Sessions,
    pub(super) times: TimeBounds,
    /// The writes, by [`Sent::number`].
    pub(super) requests: BTreeMap<usize, Request>,
    /// Each answer comes after its parents.
    pub(super) answers: Vec<Answer>,
    /// The violations that a response shows by itself.
    pub(super) violations: Vec<Violation>,
    /// The first text that was shown with each read token.
    texts: BTreeMap<(Key, u64), Option<Text>>,
    sent: usize,
}

impl StringClients {
    pub(crate) fn new(times: TimeBounds) -> Self {
        Self {
            times,
            ..Self::default()
        }
    }

    /// Chooses the metadata of a request.
    pub(crate) fn send(&mut self, planned: PlannedStringRequest, now_ms: u64) -> Sent {
        let session = self.sessions.select(planned.client, planned.metadata);
        self.sent += 1;
        Sent {
            planned,
            number: self.sent,
            earliest_ms: self.times.earliest_ms(now_ms, session.metadata.timestamp),
            session,
            is_waived: false,
        }
    }

    /// Records the write of a request, with an unknown outcome.
    pub(crate) fn record_write(&mut self, sent: &Sent, write: &ClientWrite) {
        let request = Request {
            write: write.clone(),
            parents: sent.parents(),
            earliest_ms: sent.earliest_ms,
            has_written: None,
        };
        self.requests.insert(sent.number, request);
    }

    /// Records the result of a request for one key.
    pub(crate) fn record_response(
        &mut self,
        sent: &Sent,
        result: &Result<KvsResponse, ServiceError>,
        now_ms: u64,
    ) {
        if let Some(request) = self.requests.get_mut(&sent.number) {
            request.has_written = match result {
                Ok(response) => Some(response.outcome.is_write()),
                Err(error) => (!error.may_have_applied()).then_some(false),
            };
        }
        let is_rejected = match result {
            Ok(response) => matches!(response.outcome, KeyOutcome::Rejected(_)),
            Err(error) => matches!(error, ServiceError::Invalid(_)),
        };
        if is_rejected {
            self.report("valid request rejected", format!("{sent:?}: {result:?}"));
        }
        let Ok(response) = result else {
            return;
        };
        let mut answer = self.answer(sent, &response.metadata, now_ms);
        answer.request = response.outcome.is_write().then_some(sent.number);
        if matches!(response.outcome, KeyOutcome::Found | KeyOutcome::Absent) {
            answer.views = vec![self.view_in(string_key(sent.planned.key), response)];
        }
        self.continue_session(sent, response.metadata.clone(), vec![answer]);
    }

    /// Records a snapshot or a page. A page that is no snapshot makes one answer for each key.
    pub(crate) fn record_read(
        &mut self,
        sent: &Sent,
        selection: &Selection,
        snapshot: Snapshot,
        now_ms: u64,
    ) {
        let keys = (0..STRING_KEYS).map(string_key);
        let mut views = Vec::new();
        for key in keys.filter(|it| selection.contains(it, snapshot.after.as_ref())) {
            let value = snapshot.get(&key).and_then(|it| it.value.as_ref());
            views.push(self.view(key, value, None));
        }
        let size = if snapshot.is_consistent {
            usize::MAX
        } else {
            1
        };
        let answers = views.chunks(size).map(|views| Answer {
            views: views.to_vec(),
            ..self.answer(sent, &snapshot.metadata, now_ms)
        });
        let answers = answers.collect();
        self.continue_session(sent, snapshot.metadata, answers);
    }

    /// Adds the events of one watcher. Between resets, each includes the last one of its key.
    pub(crate) fn add_sightings(&mut self, watcher: usize, sightings: &[Sighting]) {
        let mut last = BTreeMap::new();
        for it in sightings {
            let mut answer = self.blank_answer(format!("watcher {watcher}"), it.at_ms);
            answer.views = vec![self.view(it.key.clone(), it.value.as_ref(), Some(it.token))];
            let previous = last.insert((it.resets, &it.key), self.answers.len());
            answer.parents.extend(previous);
            self.answers.push(answer);
        }
    }

    /// Adds the reads of one key at all nodes of the converged cluster, which must agree.
    /// `clock_ms` is the slowest clock.
    pub(crate) fn add_final_reads(
        &mut self,
        key: &Key,
        reads: &[KvsResponse],
        at_ms: u64,
        clock_ms: u64,
    ) {
        let state = |it: &KvsResponse| (self.view_in(key.clone(), it), it.metadata.read_token);
        let states: BTreeSet<_> = reads.iter().map(state).collect();
        if states.len() > 1 {
            self.report("strings differ", format!("{states:?}"));
        }
        let mut answer = self.blank_answer("the final read".to_owned(), at_ms);
        answer.is_final = true;
        answer.time_ms = clock_ms..=*answer.time_ms.end();
        answer.views = states.into_iter().map(|(view, _)| view).collect();
        self.answers.push(answer);
    }

    /// True if a string client made this write and received a success response.
    pub(crate) fn is_acknowledged(&self, write: &RecordedWrite) -> bool {
        let request = self.request_of(write);
        request.is_some_and(|(_, it)| it.has_written == Some(true))
    }

    /// Returns the request that made a write, and its number. An eviction has none.
    pub(super) fn request_of(&self, write: &RecordedWrite) -> Option<(usize, &Request)> {
        let number = usize::try_from(write.sent_token).ok()?;
        Some((number, self.requests.get(&number)?))
    }

    /// Returns an answer at `at_ms` that states nothing yet.
    pub(super) fn blank_answer(&self, source: String, at_ms: u64) -> Answer {
        Answer {
            source,
            parents: Vec::new(),
            request: None,
            views: Vec::new(),
            deps: Dependencies::default(),
            at_ms,
            time_ms: 0..=self.times.latest_ms(at_ms),
            is_final: false,
        }
    }

    /// The metadata must have reached the deadline of each string that the answer hides, or a
    /// slower replica would show that string again.
    fn answer(&self, sent: &Sent, metadata: &Metadata, now_ms: u64) -> Answer {
        let PlannedStringRequest { client, node, .. } = sent.planned;
        let reached_ms = metadata.timestamp.max(metadata.deps.base).ms();
        Answer {
            parents: sent.parents(),
            deps: Dependencies::clone(&metadata.deps),
            time_ms: sent.earliest_ms..=reached_ms.min(self.times.latest_ms(now_ms)),
            ..self.blank_answer(format!("c{client} at n{node}"), now_ms)
        }
    }

    fn continue_session(&mut self, sent: &Sent, metadata: Metadata, answers: Vec<Answer>) {
        let mut parents: Vec<_> = (self.answers.len()..).take(answers.len()).collect();
        if parents.is_empty() || sent.is_waived {
            parents.extend(&sent.session.parents);
        }
        self.answers.extend(answers);
        let session = Session { metadata, parents };
        self.sessions.advance(sent.planned.client, session);
    }

    fn view_in(&mut self, key: Key, response: &KvsResponse) -> (Key, Option<Text>) {
        let value = response.value.as_ref().map(|it| &it.value);
        self.view(key, value, Some(response.metadata.read_token))
    }

    /// Decodes a value, and checks that its read token has always stood for that text.
    fn view(&mut self, key: Key, value: Option<&Value>, token: Option<u64>) -> (Key, Option<Text>) {
        let text = value.and_then(Text::decode);
        if text.is_some() != value.is_some() {
            self.report("string garbled", format!("{key:?} was {value:?}"));
        }
        if let Some(token) = token {
            let first = *self.texts.entry((key.clone(), token)).or_insert(text);
            if first != text {
                let why = format!("{key:?} had the token {token} as {first:?} and as {text:?}");
                self.report("one token for two values", why);
            }
        }
        (key, text)
    }

    fn report(&mut self, name: &str, text: String) {
        self.violations.push(Violation::new(name, text));
    }
}

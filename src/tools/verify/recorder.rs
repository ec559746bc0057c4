//! Records one history: every request, its outcome, and the operations whose metadata it carried.

mod snapshots;

use std::rc::Rc;

use hyper::Method;

use crate::checker::{Absence, Action, History, Operation, OperationId, Outcome, Snapshot};
use crate::tools::admin::{KeyRequest, KeyResponse, RequestError};

/// The recorder keeps the metadata of at most this many random responses, for later requests to
/// reuse.
const SAMPLE_MAX: usize = 64;

/// The longest metadata that fits in a request header. A request that merges two metadata values
/// sends one of them in a header, so clients never merge longer metadata.
pub(super) const HEADER_MAX_BYTES: usize = 8 << 10;

/// Selects the metadata that a request carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MetadataSource {
    /// The client's own newest metadata.
    Own,
    /// No metadata, as in a new session.
    Fresh,
    /// The newest metadata of the client with this index.
    Borrowed(usize),
    /// The client's own newest metadata, merged with that of the client with this index.
    Merged(usize),
    /// Older metadata, from a random sample of earlier responses. The number selects an entry,
    /// modulo the sample's size.
    Replayed(usize),
}

/// The kind of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verb {
    Put,
    Get,
    Delete,
    /// A batch read of the chosen key and the keys with the next few indexes.
    Snapshot,
}

/// A request that a client has decided to send. `client` and `key` are indexes.
#[derive(Debug, Clone, Copy)]
pub(super) struct PlannedRequest {
    pub(super) client: usize,
    pub(super) key: usize,
    pub(super) verb: Verb,
    pub(super) source: MetadataSource,
    pub(super) wait_s: Option<u64>,
}

/// Causal metadata, with the operations whose responses returned it.
#[derive(Debug, Clone)]
struct SessionState {
    metadata: Rc<str>,
    sources: Vec<OperationId>,
}

impl SessionState {
    fn empty() -> Self {
        Self {
            metadata: "null".into(),
            sources: Vec::new(),
        }
    }
}

/// A request that has been recorded and has no outcome yet.
#[derive(Debug)]
pub(super) struct PendingRequest {
    method: Method,
    key: String,
    /// The value of a PUT, as JSON text.
    value: Option<String>,
    metadata: Rc<str>,
    /// A second metadata value, sent in a header. The replica merges it with `metadata`.
    merged: Option<Rc<str>>,
    /// The position of the operation in the history.
    index: usize,
    planned: PlannedRequest,
}

impl PendingRequest {
    /// Returns the HTTP request to send.
    pub(super) fn request(&self) -> KeyRequest<'_> {
        KeyRequest {
            value: self.value.as_deref(),
            metadata: Some(&self.metadata),
            header_metadata: self.merged.as_deref(),
            wait_s: self.planned.wait_s,
            ..KeyRequest::new(self.method.clone(), &self.key)
        }
    }
}

/// The category in which a finished request is counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestResult {
    /// The replica served the request. This includes a 404 for an absent key.
    Succeeded,
    /// The replica refused the request with 503 or 507. The request had no effect.
    Refused,
    /// The token or a certificate was not accepted. The request had no effect.
    Denied,
    /// No connection could be opened. The request had no effect.
    NotSent,
    /// The request was sent, and it is unknown whether it took effect.
    NoResponse,
    /// The response had a status that the contract does not allow for this request.
    Unexpected(u16),
}

/// Builds one history and tracks the sessions of its clients.
#[derive(Debug)]
pub(super) struct Recorder {
    pub(super) history: History,
    pub(super) snapshots: Vec<Snapshot>,
    prefix: String,
    /// The newest metadata of each client.
    newest: Vec<SessionState>,
    /// A uniform random sample of all metadata that responses have returned.
    sample: Vec<SessionState>,
    /// The number of responses that have returned metadata.
    metadata_count: usize,
    keys: usize,
}

impl Recorder {
    pub(super) fn new(prefix: &str, clients: usize, keys: usize) -> Self {
        Self {
            history: History::default(),
            snapshots: Vec::new(),
            prefix: prefix.to_owned(),
            newest: vec![SessionState::empty(); clients],
            sample: Vec::new(),
            metadata_count: 0,
            keys,
        }
    }

    /// Returns the name of the key with this index.
    pub(super) fn key(&self, number: usize) -> String {
        format!("{}-k{number}", self.prefix)
    }

    /// Returns the names of all keys of this history.
    pub(super) fn key_names(&self) -> Vec<String> {
        (0..self.keys).map(|number| self.key(number)).collect()
    }

    /// Records the start of a request. Its outcome stays unknown until [`Self::finish`] is called.
    pub(super) fn start(
        &mut self,
        planned: PlannedRequest,
        replica: &str,
        now_ms: u64,
    ) -> PendingRequest {
        let (first, second) = self.select_metadata(planned);
        let index = self.history.operations.len();
        let value = (planned.verb == Verb::Put).then(|| format!("w{index}"));
        let (method, action) = match planned.verb {
            Verb::Put => (
                Method::PUT,
                Action::Put {
                    value: value.clone().unwrap_or_default(),
                },
            ),
            Verb::Get | Verb::Snapshot => (Method::GET, Action::Get),
            Verb::Delete => (Method::DELETE, Action::Delete),
        };
        let key = self.key(planned.key);
        let mut operation = Operation::new(index as u64, &key, action, Outcome::Unknown);
        operation.client = format!("c{}", planned.client);
        replica.clone_into(&mut operation.replica);
        operation.start_ms = now_ms;
        operation.metadata = first.metadata.to_string();
        operation.parents = first.sources;
        if let Some(second) = &second {
            operation.metadata += " and ";
            operation.metadata += &second.metadata;
            operation.parents.extend(&second.sources);
            operation.parents.sort_unstable();
            operation.parents.dedup();
        }
        self.history.operations.push(operation);
        PendingRequest {
            method,
            key,
            value: value.map(|value| format!("\"{value}\"")),
            metadata: first.metadata,
            merged: second.map(|second| second.metadata),
            index,
            planned,
        }
    }

    /// Returns the metadata for the request's body. If the request merges two clients' metadata,
    /// also returns the second value, which goes in a header.
    fn select_metadata(&self, planned: PlannedRequest) -> (SessionState, Option<SessionState>) {
        let own = || self.newest[planned.client].clone();
        match planned.source {
            MetadataSource::Own => (own(), None),
            MetadataSource::Fresh => (SessionState::empty(), None),
            MetadataSource::Borrowed(second) => (self.newest[second].clone(), None),
            MetadataSource::Merged(second) => {
                let second = self.newest[second].clone();
                let fits = second.metadata.len() <= HEADER_MAX_BYTES && second.metadata.is_ascii();
                (own(), fits.then_some(second))
            }
            MetadataSource::Replayed(number) => {
                let at = number.checked_rem(self.sample.len());
                (
                    at.map_or_else(SessionState::empty, |at| self.sample[at].clone()),
                    None,
                )
            }
        }
    }

    /// Records the outcome of a request. `random` is a random number that decides whether the
    /// response's metadata is kept for later requests to replay.
    pub(super) fn finish(
        &mut self,
        pending: &PendingRequest,
        response: Result<KeyResponse, RequestError>,
        now_ms: u64,
        random: usize,
    ) -> RequestResult {
        let operation = &mut self.history.operations[pending.index];
        let (outcome, result, metadata) = match response {
            Err(error) => {
                let (outcome, result) = classify_error(&error);
                (outcome, result, None)
            }
            Ok(response) => {
                operation.end_ms = Some(now_ms);
                let (outcome, result) = classify(pending.planned.verb, &response);
                (outcome, result, response.metadata)
            }
        };
        let returned = metadata.filter(|_| outcome.gives_metadata());
        operation.outcome = outcome;
        if let Some(metadata) = returned {
            let sources = vec![OperationId(pending.index as u64)];
            self.remember(
                pending.planned.client,
                SessionState {
                    metadata: metadata.into(),
                    sources,
                },
                random,
            );
        }
        result
    }

    fn remember(&mut self, client: usize, session: SessionState, random: usize) {
        self.newest[client] = session.clone();
        self.metadata_count += 1;
        if self.sample.len() < SAMPLE_MAX {
            self.sample.push(session);
        } else if let Some(slot) = self.sample.get_mut(random % self.metadata_count) {
            // Reservoir sampling: all metadata returned so far is equally likely to be in the
            // sample.
            *slot = session;
        }
    }
}

pub(super) fn classify_error(error: &RequestError) -> (Outcome, RequestResult) {
    match error {
        _ if error.may_have_taken_effect() => (Outcome::Unknown, RequestResult::NoResponse),
        RequestError::Denied(_) => (Outcome::Refused, RequestResult::Denied),
        _ => (Outcome::Refused, RequestResult::NotSent),
    }
}

fn classify(verb: Verb, response: &KeyResponse) -> (Outcome, RequestResult) {
    let status = response.http.status;
    let outcome = match (status, verb) {
        (200 | 201, Verb::Put) | (200, Verb::Delete) => Outcome::Acknowledged { identity: None },
        (200, Verb::Get) => Outcome::Found {
            value: response.value.clone(),
        },
        (404, Verb::Get | Verb::Delete) => Outcome::Absent(Absence::Unnamed),
        // The node forwarded the write to an owner that did not respond.
        (503, _) if response.is_outcome_unknown => {
            return (Outcome::Unknown, RequestResult::NoResponse);
        }
        (503 | 507, _) => return (Outcome::Refused, RequestResult::Refused),
        (400..=499, _) => return (Outcome::Refused, RequestResult::Unexpected(status)),
        _ => return (Outcome::Unknown, RequestResult::Unexpected(status)),
    };
    (outcome, RequestResult::Succeeded)
}

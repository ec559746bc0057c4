//! The part of the load that increments counters and changes sets.
//!
//! These requests have keys and sessions of their own, so the recorded histories hold only GETs,
//! PUTs and DELETEs. The requests obey the restrictions that their checker,
//! [`crate::checker::merges`], relies on.

use std::fmt;
use std::rc::Rc;

use hyper::Method;
use rand::RngExt;
use rand::rngs::ChaCha8Rng;
use serde_json::{Value, json};

use super::Run;
use super::recorder::{HEADER_MAX_BYTES, RequestResult, classify_error};
use crate::checker::merges::{
    MergeAction, MergeChecker, MergeOutcome, MergeReport, MergedValue, Past,
};
use crate::tools::admin::{Endpoint, KeyRequest, KeyResponse, Response};

const COUNTERS: usize = 4;
const SETS: usize = 4;

/// A client that has read a set with this many members always removes one. If the set has fewer
/// members, the client removes one less often, so the sets stay small and are rarely empty.
const SET_SIZE: usize = 16;

/// Selects the stores in which a run checks counters and sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub enum PatchMode {
    /// Unless a node lacks PATCH, as another store with the same API may
    #[default]
    Auto,
    /// The run is inconclusive if no PATCH is acknowledged
    Always,
    /// Send no PATCH
    Never,
}

/// The reason why a run checked no counters and sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SkipReason {
    /// The plan has [`PatchMode::Never`].
    Declined,
    /// The plan has [`PatchMode::Auto`], and a node lacks PATCH.
    Unsupported,
}

impl fmt::Display for SkipReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Declined => "--patches is never",
            Self::Unsupported => "a node does not support PATCH",
        })
    }
}

/// A causal session: its metadata, and the checker's record of what the session has observed.
#[derive(Debug, Clone, Default)]
struct Session {
    /// The causal metadata as JSON text, or `None` for a new session.
    metadata: Option<Rc<str>>,
    past: Past,
}

/// One client of the counters and sets.
#[derive(Debug, Clone, Default)]
struct Client {
    session: Session,
    /// The key and action of a follow-up request that the client must send next, in the same
    /// session. `None` if the next request is chosen at random.
    next: Option<(String, MergeAction)>,
}

/// A request that a client has decided to send.
#[derive(Debug)]
struct PlannedPatch {
    key: String,
    action: MergeAction,
    session: Session,
    /// The causal metadata of a second session. It is sent in a header, and the replica merges it
    /// with the metadata of `session`.
    merged: Option<Rc<str>>,
    wait_s: Option<u64>,
}

/// The counters and sets of a run, and the sessions that use them.
#[derive(Debug)]
pub(super) struct PatchLoad {
    counters: Vec<String>,
    sets: Vec<String>,
    clients: Vec<Client>,
    /// The number of increment IDs and set members generated so far. Each new ID or member includes
    /// this number, and is thus unique.
    names: u64,
    checker: MergeChecker,
}

impl PatchLoad {
    pub(super) fn new(prefix: &str, clients: usize) -> Self {
        let keys = |kind: &str, count: usize| -> Vec<String> {
            (0..count).map(|n| format!("{prefix}-{kind}{n}")).collect()
        };
        let counters = keys("counter", COUNTERS);
        let sets = keys("set", SETS);
        Self {
            checker: MergeChecker::new(&counters, &sets),
            counters,
            sets,
            clients: vec![Client::default(); clients],
            names: 0,
        }
    }

    pub(super) fn key_names(&self) -> Vec<String> {
        [&self.counters[..], &self.sets].concat()
    }

    /// Checks the final values of each replica. The values are in the order of [`Self::key_names`].
    pub(super) fn check_final(&mut self, replicas: &[(String, Vec<MergedValue>)]) {
        for (index, key) in self.key_names().iter().enumerate() {
            let held = replicas.iter();
            let held = held.map(|(replica, values)| (replica.clone(), values[index].clone()));
            self.checker.check_final(key, &held.collect::<Vec<_>>());
        }
    }

    pub(super) fn report(&self) -> MergeReport {
        self.checker.report().clone()
    }

    fn plan(&mut self, client: usize, rng: &mut ChaCha8Rng) -> PlannedPatch {
        let next = self.clients[client].next.take();
        let own = || self.clients[client].session.clone();
        let other = &self.clients[rng.random_range(0..self.clients.len())].session;
        let fits = |it: &Rc<str>| it.len() <= HEADER_MAX_BYTES && it.is_ascii();
        let (session, merged) = match rng.random_range(0..100) {
            _ if next.is_some() => (own(), None),
            70..80 => (other.clone(), None),
            80..90 if other.metadata.as_ref().is_some_and(fits) => {
                let mut both = own();
                both.past.join(&other.past);
                (both, other.metadata.clone())
            }
            90.. => (Session::default(), None),
            _ => (own(), None),
        };
        let (key, action) = next.unwrap_or_else(|| self.random_request(rng));
        PlannedPatch {
            key,
            action,
            session,
            merged,
            wait_s: rng.random_bool(0.2).then(|| rng.random_range(1..=3)),
        }
    }

    fn random_request(&mut self, rng: &mut ChaCha8Rng) -> (String, MergeAction) {
        self.names += 1;
        let name = format!("n{}", self.names);
        let counter = rng.random_range(0..COUNTERS);
        let set = rng.random_range(0..SETS);
        // Increments of even-numbered counters get no ID, so these counters test only the
        // per-writer totals, without deduplication by ID.
        let has_id = counter % 2 == 1 && rng.random_bool(0.5);
        let counter = self.counters[counter].clone();
        let set = self.sets[set].clone();
        match rng.random_range(0..100) {
            0..35 => {
                let id = has_id.then_some(name);
                (counter, MergeAction::Increment { id })
            }
            35..50 => (counter, MergeAction::Get),
            50..65 => (set, MergeAction::Add(name)),
            _ => (set, MergeAction::Get),
        }
    }
}

/// Returns the request that follows `action` on the same key and in the same session, if any.
fn follow_up(
    action: MergeAction,
    outcome: &MergeOutcome,
    rng: &mut ChaCha8Rng,
) -> Option<MergeAction> {
    match (&action, outcome) {
        // Half of the increments with an ID are repeated. The repetition most likely goes to
        // another node, and must not count again.
        (MergeAction::Increment { id: Some(_) }, _) => rng.random_bool(0.5).then_some(action),
        (MergeAction::Get, MergeOutcome::Served(Some(MergedValue::Members(members)))) => {
            let choice = rng.random_range(0..SET_SIZE.max(members.len()));
            members.get(choice).cloned().map(MergeAction::Remove)
        }
        (MergeAction::Add(_) | MergeAction::Remove(_), _) => {
            rng.random_bool(0.5).then_some(MergeAction::Get)
        }
        _ => None,
    }
}

/// Returns the members of a PATCH body, or `None` for a GET.
fn patch_of(action: &MergeAction) -> Option<String> {
    match action {
        MergeAction::Increment { id: None } => Some(r#""increment":1"#.to_owned()),
        MergeAction::Increment { id: Some(id) } => {
            Some(format!(r#""increment":1,"id":{}"#, json!(id)))
        }
        MergeAction::Add(member) => Some(format!(r#""add":{}"#, json!([member]))),
        MergeAction::Remove(member) => Some(format!(r#""remove":{}"#, json!([member]))),
        MergeAction::Get => None,
    }
}

impl Run<'_> {
    /// True if `node` responds that it has no PATCH. The request holds no change, so a replica
    /// refuses it as malformed and writes nothing.
    pub(super) async fn lacks_patch(&self, node: &Endpoint) -> bool {
        let key = self.patches.borrow().counters[0].clone();
        let response = self.send(node, &KeyRequest::new(Method::PATCH, &key)).await;
        response.is_ok_and(|it| matches!(it.http.status, 404 | 405 | 501))
    }

    /// Sends a client's next request for a counter or a set to `node`, and checks the response.
    /// Returns the result, and true if the request allowed waiting.
    pub(super) async fn send_and_check(
        &self,
        client: usize,
        node: &Endpoint,
        rng: &mut ChaCha8Rng,
    ) -> (RequestResult, bool) {
        let planned = self.patches.borrow_mut().plan(client, rng);
        let key = planned.key;
        let action = planned.action;
        let started =
            (self.patches.borrow_mut().checker).start(&key, action.clone(), planned.session.past);
        let patch = patch_of(&action);
        let method = patch.as_ref().map_or(Method::GET, |_| Method::PATCH);
        let request = KeyRequest {
            patch: patch.as_deref(),
            metadata: Some(planned.session.metadata.as_deref().unwrap_or("null")),
            header_metadata: planned.merged.as_deref(),
            wait_s: planned.wait_s,
            ..KeyRequest::new(method, &key)
        };
        let response = self.send(node, &request).await;
        let (outcome, result) = match &response {
            Ok(response) => classify(&action, response),
            Err(error) if error.may_have_taken_effect() => {
                (MergeOutcome::Unknown, RequestResult::NoResponse)
            }
            Err(error) => (MergeOutcome::Refused, classify_error(error).1),
        };
        let mut load = self.patches.borrow_mut();
        let past = load.checker.finish(started, &node.to_string(), &outcome);
        let client = &mut load.clients[client];
        if let Some(past) = past {
            let metadata = response.ok().and_then(|it| it.metadata).map(Rc::from);
            client.session = Session { metadata, past };
        }
        client.next = follow_up(action, &outcome, rng).map(|action| (key, action));
        (result, planned.wait_s.is_some())
    }
}

fn classify(action: &MergeAction, response: &KeyResponse) -> (MergeOutcome, RequestResult) {
    let status = response.http.status;
    let value = match (status, action) {
        (200 | 404, MergeAction::Get) | (200 | 201, MergeAction::Increment { .. }) => {
            Some(value_of(&response.http))
        }
        (200 | 201, MergeAction::Add(_) | MergeAction::Remove(_)) => None,
        (503, _) if response.is_outcome_unknown => {
            return (MergeOutcome::Unknown, RequestResult::NoResponse);
        }
        // A store without PATCH responds with 405.
        (405 | 503 | 507, _) => return (MergeOutcome::Refused, RequestResult::Refused),
        (400..=499, _) => return (MergeOutcome::Refused, RequestResult::Unexpected(status)),
        _ => return (MergeOutcome::Unknown, RequestResult::Unexpected(status)),
    };
    (MergeOutcome::Served(value), RequestResult::Succeeded)
}

/// Returns the value in a successful response to a GET or to an increment.
pub(super) fn value_of(response: &Response) -> MergedValue {
    if response.status == 404 {
        return MergedValue::Absent;
    }
    let body: Value = serde_json::from_str(&response.body).unwrap_or_default();
    let value = &body["value"];
    match (value.as_u64(), serde_json::from_value(value.clone())) {
        (Some(count), _) => MergedValue::Count(count),
        (_, Ok(members)) => MergedValue::Members(members),
        _ => MergedValue::Other(value.to_string()),
    }
}

//! A mock server that implements the key API with a chosen fault.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};

use super::mock_patches::{PatchFault, PatchedKeys};
use super::spawn_verify;
use crate::support::Finished;
use crate::support::listener::Server;
use crate::support::scripted_http::{self, Incoming, Reply};
use crate::support::workloads::finish_verify;

/// The way in which a mock store misbehaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Every GET returns the first value that the key ever had.
    StaleReads,
    /// The store loses all data at the Nth request, and then refuses metadata from before the loss.
    LosesDataAt(u64),
    /// Every request gets status 500.
    AlwaysFails,
    /// Every request that carries metadata gets status 503.
    RefusesMetadata,
    /// Every second request gets status 503 if it carries metadata.
    RefusesAtTimes,
    /// The store has this fault in its counters and sets. With any other fault, it lacks PATCH.
    Patches(PatchFault),
}

#[derive(Debug)]
struct State {
    /// The number of requests of any kind.
    received: u32,
    /// The number of requests for keys that are no counters or sets.
    requests: u64,
    /// Increases each time the store loses its data. The store returns this number as its metadata.
    generation: u64,
    values: HashMap<String, Vec<Value>>,
    patched: PatchedKeys,
}

/// Servers that share the same data, each with a fault of its own.
pub(super) struct MockStore {
    servers: Vec<Server>,
    state: Arc<Mutex<State>>,
}

impl MockStore {
    pub(super) fn start(faults: &[Fault]) -> Self {
        let state = Arc::new(Mutex::new(State {
            received: 0,
            requests: 0,
            generation: 1,
            values: HashMap::new(),
            patched: PatchedKeys::default(),
        }));
        let serve = |&fault: &Fault| {
            let state = Arc::clone(&state);
            scripted_http::start(move |request| {
                let (status, body) = state.lock().unwrap().route(fault, request);
                Reply::new(status, body.to_string())
            })
        };
        let servers = faults.iter().map(serve).collect();
        Self { servers, state }
    }

    /// Returns the flag of `causet verify` that names all servers.
    pub(super) fn nodes_flag(&self) -> String {
        let urls: Vec<String> = self.servers.iter().map(Server::url).collect();
        format!("--nodes={}", urls.join(","))
    }

    /// Runs `causet verify` against all servers, until its clients have sent `count` requests.
    #[track_caller]
    pub(super) fn verify(&self, count: u32, flags: &[&str]) -> Finished {
        let nodes = self.nodes_flag();
        // No server catches up with another later, so waiting for agreement would be useless.
        let verify = spawn_verify(&[&[&nodes, "--settle=0"], flags].concat());
        finish_verify(verify, count, || self.state.lock().unwrap().received.into())
    }
}

impl State {
    fn route(&mut self, fault: Fault, request: &Incoming) -> (u16, Value) {
        self.received += 1;
        let method = request.method.as_str();
        let path = request.path();
        let body = &serde_json::from_slice(&request.body).unwrap_or_default();
        let is_patched = path.contains("-counter") || path.contains("-set");
        match fault {
            Fault::Patches(fault) if is_patched => self.patched.respond(fault, method, path, body),
            _ if method == "PATCH" => (405, json!({"error": "Method not allowed"})),
            _ => self.respond(fault, request, body),
        }
    }

    fn respond(&mut self, fault: Fault, request: &Incoming, body: &Value) -> (u16, Value) {
        self.requests += 1;
        if fault == Fault::LosesDataAt(self.requests) {
            self.values.clear();
            self.generation += 1;
        }
        let header = request.header("causal-metadata").unwrap_or("null");
        let metadata = [
            &body["causal-metadata"],
            &serde_json::from_str(header).unwrap(),
        ];
        let is_refused = |generation: &&Value| {
            fault == Fault::RefusesMetadata
                || fault == Fault::RefusesAtTimes && self.requests.is_multiple_of(2)
                || **generation != self.generation
        };
        if metadata
            .iter()
            .any(|generation| !generation.is_null() && is_refused(generation))
        {
            return (
                503,
                json!({"error": "Causal dependencies not satisfied; try again later"}),
            );
        }
        let versions = self.values.entry(request.path().to_owned()).or_default();
        let current = match fault {
            Fault::StaleReads => versions.first(),
            Fault::AlwaysFails => return (500, json!({})),
            _ => versions.last(),
        };
        let current = current.filter(|value| !value.is_null()).cloned();
        match (request.method.as_str(), current) {
            ("PUT", _) => versions.push(body["value"].clone()),
            ("DELETE", Some(_)) => versions.push(Value::Null),
            (_, Some(value)) => {
                return (
                    200,
                    json!({"value": value, "causal-metadata": self.generation}),
                );
            }
            (_, None) => return (404, json!({"causal-metadata": self.generation})),
        }
        (200, json!({"causal-metadata": self.generation}))
    }
}

//! Records batch reads. The history gets one read operation for each key of a batch. The reads of
//! one batch are also recorded as a group, which the checker tests for being a consistent snapshot.

use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::{
    PendingRequest, PlannedRequest, Recorder, RequestResult, SessionState, classify_error,
};
use crate::checker::{Absence, OperationId, Outcome, Snapshot};
use crate::tools::admin::{RequestError, Response};

/// The number of keys in a batch read.
const SNAPSHOT_KEYS: usize = 3;

/// A batch read that has been recorded and has no outcome yet.
#[derive(Debug)]
pub(in crate::tools::verify) struct PendingSnapshot(Vec<PendingRequest>);

impl PendingSnapshot {
    pub(in crate::tools::verify) fn body(&self) -> String {
        let keys: Vec<&str> = self.0.iter().map(|it| it.key.as_str()).collect();
        let metadata = self.0.first().map_or("null", |it| &it.metadata);
        format!(r#"{{"keys":{},"causal-metadata":{metadata}}}"#, json!(keys))
    }
}

#[derive(Deserialize)]
struct Body {
    results: Vec<Value>,
    #[serde(rename = "causal-metadata")]
    metadata: Box<RawValue>,
}

impl Recorder {
    pub(in crate::tools::verify) fn start_snapshot(
        &mut self,
        planned: PlannedRequest,
        replica: &str,
        now_ms: u64,
    ) -> PendingSnapshot {
        let start = |offset| {
            let key = (planned.key + offset) % self.keys;
            self.start(PlannedRequest { key, ..planned }, replica, now_ms)
        };
        PendingSnapshot((0..SNAPSHOT_KEYS).map(start).collect())
    }

    /// Records the outcome of a batch read. `random` is a random number that decides whether the
    /// response's metadata is kept for later requests to replay.
    pub(in crate::tools::verify) fn finish_snapshot(
        &mut self,
        PendingSnapshot(reads): &PendingSnapshot,
        response: &Result<Response, RequestError>,
        now_ms: u64,
        random: usize,
    ) -> RequestResult {
        let body = match response {
            Ok(response) => parse(response, reads.len()),
            Err(error) => Err(classify_error(error).1),
        };
        for (at, read) in reads.iter().enumerate() {
            let operation = &mut self.history.operations[read.index];
            operation.end_ms = response.is_ok().then_some(now_ms);
            operation.outcome = match &body {
                Ok(body) => outcome_of(&body.results[at]),
                Err(RequestResult::NoResponse) => Outcome::Unknown,
                Err(_) => Outcome::Refused,
            };
        }
        body.map_or_else(
            |result| result,
            |body| {
                let sources: Vec<_> = reads
                    .iter()
                    .map(|it| OperationId(it.index as u64))
                    .collect();
                self.snapshots.push(Snapshot {
                    reads: sources.clone(),
                });
                let metadata = body.metadata.get().into();
                self.remember(
                    reads[0].planned.client,
                    SessionState { metadata, sources },
                    random,
                );
                RequestResult::Succeeded
            },
        )
    }
}

fn parse(response: &Response, keys: usize) -> Result<Body, RequestResult> {
    let body = serde_json::from_str::<Body>(&response.body).ok();
    match (response.status, body) {
        (200, Some(body)) if body.results.len() == keys => Ok(body),
        // A store without batches responds with 404.
        (404 | 503, _) => Err(RequestResult::Refused),
        (status, _) => Err(RequestResult::Unexpected(status)),
    }
}

fn outcome_of(result: &Value) -> Outcome {
    match result.get("value") {
        Some(Value::String(value)) => Outcome::Found {
            value: value.clone(),
        },
        Some(other) => Outcome::Found {
            value: other.to_string(),
        },
        None => Outcome::Absent(Absence::Unnamed),
    }
}

//! The import's session with the cluster. Each request depends causally on all earlier requests.

use std::time::Duration;

use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::json;
use serde_json::value::RawValue;

use super::record::KeyVersion;
use crate::tools::admin::{AttemptError, Patience, RequestError, Response};
use crate::tools::import::destination::Destination;

/// The most bytes of writes or keys in one request. A single larger write is sent alone.
pub(super) const REQUEST_BYTES: usize = 128 << 10;

/// The wait limit that each request sends to the replica. If the replica cannot serve a request
/// within this time, for example because its process was paused, it refuses the request. A write is
/// thus never applied late.
const WAIT: Duration = Duration::from_secs(5);

const TOO_LARGE: &str = "a request is too large; raise --body-max-bytes on the replicas";

/// The causal metadata of a response, and its notice of lost writes, if any.
#[derive(Deserialize)]
struct Causality {
    #[serde(rename = "causal-metadata")]
    metadata: Box<RawValue>,
    lost: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct Results<T> {
    results: Vec<T>,
}

/// The result for one key of a batch read.
#[derive(Deserialize)]
pub(super) struct ReadResult<V> {
    result: String,
    pub(super) value: Option<V>,
    pub(super) version: KeyVersion,
}

#[derive(Deserialize)]
struct WriteResult {
    status: u16,
    #[serde(default)]
    error: String,
    version: Option<KeyVersion>,
}

/// The effect of one write.
#[derive(Debug, Clone)]
pub(super) enum WriteOutcome {
    Applied(KeyVersion),
    /// The key did not have the version that the write's condition required. Nothing was written.
    Conflict,
    /// The write failed for the given reason, but may still have been applied.
    Failed(String),
}

/// One page of a key listing.
#[derive(Deserialize)]
pub(super) struct KeyList {
    pub(super) keys: Vec<String>,
    /// The position at which the next page starts. `None` on the last page.
    pub(super) after: Option<String>,
}

/// A causal session with the cluster: each request carries the metadata of the previous response.
pub(super) struct ClusterSession {
    destination: Destination,
    /// The causal metadata of the last response, as JSON text.
    metadata: String,
}

impl ClusterSession {
    pub(super) fn new(destination: Destination) -> Self {
        Self {
            destination,
            metadata: "null".to_owned(),
        }
    }

    /// True if one request can carry writes of this size to `key`.
    pub(super) async fn has_room_for(&self, key: &str, bytes: usize) -> Result<bool, String> {
        if bytes <= REQUEST_BYTES {
            return Ok(true);
        }
        let body_bytes = bytes + self.body(r#""ordered":false,"writes":[]"#).len();
        // The size is rounded up, so that values of similar sizes need no further probe requests.
        let rounded = body_bytes.next_power_of_two();
        let attempt = async || {
            let limit = self.destination.body_limit(key, rounded).await;
            limit.map_err(|error| AttemptError::Transient(error.to_string()))
        };
        Ok(body_bytes <= Patience::for_step().retry(attempt).await?)
    }

    /// Lists up to `limit` keys that start with `prefix` and come after the position `after`.
    pub(super) async fn list(
        &mut self,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Result<KeyList, String> {
        let mut query = form_urlencoded::Serializer::new(String::new());
        query
            .append_pair("prefix", prefix)
            .append_pair("limit", &limit.to_string());
        if !after.is_empty() {
            query.append_pair("after", after);
        }
        let query = query.finish();
        let attempt = async || {
            let Destination { client, node, .. } = &self.destination;
            let sent = client
                .send_list(node, &query, &self.metadata, WAIT.as_secs())
                .await;
            self.parse(sent)
        };
        let list = Patience::for_step().retry(attempt).await?;
        list.ok_or_else(|| TOO_LARGE.to_owned())
    }

    /// Returns the version of each key under `redis/`, or `None` for a key that is absent.
    pub(super) async fn versions(
        &mut self,
        keys: &[&str],
    ) -> Result<Vec<Option<KeyVersion>>, String> {
        // The request member `parts` makes the replica omit a collection's value, which may be
        // arbitrarily large. The replica accepts `parts` only in a read of a single key.
        let results = self.read::<IgnoredAny>(keys, r#","parts":[""]"#).await?;
        Ok(results
            .iter()
            .map(|it| (it.result == "found").then_some(it.version))
            .collect())
    }

    pub(super) async fn values(
        &mut self,
        keys: &[&str],
    ) -> Result<Vec<ReadResult<Box<RawValue>>>, String> {
        self.read(keys, "").await
    }

    /// Reads `keys` in batches, and halves a batch that is too large. A request for a single key
    /// also gets the JSON members in `single_members`.
    async fn read<V: DeserializeOwned>(
        &mut self,
        keys: &[&str],
        single_members: &str,
    ) -> Result<Vec<ReadResult<V>>, String> {
        let mut all = Vec::new();
        let mut count = keys.len();
        let mut patience = Patience::for_step();
        while all.len() < keys.len() {
            let keys = &keys[all.len()..keys.len().min(all.len() + count)];
            let extra = if keys.len() == 1 { single_members } else { "" };
            let members = format!(r#""keys":{}{extra}"#, json!(keys));
            let attempt = async || self.batch("/batch/get", &members, keys.len()).await;
            match patience.retry(attempt).await? {
                Some(results) => {
                    all.extend(results);
                    count = 2 * keys.len();
                }
                None if keys.len() > 1 => count = keys.len() / 2,
                None => return Err(TOO_LARGE.to_owned()),
            }
        }
        Ok(all)
    }

    /// Sends each write once. The writes to one key keep their order.
    pub(super) async fn write(&mut self, writes: &[&str]) -> Result<Vec<WriteOutcome>, String> {
        let mut outcomes = Vec::new();
        while outcomes.len() < writes.len() {
            let rest = &writes[outcomes.len()..];
            let mut bytes = 0;
            let fitting = rest.iter().take_while(|write| {
                bytes += write.len();
                bytes <= REQUEST_BYTES
            });
            let sent = &rest[..fitting.count().max(1)];
            let members = format!(r#""ordered":false,"writes":[{}]"#, sent.join(","));
            match self.batch("/batch/write", &members, sent.len()).await {
                Ok(None) => return Err(TOO_LARGE.to_owned()),
                Ok(Some(results)) => outcomes.extend(results.iter().map(|it| self.outcome(it))),
                Err(AttemptError::Transient(reason)) => {
                    outcomes.resize(writes.len(), WriteOutcome::Failed(reason));
                }
                Err(AttemptError::Fatal(reason)) => return Err(reason),
            }
        }
        Ok(outcomes)
    }

    fn outcome(&self, result: &WriteResult) -> WriteOutcome {
        match (result.status, result.version) {
            (200 | 201, Some(version)) => WriteOutcome::Applied(version),
            (404 | 409, _) => WriteOutcome::Conflict,
            (status, _) => WriteOutcome::Failed(self.describe(status, &result.error)),
        }
    }

    fn describe(&self, status: u16, error: &str) -> String {
        let advice = if status == 507 {
            "; give the nodes the memory that --dry-run names, or delete keys at the source and \
             add --delete"
        } else {
            ""
        };
        format!(
            "{} returned {status} {error}{advice}",
            self.destination.node
        )
    }

    fn body(&self, members: &str) -> String {
        format!(r#"{{"causal-metadata":{},{members}}}"#, self.metadata)
    }

    /// Posts one batch request to `path`. Returns its `count` results, or `None` if the batch or
    /// its response is too large.
    async fn batch<T: DeserializeOwned>(
        &mut self,
        path: &str,
        members: &str,
        count: usize,
    ) -> Result<Option<Vec<T>>, AttemptError> {
        let Destination { client, node, .. } = &self.destination;
        let sent = client
            .send_batch(node, path, self.body(members), Some(WAIT.as_secs()))
            .await;
        match self.parse(sent)? {
            None => Ok(None),
            Some(Results { results }) if results.len() == count => Ok(Some(results)),
            _ => Err(AttemptError::Transient(
                self.describe(200, "with too few results"),
            )),
        }
    }

    /// Parses a response, and keeps its causal metadata for the next request. Returns `None` if the
    /// request or the response exceeds the size limit for bodies.
    fn parse<T: DeserializeOwned>(
        &mut self,
        sent: Result<Response, RequestError>,
    ) -> Result<Option<T>, AttemptError> {
        let node = &self.destination.node;
        let response = sent.map_err(|error| AttemptError::of_request(node, error))?;
        let reason = || {
            let texts = response.error_text().into_iter().chain(response.detail());
            self.describe(response.status, &texts.collect::<Vec<_>>().join(": "))
        };
        match response.status {
            200 => {}
            413 => return Ok(None),
            408 | 500.. => return Err(AttemptError::Transient(reason())),
            _ => return Err(AttemptError::Fatal(reason())),
        }
        let malformed =
            |error| AttemptError::Fatal(format!("{node} sent a malformed response: {error}"));
        let causality: Causality = serde_json::from_str(&response.body).map_err(malformed)?;
        if causality.lost.is_some() {
            let reason = "a node has failed, and has lost some of the copied keys";
            return Err(AttemptError::Fatal(reason.to_owned()));
        }
        causality.metadata.get().clone_into(&mut self.metadata);
        serde_json::from_str(&response.body)
            .map(Some)
            .map_err(malformed)
    }
}

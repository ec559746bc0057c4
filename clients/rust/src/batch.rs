//! Reads and writes of many keys in one request.

use std::pin::Pin;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::call::Caller;
use crate::entry::Entry;
use crate::error::{Error, parse_value};
use crate::request::{Operation, OperationKind};
use crate::response::ResponseBody;
use crate::version::Version;
use crate::write_result::WriteResult;

pub(crate) async fn get_many<T: DeserializeOwned>(
    caller: &Caller,
    keys: Vec<String>,
) -> Result<Vec<Option<Entry<T>>>, Error> {
    let keys: Vec<String> = keys.iter().map(|key| json!(key).to_string()).collect();
    let reply = caller
        .call(&Operation::batch(OperationKind::Read, &keys))
        .await?;
    let entry = |result: &ResponseBody| {
        let (Some(value), Some(version)) = (&result.value, &result.version) else {
            return Ok(None);
        };
        Ok(Some(Entry {
            value: parse_value(&result.key, value)?,
            expires_in: result.expires_in(),
            version: Version::new(version),
        }))
    };
    reply.body.results.iter().map(entry).collect()
}

/// Writes that travel in one request. **A batch is ordered, not atomic**: each write depends on the
/// one before, and the batch stops at its first failure, with [`Error::Incomplete`].
///
/// Awaiting it returns one result for each write. It may have 100 writes, or 1,000 if unordered.
#[derive(Debug)]
#[must_use = "nothing is written before this is awaited"]
pub struct Batch<'a> {
    caller: &'a Caller,
    /// The JSON members of each write.
    writes: Vec<String>,
    kind: OperationKind,
    is_ordered: bool,
    replicas: Option<usize>,
    /// The first mistake in building the batch.
    mistake: Option<Error>,
}

impl<'a> Batch<'a> {
    pub(crate) fn new(caller: &'a Caller) -> Self {
        Self {
            caller,
            writes: Vec::new(),
            kind: OperationKind::Write,
            is_ordered: true,
            replicas: None,
            mistake: None,
        }
    }

    /// Adds a write of a value.
    pub fn put<T: Serialize + ?Sized>(mut self, key: &str, value: &T) -> Self {
        self.writes.push(format!(r#""key":{}"#, json!(key)));
        match serde_json::to_string(value) {
            Ok(json) => self.with("value", &json),
            Err(error) => self.mistaken(format!("the value of {key:?} is not JSON: {error}")),
        }
    }

    /// Adds a delete. A key that does not exist is no failure.
    pub fn delete(mut self, key: &str) -> Self {
        self.writes.push(format!(r#""key":{}"#, json!(key)));
        self.with("delete", "true")
    }

    /// Makes the value that was added last expire after `ttl`.
    pub fn ttl(self, ttl: Duration) -> Self {
        self.with("ttl", &ttl.as_secs_f64().to_string())
    }

    /// Makes the write that was added last conditional, like [`Put`](crate::Put::if_unchanged).
    pub fn if_unchanged(mut self, version: &Version) -> Self {
        self.kind = OperationKind::ConditionalWrite;
        self.with("if-unchanged", version.as_str())
    }

    /// Lets the shards work in parallel, and the batch go on after a failure. Writes to one key
    /// keep their order.
    pub fn unordered(mut self) -> Self {
        self.is_ordered = false;
        self
    }

    /// Waits about a second for this many replicas to have the writes. [`Report`](crate::Report)
    /// then tells how many do.
    pub fn replicas(mut self, count: usize) -> Self {
        self.replicas = Some(count);
        self
    }

    fn with(mut self, name: &str, json: &str) -> Self {
        let Some(write) = self.writes.last_mut() else {
            return self.mistaken(format!("{name} must follow the write that it concerns"));
        };
        write.extend([",\"", name, "\":", json]);
        self
    }

    fn mistaken(mut self, reason: String) -> Self {
        self.mistake.get_or_insert(Error::Input(reason));
        self
    }

    async fn execute(self) -> Result<Vec<WriteResult>, Error> {
        self.mistake.map_or(Ok(()), Err)?;
        let writes: Vec<String> = self.writes.iter().map(|it| format!("{{{it}}}")).collect();
        let mut operation = Operation::batch(self.kind, &writes);
        operation.replicas = self.replicas;
        let operation = operation.with("ordered", &self.is_ordered.to_string());
        let body = self.caller.call(&operation).await?.body;
        let result = |it: ResponseBody| WriteResult {
            version: it.version.as_deref().map(Version::new),
            is_in_doubt: it.status == 503 && it.detail.is_some(),
            key: it.key,
            status: it.status,
            error: it.error,
        };
        let results = body.results.into_iter().map(result).collect();
        if body.complete {
            Ok(results)
        } else {
            Err(Error::Incomplete(results))
        }
    }
}

impl<'a> IntoFuture for Batch<'a> {
    type Output = Result<Vec<WriteResult>, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send + 'a>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.execute())
    }
}

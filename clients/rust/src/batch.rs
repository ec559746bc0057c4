//! Reads and writes of many keys in one request.

use std::pin::Pin;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::call::Caller;
use crate::entry::Entry;
use crate::error::{Error, parse_value};
use crate::patch::{fields_json, members_json};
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
///
/// A batch whose response is lost is sent again, unless it has a condition or an increment without
/// an `id`.
#[derive(Debug)]
#[must_use = "nothing is written before this is awaited"]
pub struct Batch<'a> {
    caller: &'a Caller,
    /// The kind and the JSON members of each write.
    writes: Vec<(OperationKind, String)>,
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
            is_ordered: true,
            replicas: None,
            mistake: None,
        }
    }

    /// Adds a write of a value.
    pub fn put<T: Serialize + ?Sized>(mut self, key: &str, value: &T) -> Self {
        self.begin(OperationKind::Write, key);
        match serde_json::to_string(value) {
            Ok(json) => self.with("value", &json),
            Err(error) => self.mistaken(format!("the value of {key:?} is not JSON: {error}")),
        }
    }

    /// Adds a delete. A key that does not exist is no failure.
    pub fn delete(mut self, key: &str) -> Self {
        self.begin(OperationKind::Write, key);
        self.with("delete", "true")
    }

    /// Adds an increment, like [`Session::increment`](crate::Session::increment).
    pub fn increment(mut self, key: &str, amount: i64) -> Self {
        self.begin(OperationKind::Increment, key);
        self.with("increment", &amount.to_string())
    }

    /// Adds a change of fields, like [`Session::update_fields`](crate::Session::update_fields).
    pub fn update_fields<T: Serialize + ?Sized>(mut self, key: &str, fields: &T) -> Self {
        self.begin(OperationKind::Write, key);
        match fields_json(key, fields) {
            Ok(json) => self.with("fields", &json),
            Err(error) => self.mistaken(error.to_string()),
        }
    }

    /// Adds members to a set, like [`Session::add`](crate::Session::add).
    pub fn add(mut self, key: &str, members: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        self.begin(OperationKind::Write, key);
        self.with("add", &members_json(members))
    }

    /// Removes members from a set, like [`Session::remove`](crate::Session::remove).
    pub fn remove(mut self, key: &str, members: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        self.begin(OperationKind::Write, key);
        self.with("remove", &members_json(members))
    }

    /// Names the increment that was added last, like [`Increment`](crate::Increment::id).
    pub fn id(mut self, id: &str) -> Self {
        if let Some((kind, _)) = self.writes.last_mut() {
            *kind = kind.with_id();
        }
        self.with("id", &json!(id).to_string())
    }

    /// Makes the value that was added last expire after `ttl`. For a patch, this applies only if it
    /// creates the key.
    pub fn ttl(self, ttl: Duration) -> Self {
        self.with("ttl", &ttl.as_secs_f64().to_string())
    }

    /// Makes the write that was added last conditional, like [`Put`](crate::Put::if_unchanged).
    pub fn if_unchanged(mut self, version: &Version) -> Self {
        if let Some((kind, _)) = self.writes.last_mut() {
            *kind = OperationKind::ConditionalWrite;
        }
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

    fn begin(&mut self, kind: OperationKind, key: &str) {
        self.writes.push((kind, format!(r#""key":{}"#, json!(key))));
    }

    fn with(mut self, name: &str, json: &str) -> Self {
        let Some((_, write)) = self.writes.last_mut() else {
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
        let kinds = self.writes.iter().map(|(kind, _)| *kind);
        let kind = kinds.max().unwrap_or(OperationKind::Write);
        let writes = self.writes.iter().map(|(_, it)| format!("{{{it}}}"));
        let mut operation = Operation::batch(kind, &writes.collect::<Vec<_>>());
        operation.replicas = self.replicas;
        let operation = operation.with("ordered", &self.is_ordered.to_string());
        let body = self.caller.call(&operation).await?.body;
        let result = |it: ResponseBody| WriteResult {
            version: it.version.as_deref().map(Version::new),
            is_in_doubt: it.status == 503 && it.detail.is_some(),
            value: it.counter().filter(|_| it.status < 300),
            rejection: it.rejection(),
            key: it.key,
            status: it.status,
            error: it.error,
            detail: it.detail,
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

//! Reads and writes of many keys in one request.

use std::pin::Pin;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::batch_progress::BatchProgress;
use crate::call::Caller;
use crate::entry::Entry;
use crate::error::{Error, parse_value};
use crate::patch::{fields_json, members_json};
use crate::request::{Operation, OperationKind};
use crate::response::ResponseBody;
use crate::version::Version;
use crate::write::expire_json;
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
/// Writes that a shard has not served are sent again until the deadline. A write that may have been
/// applied is not, if it has a condition or is an increment without an `id`.
#[derive(Debug)]
#[must_use = "nothing is written before this is awaited"]
pub struct Batch<'a> {
    caller: &'a Caller,
    writes: Vec<BatchWrite>,
    is_ordered: bool,
    replicas: Option<usize>,
    /// The first mistake in building the batch.
    mistake: Option<Error>,
}

#[derive(Debug)]
struct BatchWrite {
    key: String,
    kind: OperationKind,
    /// The JSON members apart from `force`, separated by commas.
    members: String,
    is_delete: bool,
    /// `None` leaves the choice to the session.
    force: Option<bool>,
}

impl BatchWrite {
    fn is_forced_by_default(&self, caller: &Caller) -> bool {
        self.is_delete && self.force.is_none() && caller.forces_by_default(self.kind)
    }

    fn json(&self, is_forced_by_default: bool) -> String {
        let is_forced = self.force.unwrap_or(is_forced_by_default);
        let force = if is_forced { r#","force":true"# } else { "" };
        format!("{{{}{force}}}", self.members)
    }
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
        self.begin(OperationKind::Write, key).is_delete = true;
        self.with("delete", "true")
    }

    /// Adds a touch, like [`Session::touch`](crate::Session::touch). A key that does not exist is
    /// no failure.
    pub fn touch(mut self, key: &str, ttl: impl Into<Option<Duration>>) -> Self {
        self.begin(OperationKind::Write, key);
        self.expire(ttl)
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
        if let Some(write) = self.writes.last_mut() {
            write.kind = write.kind.with_id();
        }
        self.with("id", &json!(id).to_string())
    }

    /// Makes the value that was added last expire after `ttl`. For a patch, this applies only if it
    /// creates the key.
    pub fn ttl(self, ttl: Duration) -> Self {
        self.with("ttl", &ttl.as_secs_f64().to_string())
    }

    /// Sets or removes the deadline with the patch that was added last, like
    /// [`Patch`](crate::Patch::expire).
    pub fn expire(self, ttl: impl Into<Option<Duration>>) -> Self {
        self.with("expire", &expire_json(ttl.into()))
    }

    /// Keeps the patch that was added last from creating its key. An absent key is no failure, and
    /// its result has the status 404.
    pub fn if_exists(self) -> Self {
        self.with("if-exists", "true")
    }

    /// Sets whether the delete that was added last is forced, like
    /// [`Delete`](crate::Delete::force).
    pub fn force(mut self, force: bool) -> Self {
        let Some(delete) = self.writes.last_mut().filter(|write| write.is_delete) else {
            return self.mistaken("force must follow the delete that it concerns".to_owned());
        };
        delete.force = Some(force);
        self
    }

    /// Makes the write that was added last conditional, like [`Put`](crate::Put::if_unchanged).
    pub fn if_unchanged(mut self, version: &Version) -> Self {
        if let Some(write) = self.writes.last_mut() {
            write.kind = OperationKind::ConditionalWrite;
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

    fn begin(&mut self, kind: OperationKind, key: &str) -> &mut BatchWrite {
        let index = self.writes.len();
        self.writes.push(BatchWrite {
            key: key.to_owned(),
            kind,
            members: format!(r#""key":{}"#, json!(key)),
            is_delete: false,
            force: None,
        });
        &mut self.writes[index]
    }

    fn with(mut self, name: &str, json: &str) -> Self {
        let Some(write) = self.writes.last_mut() else {
            return self.mistaken(format!("{name} must follow the write that it concerns"));
        };
        write.members.extend([",\"", name, "\":", json]);
        self
    }

    fn mistaken(mut self, reason: String) -> Self {
        self.mistake.get_or_insert(Error::Input(reason));
        self
    }

    fn operation(
        &self,
        indexes: &[usize],
        is_forced_by_default: impl Fn(&BatchWrite) -> bool,
    ) -> Operation {
        let writes = || indexes.iter().map(|index| &self.writes[*index]);
        let kind = writes().map(|write| write.kind).max();
        let items: Vec<_> = (writes().map(|it| it.json(is_forced_by_default(it)))).collect();
        let mut operation = Operation::batch(kind.unwrap_or(OperationKind::Write), &items);
        operation.replicas = self.replicas;
        operation.with("ordered", &self.is_ordered.to_string())
    }

    async fn execute(mut self) -> Result<Vec<WriteResult>, Error> {
        self.mistake.take().map_or(Ok(()), Err)?;
        let mut caller = self.caller.clone();
        let ends = Instant::now() + caller.deadline;
        let writes = self.writes.iter();
        let writes = writes.map(|it| (it.key.as_str(), it.kind.is_repeatable()));
        let mut progress = BatchProgress::new(writes.collect(), self.is_ordered);
        let all: Vec<usize> = (0..self.writes.len()).collect();
        progress.record(&all, self.send(&caller, &all).await?);
        let mut weakest = caller.report();
        while let Some((pending, pause)) = progress.next_round(ends - Instant::now()) {
            sleep(pause).await;
            caller.deadline = ends - Instant::now();
            match self.send(&caller, &pending).await {
                Ok(results) => progress.record(&pending, results),
                Err(error) => progress.abandon(&pending, &error),
            }
            weakest = caller.report_fewest_replicas(&weakest);
        }
        progress.finish()
    }

    /// Sends the writes with these indexes as one request.
    async fn send(&self, caller: &Caller, indexes: &[usize]) -> Result<Vec<WriteResult>, Error> {
        let is_forced_by_default = |write: &BatchWrite| write.is_forced_by_default(caller);
        let mut operation = self.operation(indexes, is_forced_by_default);
        if (indexes.iter()).any(|index| is_forced_by_default(&self.writes[*index])) {
            operation = operation.or_unforced(self.operation(indexes, |_| false));
        }
        let body = caller.call(&operation).await?.body;
        let result = |it: ResponseBody| WriteResult {
            version: it.version.as_deref().map(Version::new),
            is_in_doubt: it.status == 503 && it.detail.is_some(),
            value: it.counter().filter(|_| it.status < 300),
            rejection: it.rejection(),
            expires_in: it.expires_in(),
            status: if it.is_absent() { 404 } else { it.status },
            key: it.key,
            error: it.error,
            detail: it.detail,
        };
        Ok(body.results.into_iter().map(result).collect())
    }
}

impl<'a> IntoFuture for Batch<'a> {
    type Output = Result<Vec<WriteResult>, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send + 'a>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.execute())
    }
}

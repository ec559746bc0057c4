//! Builders for writes, which send their request when they are awaited.

use std::future::IntoFuture;
use std::pin::Pin;
use std::time::Duration;

use hyper::{Method, StatusCode};
use serde::Serialize;

use crate::call::Caller;
use crate::error::Changed;
use crate::request::{Operation, OperationKind};
use crate::response::Reply;
use crate::{Error, Version};

pub(crate) type WriteFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send + 'a>>;

/// A pending write of a value. Nothing is sent until it is awaited.
#[derive(Debug)]
#[must_use = "nothing is written before this is awaited"]
pub struct Put<'a>(Write<'a>);

/// A pending delete. Nothing is sent until it is awaited.
#[derive(Debug)]
#[must_use = "nothing is deleted before this is awaited"]
pub struct Delete<'a> {
    write: Write<'a>,
    /// `None` leaves the choice to the session.
    force: Option<bool>,
}

/// A pending write that waits for other replicas. Awaiting it returns the result of the write, and
/// the number of replicas that are known to have it, which may be below the requested one.
#[derive(Debug)]
#[must_use = "nothing is written before this is awaited"]
pub struct Counted<'a, T> {
    write: Write<'a>,
    result: fn(&Reply) -> T,
}

#[derive(Debug)]
pub(crate) struct Write<'a> {
    caller: &'a Caller,
    key: String,
    /// The request to send, or the error that an invalid argument caused. The caller gets the error
    /// when it awaits the write.
    operation: Result<Operation, Error>,
}

impl<'a> Write<'a> {
    pub(crate) fn new(caller: &'a Caller, key: &str, operation: Result<Operation, Error>) -> Self {
        Self {
            caller,
            key: key.to_owned(),
            operation,
        }
    }

    pub(crate) fn ttl(self, ttl: Duration) -> Self {
        self.map(|operation| operation.with("ttl", &ttl.as_secs_f64().to_string()))
    }

    pub(crate) fn expire(self, ttl: Option<Duration>) -> Self {
        self.map(|operation| operation.with("expire", &expire_json(ttl)))
    }

    pub(crate) fn counted<T>(mut self, replicas: usize, result: fn(&Reply) -> T) -> Counted<'a, T> {
        if let Ok(operation) = &mut self.operation {
            operation.replicas = Some(replicas);
        }
        Counted {
            write: self,
            result,
        }
    }

    pub(crate) fn map(mut self, change: impl FnOnce(Operation) -> Operation) -> Self {
        self.operation = self.operation.map(change);
        self
    }

    pub(crate) async fn execute(self) -> Result<Reply, Error> {
        let reply = self.caller.call(&self.operation?).await?;
        if reply.status == StatusCode::CONFLICT {
            return Err(Error::Changed(Changed {
                version: reply.version(),
                key: self.key,
                value: reply.body.value.map(Into::into),
            }));
        }
        Ok(reply)
    }
}

impl<'a> Put<'a> {
    pub(crate) fn new<T: Serialize + ?Sized>(caller: &'a Caller, key: &str, value: &T) -> Self {
        let value = serde_json::to_string(value)
            .map_err(|error| Error::Input(format!("the value of {key:?} is not JSON: {error}")));
        let operation = Operation::key(OperationKind::Write, Method::PUT, key);
        let operation = operation.and_then(|operation| Ok(operation.with("value", &value?)));
        Self(Write::new(caller, key, operation))
    }

    /// Makes the key expire after `ttl`, as if it were deleted at that time.
    pub fn ttl(self, ttl: Duration) -> Self {
        Self(self.0.ttl(ttl))
    }

    /// Writes only if the key still has this version; otherwise fails with [`Error::Changed`].
    ///
    /// The replica checks the version against its own copy of the key only. Concurrent conditional
    /// writes at two replicas may therefore both succeed. The later write then wins.
    pub fn if_unchanged(self, version: &Version) -> Self {
        Self(self.0.map(|operation| operation.if_unchanged(version)))
    }

    /// Waits about a second for this many replicas to have the write.
    pub fn replicas(self, count: usize) -> Counted<'a, Version> {
        self.0.counted(count, Reply::version)
    }
}

impl<'a> IntoFuture for Put<'a> {
    type Output = Result<Version, Error>;
    type IntoFuture = WriteFuture<'a, Version>;

    fn into_future(self) -> WriteFuture<'a, Version> {
        Box::pin(async { Ok(self.0.execute().await?.version()) })
    }
}

impl<'a> Delete<'a> {
    pub(crate) fn new(caller: &'a Caller, key: &str) -> Self {
        let operation = Operation::key(OperationKind::Write, Method::DELETE, key);
        Self {
            write: Write::new(caller, key, operation),
            force: None,
        }
    }

    /// Sets whether the delete also wins over an earlier write that the replica has not received.
    /// By default, only a session that [prefers availability](crate::Session::prefer_available)
    /// forces its unconditional deletes.
    pub fn force(mut self, force: bool) -> Self {
        self.force = Some(force);
        self
    }

    /// Deletes only if the key still has this version; see [`Put::if_unchanged`].
    pub fn if_unchanged(mut self, version: &Version) -> Self {
        self.write = self.write.map(|operation| operation.if_unchanged(version));
        self
    }

    /// Waits about a second for this many replicas to have the delete.
    pub fn replicas(self, count: usize) -> Counted<'a, bool> {
        self.into_write().counted(count, Reply::has_found_key)
    }

    fn into_write(self) -> Write<'a> {
        let caller = self.write.caller;
        self.write.map(|operation| match self.force {
            Some(true) => operation.with("force", "true"),
            None if caller.forces_by_default(operation.kind) => {
                let forced = operation.clone().with("force", "true");
                forced.or_unforced(operation)
            }
            Some(false) | None => operation,
        })
    }
}

impl<'a> IntoFuture for Delete<'a> {
    /// True if the key existed. It can be wrongly `false` after a retry: the first attempt deletes
    /// the key, its response is lost, and the retry finds no key.
    type Output = Result<bool, Error>;
    type IntoFuture = WriteFuture<'a, bool>;

    fn into_future(self) -> WriteFuture<'a, bool> {
        Box::pin(async { Ok(self.into_write().execute().await?.has_found_key()) })
    }
}

impl<'a, T: 'a> IntoFuture for Counted<'a, T> {
    type Output = Result<(T, usize), Error>;
    type IntoFuture = WriteFuture<'a, (T, usize)>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let reply = self.write.execute().await?;
            Ok(((self.result)(&reply), reply.body.replicas.unwrap_or(1)))
        })
    }
}

/// Returns the JSON text of the member `expire`.
pub(crate) fn expire_json(ttl: Option<Duration>) -> String {
    ttl.map_or_else(|| "null".to_owned(), |ttl| ttl.as_secs_f64().to_string())
}

//! Builders for patches: changes of counters, fields and sets, which merge with concurrent ones.

use std::time::Duration;

use hyper::Method;
use serde::Serialize;
use serde_json::{Value, json};

use crate::call::Caller;
use crate::request::{Operation, OperationKind};
use crate::response::Reply;
use crate::write::{Counted, Write, WriteFuture};
use crate::{Error, Version};

/// A pending increment of a counter. Nothing is sent until it is awaited.
///
/// Without an [`id`](Increment::id), the call fails as soon as an attempt has an unknown outcome,
/// because a retry could count twice.
#[derive(Debug)]
#[must_use = "nothing is written before this is awaited"]
pub struct Increment<'a>(Write<'a>);

/// A pending change of an object's fields or a set's members. Nothing is sent until it is awaited.
#[derive(Debug)]
#[must_use = "nothing is written before this is awaited"]
pub struct Patch<'a>(Write<'a>);

/// The state of a counter after an increment, at the replica that took it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Incremented {
    /// The sum, which concurrent increments can take beyond 64 bits. `None` if the session's access
    /// token may not read the key.
    pub value: Option<i128>,
    /// The remaining time to live; `None` if the key does not expire, or `value` is `None`.
    pub expires_in: Option<Duration>,
    /// The key's version, for `if_unchanged`.
    pub version: Version,
}

impl Incremented {
    fn of(reply: &Reply) -> Self {
        Self {
            value: reply.body.counter(),
            expires_in: reply.body.expires_in(),
            version: reply.version(),
        }
    }
}

impl<'a> Increment<'a> {
    pub(crate) fn new(caller: &'a Caller, key: &str, amount: i64) -> Self {
        let operation = Operation::key(OperationKind::Increment, Method::PATCH, key);
        let operation = operation.map(|it| it.with("increment", &amount.to_string()));
        Self(Write::new(caller, key, operation))
    }

    /// Names the increment, with 1 to 256 bytes. Increments of a key with the same `id` count once,
    /// so the call can retry. The key keeps each `id` until it is put, is deleted or expires.
    pub fn id(self, id: &str) -> Self {
        Self(self.0.map(|mut operation| {
            operation.kind = operation.kind.with_id();
            operation.with("id", &json!(id).to_string())
        }))
    }

    /// Makes the key expire after `ttl`, if this increment creates it.
    pub fn ttl(self, ttl: Duration) -> Self {
        Self(self.0.ttl(ttl))
    }

    /// Makes the key expire after `ttl` whether or not it existed, or never if `ttl` is `None`. A
    /// node refuses this together with [`ttl`](Self::ttl).
    pub fn expire(self, ttl: impl Into<Option<Duration>>) -> Self {
        Self(self.0.expire(ttl.into()))
    }

    /// Fails with [`Rejection::KeyAbsent`](crate::Rejection::KeyAbsent) instead of creating the
    /// key.
    pub fn if_exists(self) -> Self {
        Self(self.0.map(Operation::if_exists))
    }

    /// Counts only if the key still has this version; see [`Put`](crate::Put::if_unchanged).
    pub fn if_unchanged(self, version: &Version) -> Self {
        Self(self.0.map(|operation| operation.if_unchanged(version)))
    }

    /// Waits about a second for this many replicas to have the increment.
    pub fn replicas(self, count: usize) -> Counted<'a, Incremented> {
        self.0.counted(count, Incremented::of)
    }
}

impl<'a> IntoFuture for Increment<'a> {
    type Output = Result<Incremented, Error>;
    type IntoFuture = WriteFuture<'a, Incremented>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async { Ok(Incremented::of(&self.0.execute().await?)) })
    }
}

impl<'a> Patch<'a> {
    /// `json` is the text of the body's member `name`.
    pub(crate) fn new(
        caller: &'a Caller,
        key: &str,
        name: &str,
        json: Result<String, Error>,
    ) -> Self {
        let operation = Operation::key(OperationKind::Write, Method::PATCH, key);
        let operation = operation.and_then(|it| Ok(it.with(name, &json?)));
        Self(Write::new(caller, key, operation))
    }

    /// Makes the key expire after `ttl`, if this patch creates it.
    pub fn ttl(self, ttl: Duration) -> Self {
        Self(self.0.ttl(ttl))
    }

    /// Makes the key expire after `ttl` whether or not it existed, or never if `ttl` is `None`. A
    /// node refuses this together with [`ttl`](Self::ttl).
    pub fn expire(self, ttl: impl Into<Option<Duration>>) -> Self {
        Self(self.0.expire(ttl.into()))
    }

    /// Fails with [`Rejection::KeyAbsent`](crate::Rejection::KeyAbsent) instead of creating the
    /// key.
    pub fn if_exists(self) -> Self {
        Self(self.0.map(Operation::if_exists))
    }

    /// Writes only if the key still has this version; see [`Put`](crate::Put::if_unchanged).
    pub fn if_unchanged(self, version: &Version) -> Self {
        Self(self.0.map(|operation| operation.if_unchanged(version)))
    }

    /// Waits about a second for this many replicas to have the patch.
    pub fn replicas(self, count: usize) -> Counted<'a, Version> {
        self.0.counted(count, Reply::version)
    }
}

impl<'a> IntoFuture for Patch<'a> {
    type Output = Result<Version, Error>;
    type IntoFuture = WriteFuture<'a, Version>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async { Ok(self.0.execute().await?.version()) })
    }
}

/// Returns `fields` as a JSON object; `key` is only used in the error.
pub(crate) fn fields_json<T: Serialize + ?Sized>(key: &str, fields: &T) -> Result<String, Error> {
    let mistake = format!("the fields of {key:?} are not a JSON object");
    match serde_json::to_string(fields) {
        Ok(json) if json.starts_with('{') => Ok(json),
        Ok(_) => Err(Error::Input(mistake)),
        Err(error) => Err(Error::Input(format!("{mistake}: {error}"))),
    }
}

pub(crate) fn members_json(members: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let members: Value = members.into_iter().map(|it| json!(it.as_ref())).collect();
    members.to_string()
}

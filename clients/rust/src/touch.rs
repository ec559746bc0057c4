//! The builder for a touch, which changes only the deadline of a key.

use std::time::Duration;

use hyper::Method;

use crate::call::Caller;
use crate::request::{Operation, OperationKind};
use crate::response::Reply;
use crate::write::{Counted, Write, WriteFuture};
use crate::{Error, Version};

/// A pending change of a key's deadline. Nothing is sent until it is awaited.
#[derive(Debug)]
#[must_use = "nothing is written before this is awaited"]
pub struct Touch<'a>(Write<'a>);

/// The state of a key after a touch, at the replica that took it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Touched {
    /// The remaining time to live; `None` if the key does not expire, or the session's access token
    /// may not read it.
    pub expires_in: Option<Duration>,
    /// The key's version, for `if_unchanged`. A touch leaves earlier versions valid.
    pub version: Version,
}

impl Touched {
    fn of(reply: &Reply) -> Option<Self> {
        reply.has_found_key().then(|| Self {
            expires_in: reply.body.expires_in(),
            version: reply.version(),
        })
    }
}

impl<'a> Touch<'a> {
    pub(crate) fn new(caller: &'a Caller, key: &str, ttl: Option<Duration>) -> Self {
        let operation = Operation::key(OperationKind::Write, Method::PATCH, key);
        Self(Write::new(caller, key, operation).expire(ttl))
    }

    /// Touches only if the key still has this version; see [`Put`](crate::Put::if_unchanged).
    pub fn if_unchanged(self, version: &Version) -> Self {
        Self(self.0.map(|operation| operation.if_unchanged(version)))
    }

    /// Waits about a second for this many replicas to have the touch.
    pub fn replicas(self, count: usize) -> Counted<'a, Option<Touched>> {
        self.0.counted(count, Touched::of)
    }
}

impl<'a> IntoFuture for Touch<'a> {
    /// The result is `None` if the key does not exist.
    type Output = Result<Option<Touched>, Error>;
    type IntoFuture = WriteFuture<'a, Option<Touched>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async { Ok(Touched::of(&self.0.execute().await?)) })
    }
}

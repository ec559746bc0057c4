//! The result of one write in a batch.

use std::time::Duration;

use crate::rejection::Rejection;
use crate::version::Version;

/// The result of one write in a [`Batch`](crate::Batch).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct WriteResult {
    /// The key.
    pub key: String,
    /// The HTTP status that a single request would have got. A write with 404 found no key, and has
    /// not failed.
    pub status: u16,
    /// The key's version afterwards, also after a failed condition.
    pub version: Option<Version>,
    /// The reason, if the write has failed.
    pub error: Option<String>,
    /// True if the write may have been applied despite its error.
    pub is_in_doubt: bool,
    /// The counter after an increment, if the session's access token may read it.
    pub value: Option<i128>,
    /// The reason, if the key cannot take this patch. Its status 409 is not a failed condition.
    pub rejection: Option<Rejection>,
    /// The node's explanation of `error`, if it gave one.
    pub detail: Option<String>,
    /// The remaining time to live after a patch or a touch; `None` if the key does not expire, or
    /// the session's access token may not read it.
    pub expires_in: Option<Duration>,
}

//! `If-Match` and `If-None-Match` on a write (RFC 9110, section 13.1).
//!
//! Stored values have no entity tags (`ETags`), so a header that lists tags never matches. Only the
//! wildcard `*` depends on the key: it matches if the key exists.

use actix_web::http::Method;
use actix_web::http::header::{HeaderMap, HeaderName, IF_MATCH, IF_NONE_MATCH};

use super::error::ApiError;

/// The condition that a write's headers put on its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Precondition {
    None,
    KeyIsAbsent,
}

impl Precondition {
    /// Parses the precondition headers of a write. Fails if the condition is false for every key,
    /// or if the store cannot evaluate the condition.
    pub(super) fn of(headers: &HeaderMap, method: &Method) -> Result<Self, ApiError> {
        if headers.contains_key(IF_MATCH) {
            if !has_wildcard(headers, IF_MATCH) {
                let detail = "values have no entity tags; use \"if-unchanged\" in the body";
                return Err(ApiError::PreconditionFailed(detail));
            }
            // `If-Match: *` requires that the key exists. Only a DELETE supports this condition,
            // because a DELETE checks for existence anyway.
            if method != Method::DELETE {
                return Err(ApiError::UnsupportedPrecondition);
            }
        }
        Ok(if has_wildcard(headers, IF_NONE_MATCH) {
            Self::KeyIsAbsent
        } else {
            Self::None
        })
    }
}

fn has_wildcard(headers: &HeaderMap, name: HeaderName) -> bool {
    let lines = headers.get_all(name);
    let mut tags = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    // Some clients quote the wildcard.
    tags.any(|tag| matches!(tag.trim_ascii(), b"*" | b"\"*\""))
}

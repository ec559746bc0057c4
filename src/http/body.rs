//! Reads request bodies within limits of size, time and total memory.
//!
//! actix-web's `Bytes` extractor is not used: it has no timeout and no shared budget, and it copies
//! a body that arrives in one chunk.

use std::time::Duration;

use actix_web::dev::Payload;
use actix_web::http::header::{CONTENT_ENCODING, CONTENT_LENGTH, HeaderMap, TRANSFER_ENCODING};
use bytes::{Bytes, BytesMut};
use futures::{FutureExt, StreamExt};
use tokio::time::{Instant, timeout_at};

use super::error::ApiError;
use crate::budget::Reservation;
use crate::transport::http::declared_length;

/// The buffer grows to the body's declared length once `1 / PRESIZE_FACTOR` of the body has
/// arrived. Growing in many steps would copy the body repeatedly. Allocating the whole length at
/// the start would let a client take memory with a `Content-Length` header alone.
const PRESIZE_FACTOR: usize = 8;

/// The limits for reading one body.
#[derive(Debug, Clone, Copy)]
pub(super) struct BodyLimits {
    pub(super) bytes: usize,
    pub(super) timeout: BodyTimeout,
}

/// The limit on the time that a body may take to arrive.
#[derive(Debug, Clone, Copy)]
pub(super) enum BodyTimeout {
    /// The whole body must arrive within this time.
    Total(Duration),
    /// The body may take any time, but must not pause for longer than this.
    Stall(Duration),
}

/// Reads a whole body, and adds its length to `reservation`. A body whose declared length is over
/// the limit is rejected without being read.
pub(super) async fn read(
    headers: &HeaderMap,
    payload: Payload,
    limits: BodyLimits,
    reservation: &Reservation<'_>,
) -> Result<Bytes, ApiError> {
    let limit_bytes = limits.bytes;
    let declared = declared_length(headers);
    if declared.is_some_and(|length| length > limit_bytes) {
        return Err(ApiError::BodyTooLarge { limit_bytes });
    }
    collect(payload, limits, declared, reservation).await
}

/// True if the headers announce a body.
pub(super) fn is_declared(headers: &HeaderMap) -> bool {
    let length = headers.get(CONTENT_LENGTH);
    length.is_some_and(|length| length != "0") || headers.contains_key(TRANSFER_ENCODING)
}

async fn collect(
    mut payload: Payload,
    limits: BodyLimits,
    declared: Option<usize>,
    reservation: &Reservation<'_>,
) -> Result<Bytes, ApiError> {
    let limit_bytes = limits.bytes;
    let mut first_wait = None;
    let mut next_chunk = async || {
        // Try without a timer first, because most bodies arrive together with the headers.
        if let Some(chunk) = payload.next().now_or_never() {
            return Ok(chunk);
        }
        let deadline = match limits.timeout {
            BodyTimeout::Total(timeout) => *first_wait.get_or_insert_with(Instant::now) + timeout,
            BodyTimeout::Stall(timeout) => Instant::now() + timeout,
        };
        let chunk = timeout_at(deadline, payload.next()).await;
        chunk.map_err(|_| ApiError::BodyTimeout)
    };
    let mut only_chunk = Bytes::new();
    let mut joined = BytesMut::new();
    while let Some(chunk) = next_chunk().await? {
        let chunk = chunk.map_err(|error| ApiError::BodyIncomplete(error.to_string()))?;
        let received = only_chunk.len() + joined.len() + chunk.len();
        if received > limit_bytes {
            return Err(ApiError::BodyTooLarge { limit_bytes });
        }
        reservation.grow(chunk.len())?;
        if only_chunk.is_empty() && joined.is_empty() {
            // Most bodies arrive in one chunk, which needs no copy.
            only_chunk = chunk;
        } else {
            if let Some(declared) = declared.filter(|it| *it <= received * PRESIZE_FACTOR) {
                joined.reserve(declared.saturating_sub(joined.len()));
            }
            joined.extend_from_slice(&std::mem::take(&mut only_chunk));
            joined.extend_from_slice(&chunk);
        }
    }
    Ok(if joined.is_empty() {
        only_chunk
    } else {
        without_spare_room(joined)
    })
}

/// Returns `body` without much unused capacity, and copies it if necessary. A large stored value
/// keeps its request's buffer alive, so the unused capacity would stay allocated as long as the
/// value.
fn without_spare_room(body: BytesMut) -> Bytes {
    if body.capacity() - body.len() > body.len() / 8 {
        return Bytes::copy_from_slice(&body);
    }
    body.freeze()
}

/// The `Content-Encoding` values that mean an uncompressed body. UTF-8 is not a content encoding,
/// but many clients put it in that header.
const PLAIN_ENCODINGS: [&str; 4] = ["", "identity", "utf-8", "utf8"];

/// Fails if the `Content-Encoding` header declares a compressed body.
pub(super) fn check_encoding(headers: &HeaderMap) -> Result<(), ApiError> {
    let is_plain = |name: &str| PLAIN_ENCODINGS.contains(&name.trim().to_lowercase().as_str());
    for line in headers.get_all(CONTENT_ENCODING) {
        let line = String::from_utf8_lossy(line.as_bytes());
        if !line.split(',').all(is_plain) {
            return Err(ApiError::UnsupportedEncoding(line.into_owned()));
        }
    }
    Ok(())
}

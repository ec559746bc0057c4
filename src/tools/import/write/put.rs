//! Writes one entry with a PUT of its own, and tells exactly why a replica refuses the entry.

use hyper::Method;
use serde::Deserialize;

use crate::tools::admin::{
    AdminError, DenialKind, KeyRequest, KeyResponse, Patience, RequestError, Response,
};
use crate::tools::import::destination::Destination;
use crate::tools::import::destination::limit::{Limit, Quantity};
use crate::tools::import::destination::probe::{ProbeError, Prober};
use crate::tools::import::entry::ImportEntry;
use crate::tools::import::plan::pending::remaining_s;
use crate::tools::import::report::ImportOutcome;

/// The reason given for an entry outside the prefixes of the token.
pub(crate) const NOT_GRANTED: &str = "the token does not grant write on this key";

/// The result of the PUT of one entry.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PutResult {
    Written {
        outcome: ImportOutcome,
        /// The metadata of the response, as JSON text.
        metadata: String,
    },
    /// The body exceeds the replica's limit. Nothing was written.
    TooLarge,
    /// Nothing was written, for another reason.
    Other(ImportOutcome),
}

impl PutResult {
    pub(super) fn into_outcome(self, entry: &ImportEntry) -> ImportOutcome {
        match self {
            Self::Written { outcome, .. } | Self::Other(outcome) => outcome,
            Self::TooLarge => refused(entry, value_too_large(entry)).into_outcome(entry),
        }
    }
}

/// Sends a PUT of `value` to the key of `entry`, with the entry's deadline, and retries transient
/// failures. Fails if the cluster has neither accepted nor refused the write in time.
pub(crate) async fn write(
    to: &Destination,
    entry: &ImportEntry,
    value: &str,
) -> Result<PutResult, String> {
    let Destination { client, node, .. } = to;
    let mut patience = Patience::for_request();
    let mut has_whole_seconds = false;
    loop {
        let ttl_s = match remaining_s(entry) {
            Some(..=0.0) => return Ok(PutResult::Other(ImportOutcome::Expired)),
            Some(seconds) if has_whole_seconds => Some(seconds.ceil()),
            ttl_s => ttl_s,
        };
        let request = KeyRequest {
            value: Some(value),
            ttl_s,
            if_unchanged: to.only_missing.then_some("null"),
            metadata: None,
            ..KeyRequest::new(Method::PUT, &entry.key)
        };
        let reason = match client.send_key_request(node, &request).await {
            Err(RequestError::Denied(denial)) if denial.kind == DenialKind::NotGranted => {
                return Ok(refused(entry, NOT_GRANTED.to_owned()));
            }
            Err(RequestError::Denied(denial)) => {
                return Err(AdminError::at(node, denial).to_string());
            }
            Err(error) => {
                let prober = Prober::new(node, client.credentials());
                if patience.has_time()
                    && let Some(refusal) = unread_refusal(&prober, entry, &request).await?
                {
                    return Ok(refusal);
                }
                format!("no response from {node}: {error}")
            }
            Ok(KeyResponse {
                http: response,
                metadata,
                ..
            }) => match response.status {
                status @ (200 | 201) => {
                    let outcome = ImportOutcome::Written {
                        is_new: status == 201,
                        lacks_copies: lacks_copies(&response),
                    };
                    let metadata = metadata.unwrap_or("null".to_owned());
                    return Ok(PutResult::Written { outcome, metadata });
                }
                409 if to.only_missing => return Ok(PutResult::Other(ImportOutcome::Kept)),
                // The PUT is repeated with the TTL in whole seconds. If the value is close to the
                // size limit, the TTL's fractional digits can push the body over the limit.
                413 if ttl_s.is_some() && !has_whole_seconds => {
                    has_whole_seconds = true;
                    continue;
                }
                400 | 413 => return Ok(refusal(entry, &response)),
                _ => format!("{node} returned {}", response.summary()),
            },
        };
        patience.wait(reason).await?;
    }
}

/// Finds out by probes whether `put` got no response because the request is too large or because
/// the token does not cover the key. The replica refuses such a request without reading its body,
/// and closes the connection if the body is large. Fails if the credentials are refused for all
/// entries.
async fn unread_refusal(
    prober: &Prober<'_>,
    entry: &ImportEntry,
    put: &KeyRequest<'_>,
) -> Result<Option<PutResult>, String> {
    let mut limit = Limit::unknown(Quantity::BodyBytes);
    match limit.allows(put.body().len(), put.key, prober).await {
        Ok(is_allowed) => Ok((!is_allowed).then_some(PutResult::TooLarge)),
        Err(error) if error.is_not_granted() => Ok(Some(refused(entry, NOT_GRANTED.to_owned()))),
        Err(ProbeError::Failed(error @ AdminError::Denied { .. })) => Err(error.to_string()),
        Err(_) => Ok(None),
    }
}

/// True if a write has reached fewer replicas than the node's `--replicas` asks for.
pub(crate) fn lacks_copies(response: &Response) -> bool {
    #[derive(Deserialize)]
    #[serde(rename_all = "kebab-case")]
    struct Copies {
        replicas: usize,
        replicas_requested: usize,
    }
    let copies = serde_json::from_str::<Copies>(&response.body);
    copies.is_ok_and(|it| it.replicas < it.replicas_requested)
}

fn refusal(entry: &ImportEntry, response: &Response) -> PutResult {
    let reason = match response.error_text() {
        Some(error) if error == "Key is too long" => key_too_long(entry),
        Some(_) if response.status == 413 => return PutResult::TooLarge,
        Some(error) => error,
        None => response.summary(),
    };
    refused(entry, reason)
}

fn refused(entry: &ImportEntry, reason: String) -> PutResult {
    PutResult::Other(ImportOutcome::refused(entry, reason))
}

pub(crate) fn key_too_long(entry: &ImportEntry) -> String {
    let chars = entry.key.chars().count();
    format!("Key is too long: it has {chars} characters; raise --key-max-chars on the replicas")
}

pub(crate) fn value_too_large(entry: &ImportEntry) -> String {
    let bytes = entry.value.len();
    format!("Value is too large: it has {bytes} bytes; raise --body-max-bytes on the replicas")
}

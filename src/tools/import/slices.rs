//! Writes a collection by patches alone, one slice after another.
//!
//! The first request deletes the key and creates it with its deadline. The others apply only while
//! the key exists, so a key that ends meanwhile does not return with a part of its value. Each
//! request depends on the one before, and is safe to repeat.

use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::time::{Instant, sleep};

use super::collection::Collection;
use super::entry::ImportEntry;
use super::parts::quoted;
use super::pending::{has_expired, remaining_s};
use super::put::{self, Destination, NOT_GRANTED, RETRY_INTERVAL, RETRY_TIMEOUT};
use super::report::ImportOutcome;
use crate::terminal::ticker::Ticker;
use crate::tools::admin::{AdminError, DenialKind, RequestError};

/// The response to a batch.
#[derive(Deserialize)]
struct Receipt {
    results: Vec<WriteResult>,
    #[serde(rename = "causal-metadata")]
    metadata: Box<RawValue>,
    #[serde(skip)]
    lacks_copies: bool,
}

#[derive(Deserialize)]
struct WriteResult {
    status: u16,
    result: Option<String>,
    error: Option<String>,
    version: Option<Box<RawValue>>,
}

/// The reason why a slice was not acknowledged.
enum SliceFailure {
    /// The key does not meet the patch's condition, or has another type.
    Conflict,
    Absent,
    Refused(String),
    /// A repetition may succeed.
    Transient(String),
    /// No other entry can be written either.
    Fatal(String),
}

/// Writes `collection`, with retries. Fails if the cluster has not accepted or refused it in time.
pub(super) async fn write(
    to: &Destination,
    entry: &ImportEntry,
    collection: Collection<'_>,
    slice_bytes: usize,
) -> Result<ImportOutcome, String> {
    let mut ticker = Ticker::start();
    let mut previous = None;
    let mut written = 0;
    let mut is_new = true;
    let mut lacks_copies = false;
    for slice in collection.slices(slice_bytes) {
        let patch = collection.patch(&slice);
        let start = Instant::now();
        let receipt = loop {
            if has_expired(entry) {
                return Ok(ImportOutcome::Expired);
            }
            match send(to, entry, body(to, entry, &patch, previous.as_ref())).await {
                Ok(receipt) => break receipt,
                Err(SliceFailure::Transient(_)) if start.elapsed() <= RETRY_TIMEOUT => {
                    sleep(RETRY_INTERVAL).await;
                }
                Err(failure) => return failure.into_outcome(to, entry, written),
            }
        };
        if let [delete, _] = &receipt.results[..] {
            is_new = delete.result.as_deref() == Some("absent");
        }
        lacks_copies |= receipt.lacks_copies;
        previous = Some(receipt);
        written += slice.len();
        let count = collection.count;
        ticker.tick(|| format!("key {:?}: {written} of {count} parts written", entry.key));
    }
    Ok(ImportOutcome::Written {
        is_new,
        lacks_copies,
    })
}

fn body(to: &Destination, entry: &ImportEntry, patch: &str, previous: Option<&Receipt>) -> String {
    let key = quoted(&entry.key);
    let Some(previous) = previous else {
        let expire = remaining_s(entry).map(|it| format!(r#","expire":{}"#, it.max(0.001)));
        let create = format!(r#""key":{key},{patch}{}"#, expire.unwrap_or_default());
        return if to.only_missing {
            format!(r#"{{"writes":[{{{create},"if-unchanged":null}}]}}"#)
        } else {
            format!(r#"{{"writes":[{{"key":{key},"delete":true,"force":true}},{{{create}}}]}}"#)
        };
    };
    // A merge must not replace a client's newer field. After a conflict, it compares the rest.
    let condition = match previous.results.last().and_then(|it| it.version.as_ref()) {
        Some(version) if to.merges => format!(r#""if-unchanged":{version}"#),
        _ => r#""if-exists":true"#.to_owned(),
    };
    let metadata = &previous.metadata;
    format!(r#"{{"causal-metadata":{metadata},"writes":[{{"key":{key},{patch},{condition}}}]}}"#)
}

async fn send(
    to: &Destination,
    entry: &ImportEntry,
    body: String,
) -> Result<Receipt, SliceFailure> {
    let Destination { client, node, .. } = to;
    let sent = client.send_batch(node, "/batch/write", body, None).await;
    let response = sent.map_err(|error| match error {
        RequestError::Denied(denial) if denial.kind == DenialKind::NotGranted => {
            SliceFailure::Refused(NOT_GRANTED.to_owned())
        }
        RequestError::Denied(_) => SliceFailure::Fatal(AdminError::at(node, error).to_string()),
        _ => SliceFailure::Transient(format!("no response from {node}: {error}")),
    })?;
    let Ok(mut receipt) = serde_json::from_str::<Receipt>(&response.body) else {
        return Err(match response.status {
            400 if response.body.contains("Key is too long") => {
                SliceFailure::Refused(put::key_too_long(entry))
            }
            400 => SliceFailure::Refused(response.summary()),
            413 => SliceFailure::Refused(put::value_too_large(entry)),
            _ => SliceFailure::Transient(format!("{node} returned {}", response.summary())),
        });
    };
    receipt.lacks_copies = put::lacks_copies(&response);
    let Some(failed) = receipt.results.iter().find(|it| it.status >= 300) else {
        return Ok(receipt);
    };
    let error = failed.error.clone().unwrap_or_default();
    Err(match failed.status {
        404 => SliceFailure::Absent,
        409 => SliceFailure::Conflict,
        status @ 500.. => SliceFailure::Transient(format!("{node} returned {status} {error}")),
        _ => SliceFailure::Refused(error),
    })
}

impl SliceFailure {
    /// `written` is the number of parts that the key has taken.
    fn into_outcome(
        self,
        to: &Destination,
        entry: &ImportEntry,
        written: usize,
    ) -> Result<ImportOutcome, String> {
        let key = &entry.key;
        let reason = match self {
            Self::Conflict | Self::Absent if has_expired(entry) => {
                return Ok(ImportOutcome::Expired);
            }
            Self::Conflict if to.only_missing && written == 0 => return Ok(ImportOutcome::Kept),
            Self::Conflict if to.merges => return Ok(ImportOutcome::KeptInDoubt(key.clone())),
            Self::Conflict => "a client has replaced it during the import".to_owned(),
            Self::Absent => "it was deleted, was evicted or expired during the import".to_owned(),
            Self::Refused(reason) if written == 0 => reason,
            Self::Refused(reason) => format!("it is only partly written: {reason}"),
            Self::Transient(reason) | Self::Fatal(reason) => {
                return Err(format!("key {key:?} may be only partly written: {reason}"));
            }
        };
        Ok(ImportOutcome::refused(entry, reason))
    }
}

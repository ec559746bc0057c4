//! Writes many small entries with one unordered batch request. The request is not retried: the
//! caller sends each entry that was not written in a PUT of its own.

use std::fmt::Write as _;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::put::lacks_copies;
use crate::core::request::batch::BATCH_MAX;
use crate::tools::admin::Patience;
use crate::tools::import::destination::Destination;
use crate::tools::import::entry::ImportEntry;
use crate::tools::import::entry::collection::Collection;
use crate::tools::import::input::records::Place;
use crate::tools::import::plan::pending::remaining_s;
use crate::tools::import::report::ImportOutcome;

/// A batch is sent once its keys and values have this size.
const BATCH_BYTES: usize = 256 << 10;

/// Entries that wait to be sent together.
#[derive(Default)]
pub(super) struct Batch {
    entries: Vec<(Place, ImportEntry)>,
    bytes: usize,
}

impl Batch {
    pub(super) fn push(&mut self, place: Place, entry: ImportEntry) {
        self.bytes += entry.key.len() + entry.value.len();
        self.entries.push((place, entry));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.entries.len() >= BATCH_MAX || self.bytes >= BATCH_BYTES
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

/// The result of writing one batch or one single entry.
#[derive(Default)]
pub(super) struct Written {
    pub(super) outcomes: Vec<(Place, ImportOutcome)>,
    /// The entries that the batch did not write, and that need a PUT of their own.
    pub(super) left: Vec<(Place, ImportEntry)>,
    /// The entries that have no outcome yet because their keys already exist.
    pub(super) kept: Vec<(Place, ImportEntry)>,
    /// `Some(KeptInDoubt)` if `kept` has a single entry, and an interrupted import may have left
    /// that key's stored value. This becomes the entry's outcome, unless a later comparison finds
    /// that the key has lost parts.
    pub(super) doubt: Option<ImportOutcome>,
    /// The causal metadata of the response, as JSON text. A read with this metadata sees the keys
    /// in `kept`.
    pub(super) metadata: Option<Box<RawValue>>,
}

#[derive(Deserialize, Default)]
struct Body {
    results: Vec<EntryResult>,
    #[serde(rename = "causal-metadata")]
    metadata: Option<Box<RawValue>>,
}

#[derive(Deserialize)]
struct EntryResult {
    status: u16,
}

/// Sends `batch` once, and returns the entries that it did not write in [`Written::left`]. Fails
/// only if the request gets no response and has already taken longer than the retry limit of a
/// single PUT. With `spares_collections`, it replaces no Redis collection that exists.
pub(super) async fn write(
    to: &Destination,
    batch: Batch,
    spares_collections: bool,
) -> Result<Written, (Place, String)> {
    let Destination { client, node, .. } = to;
    let mut written = Written::default();
    let mut sent = Vec::new();
    let patience = Patience::for_request();
    let mut body = String::with_capacity(2 * batch.bytes);
    body.push_str(r#"{"ordered":false,"writes":["#);
    for (place, entry) in batch.entries {
        match remaining_s(&entry) {
            Some(..=0.0) => written.outcomes.push((place, ImportOutcome::Expired)),
            ttl_s => {
                body.push_str(if sent.is_empty() { "" } else { "," });
                let is_spared = spares_collections && Collection::of(&entry).is_some();
                push_write(&mut body, &entry, ttl_s, to.only_missing || is_spared);
                sent.push((place, entry));
            }
        }
    }
    let (results, lacks_copies) = match client
        .send_batch(node, "/batch/write", body + "]}", None)
        .await
    {
        Ok(response) => {
            let body: Body = serde_json::from_str(&response.body).unwrap_or_default();
            written.metadata = body.metadata;
            (body.results, lacks_copies(&response))
        }
        Err(error) => match sent.first() {
            Some((place, _)) if !patience.has_time() => {
                return Err((*place, format!("no response from {node}: {error}")));
            }
            _ => (Vec::new(), false),
        },
    };
    for (index, (place, entry)) in sent.into_iter().enumerate() {
        match results.get(index).map(|it| it.status) {
            Some(status @ (200 | 201)) => {
                let is_new = status == 201;
                written.outcomes.push((
                    place,
                    ImportOutcome::Written {
                        is_new,
                        lacks_copies,
                    },
                ));
            }
            Some(409) if to.only_missing => written.kept.push((place, entry)),
            _ => written.left.push((place, entry)),
        }
    }
    Ok(written)
}

fn push_write(body: &mut String, entry: &ImportEntry, ttl_s: Option<f64>, only_missing: bool) {
    let key = serde_json::to_string(&entry.key).expect("a string always serializes");
    body.extend([r#"{"key":"#, &key, r#","value":"#, &entry.value]);
    if let Some(seconds) = ttl_s {
        // Writing to a string cannot fail.
        let _ = write!(body, r#","ttl":{seconds}"#);
    }
    if only_missing {
        body.push_str(r#","if-unchanged":null"#);
    }
    body.push('}');
}

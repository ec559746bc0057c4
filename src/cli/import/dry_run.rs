//! The second pass of `--dry-run`: predicts the outcome of each entry, and writes nothing.
//!
//! The limits on keys and bodies are settings of the replica. It applies them to a GET as to a PUT,
//! so a GET of the same size shows whether an entry fits.

use awc::http::Method;

use super::entry::{Entry, Refusal};
use super::pending::{Pending, remaining_s};
use super::report::{Outcome, Report};
use super::write::{key_too_long, value_too_large};
use crate::admin_client::{AdminClient, Endpoint, KeyRequest};
use crate::cli::progress::KeyCounter;
use crate::config::Limits;

/// Adds the predicted outcome of all pending entries to `report`. Every write counts as created.
pub(super) async fn predict_all(
    node: &Endpoint,
    mut pending: Pending<'_>,
    report: &mut Report,
) -> Result<(), String> {
    let mut predictor = Predictor::new(node).await;
    while !pending.is_done() {
        if let Some((place, entry)) = pending.read_record(report)? {
            report.add(place, predictor.predict(entry).await?);
        }
    }
    Ok(())
}

struct Predictor<'a> {
    node: &'a Endpoint,
    key_chars: Limit,
    body_bytes: Limit,
}

impl<'a> Predictor<'a> {
    async fn new(node: &'a Endpoint) -> Self {
        let (mut key_chars, mut body_bytes) = (Limit::UNKNOWN, Limit::UNKNOWN);
        if let Err(error) = AdminClient::new().check_is_replica(node).await {
            KeyCounter::overwrite(&format!("assuming the default limits: {error}"));
            key_chars = Limit::at(Limits::default().key_max_chars);
            body_bytes = Limit::at(Limits::default().body_max_bytes);
        }
        Self {
            node,
            key_chars,
            body_bytes,
        }
    }

    async fn predict(&mut self, entry: Entry) -> Result<Outcome, String> {
        let ttl_s = remaining_s(&entry);
        if ttl_s.is_some_and(|seconds| seconds <= 0.0) {
            return Ok(Outcome::Expired);
        }
        let filler = "?".repeat(entry.key.chars().count());
        let with_key = KeyRequest::new(Method::GET, &filler);
        let with_body = KeyRequest {
            value: Some(&entry.value),
            ttl_s: ttl_s.map(f64::ceil),
            metadata: None,
            ..KeyRequest::new(Method::GET, "?")
        };
        let (node, bytes) = (self.node, with_body.body().len());
        let reason = if !self.body_bytes.allows(bytes, node, &with_body).await? {
            value_too_large(&entry)
        } else if !self.key_chars.allows(filler.len(), node, &with_key).await? {
            key_too_long(&entry)
        } else {
            return Ok(Outcome::Created);
        };
        let key = Some(entry.key);
        Ok(Outcome::Refused(Refusal { key, reason }))
    }
}

/// The bounds within which a limit of the replica is known to lie.
struct Limit {
    largest_allowed: usize,
    smallest_refused: usize,
}

impl Limit {
    const UNKNOWN: Self = Self {
        largest_allowed: 0,
        smallest_refused: usize::MAX,
    };

    fn at(limit: usize) -> Self {
        Self {
            largest_allowed: limit,
            smallest_refused: limit + 1,
        }
    }

    /// True if `size` is within the limit. Sends `probe`, a GET of that size, only if the bounds
    /// leave the answer open.
    async fn allows(
        &mut self,
        size: usize,
        node: &Endpoint,
        probe: &KeyRequest<'_>,
    ) -> Result<bool, String> {
        if self.largest_allowed < size && size < self.smallest_refused {
            let client = AdminClient::new().without_timeout();
            let response = client.send_key_request(node, probe).await;
            let response = response.map_err(|error| format!("no response from {node}: {error}"))?;
            match response.http.status {
                200 | 404 => self.largest_allowed = size,
                400 | 413 => self.smallest_refused = size,
                _ => return Err(format!("{node} returned {}", response.http.summary())),
            }
        }
        Ok(size <= self.largest_allowed)
    }
}

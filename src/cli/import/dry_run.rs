//! The second pass of `--dry-run`: predicts the outcome of each entry, and writes nothing.

use awc::http::Method;

use super::entry::{Entry, Refusal};
use super::limit::{Limit, Quantity};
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
        let mut key_chars = Limit::unknown(Quantity::KeyChars);
        let mut body_bytes = Limit::unknown(Quantity::BodyBytes);
        if let Err(error) = AdminClient::new().check_is_replica(node).await {
            KeyCounter::overwrite(&format!("assuming the default limits: {error}"));
            key_chars.assume(Limits::default().key_max_chars);
            body_bytes.assume(Limits::default().body_max_bytes);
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
        let put = KeyRequest {
            value: Some(&entry.value),
            ttl_s: ttl_s.map(f64::ceil),
            metadata: None,
            ..KeyRequest::new(Method::PUT, &entry.key)
        };
        let (node, bytes) = (self.node, put.body().len());
        let reason = if !self.body_bytes.allows(bytes, node).await? {
            value_too_large(&entry)
        } else if !self
            .key_chars
            .allows(entry.key.chars().count(), node)
            .await?
        {
            key_too_long(&entry)
        } else {
            return Ok(Outcome::Created);
        };
        let key = Some(entry.key);
        Ok(Outcome::Refused(Refusal { key, reason }))
    }
}

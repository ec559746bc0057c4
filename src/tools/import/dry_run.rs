//! The second pass of `--dry-run`: predicts the outcome of each entry, and writes nothing.

use hyper::Method;

use super::entry::{ImportEntry, ImportRefusal};
use super::grants::WriteGrants;
use super::limit::{Limit, Quantity};
use super::pending::{Pending, remaining_s};
use super::probe::{ProbeError, Prober};
use super::put::{NOT_GRANTED, key_too_long, value_too_large};
use super::report::{ImportOutcome, Report};
use crate::config::Limits;
use crate::terminal::progress::KeyCounter;
use crate::tools::admin::{AdminError, KeyRequest, Target};

/// Adds the predicted outcome of all pending entries to `report`. Every write counts as created.
/// `absence` is the reason why the node cannot be asked, if there is one.
pub(super) async fn predict_all(
    target: &Target,
    absence: Option<AdminError>,
    mut pending: Pending<'_>,
    report: &mut Report,
) -> Result<(), String> {
    let mut predictor = Predictor::new(target, absence);
    while !pending.is_done() {
        if let Some((place, entry)) = pending.read_record(report)? {
            report.add(place, predictor.predict(entry).await?);
        }
    }
    Ok(())
}

struct Predictor<'a> {
    prober: Prober<'a>,
    grants: WriteGrants,
    key_chars: Limit,
    body_bytes: Limit,
}

impl<'a> Predictor<'a> {
    fn new(target: &'a Target, absence: Option<AdminError>) -> Self {
        let mut predictor = Self {
            prober: Prober::new(&target.node, &target.credentials),
            grants: WriteGrants::default(),
            key_chars: Limit::unknown(Quantity::KeyChars),
            body_bytes: Limit::unknown(Quantity::BodyBytes),
        };
        if absence.is_some() || target.credentials.token_origin().is_none() {
            predictor.grants.assume_all();
        }
        if let Some(error) = absence {
            KeyCounter::overwrite(&format!("assuming the default limits: {error}"));
            predictor.key_chars.assume(Limits::default().key_max_chars);
            predictor
                .body_bytes
                .assume(Limits::default().body_max_bytes);
        }
        predictor
    }

    async fn predict(&mut self, entry: ImportEntry) -> Result<ImportOutcome, String> {
        let ttl_s = remaining_s(&entry);
        if ttl_s.is_some_and(|seconds| seconds <= 0.0) {
            return Ok(ImportOutcome::Expired);
        }
        let put = KeyRequest {
            value: Some(&entry.value),
            ttl_s: ttl_s.map(f64::ceil),
            metadata: None,
            ..KeyRequest::new(Method::PUT, &entry.key)
        };
        let reason = self.refusal(&entry, put.body().len()).await;
        let Some(reason) = reason.map_err(|error| error.to_string())? else {
            return Ok(ImportOutcome::Written {
                is_new: true,
                lacks_copies: false,
            });
        };
        let key = Some(entry.key);
        Ok(ImportOutcome::Refused(ImportRefusal { key, reason }))
    }

    /// Returns the reason why the replica would refuse `entry`, in the order of its own checks.
    async fn refusal(
        &mut self,
        entry: &ImportEntry,
        bytes: usize,
    ) -> Result<Option<String>, ProbeError> {
        let key = &entry.key;
        let prober = &self.prober;
        Ok(if !self.grants.allows(key, prober).await? {
            Some(NOT_GRANTED.to_owned())
        } else if !self.body_bytes.allows(bytes, key, prober).await? {
            Some(value_too_large(entry))
        } else if !self
            .key_chars
            .allows(key.chars().count(), key, prober)
            .await?
        {
            Some(key_too_long(entry))
        } else {
            None
        })
    }
}

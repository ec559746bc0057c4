//! The second pass of `--dry-run`: predicts the outcome of each entry, and writes nothing.

mod existence;
mod grants;

use std::rc::Rc;

use hyper::Method;

use self::grants::WriteGrants;
use super::destination::Destination;
use super::destination::limit::{Limit, Quantity};
use super::destination::probe::{ProbeError, Prober};
use super::entry::ImportEntry;
use super::entry::collection::Collection;
use super::plan::pending::{Pending, remaining_s};
use super::report::{ImportOutcome, Report};
use super::write::kept::KeptKeys;
use super::write::put::{NOT_GRANTED, key_too_long, value_too_large};
use super::write::restore::divide;
use super::write::write_method::{BATCH_BYTES, WriteMethod};
use crate::config::Limits;
use crate::terminal::progress::KeyCounter;
use crate::tools::admin::{AdminClient, AdminError, DEFAULT_TIMEOUT, KeyRequest, Target};

/// The number of keys whose existence one request tests.
const KEYS_AT_ONCE: usize = 100;

/// Adds the predicted outcome of all pending entries to `report`. If the node is unreachable,
/// `absence` holds the error, and the prediction assumes the default limits.
pub(super) async fn predict_all(
    target: &Target,
    absence: Option<AdminError>,
    kept: Option<KeptKeys>,
    spared: Option<KeptKeys>,
    mut pending: Pending<'_>,
    report: &mut Report,
) -> Result<(), String> {
    let is_absent = absence.is_some();
    let mut body_bytes = Limit::unknown(Quantity::BodyBytes);
    if is_absent {
        body_bytes.assume(Limits::default().body_max_bytes);
    }
    let destination = Destination {
        client: AdminClient::pooled(DEFAULT_TIMEOUT, &target.credentials),
        node: target.node.clone(),
        only_missing: kept.is_some(),
        merges: kept.is_some_and(|it| it.merges),
        body_bytes: Rc::new(body_bytes.into()),
    };
    let mut predictor = Predictor::new(target, &destination, absence);
    while !pending.is_done() {
        let mut writable = Vec::new();
        let mut bytes = 0;
        while !pending.is_done() && writable.len() < KEYS_AT_ONCE && bytes < BATCH_BYTES {
            if let Some((place, entry)) = pending.read_record(report)? {
                bytes += entry.value.len();
                match predictor.obstacle(&entry).await? {
                    Some(outcome) => report.add(place, outcome),
                    None => writable.push((place, entry)),
                }
            }
        }
        let keys: Vec<&str> = writable.iter().map(|(_, it)| it.key.as_str()).collect();
        let found = if is_absent || keys.is_empty() {
            vec![None; keys.len()]
        } else {
            existence::of(&destination, &keys).await
        };
        let mut existing = Vec::new();
        for ((place, entry), exists) in writable.into_iter().zip(found) {
            if exists.is_none() {
                report.note_unknown_existence();
            }
            let is_new = exists != Some(true);
            if let Some(spared) = spared.filter(|_| !is_new)
                && let Some(refusal) = spared.refusal_if_newer(&destination, &entry).await
            {
                report.add(place, refusal);
            } else if is_new || kept.is_none() {
                report.add(
                    place,
                    ImportOutcome::Written {
                        is_new,
                        lacks_copies: false,
                    },
                );
            } else {
                existing.push((place, entry));
            }
        }
        if let Some(kept) = kept {
            for (place, outcome) in kept.examine(&destination, &existing, "null").await {
                report.add(place, outcome);
            }
        }
    }
    Ok(())
}

/// Uses the replica's limits and the token's grants to predict whether the replica would accept an
/// entry.
struct Predictor<'a> {
    destination: &'a Destination,
    prober: Prober<'a>,
    grants: WriteGrants,
    key_chars: Limit,
}

impl<'a> Predictor<'a> {
    fn new(target: &'a Target, destination: &'a Destination, absence: Option<AdminError>) -> Self {
        let mut predictor = Self {
            destination,
            prober: Prober::new(&target.node, &target.credentials),
            grants: WriteGrants::default(),
            key_chars: Limit::unknown(Quantity::KeyChars),
        };
        if absence.is_some() || target.credentials.token_origin().is_none() {
            predictor.grants.assume_all();
        }
        if let Some(error) = absence {
            KeyCounter::overwrite(&format!("assuming the default limits: {error}"));
            predictor.key_chars.assume(Limits::default().key_max_chars);
        }
        predictor
    }

    /// Returns the outcome of `entry` if it has expired or would be refused, and `None` if it would
    /// be written.
    async fn obstacle(&mut self, entry: &ImportEntry) -> Result<Option<ImportOutcome>, String> {
        let ttl_s = remaining_s(entry);
        if ttl_s.is_some_and(|seconds| seconds <= 0.0) {
            return Ok(Some(ImportOutcome::Expired));
        }
        let put = KeyRequest {
            value: Some(""),
            ttl_s: ttl_s.map(f64::ceil),
            if_unchanged: self.destination.only_missing.then_some("null"),
            metadata: None,
            ..KeyRequest::new(Method::PUT, &entry.key)
        };
        let bytes = put.body().len() + entry.value.len();
        let reason = self.refusal(entry, bytes).await?;
        Ok(reason.map(|reason| ImportOutcome::refused(entry, reason)))
    }

    /// Returns the reason why the replica would refuse `entry`. The checks run in the same order as
    /// at the replica.
    async fn refusal(
        &mut self,
        entry: &ImportEntry,
        bytes: usize,
    ) -> Result<Option<String>, String> {
        let key = &entry.key;
        let prober = &self.prober;
        let text = |error: ProbeError| error.to_string();
        if !self.grants.allows(key, prober).await.map_err(text)? {
            return Ok(Some(NOT_GRANTED.to_owned()));
        }
        let to = self.destination;
        let method = match Collection::of(entry) {
            Some(collection) => to.write_method(entry, collection).await.map_err(text)?,
            None => WriteMethod::Put,
        };
        match method {
            WriteMethod::Slices(_) => {}
            WriteMethod::Refused(reason) => return Ok(Some(reason)),
            WriteMethod::Put => {
                let fits = to.body_limit(key, bytes).await.map_err(text)? == bytes;
                if !fits && divide(to, entry).await?.is_none() {
                    return Ok(Some(value_too_large(entry)));
                }
            }
        }
        let fits = self.key_chars.allows(key.chars().count(), key, prober);
        Ok((!fits.await.map_err(text)?).then(|| key_too_long(entry)))
    }
}

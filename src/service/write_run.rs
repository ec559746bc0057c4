//! Executes the writes of a batch that belong to this node's shard (protocol §21).
//!
//! Each write is an ordinary request to `Causality`, but its response does not wait for the disk.
//! The run waits once, at its end, for the disk and for other replicas.

use std::sync::Arc;

use tokio::sync::oneshot;

use super::error::ServiceError;
use super::handle::NodeHandle;
use crate::core::batch::waves;
use crate::core::id::timestamp::Timestamp;
use crate::core::metadata::{Metadata, token_at};
use crate::core::wire::forward::{
    ClientWrite, LossReport, RunResponse, VersionTag, WriteEffect, WriteRun,
};
use crate::core::write::patch::Patch;
use crate::messages::causality::{ClientOutcome, ClientResponse};

/// Executes the run up to the first wave in which a write is refused.
///
/// # Errors
/// The first refusal, if no write was executed. After [`ServiceError::ActorStopped`], any may be.
pub(super) async fn execute(
    handle: &NodeHandle,
    run: WriteRun,
) -> Result<RunResponse, ServiceError> {
    let mut execution = Execution {
        handle,
        response: RunResponse {
            effects: vec![None; run.writes.len()],
            metadata: run.metadata.clone(),
            replicas: None,
            lost: LossReport::default(),
        },
        run: &run,
        refusal: None,
        unpersisted: Vec::new(),
    };
    for wave in waves(&run.writes, run.is_ordered) {
        if !execution.run_wave(&wave).await? {
            break;
        }
    }
    execution.finish().await
}

struct Execution<'a> {
    handle: &'a NodeHandle,
    run: &'a WriteRun,
    response: RunResponse,
    refusal: Option<ServiceError>,
    unpersisted: Vec<oneshot::Receiver<()>>,
}

impl Execution<'_> {
    /// Returns false if the run must end after this wave.
    async fn run_wave(&mut self, wave: &[usize]) -> Result<bool, ServiceError> {
        let writes = &self.run.writes;
        let mut strict = wave.to_vec();
        if !self.run.waived.is_empty() {
            // As in a single request, a waiver holds neither for a condition nor for an absence.
            let mut plain = wave.to_vec();
            plain.retain(|index| writes[*index].if_unchanged.is_none());
            self.submit(&plain, self.response.metadata.clone()).await?;
            let effects = &mut self.response.effects;
            strict.retain(|index| {
                let was_absent = effects[*index].take_if(|it| *it == WriteEffect::Absent);
                was_absent.is_some() || writes[*index].if_unchanged.is_some()
            });
        }
        let mut metadata = self.response.metadata.clone();
        if !self.run.waived.is_empty() {
            Arc::make_mut(&mut metadata.deps)
                .clock
                .merge(&self.run.waived);
        }
        self.submit(&strict, metadata).await?;
        let has_conflict =
            |index: &usize| self.response.effects[*index].is_some_and(WriteEffect::is_conflict);
        Ok(self.refusal.is_none() && !(self.run.is_ordered && wave.iter().any(has_conflict)))
    }

    /// Sends these writes all at once, and records their responses.
    async fn submit(&mut self, indexes: &[usize], metadata: Metadata) -> Result<(), ServiceError> {
        let start = |index: &usize| {
            let write = self.run.writes[*index].clone();
            (self.handle).start_write(write, metadata.clone(), self.run.wait)
        };
        let started: Vec<_> = indexes.iter().map(start).collect();
        for (index, channels) in indexes.iter().zip(started) {
            let result = match channels {
                Ok((response, persisted)) => {
                    let response = response.await.map_err(|_| ServiceError::ActorStopped)?;
                    self.record(*index, &response, &metadata, persisted)
                }
                Err(error) => Err(error),
            };
            match result {
                Ok(effect) => self.response.effects[*index] = Some(effect),
                Err(refusal) => drop(self.refusal.get_or_insert(refusal)),
            }
        }
        Ok(())
    }

    fn record(
        &mut self,
        index: usize,
        response: &ClientResponse,
        sent: &Metadata,
        persisted: oneshot::Receiver<()>,
    ) -> Result<WriteEffect, ServiceError> {
        let effect = effect_of(
            &self.run.writes[index],
            &response.outcome,
            response.admitted.now,
        )?;
        self.unpersisted.extend(effect.written().map(|_| persisted));
        self.response
            .lost
            .merge(response.admitted.loss_report(sent));
        let metadata = &mut self.response.metadata;
        let so_far = Metadata {
            deps: std::mem::replace(&mut metadata.deps, sent.deps.clone()),
            ..*metadata
        };
        *metadata = response.updated_metadata(so_far);
        Ok(effect)
    }

    async fn finish(mut self) -> Result<RunResponse, ServiceError> {
        let effects = &self.response.effects;
        if let Some(refusal) = self.refusal.filter(|_| effects.iter().all(Option::is_none)) {
            return Err(refusal);
        }
        for persisted in self.unpersisted {
            persisted.await.map_err(|_| ServiceError::ActorStopped)?;
        }
        let concern = self.run.write_concern;
        if concern.waits_for_peers() {
            let pairs = self.run.writes.iter().zip(effects);
            let made = pairs.filter_map(|(write, it)| Some((write.key.clone(), (*it)?.written()?)));
            let made: Vec<_> = made.collect();
            if !made.is_empty() {
                self.response.replicas = Some(self.handle.await_copies(made, concern).await);
            }
        }
        Ok(self.response)
    }
}

fn effect_of(
    write: &ClientWrite,
    outcome: &ClientOutcome,
    now: Timestamp,
) -> Result<WriteEffect, ServiceError> {
    Ok(match outcome {
        ClientOutcome::Created(version) => WriteEffect::Created(version.id),
        ClientOutcome::Replaced(version) => WriteEffect::Replaced(version.id),
        ClientOutcome::Deleted(version) => WriteEffect::Deleted(version.id),
        ClientOutcome::Absent(_) => WriteEffect::Absent,
        ClientOutcome::Conflict(version) => {
            let live = version.as_deref().filter(|it| it.value_at(now).is_some());
            WriteEffect::Conflict(VersionTag {
                timestamp: live.map_or(Timestamp::ZERO, |it| it.id.timestamp),
                token: token_at(&write.key, live, now),
            })
        }
        ClientOutcome::Patched { state, is_created } => {
            let is_increment = write.patch.as_deref().is_some_and(Patch::is_increment);
            let counter = state.content.value().filter(|_| is_increment);
            WriteEffect::Patched {
                id: state.id,
                token: state.read_token(&write.key, now),
                is_created: *is_created,
                counter: counter.and_then(|value| value.json().parse().ok()),
            }
        }
        ClientOutcome::Rejected(error, _) => WriteEffect::Rejected(*error),
        ClientOutcome::Refused(refusal) => return Err(refusal.clone().into()),
        _ => return Err(ServiceError::ActorStopped),
    })
}

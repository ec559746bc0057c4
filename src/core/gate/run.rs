//! A *run* on its way between the gate and the store: consecutive writes of one client, which share
//! one admission, one dependency vector and one response (ADR 73). A single write is a run of one.
//!
//! The store checks the next writes together, up to the first key that is repeated. The gate
//! commits them, and the store applies them and checks the following ones in the same step.
//!
//! Invariants:
//! - The writes get their IDs in order, from one writer. A replica that has one of them therefore
//!   has the earlier ones.
//! - A run ends with the first write that writes nothing, and may end earlier. Its remaining writes
//!   have had no effect.

use std::collections::VecDeque;
use std::sync::Arc;

use super::checks::CheckStamp;
use super::request::{ClientOutcome, ReplyTo};
use crate::core::accounting::meter::JobPace;
use crate::core::crdt::PatchContext;
use crate::core::id::timestamp::Timestamp;
use crate::core::metadata::Metadata;
use crate::core::request::{ClientWrite, KeyOutcome, KeyResult};
use crate::core::store::{Store, WritePlan};
use crate::core::wire::forward::Wait;
use crate::core::write::PushedWrite;
use crate::core::write::patch::Patch;

/// The plan for a write, or the result for its client if the write must not be made.
pub type Verdict = Result<WritePlan, KeyResult>;

/// A run whose dependencies are met.
#[derive(Debug)]
pub struct PendingRun<C> {
    /// The writes that have no write ID yet, as the client has requested them.
    pub writes: VecDeque<ClientWrite>,
    /// The client's causal metadata, without lost writes.
    pub metadata: Metadata,
    /// The request's time limit. The run ends after a longer pause of the process.
    pub wait: Option<Wait>,
    /// The channel for the response. It also records the time of the latest check.
    pub reply: ReplyTo<C>,
}

/// A run whose first writes the store must check against the state of their keys. The store sends
/// it back with the verdicts.
#[derive(Debug)]
pub struct WriteCheck<C> {
    /// The run.
    pub run: Box<PendingRun<C>>,
    /// The state of the replica at the start of the check.
    pub context: PatchContext,
    /// One entry for each write to check. Their keys are distinct.
    pub keys: Vec<KeyCheck>,
}

/// The gate's state of one key at the start of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct KeyCheck {
    /// Tells the gate afterwards whether the key has changed during the check.
    pub stamp: CheckStamp,
    /// The number of queued patches of the key that may reuse this check's result.
    pub followers: usize,
}

impl<C> WriteCheck<C> {
    /// Returns the writes to check.
    pub fn writes(&self) -> impl Iterator<Item = &ClientWrite> {
        self.run.writes.iter().take(self.keys.len())
    }

    /// Returns the verdicts on the first writes. The check stops after a write that must not be
    /// made, and once it has done the work of one step.
    pub fn verdicts(&self, store: &mut Store) -> Vec<Verdict> {
        let work_max = store.meter().total() + JobPace::DEFAULT.budget;
        let mut verdicts = Vec::with_capacity(self.keys.len());
        for write in self.writes() {
            store.prepare_for(write);
            let verdict = store.check_write(write, self.context, self.run.reply.now());
            let is_last = verdict.is_err() || store.meter().total() >= work_max;
            verdicts.push(verdict);
            if is_last {
                break;
            }
        }
        verdicts
    }
}

/// A client's write that has got its write ID.
#[derive(Debug)]
pub struct CommittedWrite {
    /// The write in the form that is pushed to peers, with the timestamp of its writer's previous
    /// write.
    pub pushed: PushedWrite,
    /// The outcome for the client, if the store's check of the write has already decided it.
    pub outcome: Option<KeyOutcome>,
    /// The bytes of store capacity that are reserved for the write. The store releases the
    /// reservation once it has applied the write.
    pub reserved_bytes: u64,
    /// The patch of the request, if it had one. It is kept because the write of an increment holds
    /// only the new running total, and not the amount that was added.
    pub patch: Option<Arc<Patch>>,
}

/// The next writes of a run, which the store must apply.
#[derive(Debug)]
pub struct Commit<C> {
    /// The writes, in order. Empty if a run ends whose writes the store has applied already.
    pub writes: Vec<CommittedWrite>,
    /// The time at which the writes were checked.
    pub now: Timestamp,
    /// The metadata of the request.
    pub sent: Metadata,
    /// Tells how the run goes on.
    pub sequel: Sequel<C>,
}

/// The step that follows a [`Commit`].
#[derive(Debug)]
pub enum Sequel<C> {
    /// The store checks the run's next writes.
    Check(WriteCheck<C>),
    /// The run has ended, and the store responds. The result is that of a last write that was not
    /// made, if there is one.
    Respond(ReplyTo<C>, Option<KeyResult>),
}

/// The task that is left for the store once it has applied a [`Commit`].
#[derive(Debug)]
pub enum AppliedRun<C> {
    /// The store must check these writes.
    Unfinished(WriteCheck<C>),
    /// The store must send this response.
    Finished(ReplyTo<C>, ClientOutcome),
}

impl<C> Commit<C> {
    /// Returns the bytes that the gate has reserved for the writes.
    pub fn reserved_bytes(&self) -> u64 {
        self.writes.iter().map(|it| it.reserved_bytes).sum()
    }

    /// Applies the writes, and adds their results to the run's reply.
    ///
    /// # Panics
    /// If the run ends without any result.
    pub fn apply(self, store: &mut Store) -> AppliedRun<C> {
        let writes = self.writes.into_iter();
        let results = writes.map(|it| store.apply_local(it.pushed.write, it.outcome, self.now));
        match self.sequel {
            Sequel::Check(mut check) => {
                check.run.reply.earlier.extend(results);
                AppliedRun::Unfinished(check)
            }
            Sequel::Respond(mut reply, failure) => {
                reply.earlier.extend(results);
                let last = failure.or_else(|| reply.earlier.pop());
                AppliedRun::Finished(reply, last.expect("a run has a result").into())
            }
        }
    }
}

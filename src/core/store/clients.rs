//! The store's part in a request for one key: the read, the check of a write, and the write.

use std::sync::Arc;

use super::cells::{Detail, OpenTotals, PatchQuery};
use super::{ApplyOutcome, Store};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::metadata::token_at;
use crate::core::request::{Change, ClientWrite, KeyOutcome, KeyResult};
use crate::core::write::Write;
use crate::core::write::patch::PatchPlan;

/// The facts about a key on which a checked write builds. Only a patch needs any.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct WritePlan {
    /// The deadline and the total that a patch continues.
    pub patch: PatchPlan,
    /// True if the patch creates its key. The check decides that, as it decides whether the `ttl`
    /// applies: another replica's patch may arrive before the write.
    pub creates_key: bool,
    /// The most bytes that the patch adds to the store. Zero if it only removes what exists.
    pub added_bytes: usize,
}

impl Store {
    /// Answers a GET at the time `now`.
    pub fn read_key(&self, key: &Key, now: Timestamp) -> KeyResult {
        self.look_up(key, now, Detail::Value)
    }

    /// Checks a write against the state of its key at `now`. An increment may continue `totals`.
    ///
    /// # Errors
    /// The result for the client, if the write must not be made.
    pub fn check_write(
        &self,
        write: &ClientWrite,
        totals: OpenTotals,
        now: Timestamp,
    ) -> Result<WritePlan, KeyResult> {
        let key = &write.key;
        let failure = |outcome, detail| KeyResult {
            outcome,
            state: self.read(key, now, detail).map(Arc::new),
        };
        let token = || token_at(key, self.read(key, now, Detail::Outline).as_ref(), now);
        if write
            .if_unchanged
            .is_some_and(|expected| expected != token())
        {
            return Err(failure(KeyOutcome::Conflict, Detail::Value));
        }
        match &write.change {
            Change::Put(_) => Ok(WritePlan::default()),
            Change::Delete => match self.look_up(key, now, Detail::Outline) {
                absent if absent.outcome == KeyOutcome::Absent => Err(absent),
                _ => Ok(WritePlan::default()),
            },
            Change::Patch(patch) => {
                let query = PatchQuery {
                    patch,
                    ttl_ms: write.ttl_ms,
                    now,
                    totals,
                };
                let rejection = |error| failure(KeyOutcome::Rejected(error), Detail::Outline);
                self.meter.count_keys(patch.cell_count());
                let cells = self.cells_or_none(key);
                Ok(WritePlan {
                    patch: cells.plan(query).map_err(rejection)?,
                    added_bytes: cells.room_for(patch),
                    creates_key: !self.has_value(key, now) && !patch.only_removes(),
                })
            }
        }
    }

    /// Applies a write that a client has made at this replica. The outcome of a PUT or DELETE
    /// depends on whether the key had a value at `now`, and that of a patch on `creates_key`.
    pub fn apply_local(&mut self, write: Write, creates_key: bool, now: Timestamp) -> KeyResult {
        if write.is_patch() {
            return KeyResult {
                outcome: KeyOutcome::Patched {
                    is_created: creates_key,
                },
                state: Some(Arc::new(self.apply_local_patch(write, now))),
            };
        }
        let version = write.version.clone();
        let applied = self.apply(write);
        debug_assert!(
            applied != ApplyOutcome::Superseded,
            "a local write is later than every applied write"
        );
        let was_live =
            matches!(applied, ApplyOutcome::Stored { previous_until } if now < previous_until);
        let outcome = match (version.content.value().is_some(), was_live) {
            (true, true) => KeyOutcome::Replaced,
            (true, false) => KeyOutcome::Created,
            (false, true) => KeyOutcome::Deleted,
            // The value expired between the delete's check and its write.
            (false, false) => KeyOutcome::Absent,
        };
        KeyResult {
            outcome,
            state: Some(version),
        }
    }

    fn look_up(&self, key: &Key, now: Timestamp, detail: Detail) -> KeyResult {
        let state = self.read(key, now, detail).map(Arc::new);
        let outcome = match &state {
            Some(state) if state.value_at(now).is_some() => KeyOutcome::Found,
            _ => KeyOutcome::Absent,
        };
        KeyResult { outcome, state }
    }
}

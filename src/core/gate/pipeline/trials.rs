//! Answers *trials*: dry runs of the writes of a Redis transaction.
//!
//! A transaction cannot be rolled back. When the store is nearly full, a transaction therefore
//! first asks how many bytes each of its writes would add. A trial is checked like a write and can
//! be refused like one, but it changes nothing.

use crate::core::gate::request::ClientOutcome;
use crate::core::metadata::{GroupRole, Metadata};
use crate::core::request::KeyOutcome;
use crate::core::store::WritePlan;

pub(super) fn is_trial(metadata: &Metadata) -> bool {
    metadata.role == GroupRole::Trial
}

/// Returns the response to a trial: the bytes that its write would add.
pub(super) fn outcome(reserved_bytes: u64, plan: &WritePlan) -> ClientOutcome {
    let added = if plan.fits_in_place {
        0
    } else {
        reserved_bytes.saturating_add(plan.room_afterwards.unwrap_or(0))
    };
    ClientOutcome::Key(
        KeyOutcome::Edited(added.try_into().unwrap_or(u32::MAX)),
        None,
    )
}

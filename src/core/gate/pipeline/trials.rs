//! Answers *trials*: dry runs of the writes of a Redis transaction.
//!
//! A transaction cannot be rolled back. When the store is nearly full, a transaction therefore
//! first asks how many bytes each of its writes would add. A trial is checked like a write and can
//! be refused like one, but it changes nothing.

use super::{WriteContext, plans, space};
use crate::core::gate::effect::{GateEffect, PendingWrite};
use crate::core::gate::request::ClientOutcome;
use crate::core::gate::room::SpaceReservations;
use crate::core::metadata::GroupRole;
use crate::core::request::KeyOutcome;
use crate::core::store::WritePlan;

pub(super) fn is_trial<C>(pending: &PendingWrite<C>) -> bool {
    pending.metadata.role == GroupRole::Trial
}

/// Responds with the bytes that a checked write would add, or with the refusal that it would get.
pub(super) fn answer<C>(
    mut pending: PendingWrite<C>,
    plan: &mut WritePlan,
    room: &mut SpaceReservations,
    max_drift_ms: u64,
    context: &mut WriteContext<'_, '_, C>,
) {
    if let Some(refusal) = context.skew_refusal(&pending.metadata, max_drift_ms) {
        return context.effects.refuse(pending.reply, refusal);
    }
    plans::adopt(&mut pending, plan, context.node.replica, context.wall);
    let outcome = match space::claim(room, &pending, plan, context.node) {
        Ok(reserved_bytes) => outcome(reserved_bytes, plan),
        Err(refusal) => ClientOutcome::Refused(refusal),
    };
    context
        .effects
        .push(GateEffect::Respond(pending.reply, outcome));
}

fn outcome(reserved_bytes: u64, plan: &WritePlan) -> ClientOutcome {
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

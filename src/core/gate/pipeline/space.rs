//! Decides whether the store has room for a write.
//!
//! A write normally needs free space for its value. A full store still accepts three kinds of
//! write: those that do not enlarge their key, TTL changes, and the remaining writes of a Redis
//! transaction or script that has already begun.

use crate::core::accounting::weights::put_weight_max;
use crate::core::gate::node_state::NodeState;
use crate::core::gate::room::SpaceReservations;
use crate::core::gate::run::CommittedWrite;
use crate::core::id::Key;
use crate::core::metadata::{GroupRole, Metadata};
use crate::core::replica::Replica;
use crate::core::request::{Change, ClientRefusal, ClientWrite};
use crate::core::store::WritePlan;
use crate::core::write::Write;
use crate::core::write::plan::PatchPlan;

/// Returns the bytes that the caller must reserve for a write.
///
/// # Errors
/// Returns a refusal if the store or the disk has no room for the write.
pub(super) fn claim(
    room: &mut SpaceReservations,
    write: &ClientWrite,
    metadata: &Metadata,
    plan: &WritePlan,
    node: &mut NodeState<'_>,
) -> Result<u64, ClientRefusal> {
    let bytes = added_bytes_max(write, metadata, plan, node.replica);
    let is_in_span = metadata.is_in_span && metadata.role == GroupRole::InSpan;
    let refusal = store_refusal(room, &write.key, metadata.role, bytes, plan)
        .filter(|_| !(is_in_span && node.replica.use_span_credit(bytes)))
        .or_else(|| claim_disk_for_copy(&plan.patch, metadata.role, node.replica));
    refusal.map_or(Ok(bytes), Err)
}

/// If the write is a patch of a running Redis transaction or script and only removes data, credits
/// the freed bytes to that transaction. The transaction can then move data even in a full store.
pub(super) fn credit_span(write: &CommittedWrite, sent: &Metadata, replica: &mut Replica) {
    if sent.is_in_span && write.patch.is_some() && write.reserved_bytes == 0 {
        replica.credit_span(write.pushed.write.weight());
    }
}

/// Returns an upper bound of the bytes that a write adds to the store. Removing existing data
/// counts as zero. So does a forced DELETE while the tombstones are within their budget, so that a
/// full store still accepts revocations.
fn added_bytes_max(
    write: &ClientWrite,
    metadata: &Metadata,
    plan: &WritePlan,
    replica: &Replica,
) -> u64 {
    let entries = metadata.deps.clock.len() + plan.patch.causes.len();
    let bytes = match &write.change {
        Change::Put(value) => put_weight_max(&write.key, value, entries),
        Change::Delete if replica.has_tombstone_room() => 0,
        _ if plan.added_bytes == 0 => 0,
        _ => plan.added_bytes + entries * Write::DEPENDENCY_WEIGHT,
    };
    bytes as u64
}

/// Returns the refusal for a write that may add `bytes`, unless the store has room for the write.
fn store_refusal(
    room: &mut SpaceReservations,
    key: &Key,
    role: GroupRole,
    bytes: u64,
    plan: &WritePlan,
) -> Option<ClientRefusal> {
    let in_all = bytes.saturating_add(plan.room_afterwards.unwrap_or(0));
    if plan.fits_in_place
        || role == GroupRole::Prepaid
        || role.may_use_reserve() && room.fits_in_group(key, in_all)
    {
        None
    } else if plan.room_afterwards.is_some() {
        room.refusal_of_all(in_all)
    } else if plan.may_use_reserve {
        room.admit_touch(if role == GroupRole::Trial { 0 } else { bytes })
    } else {
        room.refusal(key, bytes)
    }
}

/// Reserves disk space for a write that changes a key's TTL, because such a write can carry a copy
/// of the value. Returns a refusal if the copy does not fit.
fn claim_disk_for_copy(
    plan: &PatchPlan,
    role: GroupRole,
    replica: &mut Replica,
) -> Option<ClientRefusal> {
    let copy = plan.ttl_overrides.iter().find_map(|(_, it)| it.as_ref())?;
    let has_room = replica.claim_room(std::iter::once(copy.size()), role);
    (!has_room).then_some(ClientRefusal::StoreFull)
}

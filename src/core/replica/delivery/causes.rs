//! Decides for which earlier writes a pushed write must wait (protocol §3).

use crate::core::clock::range_state::RangeState;
use crate::core::id::writer::{ShardRange, WriteId};
use crate::core::sharding::placement::{Slot, slot_of};
use crate::core::write::cell::CellChange;
use crate::core::write::{PushedWrite, Write};

/// True if `own` has applied the write that the same writer made just before `pushed`, or if
/// `pushed` is the writer's first.
pub(crate) fn follows(own: &RangeState, pushed: &PushedWrite) -> bool {
    let previous = pushed.previous();
    previous.is_none_or(|previous| own.coverage.clock.covers(&previous))
}

/// True if `range_state` is not waiting for any dependency that the write must follow.
pub(super) fn has_causes(range_state: &RangeState, write: &Write) -> bool {
    let has_base = || write.version.deps.base <= range_state.coverage.watermark.highest();
    awaited_causes(range_state, write).next().is_none()
        && (patched_slot(range_state, write).is_none() || has_base())
}

/// Returns the slot of `write` if it is a patch and `range_state` holds that slot. A patch must
/// wait for all its dependencies in that slot, because a read shows the patch together with the
/// key's other cells.
fn patched_slot(range_state: &RangeState, write: &Write) -> Option<Slot> {
    let slot = write.is_patch().then(|| slot_of(&write.key));
    slot.filter(|slot| range_state.slots.contains(*slot))
}

/// Returns those dependencies of `write` for which `range_state` is still waiting. Only
/// dependencies from the write's own shard range count. For a patch, dependencies from an earlier
/// shard range that contained the key count too. The writer's own earlier writes are checked by
/// [`follows`] instead, because they may belong to the same atomic batch.
pub(crate) fn awaited_causes(
    range_state: &RangeState,
    write: &Write,
) -> impl Iterator<Item = WriteId> {
    let writer = write.id().writer;
    let range = writer.range;
    let slot = patched_slot(range_state, write);
    let counts = move |it: ShardRange| it == range || slot.is_some_and(|slot| it.contains(slot));
    let causes = write.version.deps.clock.iter();
    let causes = causes.map(|(writer, timestamp)| WriteId { timestamp, writer });
    let causes = causes.filter(move |cause| {
        cause.writer != writer && counts(cause.writer.range) && range_state.coverage.awaits(cause)
    });
    causes.chain(slot.and_then(|_| missing_origin(range_state, write)))
}

/// If `write` updates a cell that another writer created, returns the creating write, unless the
/// replica has applied that write. This concerns the cells of Redis strings and counters.
///
/// `write` must wait for the creating write even if that one is below the watermark. Otherwise the
/// replica would conclude that the cell had been erased.
fn missing_origin(range_state: &RangeState, write: &Write) -> Option<WriteId> {
    let changes = write.version.content.cell_changes()?.iter();
    let mut origins = changes.filter_map(CellChange::origin);
    origins.find(|it| it.writer != write.id().writer && !range_state.coverage.clock.covers(it))
}

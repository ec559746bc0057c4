//! The store's side of a repair: reading a page for a peer, and applying a peer's page.
//!
//! A page repairs each of its slots completely, and the store reads it in one step. The store
//! therefore keeps no state between a peer's requests.
//!
//! A *full* page also lists the IDs of the current versions that the requester already has. The
//! requester looks for its own versions that the sender's clock covers but the page omits. It drops
//! them, because the sender has overwritten or deleted them.
//!
//! A key's cells travel as one write. A full page lists there the cells that the requester has.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::cells::{CellHeader, NameRef};
use super::contents::Contents;
use super::keyspace::Keyspace;
use super::late_writes::{LateEviction, evict_if_late, evictable_keys};
use super::recent_deletes::CopiedDeletes;
use super::table::Row;
use crate::core::clock::Clock;
use crate::core::clock::range_state::RangeState;
use crate::core::clock::vector_clock::VectorClock;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::sharding::placement::{Slot, slot_of};
use crate::core::sharding::slots::SlotSet;
use crate::core::write::cell::{CellChange, CellName, WRITE_ID_BYTES};
use crate::core::write::{Content, Write};

/// The cells in a page: each one's key, name and first ID.
type ListedCells<'a> = BTreeSet<(&'a Key, NameRef<'a>, WriteId)>;

/// One page of a repair: the writes that the requester lacks in some slots. The responding peer
/// reads them from its store in one step.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RepairPage {
    /// The slots that this page repairs, in groups. The responding peer has one vector clock and
    /// one watermark for each group.
    pub parts: Vec<RepairPart>,
    /// The current versions and cells that the requester's clock does not cover, including
    /// tombstones.
    pub writes: Vec<Write>,
    /// The write IDs of the peer's current versions that the requester already has. Lists them only
    /// for slots that get a full repair.
    pub retained: Vec<WriteId>,
    /// The latest merge mark that the responding peer knows, or zero if no merge is pending. A
    /// merge mark is the time at which a replica found that it had missed old writes or deletes. It
    /// triggers full repairs.
    pub merge_mark: Timestamp,
    /// The recently collected tombstones of the slots in which the requester has missed some.
    pub deletes: CopiedDeletes,
    /// The requester's states before this page. The requester fills them in for its store.
    #[serde(skip)]
    pub previous_states: Vec<RangeState>,
}

/// A group of slots in a [`RepairPage`]. The responding peer has one vector clock and one watermark
/// for the whole group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairPart {
    /// The slots of this group, and the responding peer's vector clock and watermark for them.
    pub range_state: RangeState,
    /// For each writer, the timestamp of the latest tombstone that the responding peer has
    /// garbage-collected. Omits the ended writers in the stable part of the peer's clock.
    pub collected: Clock,
    /// True for a full repair: the page contains or lists every current version in these slots.
    pub full: bool,
}

impl RepairPart {
    /// True if a replica with `clock` may have missed a delete in `slots` whose tombstone the peer
    /// has garbage-collected. The peer keeps no such record for the ended writers in the stable
    /// part of its clock. Any missed write of those writers therefore counts.
    pub fn has_collected_beyond(&self, clock: &VectorClock, slots: &SlotSet) -> bool {
        !clock.covers_entries(&self.collected, slots)
            || !clock.covers_stable(self.range_state.coverage.clock.stable(), slots)
    }
}

/// The size limit of a repair page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PageLimits {
    /// Once a page has this many bytes, the store adds no further slot to it.
    pub bytes: usize,
}

impl PageLimits {
    /// A peer may ask for a page of up to this many times the default size.
    pub const ENLARGEMENT_MAX: usize = 4;

    /// Returns the limits of a page for which a peer wants `bytes`. `self` is the default.
    #[must_use]
    pub fn granting(self, bytes: Option<usize>) -> Self {
        let largest = self.bytes.saturating_mul(Self::ENLARGEMENT_MAX);
        let bytes = bytes.map_or(self.bytes, |bytes| bytes.min(largest).max(1));
        Self { bytes }
    }

    /// Returns how many versions the store may examine before it ends a page. The limit keeps a
    /// repair from blocking other actors on the same thread for long.
    fn versions_max(self) -> usize {
        (self.bytes / 16).max(1)
    }
}

/// One group of slots from a peer's repair request. This replica has one vector clock for the whole
/// group.
#[derive(Debug, Clone)]
pub struct PageQuery {
    /// The slots to read, with this replica's vector clock and watermark for them.
    pub range_state: RangeState,
    /// The requesting peer has at least the writes that this clock covers.
    pub peer_clock: VectorClock,
    /// True if the peer requests a full repair, even if it has missed no tombstone.
    pub full: bool,
}

impl PageQuery {
    /// Returns a timestamp up to which the requesting peer lacks none of this replica's writes.
    /// Ignores the ended writers in the stable part of this replica's clock: the peer must already
    /// have all their writes.
    fn complete_upto(&self) -> Timestamp {
        let recent = self.range_state.coverage.clock.recent();
        let behind = self.peer_clock.behind_on(recent, &self.range_state.slots);
        let covered = behind.map(|writer| self.peer_clock.get(&writer));
        covered.min().unwrap_or(Timestamp::MAX)
    }
}

/// Returns a page with the versions that a peer lacks, for as many of the queried slots as
/// `limits` allows.
pub(super) fn read(contents: &Contents, queries: Vec<PageQuery>, limits: PageLimits) -> RepairPage {
    let mut page = RepairPage::default();
    let mut bytes = 0;
    let mut examined = 0;
    for query in queries {
        let mut part = RepairPart {
            collected: query
                .range_state
                .coverage
                .clock
                .recent()
                .meet(&contents.collected),
            range_state: query.range_state.clone(),
            full: query.full,
        };
        part.full |= part.has_collected_beyond(&query.peer_clock, &query.range_state.slots);
        let complete_upto = query.complete_upto();
        let mut last = None;
        for slot in query.range_state.slots.iter() {
            if bytes >= limits.bytes || examined >= limits.versions_max() {
                break;
            }
            last = Some(slot);
            let stored = contents.slot(slot);
            if part.full || stored.newest > complete_upto {
                examined += stored.versions.len();
                bytes += read_slot(contents, slot, &query.peer_clock, part.full, &mut page);
                let since = if part.full { None } else { Some(complete_upto) };
                let (cells, weight) =
                    read_cells(contents, slot, &query.peer_clock, since, &mut page);
                examined += cells;
                bytes += weight;
            }
        }
        if let Some(last) = last {
            part.range_state.slots = part
                .range_state
                .slots
                .intersection(&SlotSet::between(0, last));
            let slots = &part.range_state.slots;
            if part.has_collected_beyond(&query.peer_clock, slots) {
                contents.recent_deletes.copy_to(slots, &mut page.deletes);
            }
            page.parts.push(part);
        }
    }
    contents.meter.count_scan(4 * examined);
    page
}

/// Adds one slot to a page, and returns the number of bytes added.
fn read_slot(
    contents: &Contents,
    slot: Slot,
    peer_clock: &VectorClock,
    full: bool,
    page: &mut RepairPage,
) -> usize {
    if contents.slot(slot).versions.is_empty() {
        return 0;
    }
    let mut bytes = 0;
    let first = page.writes.len();
    for row in contents.slot(slot).versions.rows() {
        if !peer_clock.covers(&row.id()) {
            let write = contents.write_of(row);
            bytes += write.weight();
            page.writes.push(write);
        } else if full {
            bytes += WRITE_ID_BYTES;
            page.retained.push(row.id());
        }
    }
    page.writes[first..].sort_unstable_by(|a, b| a.key.cmp(&b.key));
    bytes
}

/// Adds the cells of one slot to a page. `complete_upto` is `None` in a full repair. Returns
/// the number of examined cells, and the number of bytes added.
fn read_cells(
    contents: &Contents,
    slot: Slot,
    peer_clock: &VectorClock,
    complete_upto: Option<Timestamp>,
    page: &mut RepairPage,
) -> (usize, usize) {
    let mut examined = 0;
    let mut bytes = 0;
    let keys = contents.slot(slot).cells.iter();
    for (key, patched) in keys.filter(|it| it.1.newest() > complete_upto) {
        let cells = patched.cells();
        let wanted = cells
            .cells_where(|id| complete_upto.is_none() || !peer_clock.covers(id))
            .map(|cell| CellChange::storing(cell, |id| peer_clock.covers(id)));
        let write = cells.write_of(key, wanted.collect());
        examined += cells.len();
        bytes += write.as_ref().map_or(0, Write::weight);
        page.writes.extend(write);
    }
    (examined, bytes)
}

/// Removes the parts that a full page omits, applies the page's writes, and evicts the keys with
/// late writes.
pub(super) fn apply(keyspace: &mut Keyspace, mut page: RepairPage) -> Vec<LateEviction> {
    page.retained.sort_unstable();
    let is_full = page.parts.iter().any(|part| part.full);
    let patches = page.writes.iter().filter(|_| is_full);
    let listed: ListedCells = (patches.flat_map(|write| {
        let changes = write.version.content.cell_changes().into_iter();
        let identities = changes.flat_map(|it| it.iter()).map(CellChange::identity);
        identities.map(|(name, first)| (&write.key, name.into(), first))
    }))
    .collect();
    for part in &page.parts {
        keyspace.record_collected(&part.collected);
        for slot in part.range_state.slots.iter().filter(|_| part.full) {
            let peer = &part.range_state;
            for (key, cell) in unlisted(keyspace.contents(), slot, peer, &page.retained, &listed) {
                // The peer may have collected a tombstone that this store has not collected yet.
                keyspace.remove_deleted(key, cell.as_ref(), peer.gc_horizon.highest());
            }
        }
    }
    let evictable = &keyspace.contents().ledger.evictable;
    let written = page.writes.iter().filter(|it| evictable.contains(&it.key));
    let written: Vec<Key> = written.map(|it| it.key.clone()).collect();
    keyspace.apply_repaired(page.writes, page.deletes);

    let mut evicted = Vec::new();
    for key in written {
        let slot = slot_of(&key);
        if let Some(own) = page
            .previous_states
            .iter()
            .find(|it| it.slots.contains(slot))
        {
            evicted.extend(evict_if_late(keyspace, key, own));
        }
    }
    for part in page.parts.iter().filter(|part| part.full) {
        for slot in part.range_state.slots.iter() {
            for key in evictable_keys(keyspace.contents(), slot) {
                evicted.extend(evict_if_late(keyspace, key, &part.range_state));
            }
        }
    }
    evicted
}

/// Returns the versions and cells of a slot that the peer's clock covers and its page omits. A
/// version has no name.
fn unlisted(
    contents: &Contents,
    slot: Slot,
    peer: &RangeState,
    retained: &[WriteId],
    listed: &ListedCells,
) -> Vec<(Key, Option<CellName>)> {
    let data = contents.slot(slot);
    let clock = &peer.coverage.clock;
    contents
        .meter
        .count_scan(4 * (data.versions.len() + data.cells.len()));
    let is_deleted = |it: &Row| clock.covers(&it.id()) && retained.binary_search(&it.id()).is_err();
    let rows = data.versions.rows().filter(is_deleted);
    let mut deleted: Vec<_> = rows.map(|it| (it.key().clone(), None)).collect();
    for (key, patched) in data.cells.iter() {
        let cells = patched.cells();
        let is_unlisted = |it: &CellHeader| {
            clock.covers(&it.first_id) && !listed.contains(&(key, it.name, it.first_id))
        };
        let unlisted = cells.headers().filter(is_unlisted);
        deleted.extend(unlisted.map(|cell| (key.clone(), Some(cell.name.to_name()))));
    }
    deleted.sort_unstable();
    deleted
}

impl RepairPage {
    /// Drops the page's last slots, if a full repair of all might remove more than `removals_max`
    /// of the requester's entries in one step. The requester has about `entries` in `slots` slots,
    /// and asks for the dropped slots again.
    ///
    /// After a mass delete, one small page can cover all slots.
    pub fn shorten(&mut self, entries: u64, slots: usize, removals_max: u64) {
        let cells = |write: &Write| {
            write
                .version
                .content
                .cell_changes()
                .map_or(1, |it| it.len())
        };
        let listed = self.retained.len() + self.writes.iter().map(cells).sum::<usize>();
        let Some(slots_max) = ((listed as u64 + removals_max) * slots as u64).checked_div(entries)
        else {
            return;
        };
        let full = self.parts.iter().filter(|part| part.full);
        let full = full.fold(SlotSet::empty(), |all, it| all.union(&it.range_state.slots));
        let slots_max = usize::try_from(slots_max).unwrap_or(usize::MAX).max(1);
        if full.len() <= slots_max {
            return;
        }
        let last = full.iter().nth(slots_max - 1).unwrap_or_default();
        for part in &mut self.parts {
            part.range_state.slots =
                (part.range_state.slots).intersection(&SlotSet::between(0, last));
        }
        self.parts.retain(|part| !part.range_state.slots.is_empty());
        self.writes.retain(|write| slot_of(&write.key) <= last);
        self.deletes.keys.retain(|(key, _)| slot_of(key) <= last);
    }

    /// Leaves in the page only the writes that are new to the requester, and lists the others.
    /// `has_had` tells whether the requester's clock covers a write to a key. It may cover more
    /// than when it sent its request.
    pub fn adapt(&mut self, has_had: impl Fn(&Key, &WriteId) -> bool) {
        let is_covered = |write: &mut Write| {
            let Some(changes) = write.version.content.cell_changes() else {
                return has_had(&write.key, &write.id());
            };
            let adapted = changes.iter().map(|change| match change.cell() {
                Some(cell) => CellChange::storing(cell.clone(), |id| has_had(&write.key, id)),
                None => change.clone(),
            });
            Arc::make_mut(&mut write.version).content = Content::Patch(adapted.collect());
            false
        };
        let covered = self.writes.extract_if(.., is_covered);
        self.retained.extend(covered.map(|write| write.id()));
    }
}

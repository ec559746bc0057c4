//! Selects the cells that a repair sends, and those that a full repair removes.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::incarnations::ttl_overrides::TtlOverride;
use super::parts::cell_list::IncarnationFilter;
use super::stored::StoredCell;
use super::{CellHeader, KeyCells};
use crate::core::clock::vector_clock::VectorClock;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::write::Write;
use crate::core::write::cell::{Cell, CellChange, CellName, NameRef};

/// The bytes that count against a repair page's size for each cell that is examined but not sent.
/// This charge bounds the work for one page.
const SKIPPED_CELL_BYTES: usize = 8;

/// A repair sends up to this many of a large key's latest TTL overrides ahead of the key's other
/// cells. The paged cells include all overrides again.
///
/// Sending these overrides early saves the receiver memory. Until an incarnation's override
/// arrives, the receiver needs a separate expiry bucket for each deadline among the incarnation's
/// cells, and the latest incarnations may have many cells.
const EARLY_TTL_OVERRIDES: usize = 64;

/// A peer's repair request for the cells of a key. The request tells which writes the peer already
/// has.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CellQuery<'a> {
    pub(crate) clock: &'a VectorClock,
    /// The peer has all cells that were written up to this timestamp. `None` in a full repair,
    /// which also lists the cells that the peer has.
    pub(crate) complete_upto: Option<Timestamp>,
    /// True if TTL overrides and strings are paged by name like the other cells. Otherwise all
    /// overrides and strings are sent ahead of the first range.
    pub(crate) ranges_have_incarnations: bool,
}

impl CellQuery<'_> {
    fn wants(self, id: &WriteId) -> bool {
        self.complete_upto
            .is_none_or(|upto| id.timestamp > upto && !self.clock.covers(id))
    }
}

/// The cells that a peer needs from one range of names.
#[derive(Debug, Default)]
pub(crate) struct CellRange {
    pub(crate) changes: Vec<CellChange>,
    /// The last name of the range; `None` if the range reaches the end of the key.
    pub(crate) upto: Option<CellName>,
    pub(crate) examined: usize,
}

/// The cells that a peer has listed for one key in a full repair, by name and first write ID.
#[derive(Debug)]
pub(crate) struct ListedCells<'a> {
    listed: BTreeSet<(NameRef<'a>, WriteId)>,
    peer_clock: &'a VectorClock,
}

impl<'a> ListedCells<'a> {
    pub(crate) fn new(write: Option<&'a Write>, peer_clock: &'a VectorClock) -> Self {
        let changes = write.and_then(|it| it.version.content.cell_changes());
        let identities = changes
            .into_iter()
            .flat_map(|it| it.iter())
            .map(CellChange::identity);
        Self {
            listed: identities
                .map(|(name, first)| (name.into(), first))
                .collect(),
            peer_clock,
        }
    }

    /// Returns the names of the `cells` whose first write the peer has applied, but which the peer
    /// does not list. The peer must have removed those cells.
    fn omitted<'b>(&self, cells: impl Iterator<Item = CellHeader<'b>>) -> Vec<CellName> {
        let covered = cells.filter(|it| self.peer_clock.covers(&it.first_id));
        let omitted = covered.filter(|it| !self.listed.contains(&(it.name, it.first_id)));
        omitted.map(|it| it.name.to_name()).collect()
    }
}

impl KeyCells {
    /// Estimates the bytes that the key's TTL overrides and strings take in a repair page, without
    /// their values.
    pub(crate) fn incarnation_bytes(&self) -> usize {
        self.incarnations.cell_count() * Write::CELL_WEIGHT
    }

    /// Returns the TTL overrides and strings that a repair sends to `peer` first, before the
    /// [pages](Self::range_for) of the key's other cells.
    pub(crate) fn incarnations_for(&self, peer: CellQuery) -> Vec<CellChange> {
        let change = |cell: Arc<Cell>| {
            peer.wants(&cell.id)
                .then(|| CellChange::storing(cell, |id| peer.clock.covers(id)))
        };
        if !peer.ranges_have_incarnations {
            return self
                .incarnations
                .written_since(None, peer.complete_upto)
                .filter_map(change)
                .collect();
        }
        let ttl_overrides = self.incarnations.ttl_overrides();
        let latest = ttl_overrides.written_since(
            ttl_overrides.len().saturating_sub(EARLY_TTL_OVERRIDES),
            None,
        );
        latest
            .map(TtlOverride::to_cell)
            .filter_map(change)
            .collect()
    }

    /// Returns the next page of cells that `peer` needs, starting after the name `after`. The page
    /// ends once it reaches `bytes_max`.
    pub(crate) fn range_for(
        &self,
        peer: CellQuery,
        after: Option<&CellName>,
        bytes_max: usize,
    ) -> CellRange {
        let mut range = CellRange::default();
        let after = after.map(NameRef::from);
        let parts = self
            .parts
            .iter()
            .flat_map(|it| it.cells().written_since(after, peer.complete_upto));
        let incarnations = peer
            .ranges_have_incarnations
            .then(|| self.incarnations.written_since(after, peer.complete_upto));
        let incarnations = incarnations
            .into_iter()
            .flatten()
            .map(|it| Cow::Owned(StoredCell::from(it)));
        let mut cells = parts.map(Cow::Borrowed).chain(incarnations);
        let mut bytes = 0;
        while let Some(cell) = cells.next() {
            range.examined += 1;
            if cell.ids().any(|id| peer.wants(&id)) {
                let change = CellChange::storing(cell.to_cell(), |id| peer.clock.covers(id));
                bytes += change.bytes() + Write::CELL_WEIGHT;
                range.changes.push(change);
            } else {
                bytes += SKIPPED_CELL_BYTES;
            }
            if bytes >= bytes_max {
                range.upto = cells.next().map(|_| cell.to_name());
                break;
            }
        }
        range
    }

    /// Returns the TTL overrides and strings that `peer` has removed, within a range of names. A
    /// full repair then removes them here too.
    pub(crate) fn unlisted_incarnations(
        &self,
        peer: &ListedCells,
        after: Option<&CellName>,
        upto: Option<&CellName>,
    ) -> Vec<CellName> {
        let headers = self.incarnations.headers_after(after.map(NameRef::from));
        peer.omitted(headers.take_while(|it| upto.is_none_or(|last| it.name <= last.into())))
    }

    /// Returns the parts that `peer` has removed, within a range of names. A full repair then
    /// removes them here too. Tombstones that hide nothing are left to garbage collection, which
    /// works in bounded steps.
    pub(crate) fn unlisted_parts(
        &self,
        peer: &ListedCells,
        after: Option<&CellName>,
        upto: Option<&CellName>,
    ) -> Vec<CellName> {
        let [after, upto] = [after, upto].map(|name| name.map(NameRef::from));
        let cells = self.parts.iter().flat_map(|it| {
            it.cells()
                .effective(after, upto, IncarnationFilter::ALL, it.base())
        });
        peer.omitted(cells.map(StoredCell::header))
    }

    /// Returns up to `count_max` cells whose first write is at or before `horizon`, each with the
    /// ID of that write. Only names that sort after `after` are considered.
    pub(crate) fn begun_by(
        &self,
        horizon: Timestamp,
        after: Option<&CellName>,
        count_max: usize,
    ) -> Vec<(CellName, WriteId)> {
        let after = after.map(NameRef::from);
        let parts = self
            .parts
            .iter()
            .flat_map(|it| it.cells().written_since(after, None));
        let all = parts
            .map(StoredCell::header)
            .chain(self.incarnations.headers_after(after));
        let old = all.filter(|it| it.first_id.timestamp <= horizon && Some(it.name) > after);
        old.take(count_max)
            .map(|it| (it.name.to_name(), it.first_id))
            .collect()
    }
}

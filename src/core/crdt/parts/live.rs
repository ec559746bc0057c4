//! The parts of a key that are live at the time of a request. Counters, objects and sets read their
//! cells through this view.

use super::Parts;
use super::buckets::ExpiryBucket;
use super::cell_list::IncarnationFilter;
use super::sum::PartState;
use crate::core::crdt::incarnations::Incarnations;
use crate::core::crdt::stored::StoredCell;
use crate::core::id::timestamp::Timestamp;
use crate::core::write::Value;
use crate::core::write::cell::{NameRef, ValueType};
use crate::core::write::incarnation::Incarnation;
use crate::core::write::share::ShareName;

/// A view of a key's parts at `now`, which tells live cells from tombstones and expired cells.
#[derive(Debug, Clone, Copy)]
pub(in crate::core::crdt) struct LiveParts<'a> {
    pub(in crate::core::crdt) parts: &'a Parts,
    pub(in crate::core::crdt) incarnations: &'a Incarnations,
    pub(in crate::core::crdt) now: Timestamp,
    /// Selects at least the incarnations that have a live cell.
    filter: IncarnationFilter,
    are_all_live: bool,
}

impl<'a> LiveParts<'a> {
    pub(in crate::core::crdt) fn at(
        now: Timestamp,
        parts: &'a Parts,
        incarnations: &'a Incarnations,
    ) -> Self {
        let mut count = 0;
        let buckets = parts.buckets().live_at(now).inspect(|_| count += 1);
        Self {
            parts,
            incarnations,
            now,
            filter: IncarnationFilter::of(buckets.map(|it| it.key.incarnation)),
            are_all_live: count == parts.buckets().len(),
        }
    }

    /// True if `cell`, which must belong to this key, is neither a tombstone nor expired.
    pub(in crate::core::crdt) fn includes(self, cell: &StoredCell) -> bool {
        let is_live = |bucket: &ExpiryBucket| self.now < bucket.live_until();
        !cell.is_tombstone()
            && (self.are_all_live
                || self.filter.passes(cell)
                    && self
                        .parts
                        .bucket_of(cell, self.incarnations)
                        .is_some_and(is_live))
    }

    /// Returns the cell with this name, if that cell is live.
    pub(in crate::core::crdt) fn get(self, name: NameRef<'_>) -> Option<&'a StoredCell> {
        self.parts.cells().get(name).filter(|it| self.includes(it))
    }

    /// Returns the cells that have a value, in the order of their names.
    pub(in crate::core::crdt) fn cells(self) -> impl Iterator<Item = &'a StoredCell> {
        self.effective(None, None)
            .filter(move |it| self.includes(it))
    }

    /// Returns the live cells whose names are in the range (`after`, `upto`], in order.
    pub(in crate::core::crdt) fn between(
        self,
        after: NameRef<'a>,
        upto: Option<NameRef<'a>>,
    ) -> impl Iterator<Item = &'a StoredCell> {
        let cells = self.effective(Some(after), upto);
        cells.filter(move |it| self.includes(it))
    }

    /// Returns the cells that can affect a read, within a range of names. These are the live cells,
    /// and the cells that hide a field or member of the key's version. It may also return some
    /// expired cells.
    pub(in crate::core::crdt) fn effective(
        self,
        after: Option<NameRef<'a>>,
        upto: Option<NameRef<'a>>,
    ) -> impl Iterator<Item = &'a StoredCell> {
        self.parts
            .cells()
            .effective(after, upto, self.filter, self.parts.base())
    }

    /// Returns the cells of the field `label` that can [affect a read](Self::effective), and
    /// perhaps a few of the field's other cells.
    pub(in crate::core::crdt) fn copies_of(
        self,
        label: &[u8],
    ) -> impl Iterator<Item = &'a StoredCell> {
        self.parts.cells().copies_of(label, self.filter)
    }

    pub(in crate::core::crdt) fn field(self, label: &[u8]) -> PartState<'a> {
        PartState::of(self.copies_of(label), |it| self.includes(it))
    }

    /// Iterates in order over the fields that have a cell which can [affect a
    /// read](Self::effective).
    pub(in crate::core::crdt) fn fields(self) -> impl Iterator<Item = (&'a str, PartState<'a>)> {
        let mut cells = self.overrides(ValueType::Object).peekable();
        std::iter::from_fn(move || {
            let label = cells.peek().copied()?.label();
            let copies =
                std::iter::from_fn(|| cells.next_if(|it| it.name().label() == label.as_bytes()));
            Some((label, PartState::of(copies, |it| self.includes(it))))
        })
    }

    /// True if the increments of `incarnation` add to the key's number. If a string cell gives the
    /// value, only those of that string's incarnation do, because another replica may already have
    /// collected the others.
    pub(in crate::core::crdt) fn counts(self, incarnation: Incarnation) -> bool {
        let leader = self.incarnations.leader();
        leader.is_none_or(|it| it.incarnation == incarnation || self.version().is_none())
    }

    /// Iterates over the live shares (per-writer totals of INCRBYFLOAT) that add to the key's
    /// number.
    pub(in crate::core::crdt) fn number_shares(self) -> impl Iterator<Item = &'a StoredCell> {
        let has_shares = self
            .buckets()
            .any(|it| it.sums.shares > 0 && it.key.value_type == ValueType::Counter);
        let cells = has_shares.then(|| self.between(NameRef::NumberShare(&ShareName::LEAST), None));
        cells
            .into_iter()
            .flatten()
            .filter(move |it| self.counts(it.incarnation()))
    }

    /// True if any increment adds to the key's number.
    pub(in crate::core::crdt) fn has_increments(self) -> bool {
        let is_counter = self.parts.base().value_type == ValueType::Counter;
        self.buckets().any(|it| {
            it.key.value_type == ValueType::Counter
                && self.counts(it.key.incarnation)
                && (is_counter || it.sums.shares > 0)
        })
    }

    /// Returns the cells of type `value_type` that either have a value or hide a field or member of
    /// the key's version.
    pub(in crate::core::crdt) fn overrides(
        self,
        value_type: ValueType,
    ) -> impl Iterator<Item = &'a StoredCell> {
        let cells = self.effective(None, None);
        cells.filter(move |cell| cell.name().value_type() == value_type)
    }

    pub(in crate::core::crdt) fn buckets(self) -> impl Iterator<Item = &'a ExpiryBucket> {
        self.parts.buckets().live_at(self.now)
    }

    /// Returns the key's whole value, from its last PUT or its Redis string, unless that value has
    /// expired.
    pub(in crate::core::crdt) fn version(self) -> Option<&'a Value> {
        self.incarnations.value_at(self.now)
    }

    /// Returns the next time at which the key's whole value or a cell expires.
    pub(in crate::core::crdt) fn next_end(self) -> Option<Timestamp> {
        let version = self
            .version()
            .map(|_| self.incarnations.lifetime().deadline);
        self.buckets()
            .map(ExpiryBucket::live_until)
            .chain(version)
            .min()
    }

    /// Returns the size in bytes of the key's visible data: the live cells, plus the parts of the
    /// key's whole value that no cell overrides.
    pub(in crate::core::crdt) fn bytes(self) -> usize {
        let version = self.version().map_or(0, Value::size);
        version.saturating_sub(self.parts.hidden().bytes) + self.cell_bytes()
    }

    /// Like [`LiveParts::bytes`], but counts only the cells.
    pub(in crate::core::crdt) fn cell_bytes(self) -> usize {
        self.buckets().map(|it| it.sums.bytes).sum()
    }
}

//! Counts and ranks the fields of a key that has shares (ADR 58).
//!
//! A field's number is its value plus its shares, the running totals of each writer. These cells
//! may lie in several buckets, so no bucket can rank the field. A key with shares therefore has one
//! [`Tally`] for the cells that are live at one time, and each change of a cell updates it. The
//! tally serves every reader that finds the same cells live. If one incarnation expires while
//! another stays live, the next reader rebuilds the tally.
//!
//! The tally leaves out a field whose value still comes from the version. The reader handles that
//! field, because only the reader has the version's text.

use std::sync::{Mutex, MutexGuard, PoisonError};

use super::buckets::ExpiryBucket;
use super::live::LiveParts;
use super::overlaps::COUNTED_BUCKETS_MAX;
use super::ranking::ScoreList;
use super::sum::PartState;
use crate::core::crdt::stored::part_text::PartText;
use crate::core::id::timestamp::Timestamp;
use crate::core::write::cell::{FieldCopy, NameRef, ValueType};
use crate::core::write::score::Score;

/// The number of a key's live cells, and whether its version is live. A cached tally is valid while
/// both are unchanged: cells only expire as time passes, so equal counts mean the same cells.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct LiveCount {
    cells: usize,
    has_version: bool,
}

impl LiveCount {
    fn of(live: LiveParts) -> Self {
        Self {
            cells: live.buckets().map(|it| it.sums.count).sum(),
            has_version: live.version().is_some(),
        }
    }
}

/// The contribution of one field to a tally.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::core::crdt) struct TallyEntry {
    has_only_shares: bool,
    score: Option<Score>,
}

impl TallyEntry {
    pub(in crate::core::crdt) fn of(label: &[u8], live: LiveParts) -> Self {
        Self::of_state(label, live.field(label), live)
    }

    fn of_state(label: &[u8], state: PartState, live: LiveParts) -> Self {
        let name = NameRef::Field(label, FieldCopy::Common);
        if !state.overrides_version
            && live.version().is_some()
            && live.parts.base().part(name).is_some()
        {
            return Self::default();
        }
        Self {
            has_only_shares: state.exists() && state.value.is_none(),
            score: state.score(label),
        }
    }
}

/// An index of a key's live fields at the time `as_of`, with their per-writer increments (shares)
/// added in. It supplies the field count and the sorted-set order.
#[derive(Debug, Clone)]
pub(in crate::core::crdt) struct Tally {
    pub(in crate::core::crdt) as_of: Timestamp,
    count: LiveCount,
    /// The number of fields that exist only through increments, and have no stored value.
    pub(in crate::core::crdt) added_fields: usize,
    /// The members of a sorted set, by score including shares. Readers use this list in place of
    /// the buckets' lists.
    pub(in crate::core::crdt) scores: ScoreList,
}

impl Tally {
    /// Builds the tally. Takes time in proportion to the live cells, if any of them is a share.
    pub(in crate::core::crdt) fn of(live: LiveParts) -> Self {
        let mut tally = Self {
            as_of: live.now,
            count: LiveCount::of(live),
            added_fields: 0,
            scores: ScoreList::default(),
        };
        for scores in live.buckets().filter_map(|it| it.scores.as_deref()) {
            tally.scores.absorb(scores.clone());
        }
        if live.buckets().any(has_field_shares) {
            for (label, state) in live.fields().filter(|(_, it)| it.shares.is_some()) {
                let entry = |state| TallyEntry::of_state(label.as_bytes(), state, live);
                tally.replace(
                    label,
                    entry(PartState {
                        shares: None,
                        ..state
                    }),
                    entry(state),
                );
            }
        }
        tally
    }

    pub(in crate::core::crdt) fn serves(&self, live: LiveParts) -> bool {
        self.count == LiveCount::of(live)
    }

    /// Updates the tally after one cell has changed. If the cell belongs to a field, `field` has
    /// the field's label and its tally entry from before the change. `live` shows the parts after
    /// the change, at the time `self.as_of`. Returns false if the key has too many expiry buckets
    /// to keep a tally up to date.
    pub(in crate::core::crdt) fn follow(
        &mut self,
        field: Option<(&str, TallyEntry)>,
        live: LiveParts,
    ) -> bool {
        if let Some((label, before)) = field {
            self.replace(label, before, TallyEntry::of(label.as_bytes(), live));
        }
        self.count = LiveCount::of(live);
        live.buckets().nth(COUNTED_BUCKETS_MAX).is_none()
    }

    fn replace(&mut self, label: &str, old: TallyEntry, new: TallyEntry) {
        self.added_fields += usize::from(new.has_only_shares);
        self.added_fields -= usize::from(old.has_only_shares);
        if let Some(score) = old.score {
            self.scores.remove(score, label.as_bytes());
        }
        if let Some(score) = new.score {
            self.scores.insert(score, PartText::new(label, &[]));
        }
    }
}

pub(in crate::core::crdt) fn has_field_shares(bucket: &ExpiryBucket) -> bool {
    bucket.sums.shares > 0 && bucket.key.value_type == ValueType::Object
}

/// The cache for a key's [`Tally`]. The cache has a mutex, because a reader on another thread may
/// fill it.
#[derive(Debug, Default)]
pub(in crate::core::crdt) struct TallySlot {
    tally: Mutex<Option<Tally>>,
    /// True once a score in this sorted set has been incremented through a share.
    pub(in crate::core::crdt) has_scores: bool,
}

impl Clone for TallySlot {
    fn clone(&self) -> Self {
        Self {
            tally: self.lock().clone().into(),
            has_scores: self.has_scores,
        }
    }
}

impl TallySlot {
    pub(in crate::core::crdt) fn get_mut(&mut self) -> &mut Option<Tally> {
        self.tally.get_mut().unwrap_or_else(PoisonError::into_inner)
    }

    /// Calls `read` with the tally for `live`. Rebuilds the cached tally first if it is missing or
    /// stale.
    pub(in crate::core::crdt) fn read<T>(
        &self,
        live: LiveParts,
        read: impl FnOnce(&Tally) -> T,
    ) -> T {
        if let Some(tally) = self.lock().as_ref().filter(|it| it.serves(live)) {
            return read(tally);
        }
        let tally = Tally::of(live);
        read(self.lock().insert(tally))
    }

    fn lock(&self) -> MutexGuard<'_, Option<Tally>> {
        self.tally.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl LiveParts<'_> {
    /// Calls `read` with the key's tally, the index of the key's incremented fields. Returns `None`
    /// unless a field has a live share (a per-writer increment).
    pub(in crate::core::crdt) fn tally<T>(self, read: impl FnOnce(&Tally) -> T) -> Option<T> {
        let slot = self.parts.tally()?;
        self.buckets()
            .any(has_field_shares)
            .then(|| slot.read(self, read))
    }
}

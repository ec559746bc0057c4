//! Tracks a received repair page whose large keys are still arriving in fragments (protocol §4,
//! ADR 38).
//!
//! The page's request stays in flight until the last fragment, so no other repair changes its slot.
//! Only then does the replica merge the page's vector clock into its own.
//!
//! After a failure, another peer could serve the slot at once, but would start from the first
//! fragment. The replica therefore retries with the same peer, for a time that grows with the work
//! that it would lose.

use std::collections::VecDeque;

use crate::core::Millis;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::placement::slot_of;
use crate::core::store::{Fragment, FragmentQuery, PageRest, RepairPage, StagedPage};
use crate::core::write::cell::{CellChange, CellName};

/// A failed request for a fragment is retried for this multiple of the time that the earlier
/// fragments took.
const PATIENCE_PER_MS_OF_WORK: u64 = 4;
/// The longest time for which a fragment is retried. The sender keeps its snapshot of the key for
/// longer than this.
const PATIENCE_MAX_MS: Millis = 20_000;

/// A received repair page, and the progress of fetching the large keys that the page leaves out.
#[derive(Debug)]
pub(crate) struct OpenPage {
    page: RepairPage,
    id: u64,
    /// The keys that are not complete yet.
    keys: VecDeque<Key>,
    /// The cell name at which the latest fragment of the first key in `keys` ended.
    after: Option<CellName>,
    is_requested: bool,
    opened_at: Millis,
    progressed_at: Millis,
    /// The earliest creation timestamp of any cell in the fragments so far. See
    /// [`StagedPage::oldest`].
    oldest: Timestamp,
    /// The size of the new cells that are not tombstones.
    value_bytes: usize,
}

impl OpenPage {
    /// Starts to collect the large keys that `page` has left out, which `rest` names. Returns
    /// `None` unless the page has exactly one slot and all those keys belong to it.
    pub(crate) fn new(page: RepairPage, rest: PageRest, now: Millis) -> Option<Self> {
        let [part] = &page.parts[..] else {
            return None;
        };
        let slots = &part.range_state.slots;
        let is_valid = slots.len() == 1
            && !rest.keys.is_empty()
            && rest.keys.iter().all(|key| slots.contains(slot_of(key)));
        is_valid.then(|| Self {
            page,
            id: rest.id,
            keys: rest.keys.into(),
            after: None,
            is_requested: false,
            opened_at: now,
            progressed_at: now,
            oldest: Timestamp::MAX,
            value_bytes: 0,
        })
    }

    /// Returns the query for the next fragment, unless such a query is already in flight.
    pub(crate) fn next_query(&mut self) -> Option<FragmentQuery> {
        let key = self.keys.front().filter(|_| !self.is_requested)?.clone();
        self.is_requested = true;
        Some(FragmentQuery {
            id: self.id,
            key,
            after: self.after.clone(),
        })
    }

    /// Returns the key that `fragment` continues, or `None` if the fragment does not answer the
    /// query.
    pub(super) fn key_of(&self, fragment: &Fragment) -> Option<&Key> {
        self.keys.front().filter(|key| {
            (fragment.upto.is_none() || fragment.upto > self.after)
                && fragment
                    .write
                    .iter()
                    .all(|it| it.is_patch() && it.key == **key)
        })
    }

    /// Records that `fragment` has arrived. The caller must first call `Fragment::adapt`, which
    /// keeps only the cells that are new to this replica.
    pub(crate) fn record(&mut self, fragment: &Fragment, now: Millis) {
        let changes = fragment
            .write
            .iter()
            .filter_map(|it| it.version.content.cell_changes());
        for change in changes.flat_map(|it| it.iter()) {
            if let CellChange::Set(cell) = change {
                self.oldest = self.oldest.min(cell.first_id().timestamp);
                self.value_bytes += usize::from(!cell.is_tombstone()) * cell.bytes();
            }
        }
        self.after.clone_from(&fragment.upto);
        if self.after.is_none() {
            self.keys.pop_front();
        }
        self.is_requested = false;
        self.progressed_at = now;
    }

    /// Records that the latest query has failed. Returns true if the query is worth repeating.
    pub(super) fn record_failure(&mut self, now: Millis) -> bool {
        self.is_requested = false;
        let patience_ms = PATIENCE_PER_MS_OF_WORK * (self.progressed_at - self.opened_at);
        now - self.progressed_at < patience_ms.min(PATIENCE_MAX_MS)
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.keys.is_empty()
    }

    /// Returns the completed page of the repair request `number`, and the bytes of the values that
    /// the page's fragments have brought.
    pub(crate) fn finish(mut self, number: u64) -> (RepairPage, usize) {
        let oldest = self.oldest;
        self.page.staged = Some(StagedPage { number, oldest });
        (self.page, self.value_bytes)
    }
}

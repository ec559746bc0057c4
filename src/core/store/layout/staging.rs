//! The requester's side of repairing a key that is too large for one page (protocol §4, ADR 38).
//!
//! The page omits the key's cells, which follow in *fragments*. The fragments are applied to a
//! *staged* copy of the key, which no reader sees. Concurrent writes to the key are applied to the
//! copy too, and the copy replaces the key when the page is applied. The two share their unchanged
//! cells. Expiry and dependency pruning reach the copy only after it has replaced the key.
//!
//! Invariant: fragments arrive in the order of cell names. Up to the last name received, the copy
//! has the cells that the key would have if the whole page were applied now.

use serde::{Deserialize, Serialize};

use super::contents::Contents;
use crate::core::clock::range_state::RangeState;
use crate::core::crdt::{KeyCells, ListedCells};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::write::cell::{CellChange, CellName};
use crate::core::write::{Content, Write};

/// One piece of a key that is too large for a repair page: its cells within one range of cell
/// names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fragment {
    /// The cells, as one patch; `None` if the requester needs no cell in this range of names.
    pub write: Option<Write>,
    /// The last name of the range; `None` in the key's last fragment.
    pub upto: Option<CellName>,
}

/// A step in building hidden copies of the large keys that the repair request `number` fetches in
/// fragments. The caller must first reduce all writes to those that are new to this replica, as for
/// a repair page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StagingStep {
    /// Makes a hidden copy of each large key.
    Begin {
        /// The number of the request.
        number: u64,
        /// The page's large keys.
        keys: Vec<Key>,
        /// The page's writes, which include the versions and TTL overrides of those keys.
        writes: Vec<Write>,
        /// The sender's vector clock and watermarks for the page's slot.
        peer: Box<RangeState>,
        /// True in a full repair.
        full: bool,
    },
    /// Applies the next fragment of the request with this number.
    Continue(u64, Fragment),
}

/// Identifies the hidden copies of a repair page's large keys, once all their fragments have
/// arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StagedPage {
    /// The number of the request.
    pub number: u64,
    /// The earliest creation timestamp of any new cell; [`Timestamp::MAX`] if there is none.
    pub oldest: Timestamp,
}

/// How far the fragments of one key have arrived.
#[derive(Debug, PartialEq, Eq)]
enum StagingProgress {
    /// The cell name at which the latest fragment ended; `None` before the first fragment.
    Upto(Option<CellName>),
    Complete,
}

/// The hidden copy of a large key, to which the fragments of the repair request `number` apply.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct StagedKey {
    number: u64,
    pub(crate) key: Key,
    pub(crate) cells: KeyCells,
    pub(crate) peer: RangeState,
    full: bool,
    progress: StagingProgress,
    /// True once a fragment has contained a TTL override or a Redis string's cell. That shows that
    /// the sender puts all cells of these two kinds into the fragments, instead of into the page.
    has_incarnations: bool,
    /// True if a fragment has added or changed a cell of the copy.
    pub(crate) has_additions: bool,
    /// True if the copy may lack a cell that the key has.
    pub(crate) has_removals: bool,
}

impl StagedKey {
    fn apply_fragment(&mut self, fragment: Fragment, contents: &Contents) {
        let changes = fragment
            .write
            .as_ref()
            .and_then(|it| it.version.content.cell_changes());
        self.has_incarnations |= changes
            .and_then(|it| it.last())
            .is_some_and(|it| !it.identity().0.is_part());
        if self.full
            && let StagingProgress::Upto(after) = &self.progress
        {
            let listed = ListedCells::new(fragment.write.as_ref(), &self.peer.coverage.clock);
            let upto = fragment.upto.as_ref();
            let mut names = self.cells.unlisted_parts(&listed, after.as_ref(), upto);
            if self.has_incarnations {
                names.extend(
                    self.cells
                        .unlisted_incarnations(&listed, after.as_ref(), upto),
                );
            }
            for name in names {
                contents.meter.count_keys(1);
                self.cells.remove(&name);
                self.has_removals = true;
            }
        }
        if let Some(write) = &fragment.write
            && let Content::Patch(changes) = &write.version.content
        {
            contents.meter.count_keys(changes.len());
            self.has_additions |= self.cells.apply(changes, &write.version.deps).is_some();
        }
        self.progress = match fragment.upto {
            None => StagingProgress::Complete,
            upto => StagingProgress::Upto(upto),
        };
    }

    fn follow(&mut self, write: &Write) {
        let Content::Patch(changes) = &write.version.content else {
            if self.cells.version_id() < Some(write.id()) {
                self.cells.set_version(Some(&write.version));
            }
            return;
        };
        let open: Vec<_> = changes
            .iter()
            .filter(|it| !self.is_settled(it))
            .cloned()
            .collect();
        self.has_removals |= open.len() < changes.len();
        self.cells.apply(&open, &write.version.deps);
    }

    fn has_passed(&self, name: &CellName) -> bool {
        match &self.progress {
            StagingProgress::Upto(upto) => Some(name) <= upto.as_ref(),
            StagingProgress::Complete => true,
        }
    }

    /// True if `change`, a delayed write, must not be applied to the hidden copy during a full
    /// repair. This holds if the peer had already applied the change, and the fragment for its cell
    /// has arrived. The peer may have deleted that cell since, and the change would bring it back.
    fn is_settled(&self, change: &CellChange) -> bool {
        self.full
            && change.cell().is_some_and(|cell| {
                (cell.name.is_part() || self.has_incarnations)
                    && self.has_passed(&cell.name)
                    && cell.ids().all(|id| self.peer.coverage.clock.covers(&id))
            })
    }
}

/// The hidden copies of the large keys that repairs are fetching in fragments. The copies for one
/// page are in the order of that page's keys.
#[derive(Debug, Default)]
pub(crate) struct Staging(Vec<StagedKey>);

impl Staging {
    pub(crate) fn perform(&mut self, step: StagingStep, contents: &Contents) {
        match step {
            StagingStep::Begin {
                number,
                keys,
                writes,
                peer,
                full,
            } => {
                for key in keys {
                    let mut staged = StagedKey {
                        number,
                        cells: contents.cells_or_none(&key).into_owned(),
                        key: key.clone(),
                        peer: RangeState::clone(&peer),
                        full,
                        progress: StagingProgress::Upto(None),
                        has_incarnations: false,
                        has_additions: false,
                        has_removals: false,
                    };
                    // Apply the page's writes before the fragments arrive, while that is still
                    // cheap. Setting a new version afterwards would make the copy recount all the
                    // fetched cells.
                    for write in writes.iter().filter(|it| it.key == key) {
                        staged.follow(write);
                    }
                    self.0.push(staged);
                }
            }
            StagingStep::Continue(number, fragment) => {
                let mut keys = self.0.iter_mut();
                if let Some(staged) =
                    keys.find(|it| it.number == number && it.progress != StagingProgress::Complete)
                {
                    staged.apply_fragment(fragment, contents);
                }
            }
        }
    }

    /// Applies `write` to the hidden copies of the written key too, so that the copies stay up to
    /// date.
    pub(crate) fn follow(&mut self, write: &Write) {
        for staged in self.0.iter_mut().filter(|it| it.key == write.key) {
            staged.follow(write);
        }
    }

    /// Removes a cell from the key's hidden copies, because the store is about to remove that cell
    /// from the key itself. A copy keeps the cell if the copy got it from a fragment.
    pub(crate) fn follow_removal(&mut self, key: &Key, name: &CellName, contents: &Contents) {
        for staged in self.0.iter_mut().filter(|it| it.key == *key) {
            let first_id = |cells: &KeyCells| cells.get(name).map(|it| it.first_id());
            if first_id(&staged.cells) == first_id(&contents.cells_or_none(key)) {
                staged.cells.remove(name);
            }
        }
    }

    /// True if the TTL overrides and Redis string cells of `key` came in the fragments of `page`,
    /// instead of in the page itself.
    pub(crate) fn has_incarnations_of(&self, page: Option<StagedPage>, key: &Key) -> bool {
        let number = page.map(|it| it.number);
        self.0
            .iter()
            .any(|it| Some(it.number) == number && it.key == *key && it.has_incarnations)
    }

    pub(crate) fn keys_of(&self, number: u64) -> Vec<Key> {
        let staged = self.0.iter().filter(|it| it.number == number);
        staged.map(|it| it.key.clone()).collect()
    }

    /// Removes and returns the hidden copies of the repair request `number`. All of the request's
    /// fragments must have arrived.
    pub(crate) fn take(&mut self, number: u64) -> Vec<StagedKey> {
        let staged: Vec<_> = self.0.extract_if(.., |it| it.number == number).collect();
        debug_assert!(
            !staged.is_empty()
                && staged
                    .iter()
                    .all(|it| it.progress == StagingProgress::Complete)
        );
        staged
    }

    /// Drops the hidden copies of all repair requests that are not in `numbers`.
    pub(crate) fn retain(&mut self, numbers: &[u64]) {
        self.0.retain(|it| numbers.contains(&it.number));
    }

    pub(crate) fn cell_count(&self) -> usize {
        self.0.iter().map(|it| it.cells.len()).sum()
    }
}

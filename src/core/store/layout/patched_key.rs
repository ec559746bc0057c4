//! The in-memory representation of a key that has cells. A small, idle key is packed to save
//! memory.
//!
//! Only this module knows whether a key is packed. [`KeyCells`] is the unpacked *working form*,
//! which implements the merge rules. Other modules borrow that form for one read through
//! [`PatchedKey::cells`], or for one change through [`PatchedKey::edit`]. Properties that scans and
//! the ledger need for many keys have their own methods, which usually avoid unpacking.

use std::borrow::Cow;

use super::table::SharedParts;
use crate::core::accounting::schedule::{ByCleanup, Cleanup};
use crate::core::accounting::summary::StoreSummary;
use crate::core::clock::watermark::Watermark;
use crate::core::crdt::{KeyCells, LoneString, PackedCells};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::write::cell::CellChange;
use crate::core::write::{Content, Dependencies, Write};

/// The representation of a key's cells: editable, packed to save memory, or a single Redis string.
#[derive(Debug, Clone)]
enum Form {
    /// The editable form. It is used for a key that is large, was changed recently, or has had no
    /// change except to its TTL.
    Working(Box<KeyCells>),
    Packed(Box<PackedCells>),
    String(LoneString),
}

/// A key, its cells, and the times at which the cells are next due for cleanup.
#[derive(Debug, Clone)]
pub(crate) struct PatchedKey {
    key: Key,
    form: Form,
    /// A copy of [`KeyCells::cleanup_times`], so that a scan of the slot follows no pointer.
    due: ByCleanup<Timestamp>,
}

/// The methods that change the state.
impl PatchedKey {
    pub(crate) fn new(key: Key, cells: KeyCells) -> Self {
        Self {
            key,
            due: cells.cleanup_times(),
            form: Form::Working(Box::new(cells)),
        }
    }

    /// Unpacks the key, and runs `change` on its cells. The key stays unpacked until
    /// [`Self::pack`].
    pub(crate) fn edit<T>(&mut self, change: impl FnOnce(&mut KeyCells) -> T) -> T {
        self.unpack();
        let Form::Working(cells) = &mut self.form else {
            unreachable!("the key was just unpacked");
        };
        let result = change(cells);
        cells.shrink();
        self.due = cells.cleanup_times();
        result
    }

    /// Applies a patch to the key; see [`KeyCells::apply`]. If the key holds only a Redis string,
    /// such as a session, its value or deadline is usually updated in place without unpacking.
    pub(crate) fn apply(
        &mut self,
        changes: &[CellChange],
        deps: &Dependencies,
        shared: &mut SharedParts,
    ) -> Option<Timestamp> {
        if let Form::String(string) = &mut self.form
            && let Some(visible_from) = string.apply(changes, deps, |it| shared.writer(it))
        {
            self.due[Cleanup::Expire] = string.live_until();
            return Some(visible_from);
        }
        self.edit(|cells| cells.apply(changes, deps))
    }

    pub(crate) fn unpack(&mut self) {
        if let Cow::Owned(cells) = self.cells() {
            self.form = Form::Working(Box::new(cells));
        }
    }

    /// Packs the key if it is small. That changes neither its summary nor the result of any read.
    pub(crate) fn pack(&mut self, shared: &mut SharedParts) {
        let Form::Working(cells) = &self.form else {
            return;
        };
        if let Some(string) = LoneString::of(cells, |writer| shared.writer(writer)) {
            self.form = Form::String(string);
        } else if let Some(packed) = PackedCells::of(cells) {
            self.form = Form::Packed(Box::new(packed));
        }
    }

    /// Packs a key that has only a Redis string. The next SET can change that packed form in place,
    /// so the key need not stay in the cache of unpacked keys.
    pub(crate) fn pack_if_string(&mut self, shared: &mut SharedParts) {
        if self.as_working().is_some_and(KeyCells::is_lone_string) {
            self.pack(shared);
        }
    }

    /// Defragments a packed key by moving it to new allocations. Returns the number of copied bytes
    /// for a Redis string, and zero for any other key.
    pub(crate) fn reallocate(&mut self) -> usize {
        match &mut self.form {
            Form::Working(_) => {}
            Form::Packed(packed) => self.form = Form::Packed(packed.clone()),
            Form::String(string) => return string.reallocate(),
        }
        0
    }

    /// Frees the stable dependencies of the cells that were written at or before `gc_horizon`. A
    /// single `base` timestamp replaces those dependencies. Returns a summary with the freed bytes.
    pub(crate) fn prune(&mut self, gc_horizon: Timestamp, stable: &Watermark) -> StoreSummary {
        let bytes = match &mut self.form {
            Form::Working(cells) => cells.prune(gc_horizon, stable),
            Form::Packed(packed) => packed.prune(gc_horizon, stable),
            Form::String(string) => string.prune(gc_horizon, stable),
        } as u64;
        let is_dead = self.live_until() == Timestamp::ZERO;
        StoreSummary {
            bytes,
            tombstone_bytes: if is_dead { bytes } else { 0 },
            ..StoreSummary::default()
        }
    }
}

/// The methods that only read the state.
impl PatchedKey {
    /// Returns the key's cells for a read. A packed key is unpacked into a temporary copy.
    pub(crate) fn cells(&self) -> Cow<'_, KeyCells> {
        match &self.form {
            Form::Working(cells) => Cow::Borrowed(cells),
            Form::Packed(packed) => Cow::Owned(packed.unpack()),
            Form::String(string) => Cow::Owned(string.unpack()),
        }
    }

    /// Returns the number of cells that each call of [`PatchedKey::cells`] unpacks.
    pub(crate) fn packed_len(&self) -> usize {
        match &self.form {
            Form::Working(_) => 0,
            Form::Packed(packed) => packed.len(),
            Form::String(string) => string.len(),
        }
    }

    /// Returns the key's Redis string, if the key is packed and has nothing else.
    pub(crate) fn as_lone_string(&self) -> Option<&LoneString> {
        match &self.form {
            Form::String(string) => Some(string),
            Form::Working(_) | Form::Packed(_) => None,
        }
    }

    pub(crate) fn as_working(&self) -> Option<&KeyCells> {
        match &self.form {
            Form::Working(cells) => Some(cells),
            Form::Packed(_) | Form::String(_) => None,
        }
    }

    /// Returns the bytes that the key counts against the limit of the cache of unpacked keys. The
    /// result is zero for a key that is packed or large.
    pub(crate) fn busy_weight(&self) -> usize {
        let busy = self.as_working().filter(|it| it.is_small());
        busy.map_or(0, KeyCells::working_weight)
    }

    pub(crate) fn key(&self) -> &Key {
        &self.key
    }

    /// Returns the times of the next cleanups, including the cleanup of the key's version.
    pub(crate) fn due(&self) -> &ByCleanup<Timestamp> {
        &self.due
    }

    /// Returns the number of cells, including TTL overrides.
    pub(crate) fn len(&self) -> usize {
        match &self.form {
            Form::Working(cells) => cells.len(),
            Form::Packed(packed) => packed.len(),
            Form::String(string) => string.len(),
        }
    }

    /// Returns the latest timestamp among the key's TTL overrides and applied patches.
    pub(crate) fn newest(&self) -> Option<Timestamp> {
        match &self.form {
            Form::Working(cells) => cells.newest().map(|id| id.timestamp),
            Form::Packed(packed) => Some(packed.newest()),
            Form::String(string) => Some(string.newest()),
        }
    }

    /// Returns the time at which the key expires: zero if it has no value, and `Timestamp::MAX` if
    /// it never expires.
    pub(crate) fn live_until(&self) -> Timestamp {
        match &self.form {
            Form::Working(cells) => cells.live_until(),
            Form::Packed(packed) => packed.live_until,
            Form::String(string) => string.live_until(),
        }
    }

    /// Returns the content that the key's last PUT wrote, if a later TTL change or Redis SET has
    /// overridden that content.
    pub(crate) fn original_content(&self) -> Option<Content> {
        match &self.form {
            Form::Working(cells) => cells.original_content(),
            Form::Packed(packed) => packed.original_content(),
            Form::String(string) => string.original_content(),
        }
    }

    /// True while the cells have dependencies that [`KeyCells::prune`] may drop later.
    pub(crate) fn has_unpruned(&self) -> bool {
        match &self.form {
            Form::Working(cells) => cells.has_unpruned(),
            Form::Packed(packed) => packed.has_unpruned(),
            Form::String(string) => string.has_unpruned(),
        }
    }

    /// Returns the counts, bytes and hashes that the cells add to their slot's summary. The hashes
    /// omit the cells that expire before `cutoff`.
    pub(crate) fn summary(&self, cutoff: Timestamp) -> StoreSummary {
        let of_string = self
            .as_lone_string()
            .and_then(|it| it.summary(&self.key, cutoff));
        of_string.unwrap_or_else(|| self.cells().summary(&self.key, cutoff))
    }

    /// Returns the writes that recreate all cells. The cells are split over many small writes,
    /// because a set member takes far more memory in a write than in the store.
    pub(crate) fn to_writes(&self) -> Box<dyn Iterator<Item = Write> + '_> {
        match self.cells() {
            Cow::Borrowed(cells) => Box::new(cells.to_writes(&self.key)),
            Cow::Owned(cells) => {
                Box::new(cells.to_writes(&self.key).collect::<Vec<_>>().into_iter())
            }
        }
    }
}

//! The most bytes that a series of writes can take in a store.

use std::collections::BTreeMap;

use causet::core::id::Key;

use super::super::ledger::may_have_cells;

/// A plain key holds its largest version at most, and a patched key may hold all its writes.
#[derive(Debug, Default)]
pub(super) struct SizeBound<'a>(BTreeMap<&'a Key, u64>);

impl<'a> SizeBound<'a> {
    pub(super) fn count(&mut self, key: &'a Key, bytes: u64) {
        let size = self.0.entry(key).or_insert(0);
        *size = if may_have_cells(key) {
            *size + bytes
        } else {
            bytes.max(*size)
        };
    }

    pub(super) fn total(&self) -> u64 {
        self.0.values().sum()
    }
}

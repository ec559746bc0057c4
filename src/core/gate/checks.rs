//! Detects that a key has changed while the store was checking a write to it (ADR 8).
//!
//! The check is asynchronous. Other writes to the key may be sent to the store before the result
//! comes back. They are applied before the checked write, although the check has not seen them.
//!
//! Invariant: a key has an entry if and only if a check of that key is in progress.

use super::key_map::KeyMap;
use crate::core::id::Key;
use crate::core::write::Write;

/// A key's counts of new versions and patches at the start of a check. If the counts differ at the
/// end of the check, the key has changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct CheckStamp {
    versions: u64,
    patches: u64,
}

/// How a key has changed while the store was checking a write to it. If the key got both a patch
/// and a new version, `Version` applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Interference {
    None,
    /// The key has only been patched.
    Patch,
    /// The key may have a new version, which also erases a counter's running totals.
    Version,
}

/// The number of a key's unanswered checks, and the counts of its changes since this entry was
/// made.
#[derive(Debug, Default)]
struct CheckedKey {
    open: usize,
    changes: CheckStamp,
}

/// The keys with a write that the store is still checking. Detects if such a key changes meanwhile.
#[derive(Debug, Default)]
pub(super) struct OpenChecks {
    keys: KeyMap<CheckedKey>,
}

impl OpenChecks {
    /// Records a new check. The caller must pass the returned stamp to [`OpenChecks::end`].
    pub(super) fn begin(&mut self, key: &Key) -> CheckStamp {
        let checked = self.keys.get_or_insert_default(key);
        checked.open += 1;
        checked.changes
    }

    /// True while a write to `key` is being checked.
    pub(super) fn is_open(&self, key: &Key) -> bool {
        self.keys.get(key).is_some()
    }

    /// Counts each of `writes`, which are on their way to the store, as a change of its key.
    pub(super) fn record(&mut self, writes: &[Write]) {
        if self.keys.is_empty() {
            return;
        }
        for write in writes {
            match self.keys.get_mut(&write.key) {
                Some(checked) if write.is_patch() => checked.changes.patches += 1,
                Some(checked) => checked.changes.versions += 1,
                None => {}
            }
        }
    }

    /// Counts a repair page as a change of every key under check, because a page may also remove
    /// keys that it does not name.
    pub(super) fn record_page(&mut self) {
        for checked in self.keys.values_mut() {
            checked.changes.versions += 1;
        }
    }

    /// Ends the check that began with `stamp`, and returns how `key` has changed since then.
    pub(super) fn end(&mut self, key: &Key, stamp: CheckStamp) -> Interference {
        let Some(checked) = self.keys.get_mut(key) else {
            return Interference::Version;
        };
        let changes = checked.changes;
        checked.open -= 1;
        if checked.open == 0 {
            self.keys.remove(key);
        }
        if changes.versions != stamp.versions {
            Interference::Version
        } else if changes.patches != stamp.patches {
            Interference::Patch
        } else {
            Interference::None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::store::Store;
    use crate::core::testing::{increment, patch_write, write_after};

    #[test]
    fn each_check_learns_of_the_changes_to_its_own_key_since_its_own_start() {
        let version = write_after(2, 5, &[]);
        let key = version.key.clone();
        let patch = patch_write(&Store::default(), &key, &increment(1), version.id(), None);
        let mut checks = OpenChecks::default();
        let first = checks.begin(&key);
        checks.record(&[version]);
        let second = checks.begin(&key);
        checks.record(&[patch.unwrap()]);
        let third = checks.begin(&key);
        checks.record(&[write_after(2, 6, &[])]);
        assert_eq!(
            [first, second, third].map(|stamp| checks.end(&key, stamp)),
            [
                Interference::Version,
                Interference::Patch,
                Interference::None
            ]
        );
        assert!(checks.keys.is_empty());
    }

    #[test]
    fn a_page_of_a_repair_may_have_changed_any_key() {
        let key = Key::placeholder();
        let mut checks = OpenChecks::default();
        let stamp = checks.begin(&key);
        checks.record_page();
        assert_eq!(checks.end(&key, stamp), Interference::Version);
    }
}

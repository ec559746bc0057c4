//! Shares one allocation among versions with equal dependencies.
//!
//! Many versions depend on the same writes, for example those from clients that have observed
//! nothing. Each version arrives with its own copy of its dependencies. The interner replaces that
//! copy with an equal one that it has seen recently, which saves memory.
//!
//! The interner is a hash table with [`TABLE_SIZE`] entries. It holds weak references, so
//! dependencies are freed with the last version that uses them. It shares an entry only after
//! checking it for equality. A hash collision therefore only costs memory.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, Weak};

use xxhash_rust::xxh3::Xxh3;

use crate::core::causality::write::{Dependencies, Version};

/// The number of entries in the interner's hash table. Each entry is one weak pointer. An entry
/// whose dependencies are no longer in use also keeps 40 bytes allocated.
const TABLE_SIZE: u16 = 1_024;

/// A fixed-size cache of recently seen dependencies.
pub(super) struct Interner(Vec<Weak<Dependencies>>);

impl Interner {
    /// Returns an empty interner.
    pub(super) fn new() -> Self {
        Self((0..TABLE_SIZE).map(|_| Weak::new()).collect())
    }

    /// Returns a cached allocation equal to `deps` if one exists; otherwise caches and returns
    /// `deps`.
    pub(super) fn intern(&mut self, deps: Arc<Dependencies>) -> Arc<Dependencies> {
        let mut hash = Xxh3::new();
        deps.hash(&mut hash);
        let index = hash.finish() % u64::from(TABLE_SIZE);
        let known = &mut self.0[usize::try_from(index).unwrap_or(0)];
        if let Some(equal) = known.upgrade().filter(|known| *known == deps) {
            return equal;
        }
        *known = Arc::downgrade(&deps);
        deps
    }

    /// Replaces the dependencies of `version` with an equal cached copy, if there is one. Does
    /// nothing if another reference to the version exists, because the version is then immutable.
    pub(super) fn intern_deps(&mut self, version: &mut Arc<Version>) {
        if let Some(version) = Arc::get_mut(version) {
            version.deps = self.intern(version.deps.clone());
        }
    }
}

impl Default for Interner {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for Interner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Interner")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::{write_after, write_id};

    #[test]
    fn equal_dependencies_share_an_allocation_and_different_ones_do_not() {
        let mut interner = Interner::new();
        let after = |n: u64| write_after(1, n, &[write_id(2, 7), write_id(3, n / 3 + 1)]).version;
        let mut versions = [after(1), after(2), after(3)];
        for version in &mut versions {
            interner.intern_deps(version);
        }
        let [one, two, other] = versions.map(|version| version.deps.clone());
        assert!(Arc::ptr_eq(&one, &two));
        assert_eq!(other, after(3).deps);
        assert_eq!(one, after(1).deps);
    }

    #[test]
    fn a_shared_version_is_left_unchanged() {
        let mut interner = Interner::new();
        let cached = interner.intern(write_after(1, 1, &[write_id(2, 7)]).version.deps.clone());
        let mut version = write_after(1, 2, &[write_id(2, 7)]).version;
        let shared = version.clone();
        interner.intern_deps(&mut version);
        assert!(Arc::ptr_eq(&shared, &version) && !Arc::ptr_eq(&cached, &version.deps));
    }

    #[test]
    fn the_interner_does_not_keep_unused_dependencies_alive() {
        let mut interner = Interner::new();
        let deps = interner.intern(write_after(1, 1, &[write_id(2, 7)]).version.deps.clone());
        let alive = Arc::downgrade(&deps);
        drop(deps);
        assert!(alive.upgrade().is_none());
    }
}

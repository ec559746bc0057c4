//! Equal dependencies are kept once.
//!
//! Many versions depend on the same writes: all those of clients that have observed nothing, or that have read the same before they
//! wrote. Each comes with dependencies of its own, from a request or a peer's message; the store would keep them all.
//! Here they are looked up among those met lately, and if there are equal ones, these take their place.
//!
//! The table has a place for each of [`PLACES`] hashes and holds nothing alive: the last version that goes takes its
//! dependencies with it. What is found is compared as a whole, so a collision costs memory and nothing else.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, Weak};

use xxhash_rust::xxh3::Xxh3;

use crate::core::causality::write::{Dependencies, Version};

/// Dependencies remembered; a pointer each, and 40 bytes of each that is not in use any more.
const TABLE_SIZE: u16 = 1_024;

/// Dependencies that were met lately.
pub(super) struct Interner(Vec<Weak<Dependencies>>);

impl Interner {
    /// None were met.
    pub(super) fn new() -> Self {
        Self((0..TABLE_SIZE).map(|_| Weak::new()).collect())
    }

    /// These, or equal ones that are in use already.
    pub(super) fn intern(&mut self, past: Arc<Dependencies>) -> Arc<Dependencies> {
        let mut hash = Xxh3::new();
        past.hash(&mut hash);
        let place = hash.finish() % u64::from(TABLE_SIZE);
        let known = &mut self.0[usize::try_from(place).unwrap_or(0)];
        if let Some(equal) = known.upgrade().filter(|known| *known == past) {
            return equal;
        }
        *known = Arc::downgrade(&past);
        past
    }

    /// Has this version share its dependencies, unless somebody else holds the version already.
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
    fn equal_dependencies_are_one_and_others_stay_apart() {
        let mut interner = Interner::new();
        let after = |n: u64| write_after(1, n, &[write_id(2, 7), write_id(3, n / 3 + 1)]).version;
        let mut versions = [after(1), after(2), after(3)];
        for version in &mut versions {
            interner.intern_deps(version);
        }
        let [one, two, other] = versions.map(|version| version.deps.clone());
        assert!(Arc::ptr_eq(&one, &two));
        assert_eq!(other, after(3).deps);
    }

    #[test]
    fn what_no_version_depends_on_any_more_is_let_go() {
        let mut interner = Interner::new();
        let past = interner.intern(write_after(1, 1, &[write_id(2, 7)]).version.deps.clone());
        let alive = Arc::downgrade(&past);
        drop(past);
        assert!(alive.upgrade().is_none());
    }
}

//! Makes a node's patches of one key take turns (protocol §22).
//!
//! A patch first has the store check its key, and then builds on the result. Two increments that
//! were checked together would both build on the same total, and one would be lost. Repeating the
//! check, as a conditional write does, would cost a hot key one check for each waiting patch.
//!
//! Increments that continue one total can share a check, because each follows from the one before.
//! Only those that already waited when the check began may do so: a later one may depend on writes
//! that the check has not seen.

use std::collections::{BTreeMap, VecDeque};

use crate::core::id::Key;

/// The most patches that share another's check. A longer run would delay other keys' requests.
const FOLLOWERS_MAX: usize = 64;

#[derive(Debug)]
struct Turn<T> {
    waiting: VecDeque<T>,
    /// True if the key may have had a new version since its check began.
    is_outdated: bool,
}

/// The keys that have a patch in progress, each with the patches that wait for it.
#[derive(Debug)]
pub struct Turns<T> {
    keys: BTreeMap<Key, Turn<T>>,
    waiting: usize,
}

impl<T> Default for Turns<T> {
    fn default() -> Self {
        Self {
            keys: BTreeMap::new(),
            waiting: 0,
        }
    }
}

impl<T> Turns<T> {
    /// Returns the patch if its turn begins at once. Otherwise [`Turns::pass`] returns it later.
    pub fn join(&mut self, key: &Key, patch: T) -> Option<T> {
        if let Some(turn) = self.keys.get_mut(key) {
            turn.waiting.push_back(patch);
            self.waiting += 1;
            return None;
        }
        let turn = Turn {
            waiting: VecDeque::new(),
            is_outdated: false,
        };
        self.keys.insert(key.clone(), turn);
        Some(patch)
    }

    /// Ends the turn of a key's patch. Returns the patch whose turn begins, if one waits.
    pub fn pass(&mut self, key: &Key) -> Option<T> {
        let turn = self.keys.get_mut(key)?;
        turn.is_outdated = false;
        let next = turn.waiting.pop_front();
        if next.is_some() {
            self.waiting -= 1;
        } else {
            self.keys.remove(key);
        }
        next
    }

    /// Returns how many of the key's waiting patches may share a check that begins now.
    pub fn followers(&self, key: &Key) -> usize {
        let turn = self.keys.get(key);
        turn.map_or(0, |turn| turn.waiting.len().min(FOLLOWERS_MAX))
    }

    /// Records that a key gets a new version, which may erase the total that a check has found.
    pub fn outdate(&mut self, key: &Key) {
        if let Some(turn) = self.keys.get_mut(key) {
            turn.is_outdated = true;
        }
    }

    /// Like [`Turns::outdate`], for all keys.
    pub fn outdate_all(&mut self) {
        for turn in self.keys.values_mut() {
            turn.is_outdated = true;
        }
    }

    /// True if the check of the key's patch must be repeated. The next check starts afresh.
    pub fn take_outdated(&mut self, key: &Key) -> bool {
        let turn = self.keys.get_mut(key);
        turn.is_some_and(|turn| std::mem::take(&mut turn.is_outdated))
    }

    /// True if no patch is in progress.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Returns the number of patches whose turn has not begun.
    pub fn waiting(&self) -> usize {
        self.waiting
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_patches_of_one_key_get_their_turns_in_order_and_other_keys_do_not_wait() {
        let [one, other] = ["a", "b"].map(|it| Key::new(it).unwrap());
        let mut turns = Turns::default();
        let joined =
            [(&one, 1), (&one, 2), (&other, 3), (&one, 4)].map(|(key, n)| turns.join(key, n));
        assert_eq!(
            (joined, turns.waiting()),
            ([Some(1), None, Some(3), None], 2)
        );
        assert_eq!([&one, &other].map(|key| turns.followers(key)), [2, 0]);
        let passed = [&one, &other, &one, &one].map(|key| turns.pass(key));
        assert_eq!(passed, [Some(2), None, Some(4), None]);
        assert!(turns.is_empty());
    }
}

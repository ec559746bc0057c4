//! Serializes a node's patches of each key: a patch has the key's *turn* from its check until its
//! write, and later patches wait in a queue (protocol §22).
//!
//! A patch is a read-modify-write: the store first checks the key, and the patch then builds on the
//! result. Two increments that were checked together would both build on the same total, and one
//! would be lost. Retrying on conflict, as conditional writes do, would make a hot key repeat the
//! check of every waiting patch.
//!
//! Consecutive increments of one running total can share a check, because each new total follows
//! from the previous one. Only the increments that were already queued when the check began may
//! share it. A later increment may depend on writes that the check has not seen.

use std::collections::VecDeque;

use super::key_map::KeyMap;
use crate::core::id::Key;

/// The most queued patches that may reuse the store's check of one earlier patch. A larger batch
/// would delay the requests for other keys.
const FOLLOWERS_MAX: usize = 64;

/// The keys that have a patch in progress, each with the later patches that are queued behind that
/// patch.
#[derive(Debug)]
pub(super) struct PatchQueues<T> {
    keys: KeyMap<VecDeque<T>>,
    waiting: usize,
}

impl<T> Default for PatchQueues<T> {
    fn default() -> Self {
        Self {
            keys: KeyMap::default(),
            waiting: 0,
        }
    }
}

impl<T> PatchQueues<T> {
    /// Returns `patch` if it can start at once, because no other patch of its key is in progress.
    /// Otherwise queues the patch, and [`PatchQueues::pass`] returns it later.
    pub(super) fn join(&mut self, key: &Key, patch: T) -> Option<T> {
        if self.try_take(key) {
            return Some(patch);
        }
        self.keys.get_or_insert_default(key).push_back(patch);
        self.waiting += 1;
        None
    }

    /// Takes the turn of `key` for a patch, unless another patch has it.
    pub(super) fn try_take(&mut self, key: &Key) -> bool {
        let is_free = self.keys.get(key).is_none();
        if is_free {
            self.keys.get_or_insert_default(key);
        }
        is_free
    }

    /// Records that the key's patch in progress has ended. Returns the next queued patch, if any,
    /// which is then in progress.
    pub(super) fn pass(&mut self, key: &Key) -> Option<T> {
        let turn = self.keys.get_mut(key)?;

        let next = turn.pop_front();
        if next.is_some() {
            self.waiting -= 1;
        } else {
            self.keys.remove(key);
        }
        next
    }

    /// Returns how many of the key's queued patches may reuse the result of a check that begins
    /// now.
    pub(super) fn followers(&self, key: &Key) -> usize {
        let turn = self.keys.get(key);
        turn.map_or(0, |turn| turn.len().min(FOLLOWERS_MAX))
    }

    /// Returns the number of queued patches, over all keys.
    pub(super) fn waiting(&self) -> usize {
        self.waiting
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_patches_of_one_key_get_their_turns_in_order_and_other_keys_do_not_wait() {
        let [one, other] = ["a", "b"].map(|it| Key::new(it).unwrap());
        let mut patch_queues = PatchQueues::default();
        let joined = [(&one, 1), (&one, 2), (&other, 3), (&one, 4)]
            .map(|(key, n)| patch_queues.join(key, n));
        assert_eq!(
            (joined, patch_queues.waiting()),
            ([Some(1), None, Some(3), None], 2)
        );
        assert_eq!(
            [&one, &other].map(|key| patch_queues.followers(key)),
            [2, 0]
        );
        let passed = [&one, &other, &one, &one].map(|key| patch_queues.pass(key));
        assert_eq!(passed, [Some(2), None, Some(4), None]);
        assert!(patch_queues.keys.is_empty());
    }
}

//! The writes to counters and sets that a session has seen.

use fixedbitset::FixedBitSet;

/// The causal past of a session: the writes that every later read of the session must reflect.
/// `Past::default()` is the empty past of a new session.
#[derive(Debug, Clone, Default)]
pub struct Past {
    /// The lowest value that the session may read from each counter, by the counter's index.
    counts: Vec<u64>,
    /// The additions and removals that the session has seen in each set, by the set's index.
    sets: Vec<SetPast>,
}

/// The additions and removals that a session has seen in one set. Each bit stands for one member.
#[derive(Debug, Clone, Default)]
pub(super) struct SetPast {
    pub(super) added: FixedBitSet,
    pub(super) removed: FixedBitSet,
}

impl Past {
    /// Adds everything that another session has seen. This models a request that carries the
    /// metadata of both sessions.
    pub fn join(&mut self, other: &Self) {
        for (slot, &count) in other.counts.iter().enumerate() {
            let own = self.count(slot);
            *own = count.max(*own);
        }
        for (slot, set) in other.sets.iter().enumerate() {
            let own = self.set(slot);
            own.added.union_with(&set.added);
            own.removed.union_with(&set.removed);
        }
    }

    pub(super) fn count(&mut self, slot: usize) -> &mut u64 {
        grown_to(&mut self.counts, slot)
    }

    pub(super) fn set(&mut self, slot: usize) -> &mut SetPast {
        grown_to(&mut self.sets, slot)
    }
}

fn grown_to<T: Default>(items: &mut Vec<T>, index: usize) -> &mut T {
    items.resize_with(items.len().max(index + 1), T::default);
    &mut items[index]
}

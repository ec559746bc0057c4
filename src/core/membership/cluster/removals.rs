//! An operator's decisions about the view: who was removed, who was taken back.
//!
//! One mark per member; the latest wins, so replicas agree whatever the order in which marks reach them. A mark means lives, not addresses:
//! who restarts is free of it.

use serde::{Deserialize, Serialize};

use super::ClusterState;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Member};

/// Marks that are kept; beyond, the earliest go.
const REMOVALS_MAX: usize = 256;

/// An operator's decision about one member; the largest wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RemovalMark {
    /// When it was decided.
    pub decided_at: Timestamp,
    /// Removed (DELETE), or taken back (PUT).
    pub removed: bool,
    /// The lives up to this one are meant; a later one is free of the mark.
    pub generation: Generation,
}

impl ClusterState {
    /// Whether this life of a member stands removed.
    pub fn is_removed(&self, member: Member, generation: Generation) -> bool {
        let mark = self.removals.get(&member);
        mark.is_some_and(|mark| mark.removed && generation <= mark.generation)
    }

    /// Records an operator's decision that is made here and now, later than all that are known.
    pub fn set_removal_mark(
        &mut self,
        member: Member,
        generation: Generation,
        removed: bool,
        wall_ms: u64,
    ) {
        let latest = self.removals.values().map(|mark| mark.decided_at).max();
        let at = latest.unwrap_or_default().tick(Timestamp::ZERO, wall_ms);
        self.removals.insert(
            member,
            RemovalMark {
                decided_at: at,
                removed,
                generation,
            },
        );
        self.prune_removals();
    }

    /// Takes over the marks that the other one knows.
    pub(super) fn merge_removals(&mut self, other: &Self) {
        for (member, mark) in &other.removals {
            let known = self.removals.entry(*member).or_insert(*mark);
            *known = (*known).max(*mark);
        }
        self.prune_removals();
    }

    fn prune_removals(&mut self) {
        while self.removals.len() > REMOVALS_MAX {
            let earliest = self
                .removals
                .iter()
                .min_by_key(|(member, mark)| (**mark, **member));
            if let Some(member) = earliest.map(|(member, _)| *member) {
                self.removals.remove(&member);
            }
        }
    }
}

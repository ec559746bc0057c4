//! Removal marks: operators' decisions to remove a member from the view or to add it back.
//!
//! Each member has at most one mark and the latest mark wins, so nodes agree regardless of the
//! order in which marks arrive. A mark applies only to the member's runs so far. A removed node
//! that restarts is therefore back in the view.

use serde::{Deserialize, Serialize};

use super::ClusterState;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Member};

/// The maximum number of recorded decisions to remove a member or add it back. Above this limit,
/// the state drops the oldest decisions.
const REMOVALS_MAX: usize = 256;

/// An operator's decision to remove a member from the view or to add it back. Merging keeps the
/// latest mark.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RemovalMark {
    /// The time of the decision.
    pub decided_at: Timestamp,
    /// True if the member was removed (`DELETE /view`), false if it was added (`PUT /view`).
    pub removed: bool,
    /// The decision applies to this generation (run) of the member and to earlier ones.
    pub generation: Generation,
}

impl ClusterState {
    /// True if an operator has removed this generation of `member` from the view.
    pub fn is_removed(&self, member: Member, generation: Generation) -> bool {
        let mark = self.removals.get(&member);
        mark.is_some_and(|mark| mark.removed && generation <= mark.generation)
    }

    /// Records an operator's decision to remove `member` from the view or to add it back. The
    /// decision gets a later timestamp than all known ones, even if the wall clock is behind.
    pub fn set_removal_mark(
        &mut self,
        member: Member,
        generation: Generation,
        removed: bool,
        wall_ms: u64,
    ) {
        let latest = self.removals.values().map(|mark| mark.decided_at).max();
        let decided_at = latest.unwrap_or_default().tick(Timestamp::ZERO, wall_ms);
        self.removals.insert(
            member,
            RemovalMark {
                decided_at,
                removed,
                generation,
            },
        );
        self.prune_removals();
    }

    /// Merges the removal marks (decisions to remove or add back a member) from `other`, keeping
    /// the later mark for each member.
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

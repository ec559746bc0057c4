//! Decisions to forget a member.
//!
//! To forget a node means only that the other members stop waiting for its writes. They can then
//! advance their watermarks and collect tombstones without it. If the node returns, it takes a
//! later generation, keeps its data, and fetches the writes that it missed. Nodes merge these
//! decisions separately for each member.

use serde::{Deserialize, Serialize};

use super::ClusterState;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Member};

/// A decision to forget a member also applies to runs of that member that start up to this long
/// after the decision. The margin allows for differences between the nodes' wall clocks.
const CLOCK_MARGIN_MS: u64 = 100;

/// A decision to forget a member, that is, to stop waiting for its writes. Of two decisions about
/// the same member, the later one wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ForgetDecision {
    /// The deciding node's wall clock at the time of the decision.
    pub decided_at: Timestamp,
    /// The node that decided.
    pub decided_by: Member,
    /// True if an operator requested the decision, false if the node made the decision
    /// automatically.
    pub by_operator: bool,
}

impl ForgetDecision {
    /// Returns the largest generation that a run of the member can have if that run started before
    /// this decision. A generation encodes the start time of its run.
    fn last_generation(self) -> Generation {
        Generation::new(self.decided_at.ms() + CLOCK_MARGIN_MS, u64::MAX)
    }
}

/// A node's address and generation, which together identify one run of the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeIdentity {
    /// The node.
    pub member: Member,
    /// The generation, which tells this run of the node from its other runs.
    pub generation: Generation,
}

impl ClusterState {
    /// Stops waiting for `member`. This applies to every generation (run) that the member has
    /// started so far, including those that this node has not heard of.
    pub fn forget(&mut self, member: Member, mut decision: ForgetDecision) {
        // Make the decision later than the previous one, so that it wins the merge. An operator's
        // decision must replace an automatic one even if this node's clock is slow.
        if let Some(earlier) = self.forget_decisions.get(&member) {
            decision.decided_at = decision.decided_at.max(earlier.decided_at.next());
        }
        let until = decision.last_generation();
        let record = self.records.entry(member).or_default();
        record.generation = record.generation.max(until);
        record.forgotten = true;
        self.forget_decisions.insert(member, decision);
        self.prune_forgotten();
    }

    /// Returns each member that the cluster has forgotten at some time, with the latest such
    /// decision.
    pub fn forget_decisions(&self) -> impl Iterator<Item = (Member, ForgetDecision)> + '_ {
        let decisions = self.forget_decisions.iter();
        decisions.map(|(member, decision)| (*member, *decision))
    }

    /// True if `generation` started before a decision to forget `member`, even if the member has
    /// returned since.
    pub fn was_forgotten(&self, member: Member, generation: Generation) -> bool {
        let decision = self.forget_decisions.get(&member);
        decision.is_some_and(|decision| generation <= decision.last_generation())
    }

    /// True if this run of the node is over: the cluster has stopped waiting for this run, or knows
    /// of a later run.
    pub fn has_ended(&self, node: NodeIdentity) -> bool {
        self.is_forgotten(node.member, node.generation)
            || self.generation(node.member) > node.generation
    }

    /// True if `member` is *away*: the cluster has automatically stopped waiting for it, it has not
    /// returned, and no operator has forgotten it. No watermark waits for such a member, but it may
    /// hold data that no other node has.
    pub fn is_away(&self, member: Member) -> bool {
        let decision = self.forget_decisions.get(&member);
        decision.is_some_and(|decision| !decision.by_operator) && !self.is_member(member)
    }

    /// Returns the members that were forgotten automatically and have not returned
    /// ([away](Self::is_away)), sorted.
    pub fn away_members(&self) -> impl Iterator<Item = Member> + '_ {
        let decided = self.forget_decisions.keys().copied();
        decided.filter(|member| self.is_away(*member))
    }

    /// Records that the node at `old` has moved to the address `new` with its data, so that `old`
    /// stops counting as [away](Self::is_away). If `old` was forgotten after `new` started, the
    /// decision may concern another node at the old address, and is left unchanged.
    pub(super) fn end_absence(&mut self, old: Member, new: Member) {
        let moved_at = Timestamp::from_ms(self.generation(new).wall_ms() + CLOCK_MARGIN_MS);
        if self.is_away(old)
            && let Some(decision) = self.forget_decisions.get_mut(&old)
        {
            decision.by_operator = decision.decided_at <= moved_at;
        }
    }

    /// Returns the forgotten members that the cluster still tries to contact, sorted.
    pub fn probed_members(&self) -> impl Iterator<Item = Member> + '_ {
        let known = self.known_members();
        known.filter(|member| !self.is_member(*member) && !self.is_retired(*member))
    }

    /// True if an operator has told the cluster to forget the member, and has not added it back. No
    /// node contacts such a member, because the member's address may belong to another cluster by
    /// now.
    pub fn is_retired(&self, member: Member) -> bool {
        let decision = self.forget_decisions.get(&member);
        let by_operator = decision.is_some_and(|decision| decision.by_operator);
        by_operator && !self.is_member(member) && self.is_removed(member, Generation::UNKNOWN)
    }
}

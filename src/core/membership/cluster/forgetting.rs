//! Decisions to forget a member.
//!
//! Forgetting only means that no member waits for the node: watermarks advance and tombstones are
//! collected without it. If the node returns, it takes a later generation, keeps its data, and
//! repairs as usual. Decisions merge like all membership state, entry by entry.

use serde::{Deserialize, Serialize};

use super::ClusterState;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Member};

/// A decision also covers generations that began this much later by the decider's clock, because
/// clocks differ.
const CLOCK_MARGIN_MS: u64 = 100;

/// A decision to forget a member. Of two decisions about the same member, the later one wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ForgetDecision {
    /// The deciding node's wall clock at the time of the decision.
    pub decided_at: Timestamp,
    /// The node that decided.
    pub decided_by: Member,
    /// True if an operator asked for it, false if the node decided by itself.
    pub by_operator: bool,
}

/// One generation of a node, such as the sender of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeIdentity {
    /// The node.
    pub member: Member,
    /// The node's generation.
    pub generation: Generation,
}

impl ClusterState {
    /// Forgets all generations that a member has begun so far, known or not.
    pub fn forget(&mut self, member: Member, decision: ForgetDecision) {
        let until = Generation::new(decision.decided_at.ms() + CLOCK_MARGIN_MS, u64::MAX);
        let record = self.records.entry(member).or_default();
        (record.generation, record.forgotten) = (record.generation.max(until), true);
        self.forget_decisions.insert(member, decision);
        self.prune_forgotten();
    }

    /// Returns the last decision about each member that was ever forgotten.
    pub fn forget_decisions(&self) -> impl Iterator<Item = (Member, ForgetDecision)> + '_ {
        let decisions = self.forget_decisions.iter();
        decisions.map(|(member, decision)| (*member, *decision))
    }

    /// True if the node's generation is forgotten or superseded by a later one.
    pub fn has_ended(&self, node: NodeIdentity) -> bool {
        self.is_forgotten(node.member, node.generation)
            || self.generation(node.member) > node.generation
    }

    /// True if an operator has forgotten the member and has not added it since. Its address may
    /// belong to another cluster by now, so no node calls it.
    pub fn is_retired(&self, member: Member) -> bool {
        let decision = self.forget_decisions.get(&member);
        let by_operator = decision.is_some_and(|decision| decision.by_operator);
        by_operator && !self.is_member(member) && self.is_removed(member, Generation::UNKNOWN)
    }
}

//! Decisions to forget a member.
//!
//! Forgetting only means that no member waits for the node: watermarks advance and tombstones are
//! collected without it. If the node returns, it takes a later generation, keeps its data, and
//! repairs as usual. Decisions merge like all membership state, entry by entry.

use serde::{Deserialize, Serialize};

use super::ClusterState;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Member};

/// A decision to forget also applies to generations that start up to this long after it, because
/// the nodes' wall clocks differ.
const CLOCK_MARGIN_MS: u64 = 100;

/// A decision to forget a member, that is, to stop waiting for its writes. Of two decisions about
/// the same member, the later one wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ForgetDecision {
    /// The deciding node's wall clock at the time of the decision.
    pub decided_at: Timestamp,
    /// The node that decided.
    pub decided_by: Member,
    /// True if an operator asked for it, false if the node decided by itself.
    pub by_operator: bool,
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
    pub fn forget(&mut self, member: Member, decision: ForgetDecision) {
        let until = Generation::new(decision.decided_at.ms() + CLOCK_MARGIN_MS, u64::MAX);
        let record = self.records.entry(member).or_default();
        (record.generation, record.forgotten) = (record.generation.max(until), true);
        self.forget_decisions.insert(member, decision);
        self.prune_forgotten();
    }

    /// Returns the latest decision to forget each member, for all members that were ever forgotten.
    pub fn forget_decisions(&self) -> impl Iterator<Item = (Member, ForgetDecision)> + '_ {
        let decisions = self.forget_decisions.iter();
        decisions.map(|(member, decision)| (*member, *decision))
    }

    /// True if this run of the node is over: its generation is forgotten, or a later one is known.
    pub fn has_ended(&self, node: NodeIdentity) -> bool {
        self.is_forgotten(node.member, node.generation)
            || self.generation(node.member) > node.generation
    }

    /// True if an operator has forgotten the member and has not added it since. Its address may
    /// belong to another cluster by now, so no node contacts it.
    pub fn is_retired(&self, member: Member) -> bool {
        let decision = self.forget_decisions.get(&member);
        let by_operator = decision.is_some_and(|decision| decision.by_operator);
        by_operator && !self.is_member(member) && self.is_removed(member, Generation::UNKNOWN)
    }
}

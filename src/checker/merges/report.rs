//! The result of checking counters and sets.

use std::collections::BTreeMap;
use std::fmt;

use super::{MergeAction, MergeOutcome};

/// A report explains this many violations of each kind, and only counts the others. One lost
/// increment can fail every later read of its counter.
const EXPLAINED_MAX: u64 = 5;

/// The property of a counter or a set that a violation breaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum MergeKind {
    /// A response lacked an increment, an addition or a removal that the client's session had seen.
    StaleRead,
    /// A counter exceeded the number of increments that were sent and not refused.
    DoubledIncrement,
    /// A read returned a set member that nobody added, or a value that was neither a count nor a
    /// sorted list without duplicates.
    ThinAir,
    /// Replicas ended with different values for a key.
    Divergence,
    /// A counter's final value was below the number of acknowledged increments, or below a value
    /// that a read had returned.
    LostIncrement,
    /// A set's final value lacked a member that nobody had removed, although the member's addition
    /// had been acknowledged or seen by a read.
    LostMember,
    /// A set's final value had a member whose removal had been acknowledged or seen by a read.
    ReturnedMember,
}

impl MergeKind {
    /// True if this kind of violation can result from losing the only copy of a write.
    pub fn is_loss(self) -> bool {
        matches!(
            self,
            Self::LostIncrement | Self::LostMember | Self::ReturnedMember
        )
    }
}

impl fmt::Display for MergeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::StaleRead => "stale counter or set",
            Self::DoubledIncrement => "doubled increment",
            Self::ThinAir => "counter or set out of thin air",
            Self::Divergence => "divergent counter or set",
            Self::LostIncrement => "lost increment",
            Self::LostMember => "lost member",
            Self::ReturnedMember => "returned member",
        })
    }
}

/// Statistics that show how much a check of counters and sets covered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct MergeCounts {
    /// Acknowledged increments, including those that repeat an ID.
    pub increments: u64,
    /// Acknowledged additions.
    pub additions: u64,
    /// Acknowledged removals.
    pub removals: u64,
    /// GETs that were served.
    pub reads: u64,
    /// Operations that were refused.
    pub refused: u64,
    /// Operations whose outcome is unknown.
    pub unknown: u64,
    /// The number of final values checked: one for each key at each replica.
    pub final_values: u64,
}

impl MergeCounts {
    pub(super) fn count(&mut self, action: &MergeAction, outcome: &MergeOutcome) {
        *match (outcome, action) {
            (MergeOutcome::Refused, _) => &mut self.refused,
            (MergeOutcome::Unknown, _) => &mut self.unknown,
            (_, MergeAction::Increment { .. }) => &mut self.increments,
            (_, MergeAction::Add(_)) => &mut self.additions,
            (_, MergeAction::Remove(_)) => &mut self.removals,
            (_, MergeAction::Get) => &mut self.reads,
        } += 1;
    }
}

/// The result of checking counters and sets.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MergeReport {
    /// For each kind of violation that was found, the number of violations; empty if all checks
    /// passed.
    pub violations: BTreeMap<MergeKind, u64>,
    /// Explains the first violations of each kind, in the order in which they were found.
    pub explanations: Vec<(MergeKind, String)>,
    /// Statistics about the operations.
    pub counts: MergeCounts,
}

impl MergeReport {
    pub(super) fn add(&mut self, kind: MergeKind, explanation: String) {
        let count = self.violations.entry(kind).or_default();
        *count += 1;
        if *count <= EXPLAINED_MAX {
            self.explanations.push((kind, explanation));
        }
    }
}

impl fmt::Display for MergeReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let c = &self.counts;
        writeln!(
            f,
            "{} increments, {} additions, {} removals, {} reads; {} refused; {} without an answer; \
             {} final values compared",
            c.increments, c.additions, c.removals, c.reads, c.refused, c.unknown, c.final_values,
        )?;
        for (kind, explanation) in &self.explanations {
            writeln!(f, "VIOLATION {kind}: {explanation}")?;
        }
        write!(f, "{} violations", self.violations.values().sum::<u64>())
    }
}

//! The checker's output: the violations found, and statistics about the history.

use std::fmt;

use super::history::OperationId;

/// The kind of a consistency violation. The first six variants are the bad patterns that causal
/// convergence forbids (Bouajjani et al., POPL 2017).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// The causal order has a cycle: a read returned a write that depends on that read.
    CyclicCo,
    /// A read returned the result of a PUT or DELETE that no client sent, or that the store
    /// refused.
    ThinAirRead,
    /// A read reported a key as never written, although its causal past has a write of that key.
    WriteCoInitRead,
    /// A read returned an old version, although the read's causal past has a write that overwrote
    /// that version.
    WriteCoRead,
    /// A read returned a value, although the read's causal past has a delete of that value. This is
    /// a special case of [`Kind::WriteCoRead`].
    Resurrection,
    /// Reads saw concurrent writes win in contradictory orders, so the replicas cannot all be
    /// resolving conflicts by the same rule.
    CyclicCf,
    /// A read of one key returned a write of another key.
    ForeignRead,
    /// Two writes were acknowledged with the same write ID.
    ReusedIdentity,
    /// Replicas ended with different values for a key.
    Divergence,
    /// A replica ended with a value that was never written to that key.
    ThinAirFinal,
    /// A replica ended with an outdated value. A newer write was acknowledged or read, and the
    /// store was not allowed to lose that write.
    LostWrite,
    /// The history was recorded incorrectly. Nothing else was checked.
    Malformed,
}

impl Kind {
    /// Returns the name that reports print. The patterns from Bouajjani et al. (POPL 2017) keep the
    /// names used in that paper.
    pub fn name(self) -> &'static str {
        match self {
            Self::CyclicCo => "CyclicCO",
            Self::ThinAirRead => "ThinAirRead",
            Self::WriteCoInitRead => "WriteCOInitRead",
            Self::WriteCoRead => "WriteCORead",
            Self::Resurrection => "resurrection",
            Self::CyclicCf => "CyclicCF",
            Self::ForeignRead => "read of another key's write",
            Self::ReusedIdentity => "identity used twice",
            Self::Divergence => "divergence",
            Self::ThinAirFinal => "final value out of thin air",
            Self::LostWrite => "lost write",
            Self::Malformed => "malformed history",
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The session guarantees of Terry et al. (PDIS 1994). A session here is a chain of operations in
/// which each request carries the metadata of the previous response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Guarantee {
    /// A session reads its own writes, or later ones.
    ReadYourWrites,
    /// A session never reads a version older than one that it has already read.
    MonotonicReads,
    /// A reader that sees a write also sees the earlier writes of the writing session.
    MonotonicWrites,
    /// A reader that sees a write also sees everything that the writing session had read before.
    WritesFollowReads,
}

impl Guarantee {
    /// Returns the name that reports print.
    pub fn name(self) -> &'static str {
        match self {
            Self::ReadYourWrites => "read your writes",
            Self::MonotonicReads => "monotonic reads",
            Self::MonotonicWrites => "monotonic writes",
            Self::WritesFollowReads => "writes follow reads",
        }
    }
}

impl fmt::Display for Guarantee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// One violation found in a history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The property that was broken.
    pub kind: Kind,
    /// The session guarantee that was also broken, if the violation can be attributed to one.
    pub guarantee: Option<Guarantee>,
    /// The operations that demonstrate the violation, causes first; empty if none is involved.
    pub operations: Vec<OperationId>,
    /// A multi-line description for people, with the operations, their values and their metadata.
    pub explanation: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.kind)?;
        if let Some(guarantee) = self.guarantee {
            write!(f, " ({guarantee})")?;
        }
        write!(f, ": {}", self.explanation)
    }
}

/// Statistics that show how much a check covered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counts {
    /// All operations, including those that were refused or got no response.
    pub operations: u64,
    /// Distinct keys.
    pub keys: u64,
    /// Acknowledged PUTs.
    pub puts: u64,
    /// Acknowledged DELETEs.
    pub deletes: u64,
    /// GETs that found a value.
    pub found: u64,
    /// GETs and DELETEs that found no value.
    pub absent: u64,
    /// Operations that were refused.
    pub refused: u64,
    /// Operations that got no response.
    pub unknown: u64,
    /// Writes that got no response, but that a read shows to have taken effect.
    pub unknown_but_read: u64,
    /// The number of times that a request carried the metadata of an earlier response.
    pub metadata_steps: u64,
    /// The number of reads that the checker linked to the write that they returned.
    pub reads_from: u64,
    /// Pairs of operations in which the first causally precedes the second.
    pub causal_pairs: u64,
    /// Pairs of concurrent writes of one key for which a read shows the winner. A pair is not
    /// counted if its order follows from the causal order and the other pairs with the same winner.
    pub conflict_steps: u64,
    /// Reads that found a key absent because their causal past had no write of that key.
    pub absent_initial: u64,
    /// Reads that found a key absent because of a known delete. Either the response named the
    /// delete, or only one delete could be the cause.
    pub absent_deleted: u64,
    /// Reads that found a key absent, where the checker cannot tell which delete was the cause. The
    /// checker draws no conclusion from these reads.
    pub absent_ambiguous: u64,
    /// The number of final values checked: one for each key at each replica.
    pub final_cells: u64,
}

/// The result of checking a history.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Report {
    /// The violations; empty if the history passed. They are grouped by the check that found them.
    /// Within a group, they follow the order of the operations.
    pub violations: Vec<Violation>,
    /// Statistics about the history.
    pub counts: Counts,
}

impl Report {
    /// True if no violation was found.
    pub fn holds(&self) -> bool {
        self.violations.is_empty()
    }

    /// True if a violation of this kind was found.
    pub fn has(&self, kind: Kind) -> bool {
        self.violations.iter().any(|v| v.kind == kind)
    }

    /// True if some violation breaks this session guarantee.
    pub fn breaks(&self, guarantee: Guarantee) -> bool {
        self.violations
            .iter()
            .any(|v| v.guarantee == Some(guarantee))
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let c = &self.counts;
        writeln!(
            f,
            "{} operations on {} keys: {} PUTs, {} DELETEs, {} reads of a value, {} of none; {} refused; \
             {} without an answer, {} of them shown by reads",
            c.operations,
            c.keys,
            c.puts,
            c.deletes,
            c.found,
            c.absent,
            c.refused,
            c.unknown,
            c.unknown_but_read,
        )?;
        writeln!(
            f,
            "causal order: {} metadata steps and {} reads-from steps make {} ordered pairs; \
             reads order {} more pairs of writes",
            c.metadata_steps, c.reads_from, c.causal_pairs, c.conflict_steps,
        )?;
        writeln!(
            f,
            "absent reads: {} explained by the initial state, {} by a delete, {} by more than one; \
             {} final values compared",
            c.absent_initial, c.absent_deleted, c.absent_ambiguous, c.final_cells,
        )?;
        for violation in &self.violations {
            writeln!(f, "VIOLATION {violation}")?;
        }
        write!(f, "{} violations", self.violations.len())
    }
}

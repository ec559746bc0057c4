//! The result of a run, and the report that `causet verify` prints.

use std::fmt;

use super::final_checks::FinalReads;
use super::load::RequestCounts;
use super::patches::SkipReason;
use super::refusals;
use crate::checker::merges::{MergeKind, MergeReport};
use crate::checker::{Guarantee, History, Kind, Report, Snapshot, Violation};
use crate::tools::admin::Endpoint;

/// The result of a run. Its `Display` implementation prints the full report.
#[derive(Debug)]
pub struct Verdict {
    /// The name of the run, which is the prefix of all its keys.
    pub name: String,
    /// The plan's seed.
    pub seed: u64,
    /// The number of nodes in the plan.
    pub nodes: usize,
    /// The nodes whose final state could not be read.
    pub unread: Vec<Endpoint>,
    /// The recorded histories. Each holds all operations on its keys.
    pub histories: Vec<History>,
    /// The batch reads of each history, in the order of `histories`.
    pub snapshots: Vec<Vec<Snapshot>>,
    /// The checker's report for each history, in the same order.
    pub reports: Vec<Report>,
    /// The report on the counters and sets, or the reason why the run had none.
    pub merges: Result<MergeReport, SkipReason>,
    /// The results of the clients' requests.
    pub requests: RequestCounts,
    /// The results of the final reads, which test that every node serves every client.
    pub final_reads: FinalReads,
    /// The error message if a refused token or certificate cut the run short.
    pub denial: Option<String>,
}

/// One line of the report: the name of a property, and a function that is true for the violations
/// of that property.
type Claim = (&'static str, fn(&Violation) -> bool);

const AGREEMENT: &str = "replicas converged";

const CLAIMS: &[Claim] = &[
    ("causal convergence", is_causal),
    ("  read your writes", |v| {
        v.guarantee == Some(Guarantee::ReadYourWrites)
    }),
    ("  monotonic reads", |v| {
        v.guarantee == Some(Guarantee::MonotonicReads)
    }),
    ("  monotonic writes", |v| {
        v.guarantee == Some(Guarantee::MonotonicWrites)
    }),
    ("  writes follow reads", |v| {
        v.guarantee == Some(Guarantee::WritesFollowReads)
    }),
    ("  no resurrection", |v| v.kind == Kind::Resurrection),
    ("  no thin-air reads", |v| {
        matches!(v.kind, Kind::ThinAirRead | Kind::ForeignRead)
    }),
    (AGREEMENT, |v| {
        matches!(v.kind, Kind::Divergence | Kind::ThinAirFinal)
    }),
];

const MERGES: &str = "counters and sets";

/// The report's lines under the heading [`MERGES`]. Each has the name of a property, the kind of
/// violation that breaks it, and whether only the final values can show that violation.
const MERGE_CLAIMS: [(&str, MergeKind, bool); 7] = [
    ("  no stale reads", MergeKind::StaleRead, false),
    ("  no increment doubled", MergeKind::DoubledIncrement, false),
    ("  no invented values", MergeKind::ThinAir, false),
    ("  replicas agree", MergeKind::Divergence, true),
    ("  no increment lost", MergeKind::LostIncrement, true),
    ("  no member lost", MergeKind::LostMember, true),
    ("  no member returned", MergeKind::ReturnedMember, true),
];

fn has_patches(report: &MergeReport) -> bool {
    report.counts.increments + report.counts.additions > 0
}

fn write_claim(
    f: &mut fmt::Formatter<'_>,
    name: &str,
    broken: u64,
    is_tested: bool,
) -> fmt::Result {
    match broken {
        0 if is_tested => writeln!(f, "{name:24} held"),
        0 => writeln!(f, "{name:24} not tested"),
        broken => writeln!(f, "{name:24} BROKEN, {broken} times"),
    }
}

fn is_causal(violation: &Violation) -> bool {
    use Kind::{
        CyclicCf, CyclicCo, ForeignRead, Resurrection, ThinAirRead, WriteCoInitRead, WriteCoRead,
    };
    let causal = [
        CyclicCo,
        ThinAirRead,
        WriteCoInitRead,
        WriteCoRead,
        Resurrection,
        CyclicCf,
        ForeignRead,
    ];
    causal.contains(&violation.kind)
}

impl Verdict {
    /// True if the run was complete and conclusive, and [found no fault](Self::has_faults).
    pub fn holds(&self, allow_lost: bool) -> bool {
        let is_complete = self.denial.is_none() && !self.lacks_patches();
        !self.has_faults(allow_lost) && self.is_conclusive() && is_complete
    }

    /// True if the run found a fault. If `allow_lost` is true, lost writes are not faults, and
    /// neither are clients that depend on lost writes and are refused at every node.
    pub fn has_faults(&self, allow_lost: bool) -> bool {
        let lost = self.lost() > 0 || self.final_reads.stranded > 0;
        let mut merge_faults = self.merges.iter().flat_map(|it| it.violations.keys());
        !self.requests.unexpected.is_empty()
            || self.final_reads.unexpected > 0
            || self.final_reads.behind > 0
            || self.broken() > 0
            || (lost && !allow_lost)
            || merge_faults.any(|kind| !(allow_lost && kind.is_loss()))
    }

    /// True if the run was meant to check counters and sets, but no patch was acknowledged.
    pub fn lacks_patches(&self) -> bool {
        self.merges.as_ref().is_ok_and(|it| !has_patches(it))
    }

    /// True if at least one write was acknowledged and one value was read. Otherwise the run proves
    /// nothing.
    pub fn is_conclusive(&self) -> bool {
        let any = |count: fn(&Report) -> u64| self.reports.iter().any(|report| count(report) > 0);
        any(|r| r.counts.puts) && any(|r| r.counts.reads_from)
    }

    fn violations(&self) -> impl Iterator<Item = &Violation> {
        self.reports.iter().flat_map(|report| &report.violations)
    }

    /// Returns the number of violations other than lost writes.
    fn broken(&self) -> usize {
        self.violations()
            .filter(|v| v.kind != Kind::LostWrite)
            .count()
    }

    /// Returns the number of lost-write violations. Each violation means that the final value of
    /// one key at one replica lacks a write that a client had made or read.
    fn lost(&self) -> usize {
        self.violations()
            .filter(|v| v.kind == Kind::LostWrite)
            .count()
    }

    /// Returns the number of final values that were compared.
    fn final_states(&self) -> u64 {
        self.reports
            .iter()
            .map(|report| report.counts.final_cells)
            .sum()
    }

    fn write_claims(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, is_violated_by) in CLAIMS {
            let broken = self.violations().filter(|v| is_violated_by(v)).count();
            let is_tested = self.is_conclusive() && (*name != AGREEMENT || self.final_states() > 0);
            write_claim(f, name, broken as u64, is_tested)?;
        }
        self.write_catch_up_claim(f)?;
        self.write_loss_claim(f)?;
        self.write_merge_claims(f)
    }

    fn write_merge_claims(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let report = match &self.merges {
            Ok(report) => report,
            Err(reason) => return writeln!(f, "{MERGES:24} skipped: {reason}"),
        };
        let is_tested = has_patches(report);
        write_claim(f, MERGES, report.violations.values().sum(), is_tested)?;
        for (name, kind, needs_final_values) in MERGE_CLAIMS {
            let broken = report.violations.get(&kind).copied().unwrap_or_default();
            let has_values = !needs_final_values || report.counts.final_values > 0;
            write_claim(f, name, broken, is_tested && has_values)?;
        }
        Ok(())
    }

    fn write_catch_up_claim(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = "every node caught up";
        match self.final_reads.behind {
            0 if self.final_reads.served == 0 => writeln!(f, "{name:24} not tested"),
            0 => writeln!(f, "{name:24} held"),
            behind => writeln!(
                f,
                "{name:24} BROKEN: {behind} final reads were refused, though another node served \
                 the same client: the writes exist, but did not reach every node"
            ),
        }
    }

    fn write_loss_claim(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = "no write lost";
        match (self.lost(), self.final_reads.stranded) {
            (0, 0) if self.final_states() == 0 => writeln!(f, "{name:24} not tested"),
            (0, 0) => writeln!(f, "{name:24} held"),
            (lost, stranded) => writeln!(
                f,
                "{name:24} BROKEN: {lost} final values lack a write that was acknowledged or read; \
                 {stranded} clients are refused by every node, because writes that they saw no \
                 longer exist. A killed replica can lose writes that it has not replicated yet; if \
                 you killed one, pass --allow-lost."
            ),
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unread: Vec<String> = self.unread.iter().map(Endpoint::to_string).collect();
        let unread = match unread.len() {
            0 => String::new(),
            _ => format!(" (without a final state: {})", unread.join(", ")),
        };
        writeln!(
            f,
            "{} nodes{unread}; keys {}-…; seed {}",
            self.nodes, self.name, self.seed
        )?;
        writeln!(f, "clients: {}", self.requests)?;
        let refused_ms = refusals::longest_ms(&self.histories);
        writeln!(
            f,
            "longest time that one client was refused one key: {refused_ms} ms"
        )?;
        for (number, (history, report)) in self.histories.iter().zip(&self.reports).enumerate() {
            let number = number + 1;
            let of = self.reports.len();
            if history.operations.is_empty() {
                continue;
            }
            writeln!(f, "history {number} of {of}: {report}")?;
        }
        if let Ok(report) = &self.merges {
            writeln!(f, "patches: {report}")?;
        }
        let end = &self.final_reads;
        let refused = end.reads - end.served - end.no_response - end.unexpected;
        write!(
            f,
            "final reads: {} with the clients' newest metadata: {} served, {refused} refused, \
             {} without an answer",
            end.reads, end.served, end.no_response
        )?;
        match end.unexpected {
            0 => writeln!(f)?,
            times => writeln!(f, ", {times} answered with an unexpected status")?,
        }
        self.write_claims(f)
    }
}

impl fmt::Display for RequestCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} requests: {} answered ({} after waiting), {} refused, {} not sent for want of a \
             connection, {} without an answer",
            self.total, self.succeeded, self.waited, self.refused, self.not_sent, self.no_response
        )?;
        if self.denied > 0 {
            write!(f, ", {} denied", self.denied)?;
        }
        for (status, times) in &self.unexpected {
            write!(f, ", {times} answered with an unexpected {status}")?;
        }
        Ok(())
    }
}

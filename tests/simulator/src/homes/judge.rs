//! Decides whether a fault excuses an anomaly, an error or a wait. Planned changes excuse nothing.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use tokio::time::Instant;

use super::{GLOBAL_PREFIX, Layout};
use crate::clock::elapsed_ms;
use crate::disk::SLOW_SAVE_US;
use crate::violation::Violation;

/// A spared command takes at most this long, apart from its disks and distant owners.
const WAIT_MAX_MS: u64 = 100;

/// A command may need a distant owner for two steps, and wait for its turn behind two such others.
const DISTANT_ROUND_TRIPS: u64 = 8;

/// The keys that share a home.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Keyspace {
    Site(usize),
    Global,
}

/// Prints the prefix of the keys.
impl fmt::Display for Keyspace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Site(site) => write!(f, "site{site}:"),
            Self::Global => f.write_str(GLOBAL_PREFIX),
        }
    }
}

/// A time in which no fault of a keyspace begins or ends. Odd numbers are those of the faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Period {
    pub(super) keyspace: Keyspace,
    pub(super) number: usize,
}

/// The consequences that one fault may have until the cluster has recovered.
#[derive(Debug, Clone)]
pub(super) struct Excuse {
    pub(super) began_ms: u64,
    /// True if a whole site has crashed, so that only the other hands out jobs.
    pub(super) is_site_lost: bool,
    /// True once an operator has let one site stand in for the queues of the other.
    pub(super) is_taken_over: bool,
    /// The sites that need not behave like one Redis. Global keys never need to in a fault.
    pub(super) sites: Vec<usize>,
    /// The nodes at which even plain commands may fail.
    pub(super) nodes: Vec<usize>,
    /// At the other nodes of those sites, a plain write sent before this time may get INDOUBT.
    pub(super) noticed_ms: u64,
    /// For each node, the time from which its commands must not wait, unless they name a global
    /// key.
    pub(super) spared_from_ms: Vec<u64>,
    /// The nodes whose home may have to use the owners in the other site.
    pub(super) distant: Vec<usize>,
}

impl Excuse {
    fn covers(&self, keyspace: Keyspace) -> bool {
        match keyspace {
            Keyspace::Site(site) => self.sites.contains(&site),
            Keyspace::Global => true,
        }
    }
}

/// The faults and the counts of one run.
#[derive(Debug)]
pub(super) struct Judge {
    started: Instant,
    wait_max_ms: u64,
    round_trip_ms: u64,
    /// Each fault so far, with the time of its recovery.
    faults: RefCell<Vec<(Excuse, Option<u64>)>>,
    crashes_ms: RefCell<Vec<u64>>,
    phase: RefCell<&'static str>,
    counts: RefCell<BTreeMap<String, u64>>,
}

impl Judge {
    pub(super) fn new(layout: &Layout) -> Self {
        // A write waits for the save in progress, and then for its own.
        let disk_ms = layout.disks.map_or(0, |_| 2 * SLOW_SAVE_US / 1_000);
        Self {
            wait_max_ms: WAIT_MAX_MS + disk_ms,
            round_trip_ms: layout.round_trip_ms,
            started: Instant::now(),
            faults: RefCell::default(),
            crashes_ms: RefCell::default(),
            phase: RefCell::new("start"),
            counts: RefCell::default(),
        }
    }

    pub(super) fn now_ms(&self) -> u64 {
        elapsed_ms(self.started)
    }

    /// Names the phase for the following counts and violations.
    pub(super) fn enter(&self, phase: &'static str) {
        log::warn!("{} ms: {phase}", self.now_ms());
        self.phase.replace(phase);
    }

    pub(super) fn count(&self, event: &str) {
        let name = format!("{}: {event}", self.phase.borrow());
        *self.counts.borrow_mut().entry(name).or_default() += 1;
    }

    pub(super) fn counts(&self) -> BTreeMap<String, u64> {
        self.counts.borrow().clone()
    }

    pub(super) fn violation(&self, name: &str, text: &str) -> Violation {
        let phase = self.phase.borrow();
        Violation::new(name, format!("{phase}, {} ms: {text}", self.now_ms()))
    }

    pub(super) fn begin_fault(&self, excuse: Excuse) {
        self.faults.borrow_mut().push((excuse, None));
    }

    pub(super) fn record_takeover(&self) {
        if let Some((excuse, _)) = self.faults.borrow_mut().last_mut() {
            excuse.is_taken_over = true;
        }
    }

    pub(super) fn record_crash(&self) {
        self.crashes_ms.borrow_mut().push(self.now_ms());
    }

    pub(super) fn had_crash(&self, time_ms: Range<u64>) -> bool {
        self.crashes_ms
            .borrow()
            .iter()
            .any(|it| time_ms.contains(it))
    }

    /// Returns the faults of `keyspace` that overlap `time_ms`.
    pub(super) fn faults_in(&self, keyspace: Keyspace, time_ms: Range<u64>) -> Vec<Excuse> {
        let faults = self.faults.borrow();
        let overlapping = faults.iter().filter(|(excuse, recovered_ms)| {
            excuse.covers(keyspace)
                && excuse.began_ms <= time_ms.end
                && recovered_ms.is_none_or(|it| time_ms.start <= it)
        });
        overlapping.map(|it| it.0.clone()).collect()
    }

    pub(super) fn end_fault(&self) {
        if let Some((_, recovered_ms)) = self.faults.borrow_mut().last_mut() {
            *recovered_ms = Some(self.now_ms());
        }
    }

    pub(super) fn period(&self, keyspace: Keyspace) -> Period {
        let faults = self.faults.borrow();
        let own = faults.iter().filter(|(excuse, _)| excuse.covers(keyspace));
        let number = own.map(|(_, end)| 1 + usize::from(end.is_some())).sum();
        Period { keyspace, number }
    }

    /// True if the keyspace has had no fault since the beginning of `period`.
    pub(super) fn is_strict(&self, period: Period) -> bool {
        period.number.is_multiple_of(2) && period == self.period(period.keyspace)
    }

    /// Judges a result that one Redis cannot give, of work that began in `period`.
    pub(super) fn anomaly(&self, period: Period, name: &str, text: &str) -> Result<(), Violation> {
        if self.is_strict(period) {
            return Err(self.violation(name, text));
        }
        self.count(&format!("excused {name}"));
        Ok(())
    }

    /// Judges the wait of a command without a global key, which `node` has got at `sent_ms` and has
    /// just answered. It counts from the beginning of a fault until the cluster has recovered.
    pub(super) fn wait(&self, node: usize, sent_ms: u64, text: &str) -> Result<(), Violation> {
        let faults = self.faults.borrow();
        let Some((excuse, None)) = faults.last() else {
            return Ok(());
        };
        if sent_ms < excuse.spared_from_ms[node] {
            self.count("excused waits");
            return Ok(());
        }
        self.count("measured waits");
        if self.now_ms() > sent_ms + self.usual_wait_ms(excuse.distant.contains(&node)) {
            return Err(self.violation("spared command waited", text));
        }
        Ok(())
    }

    /// Returns the longest wait of a command that nothing holds up.
    pub(super) fn usual_wait_ms(&self, is_distant: bool) -> u64 {
        self.wait_max_ms + u64::from(is_distant) * DISTANT_ROUND_TRIPS * self.round_trip_ms
    }

    /// True if a plain command may fail that `node` got at `sent_ms`.
    pub(super) fn excuses_plain(&self, node: usize, sent_ms: u64, is_write_in_doubt: bool) -> bool {
        self.faults.borrow().iter().any(|(excuse, recovered_ms)| {
            recovered_ms.is_none_or(|it| sent_ms <= it)
                && (excuse.nodes.contains(&node)
                    || is_write_in_doubt && sent_ms < excuse.noticed_ms)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judge_in_a_fault() -> Judge {
        let judge = Judge::new(&Layout::default());
        judge.begin_fault(Excuse {
            began_ms: 0,
            is_site_lost: false,
            is_taken_over: false,
            spared_from_ms: Vec::new(),
            distant: Vec::new(),
            sites: vec![0],
            nodes: vec![1],
            noticed_ms: 2_000,
        });
        judge
    }

    #[test]
    fn a_fault_excuses_only_its_keyspaces_and_only_work_that_began_before_the_recovery() {
        let judge = judge_in_a_fault();
        let keyspaces = [Keyspace::Site(0), Keyspace::Site(1), Keyspace::Global];
        let during = keyspaces.map(|it| judge.period(it));
        judge.end_fault();
        let after = keyspaces.map(|it| judge.period(it));
        let is_excused = |period| judge.anomaly(period, "second grant", "").is_ok();
        assert_eq!(during.map(is_excused), [true, false, true]);
        assert_eq!(after.map(is_excused), [false; 3]);
    }

    #[test]
    fn a_healthy_node_may_only_leave_writes_in_doubt_and_only_until_it_notices_the_fault() {
        let judge = judge_in_a_fault();
        assert!(judge.excuses_plain(1, 2_000, false));
        assert!(judge.excuses_plain(0, 1_999, true));
        assert!(!judge.excuses_plain(0, 1_999, false));
        assert!(!judge.excuses_plain(0, 2_000, true));
    }
}

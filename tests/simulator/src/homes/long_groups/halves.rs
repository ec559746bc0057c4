//! Looks for half of a long group, during the run and after it.
//!
//! The excuses are those under "Atomic writes" in `docs/reference/redis.md`. A group that runs in
//! steps may show a part at the other site, or leave one in a fault. A repair may show a part
//! across two keys for a while.

use super::group::Task;
use super::{LongGroups, Record, excused};
use crate::homes::groups::PAGE_MS;
use crate::homes::judge::Keyspace;
use crate::homes::sleep_ms;
use crate::violation::Violation;

/// An inspector reads the latest group at this interval.
const INSPECTION_PAUSE_MS: u64 = 400;

/// The two keys of a group, as one transaction has read them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Sight {
    /// The due jobs that wait, or the number.
    source: u64,
    /// The size of the target.
    pushed: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    NotBegun,
    Complete,
    /// One key has a part of the group's writes.
    TornKey,
    /// One key has all of its writes, and the other has none.
    TornPair,
}

impl Sight {
    fn parse(replies: &str) -> Option<Self> {
        let results = replies.rsplit_once('[')?.1.strip_suffix(']')?;
        let (source, pushed) = results.split_once(' ')?;
        Some(Self {
            source: super::number_in(source)?,
            pushed: pushed.parse().ok()?,
        })
    }

    /// A script also moves a rival's job that has come first.
    fn progress(self, record: &Record) -> Progress {
        let items = record.group.items();
        let is_full = self.pushed == items || self.pushed == items + 1;
        match (record.group.task, self.source, self.pushed) {
            (Task::Raise, 0, _) if is_full => Progress::TornPair,
            (Task::Raise, 1, 0) => Progress::TornPair,
            (Task::Raise, _, 0) => Progress::NotBegun,
            (Task::Raise, ..) if self.pushed == items => Progress::Complete,
            (Task::Move, 0, _) if is_full => Progress::Complete,
            (Task::Move, 0, 0) => Progress::TornPair,
            (Task::Move, waiting, 0) if waiting == items => Progress::NotBegun,
            (Task::Move, waiting, _) if waiting == items && is_full => Progress::TornPair,
            _ => Progress::TornKey,
        }
    }
}

impl LongGroups<'_> {
    /// Reads the latest group through all nodes of a site.
    pub(super) async fn inspect(&self, site: usize) -> Result<(), Violation> {
        let mut pool = self.pool(site);
        while !self.operator.pace.is_over() {
            sleep_ms(INSPECTION_PAUSE_MS).await;
            let Some(record) = self.records.borrow().last().cloned() else {
                continue;
            };
            let period = self.judge.period(Keyspace::Global);
            let sent_ms = self.judge.now_ms();
            let pages = self.deployment.network.stats().repair_pages;
            let Some(replies) = excused(pool.call_untimed(&reads(&record)).await)? else {
                continue;
            };
            self.judge.count("groups judged");
            let progress = self.sight_in(&replies)?.progress(&record);
            if matches!(progress, Progress::NotBegun | Progress::Complete) {
                continue;
            }
            let text = format!("site {site} has `{replies}` at {sent_ms} ms in {record:?}");
            sleep_ms(PAGE_MS).await;
            if self.may_have_run_in_steps(&record) {
                if site == record.site && !self.has_met_fault(&record) {
                    self.judge.anomaly(period, "half within its site", &text)?;
                }
                self.judge.count("halves in steps");
            } else if progress == Progress::TornPair
                && self.deployment.network.stats().repair_pages > pages
            {
                self.judge.anomaly(period, "half during a repair", &text)?;
            } else {
                return Err(self.judge.violation("half of a long group", &text));
            }
        }
        Ok(())
    }

    /// Reads a group at all sites, after the last fault.
    pub(super) async fn audit(&self, record: &Record) -> Result<(), Violation> {
        let mut sights = Vec::new();
        for site in 0..self.layout.sites.len() {
            sights.push(self.sight_in(&self.pool(site).read(&reads(record)).await?)?);
        }
        let sight = sights[0];
        let violation = |name| {
            let text = format!("the sites have {sights:?} in {record:?}");
            Err(self.judge.violation(name, &text))
        };
        if sights.iter().any(|it| *it != sight) {
            return violation("sites differ");
        }
        let time_ms = record.sent_ms.get()..record.ended_ms();
        let is_required = record.is_acknowledged.get() && !self.may_be_lost(time_ms);
        match sight.progress(record) {
            Progress::Complete if record.is_refused.get() => return violation("refused group ran"),
            Progress::Complete => {}
            _ if is_required => return violation("acknowledged group is incomplete"),
            Progress::NotBegun => {}
            _ if self.may_have_run_in_steps(record) && self.has_met_fault(record) => {
                self.judge.count("excused half after steps");
            }
            _ => return violation("half of a long group"),
        }
        match record.group.task {
            Task::Move if is_required => self.judge.count("moves required"),
            Task::Move => {}
            Task::Raise => self.audit_updates(record, sight.source)?,
        }
        Ok(())
    }

    fn has_met_fault(&self, record: &Record) -> bool {
        let time_ms = record.sent_ms.get()..record.ended_ms();
        !self.judge.faults_in(Keyspace::Global, time_ms).is_empty()
    }

    fn sight_in(&self, replies: &str) -> Result<Sight, Violation> {
        Sight::parse(replies).ok_or_else(|| self.judge.violation("not two numbers", replies))
    }
}

fn reads(record: &Record) -> String {
    let group = &record.group;
    format!(
        "MULTI; {}; ZCARD {}; EXEC",
        group.source_read(),
        group.target()
    )
}

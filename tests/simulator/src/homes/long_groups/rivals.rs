//! The clients that change the source of a group while it runs, and the judgement of their updates.
//!
//! Within a site and without a fault, no group may overwrite an acknowledged update. Otherwise the
//! two are concurrent, and the later timestamp wins. The writes of a span have the time of its
//! opening, so an update that is clearly later than that must win.

use causet::core::redis::span::LONG_SPAN_US;

use super::group::{LongGroup, Task};
use super::{LongGroups, Record, excused};
use crate::homes::judge::Keyspace;
use crate::homes::sleep_ms;
use crate::violation::Violation;

/// All updates write multiples of this, so any other value is a group's.
const UPDATE_UNIT: u64 = 1_000;

/// No two clocks differ by this much, so each update has a later timestamp than the last.
const UPDATE_PAUSE_MS: u64 = 250;

/// An acknowledged update of a number.
#[derive(Debug, Clone, Copy)]
pub(super) struct Update {
    value: u64,
    sent_ms: u64,
    acknowledged_ms: u64,
}

impl LongGroups<'_> {
    /// Changes the source of a group, from the beginning of its run until its reply.
    pub(super) async fn rival(&self, record: &Record) -> Result<(), Violation> {
        let group = &record.group;
        while self.deployment.work.runs_of(group.number).is_empty() {
            if record.has_ended() {
                return Ok(());
            }
            sleep_ms(5).await;
        }
        match group.task {
            Task::Move => self.add_first_job(group).await,
            Task::Raise => self.update(record).await,
        }
    }

    /// Shifts all ranks. The message makes the other nodes depend on that write.
    async fn add_first_job(&self, group: &LongGroup) -> Result<(), Violation> {
        let commands = format!("ZADD {} 0 first; PUBLISH jobs new", group.source());
        let mut pool = self.pool(group.rival_site);
        excused(pool.call_untimed(&commands).await).map(drop)
    }

    async fn update(&self, record: &Record) -> Result<(), Violation> {
        let group = &record.group;
        let mut pool = self.pool(group.rival_site);
        let mut value = 0;
        while !record.has_ended() {
            value += UPDATE_UNIT;
            let sent_ms = self.judge.now_ms();
            let command = format!("SET {} {value}", group.source());
            pool.avoid_paused_node();
            let period = self.site_period(pool.site);
            if excused(pool.call(period, &command).await)?.is_some() {
                self.judge.count("updates");
                if !record.has_ended() && self.is_after_opening(record, sent_ms) {
                    self.judge.count("updates that overtook a group");
                }
                record.update.set(Some(Update {
                    value,
                    sent_ms,
                    acknowledged_ms: self.judge.now_ms(),
                }));
            }
            sleep_ms(UPDATE_PAUSE_MS).await;
        }
        Ok(())
    }

    /// Judges the number that a group's source has at the end of the run.
    pub(super) fn audit_updates(&self, record: &Record, number: u64) -> Result<(), Violation> {
        let Some(update) = record.update.get() else {
            return Ok(());
        };
        if self.may_be_lost(update.sent_ms..update.acknowledged_ms) {
            return Ok(());
        }
        let group = &record.group;
        let time_ms = record.sent_ms.get()..update.acknowledged_ms.max(record.ended_ms());
        let faults = self.judge.faults_in(Keyspace::Site(record.site), time_ms);
        let is_one_redis = group.rival_site == record.site && faults.is_empty();
        // After its span, a group's writes have the present time.
        let has_old_time = !self.may_have_run_in_steps(record);
        let is_later = has_old_time && self.is_after_opening(record, update.sent_ms);
        let is_from_group = !number.is_multiple_of(UPDATE_UNIT);
        if !is_one_redis && !is_later {
            return Ok(());
        }
        self.judge.count("updates required");
        // In a fault, an earlier update that was in doubt may run late.
        if number >= update.value || !is_from_group && !is_one_redis {
            return Ok(());
        }
        let name = if is_from_group {
            "update overwritten by an older read"
        } else {
            "lost update"
        };
        let runs = self.deployment.work.runs_of(group.number);
        let text = format!(
            "{} is {number} after {update:?} and {runs:?}",
            group.source()
        );
        Err(self.judge.violation(name, &text))
    }

    /// True if a write that was sent at `sent_ms` has a later timestamp than those of the span.
    ///
    /// A group may start again after a pause. It must then see its own site's updates, but can
    /// still miss those of the other.
    fn is_after_opening(&self, record: &Record, sent_ms: u64) -> bool {
        let runs = self.deployment.work.runs_of(record.group.number);
        let run = if record.group.rival_site == record.site {
            runs.first()
        } else {
            runs.last()
        };
        let margin_ms = LONG_SPAN_US / 1_000 + 2 * self.layout.skew_max_ms.unsigned_abs();
        run.is_some_and(|it| sent_ms > it.began_ms + margin_ms)
    }
}

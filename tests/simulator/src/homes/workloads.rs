//! The applications' tasks, and the results that one Redis would give them.
//!
//! A fault can leave a lock taken, or with two holders. So the keys of decisions have the number
//! of their period in their names. Sessions and counters keep their keys for the whole run.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::judge::{Judge, Keyspace, Period};
use super::operator::Pace;
use super::pool::{Interruption, Pool};
use super::sleep_ms;
use crate::violation::Violation;

/// A string with a TTL is stored in another form. This one outlasts every run.
const TTL: &str = " EX 3600";

/// The knowledge that all applications share.
#[derive(Debug, Default)]
pub(super) struct Records {
    periods: RefCell<BTreeMap<Period, Rc<PeriodRecord>>>,
    /// For each counter, the increments that were sent and not refused.
    increments: RefCell<BTreeMap<Keyspace, u64>>,
}

#[derive(Debug, Default)]
struct PeriodRecord {
    /// The tasks that have asked for the lock, and those of them that have ended.
    lock_attempts: Cell<u64>,
    ended_attempts: Cell<u64>,
    /// The tasks that were granted the lock, and have not begun to release it.
    holders: Cell<u64>,
    /// The last number that a holder of the lock wrote.
    balance: Cell<u64>,
    /// The jobs with lower numbers are known to be claimed.
    next_job: Cell<u64>,
    granted_jobs: RefCell<BTreeSet<u64>>,
    /// The replies to INCR.
    numbers: RefCell<BTreeSet<u64>>,
    /// The numbers that transactions have written.
    revisions: RefCell<BTreeSet<u64>>,
}

/// A sequential client of one site.
#[derive(Debug)]
pub(super) struct Application<'a> {
    number: usize,
    pool: Pool<'a>,
    judge: &'a Judge,
    records: &'a Records,
    rng: ChaCha8Rng,
    /// The period in which the present task began.
    period: Period,
}

impl<'a> Application<'a> {
    pub(super) fn new(
        number: usize,
        pool: Pool<'a>,
        judge: &'a Judge,
        records: &'a Records,
        seed: u64,
    ) -> Self {
        Self {
            number,
            pool,
            judge,
            records,
            rng: ChaCha8Rng::seed_from_u64(seed),
            period: judge.period(Keyspace::Global),
        }
    }

    /// Performs random tasks until the operator has finished.
    pub(super) async fn run(mut self, pace: &Pace) -> Result<(), Violation> {
        while !pace.is_over() {
            // Some applications use no global key, so that no wait for one suspends a site's load.
            let (keyspace, scope) = if self.number >= 2 && self.rng.random() {
                (Keyspace::Global, "global")
            } else {
                (Keyspace::Site(self.pool.site), "site")
            };
            self.period = self.judge.period(keyspace);
            match self.perform_task().await {
                Err(Interruption::Violated(violation)) => return Err(violation),
                Ok(event) if self.judge.is_strict(self.period) => {
                    self.judge.count(&format!("{scope} {event}"));
                }
                _ => {}
            }
            pace.pause(self.rng.random()).await;
        }
        Ok(())
    }

    /// Returns the name under which the task's result is counted.
    async fn perform_task(&mut self) -> Result<&'static str, Interruption> {
        let record = Rc::clone(
            self.records
                .periods
                .borrow_mut()
                .entry(self.period)
                .or_default(),
        );
        match self.rng.random_range(0..8) {
            0..2 => {
                let result = self.try_lock(&record).await;
                record.ended_attempts.update(|it| it + 1);
                result
            }
            2..4 => self.claim_job(&record).await,
            4..6 => self.draw_number(&record).await,
            6 => self.revise(&record).await,
            _ => self.save_session().await,
        }
    }

    async fn try_lock(&mut self, record: &PeriodRecord) -> Result<&'static str, Interruption> {
        let key = self.key("lock");
        let ended_before = record.ended_attempts.get();
        record.lock_attempts.update(|it| it + 1);
        if !self.set_if_absent(&key).await? {
            let is_contested = record.lock_attempts.get() > ended_before + 1;
            self.check(is_contested, "refusal of a free lock", &key)?;
            return Ok("locks refused");
        }
        self.check(record.holders.get() == 0, "second grant", &key)?;
        record.holders.update(|it| it + 1);
        let result = self.raise_balance(record).await;
        record.holders.update(|it| it - 1);
        if !matches!(result, Err(Interruption::Violated(_))) {
            let removed = self.call(&format!("DEL {key}")).await?;
            self.check(removed == "1", "lost lock", &key)?;
        }
        result.map(|()| "locks granted")
    }

    /// Changes a key that only the lock protects. It is no global key, even if the lock is.
    async fn raise_balance(&mut self, record: &PeriodRecord) -> Result<(), Interruption> {
        let key = self.key("balance").replace(':', "/");
        let reply = self.call(&format!("GET {key}")).await?;
        let found = self.number_in(&reply)?;
        let text = format!("{key} is {found} after {}", record.balance.get());
        self.check(found == record.balance.get(), "lost update", &text)?;
        sleep_ms(self.rng.random_range(0..100)).await;
        self.call(&format!("SET {key} {}", found + 1)).await?;
        record.balance.set(found + 1);
        Ok(())
    }

    /// Asks for a lock that is never released: a new one, the latest, or any earlier one.
    async fn claim_job(&mut self, record: &PeriodRecord) -> Result<&'static str, Interruption> {
        let next = record.next_job.get();
        let jobs = [
            next,
            next.saturating_sub(1),
            self.rng.random_range(0..=next),
        ];
        let job = jobs[self.rng.random_range(0..jobs.len())];
        let key = self.key(&format!("job{job}"));
        if self.set_if_absent(&key).await? {
            let is_first = record.granted_jobs.borrow_mut().insert(job);
            self.check(is_first, "second grant", &key)?;
        }
        record.next_job.update(|it| it.max(job + 1));
        Ok("claims")
    }

    async fn draw_number(&mut self, record: &PeriodRecord) -> Result<&'static str, Interruption> {
        let keyspace = self.period.keyspace;
        let increments = &self.records.increments;
        let highest = record.numbers.borrow().last().copied();
        *increments.borrow_mut().entry(keyspace).or_default() += 1;
        let result = self.call(&format!("INCR {keyspace}counter")).await;
        if matches!(result, Err(Interruption::Refused)) {
            *increments.borrow_mut().entry(keyspace).or_default() -= 1;
        }
        let number = self.number_in(&result?)?;
        let text = format!("{keyspace}counter is {number} after {highest:?}");
        // No fault excuses a write that ran twice, or despite its refusal.
        if number > increments.borrow()[&keyspace] {
            return Err(self.judge.violation("surplus increment", &text).into());
        }
        let is_new = record.numbers.borrow_mut().insert(number);
        self.check(is_new && Some(number) > highest, "repeated number", &text)?;
        Ok("numbers")
    }

    /// Increments a number in an optimistic transaction.
    async fn revise(&mut self, record: &PeriodRecord) -> Result<&'static str, Interruption> {
        let key = self.key("revision");
        let highest = record.revisions.borrow().last().copied();
        let replies = self
            .call(&format!("UNWATCH; WATCH {key}; GET {key}"))
            .await?;
        let revision = self.number_in(replies.trim_start_matches("OK; "))? + 1;
        let text = format!("{key} becomes {revision} after {highest:?}");
        self.check(Some(revision) > highest, "stale read", &text)?;
        sleep_ms(self.rng.random_range(0..40)).await;
        let transaction = format!("MULTI; SET {key} {revision}; EXEC");
        if self.pool.call_same_node(self.period, &transaction).await? == "OK; QUEUED; nil" {
            return Ok("transactions aborted");
        }
        let is_first = record.revisions.borrow_mut().insert(revision);
        self.check(is_first, "second commit", &text)?;
        Ok("transactions committed")
    }

    /// Writes or deletes a key of this application, and reads it through the next node.
    async fn save_session(&mut self) -> Result<&'static str, Interruption> {
        let key = format!("{}session{}", self.period.keyspace, self.number);
        let value = format!("v{}", self.rng.random::<u32>());
        let (write, expected) = match self.rng.random_range(0..4) {
            0 => (format!("DEL {key}"), "nil"),
            1 => (format!("DEL {key}; SET {key} {value}"), &*value),
            _ => (format!("SET {key} {value}{TTL}"), &*value),
        };
        self.call(&write).await?;
        let found = self.call(&format!("GET {key}")).await?;
        let text = format!("{found} after `{write}`");
        self.check(found == expected, "stale read", &text)?;
        Ok("own writes read")
    }

    async fn set_if_absent(&mut self, key: &str) -> Result<bool, Interruption> {
        let ttl = if self.rng.random() { TTL } else { "" };
        let command = format!("SET {key} holder{} NX{ttl}", self.number);
        Ok(self.call(&command).await? == "OK")
    }

    async fn call(&mut self, pipeline: &str) -> Result<String, Interruption> {
        self.pool.call(self.period, pipeline).await
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}:{}", self.period.keyspace, self.period.number)
    }

    /// An absent key counts as zero.
    fn number_in(&self, reply: &str) -> Result<u64, Violation> {
        let number = if reply == "nil" { Ok(0) } else { reply.parse() };
        number.map_err(|_| self.judge.violation("not a number", reply))
    }

    fn check(&self, holds: bool, anomaly: &str, text: &str) -> Result<(), Violation> {
        if holds {
            return Ok(());
        }
        self.judge.anomaly(self.period, anomaly, text)
    }
}

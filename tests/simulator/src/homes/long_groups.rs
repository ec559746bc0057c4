//! Groups of thousands of writes that last seconds, and the faults that hit them while they run.
//!
//! A run consists of `episode`s, in each of which one client sends a `group` or two. Meanwhile
//! `rivals` change the group's source, `bystanders` use other keys, and inspectors look for
//! `halves`. A calm episode must disturb nothing in the cluster, and must leave the other writes
//! half of the time.

mod bystanders;
mod episode;
mod group;
mod halves;
mod rivals;

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;

use causet::core::id::Scope;
use causet::core::redis::span::LONG_SPAN_US;
use futures::future::{try_join, try_join_all, try_join3};
use rand::RngExt;
use rand::rngs::ChaCha8Rng;

pub(super) use self::episode::Episode;
use self::episode::Strike;
use self::group::{Form, LongGroup, READING_STEPS, SPAN_MAX_MS, Task};
use self::rivals::Update;
use super::counts::SPREAD_MS;
use super::judge::{Judge, Keyspace, Period};
use super::operator::Operator;
use super::pool::{Interruption, Pool};
use super::{Deployment, Layout, sleep_ms};
use crate::violation::Violation;

/// The counters that no long span may raise.
const DISTURBANCES: [&str; 5] = [
    "causet_link_breaks_total",
    "causet_redis_home_changes_total",
    "causet_redis_skipped_writes_total",
    "causet_redis_stepwise_groups_total{cause=\"owner\"}",
    "causet_redis_stepwise_groups_total{cause=\"shards\"}",
];

/// All replicas have a large write after this time, even behind a slow save.
const PREPARATION_MS: u64 = 1_500;

/// What has happened to one group.
#[derive(Debug)]
struct Record {
    group: LongGroup,
    site: usize,
    sent_ms: Cell<u64>,
    /// `None` until the client has its reply, or has given up.
    ended_ms: Cell<Option<u64>>,
    is_acknowledged: Cell<bool>,
    /// True if the reply says that the group has had no effect.
    is_refused: Cell<bool>,
    /// The latest acknowledged update of the source.
    update: Cell<Option<Update>>,
}

impl Record {
    fn new(group: LongGroup, site: usize) -> Self {
        Self {
            group,
            site,
            sent_ms: Cell::new(0),
            ended_ms: Cell::new(None),
            is_acknowledged: Cell::new(false),
            is_refused: Cell::new(false),
            update: Cell::new(None),
        }
    }

    fn has_ended(&self) -> bool {
        self.ended_ms.get().is_some()
    }

    /// Returns a time in the far future while the group runs.
    fn ended_ms(&self) -> u64 {
        self.ended_ms.get().unwrap_or(u64::MAX)
    }
}

/// The applications and the records of one run.
#[derive(Debug)]
pub(super) struct LongGroups<'a> {
    deployment: &'a Deployment,
    judge: &'a Judge,
    operator: &'a Operator<'a>,
    layout: &'a Layout,
    /// The groups that have been sent.
    records: RefCell<Vec<Rc<Record>>>,
}

impl<'a> LongGroups<'a> {
    pub(super) fn new(
        deployment: &'a Deployment,
        judge: &'a Judge,
        operator: &'a Operator<'a>,
        layout: &'a Layout,
    ) -> Self {
        Self {
            deployment,
            judge,
            operator,
            layout,
            records: RefCell::default(),
        }
    }

    pub(super) async fn run(
        &self,
        episodes: &[Episode],
        rng: &mut ChaCha8Rng,
    ) -> Result<(), Violation> {
        self.operator.check_health().await?;
        let others = (0..self.layout.sites.len()).map(|site| {
            try_join3(
                self.read_beside(site, rng.random()),
                self.write_beside(site, rng.random()),
                self.inspect(site),
            )
        });
        let play_all = async {
            for episode in episodes {
                self.play(episode).await?;
                self.operator.check_health().await?;
            }
            self.operator.pace.finish();
            Ok(())
        };
        try_join(try_join_all(others), play_all).await?;
        self.judge.enter("audit");
        sleep_ms(SPREAD_MS).await;
        for record in self.records.take() {
            self.audit(&record).await?;
        }
        Ok(())
    }

    async fn play(&self, episode: &Episode) -> Result<(), Violation> {
        self.judge.enter(episode.name());
        let mut pool = self.pool(episode.site);
        for group in &episode.groups {
            pool.read(&group.preparation()).await?;
        }
        sleep_ms(PREPARATION_MS).await;
        let records: Vec<_> = (episode.groups.iter())
            .map(|it| Rc::new(Record::new(*it, episode.site)))
            .collect();
        let before = self.disturbances(episode);
        self.operator.pace.burst().await;
        try_join3(
            self.send_all(&mut pool, &records),
            try_join_all(records.iter().map(|it| self.rival(it))),
            self.strike(episode.strike, &records[0]),
        )
        .await?;
        if episode.strike.is_none() {
            self.check_cooldown(&records)?;
            self.check_calm(episode, &before).await?;
        }
        Ok(())
    }

    /// Sends the groups to one node, unless that closes the connection.
    async fn send_all(&self, pool: &mut Pool<'_>, records: &[Rc<Record>]) -> Result<(), Violation> {
        for record in records {
            record.sent_ms.set(self.judge.now_ms());
            self.records.borrow_mut().push(Rc::clone(record));
            let mut result = self.send(pool, &record.group).await;
            while matches!(result, Err(Interruption::Closed)) {
                pool.turn_to_next_node();
                result = self.send(pool, &record.group).await;
            }
            record.ended_ms.set(Some(self.judge.now_ms()));
            let is_refused = matches!(result, Err(Interruption::Refused));
            record.is_refused.set(is_refused);
            record.is_acknowledged.set(excused(result)?.is_some());
            if record.is_acknowledged.get() {
                self.judge.count(&format!("{:?} done", record.group.form));
            }
            if record.group.exceeds_span() {
                self.judge.count("groups beyond a span");
            }
        }
        Ok(())
    }

    async fn send(&self, pool: &mut Pool<'_>, group: &LongGroup) -> Result<(), Interruption> {
        let period = self.site_period(pool.site);
        if group.form != Form::Transaction {
            return pool.call_same_node(period, &group.script()).await.map(drop);
        }
        let watch = format!("WATCH {}; {}", group.source(), group.source_read());
        let homes = self.homes_in(pool.site);
        let replies = pool.call_same_node(period, &watch).await?;
        let found = number_in(replies.trim_start_matches("OK; "));
        let found = found.filter(|it| group.task == Task::Raise || *it == group.items());
        let found = found.ok_or_else(|| self.judge.violation("wrong source", &replies))?;
        let transaction = group.transaction(found);
        let replies = pool.call_same_node(period, &transaction).await?;
        if !replies.ends_with("; nil") {
            return Ok(());
        }
        // The rivals begin only once the group has run, so this can only be a later attempt.
        if self.deployment.work.runs_of(group.number).is_empty() {
            if self.homes_in(pool.site) == homes {
                self.judge.anomaly(period, "needless abort", &watch)?;
            } else {
                self.judge.count("aborts after a change of the home");
            }
        }
        Err(Interruption::Refused)
    }

    /// Hits the node that runs a group, once that has reached the strike's step.
    async fn strike(&self, strike: Option<Strike>, record: &Record) -> Result<(), Violation> {
        let Some(strike) = strike else {
            return Ok(());
        };
        let run = loop {
            let run = self.deployment.work.runs_of(record.group.number).pop();
            match run.filter(|it| it.step >= strike.step) {
                Some(run) => break run,
                None if record.has_ended() => {
                    return Err(self.judge.violation("no run", &format!("{record:?}")));
                }
                None => sleep_ms(4).await,
            }
        };
        self.judge.count(if run.step < READING_STEPS {
            "hits before the first write"
        } else {
            "hits after the first write"
        });
        let node = run.node;
        match strike.fault {
            Some(fault) => {
                self.operator
                    .inject(fault, strike.lasts_ms, node, node)
                    .await
            }
            None => self.operator.restart(node).await,
        }
    }

    /// Requires that a repeated group has left the other writes about as much time as it took.
    fn check_cooldown(&self, records: &[Rc<Record>]) -> Result<(), Violation> {
        let runs = records.iter().filter_map(|it| {
            let mut runs = self.deployment.work.runs_of(it.group.number);
            runs.pop()
        });
        let runs: Vec<_> = runs.collect();
        // Groups in two shards run at two owners, and each makes only its own shard wait.
        for pair in runs.windows(2).filter(|it| it[0].node == it[1].node) {
            self.judge.count("cooldowns judged");
            let span_ms = SPAN_MAX_MS.min(pair[0].until_ms - pair[0].began_ms);
            let free_ms = pair[1].began_ms - pair[0].began_ms - span_ms;
            if free_ms < span_ms * 4 / 5 {
                return Err(self.judge.violation("no cooldown", &format!("{pair:?}")));
            }
        }
        Ok(())
    }

    async fn check_calm(&self, episode: &Episode, before: &[u64]) -> Result<(), Violation> {
        // A link breaks, or a home changes, only some time after the cause.
        sleep_ms(PREPARATION_MS).await;
        let after = self.disturbances(episode);
        match after.iter().zip(before).position(|(new, old)| new > old) {
            Some(index) => {
                let text = DISTURBANCES.get(index).unwrap_or(&"a group ran in steps");
                Err(self.judge.violation("disturbed by a span", text))
            }
            None => Ok(()),
        }
    }

    /// Reads the [`DISTURBANCES`], and the groups in steps unless `episode` has one too long.
    fn disturbances(&self, episode: &Episode) -> Vec<u64> {
        let fits = !episode.groups.iter().any(LongGroup::exceeds_span);
        let steps = fits.then_some("causet_redis_stepwise_groups_total");
        let names: Vec<_> = DISTURBANCES.into_iter().chain(steps).collect();
        self.deployment.totals(&names)
    }

    /// True if the group is too long for a span, or if it has run at a node without its keys.
    fn may_have_run_in_steps(&self, record: &Record) -> bool {
        let group = &record.group;
        let runs = self.deployment.work.runs_of(group.number);
        let is_owner = |node| self.deployment.owns(node, &group.source());
        group.exceeds_span() || !runs.iter().all(|it| is_owner(it.node))
    }

    /// True if a crash may have lost the write of a call at `time_ms`. A write that has joined a
    /// span before it became long leaves its node only at the span's end.
    fn may_be_lost(&self, time_ms: Range<u64>) -> bool {
        let runs = self.deployment.work.runs();
        let joined = runs.iter().filter(|it| {
            time_ms.start <= it.began_ms + LONG_SPAN_US / 1_000 && it.began_ms <= time_ms.end
        });
        let left_ms = joined.map(|it| it.until_ms).fold(time_ms.end, u64::max);
        self.judge.had_crash(time_ms.start..left_ms + SPREAD_MS)
    }

    /// Returns the home that each node of `site` has chosen.
    fn homes_in(&self, site: usize) -> Vec<Option<usize>> {
        let nodes = self.deployment.nodes_of(site).into_iter();
        nodes
            .map(|it| self.deployment.home(it, Scope::Site))
            .collect()
    }

    fn pool(&self, site: usize) -> Pool<'a> {
        Pool::new(self.deployment, self.judge, site).patient()
    }

    fn site_period(&self, site: usize) -> Period {
        self.judge.period(Keyspace::Site(site))
    }
}

/// Returns `None` after an error that a fault excuses.
fn excused<T>(result: Result<T, Interruption>) -> Result<Option<T>, Violation> {
    match result {
        Err(Interruption::Violated(violation)) => Err(violation),
        result => Ok(result.ok()),
    }
}

/// An absent key counts as zero.
fn number_in(reply: &str) -> Option<u64> {
    if reply == "nil" {
        Some(0)
    } else {
        reply.parse().ok()
    }
}

//! Producers and workers of the queues that are assigned to sites, judged by the guide's promise.
//!
//! A job may be lost only if a node crashed right after its push, or if a pop got no answer. A move
//! without an answer loses none: its job must be in the destination. A job may be handed out again
//! only if a node crashed right after its pop, or if both pops fall into one fault of their home. A
//! cut is no such fault unless an operator takes a site over, and a job that was drained from a
//! lost site never comes out again.
//!
//! Under the role `queue`, no command may get an error, and only a fault may close a connection in
//! its place.

use std::cell::RefCell;
use std::ops::Range;

use causet::core::roles::Assignments;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::judge::{Judge, Keyspace};
use super::operator::Pace;
use super::pool::{Interruption, Pool};
use super::{Deployment, sleep_ms};
use crate::violation::Violation;

/// Without a fault, a write reaches all replicas within this time.
const SPREAD_MS: u64 = 600;
/// Without a fault, a blocked pop gets a waiting job within this time.
const WAKE_MS: u64 = 800;

/// The forms of a pop, with `$` for the key.
const POPS: [&str; 6] = [
    "LPOP $",
    "LPOP $",
    "LMOVE $ $:done LEFT RIGHT",
    "BLPOP $ 0.02",
    "BLPOP $ 1",
    "BLMOVE $ $:done LEFT RIGHT 0.1",
];

/// Assigns the keys of each site's queues to that site. With roles, site 0 has database 1.
pub(super) fn assign(deployment: &mut Deployment, has_roles: bool) {
    let pairs = deployment.nodes().filter_map(|node| {
        let site = deployment.site_of(node);
        let prefix = if has_roles {
            format!("redis/{}/", site + 1)
        } else {
            format!("redis/0/queue{site}:")
        };
        Some((deployment.settings[node].redis_site.clone()?, prefix))
    });
    let assignments = if has_roles {
        Assignments::default().with_queues(pairs)
    } else {
        Assignments::new(pairs)
    };
    for settings in &mut deployment.settings {
        settings.redis_home = assignments.clone();
    }
}

/// Each site has a queue in which jobs wait, and one at which workers wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Queue {
    site: usize,
    is_busy: bool,
}

impl Queue {
    fn key(self) -> String {
        format!(
            "queue{}:{}",
            self.site,
            if self.is_busy { "busy" } else { "idle" }
        )
    }
}

/// One command of a client at `site`.
#[derive(Debug, Clone)]
struct Call {
    queue: Queue,
    site: usize,
    is_move: bool,
    time_ms: Range<u64>,
}

impl Call {
    fn is_visit(&self) -> bool {
        self.site != self.queue.site
    }

    /// Returns the time until all replicas have the command's write.
    fn spreading_ms(&self) -> Range<u64> {
        self.time_ms.start..self.time_ms.end + SPREAD_MS
    }
}

/// The evidence that a home has handed a job out, apart from the replies that clients got.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Trace {
    #[default]
    Missing,
    /// A home has sent the job to another node, in the reply to a pop.
    Relayed,
    /// The job is in the destination of the moves.
    Moved,
}

#[derive(Debug, Default)]
struct Job {
    /// `None` unless the push was acknowledged.
    push: Option<Call>,
    is_refused: bool,
    pops: Vec<Call>,
    trace: Trace,
}

/// The queues of one run.
#[derive(Debug)]
pub(super) struct Queues<'a> {
    judge: &'a Judge,
    sites: usize,
    /// True if applications also use the other site's queues, which drains those in an outage.
    has_visits: bool,
    has_roles: bool,
    jobs: RefCell<Vec<Job>>,
    empty_pops: RefCell<Vec<Call>>,
    unanswered_pops: RefCell<Vec<Call>>,
}

impl<'a> Queues<'a> {
    pub(super) fn new(judge: &'a Judge, sites: usize, has_visits: bool, has_roles: bool) -> Self {
        Self {
            judge,
            sites,
            has_visits,
            has_roles,
            jobs: RefCell::default(),
            empty_pops: RefCell::default(),
            unanswered_pops: RefCell::default(),
        }
    }

    /// Runs one application until the operator has finished.
    pub(super) async fn work(
        &self,
        mut pool: Pool<'_>,
        seed: u64,
        pace: &Pace,
    ) -> Result<(), Violation> {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        while !pace.is_over() {
            let is_visit = self.has_visits && rng.random_bool(0.3);
            let queue = Queue {
                site: (pool.site + usize::from(is_visit)) % self.sites,
                is_busy: rng.random_bool(0.8),
            };
            let result = if rng.random_bool(if queue.is_busy { 0.6 } else { 0.45 }) {
                self.push(&mut pool, queue).await
            } else {
                self.pop(&mut pool, queue, POPS[rng.random_range(0..POPS.len())])
                    .await
                    .map(drop)
            };
            if let Err(Interruption::Violated(violation)) = result {
                return Err(violation);
            }
            pace.pause(rng.random()).await;
        }
        Ok(())
    }

    async fn call(
        &self,
        pool: &mut Pool<'_>,
        queue: Queue,
        template: &str,
    ) -> (Call, Result<String, Interruption>) {
        let sent_ms = self.judge.now_ms();
        let command = template.replace('$', &queue.key());
        let result = if self.has_roles {
            self.call_in_database(pool, queue.site + 1, &command).await
        } else {
            pool.call_untimed(&command).await
        };
        let call = Call {
            queue,
            site: pool.site,
            is_move: template.contains("MOVE"),
            time_ms: sent_ms..self.judge.now_ms(),
        };
        (call, result)
    }

    async fn call_in_database(
        &self,
        pool: &mut Pool<'_>,
        database: usize,
        command: &str,
    ) -> Result<String, Interruption> {
        let period = self.judge.period(Keyspace::Global);
        let closes = pool.outages(true);
        match pool
            .call_unjudged(&format!("SELECT {database}; {command}"))
            .await
        {
            Ok(replies) if replies.contains('-') => {
                let text = format!("`{command}` got `{replies}`");
                Err(self.judge.violation("error for a worker", &text).into())
            }
            Ok(replies) => Ok(replies.trim_start_matches("OK; ").to_owned()),
            Err(Interruption::Closed) if pool.outages(false) > closes => {
                self.judge.anomaly(period, "closed connection", command)?;
                Err(Interruption::InDoubt)
            }
            Err(interruption) => Err(interruption),
        }
    }

    async fn push(&self, pool: &mut Pool<'_>, queue: Queue) -> Result<(), Interruption> {
        let number = self.jobs.borrow().len();
        self.jobs.borrow_mut().push(Job::default());
        let (call, result) = self.call(pool, queue, &format!("RPUSH $ {number}")).await;
        let job = &mut self.jobs.borrow_mut()[number];
        job.is_refused = matches!(result, Err(Interruption::Refused | Interruption::Closed));
        job.push = result.is_ok().then_some(call);
        result.map(drop)
    }

    /// Returns false if the queue was empty.
    async fn pop(
        &self,
        pool: &mut Pool<'_>,
        queue: Queue,
        template: &str,
    ) -> Result<bool, Interruption> {
        let (call, result) = self.call(pool, queue, template).await;
        if matches!(result, Err(Interruption::InDoubt)) {
            self.unanswered_pops.borrow_mut().push(call.clone());
        }
        let reply = result?;
        let number = reply.trim_end_matches(']').rsplit(' ').next();
        let Some(number) = number.and_then(|it| it.parse::<usize>().ok()) else {
            self.empty_pops.borrow_mut().push(call);
            return Ok(false);
        };
        self.judge.count(if call.is_visit() {
            "jobs of the other site"
        } else {
            "jobs"
        });
        self.jobs.borrow_mut()[number].pops.push(call);
        Ok(true)
    }

    /// Empties all queues after the last fault, and judges each job.
    pub(super) async fn audit(
        &self,
        pools: &mut [Pool<'_>],
        relayed_replies: &[String],
    ) -> Result<(), Violation> {
        self.judge.enter("audit");
        // The reply to each form of a pop ends with its job, and other numbers begin with a colon.
        for reply in relayed_replies {
            if let Some(Ok(number)) = reply.lines().last().map(str::parse::<usize>) {
                self.jobs.borrow_mut()[number].trace = Trace::Relayed;
            }
        }
        sleep_ms(SPREAD_MS).await;
        for pool in pools {
            for is_busy in [false, true] {
                let queue = Queue {
                    site: pool.site,
                    is_busy,
                };
                let failure = |it| self.judge.violation("failed pop", &format!("{it:?}"));
                while self.pop(pool, queue, "LPOP $").await.map_err(failure)? {}
                let (_, moved) = self.call(pool, queue, "LRANGE $:done 0 -1").await;
                for number in moved.map_err(failure)?.split(['[', ' ', ']']) {
                    if let Ok(number) = number.parse::<usize>() {
                        self.jobs.borrow_mut()[number].trace = Trace::Moved;
                    }
                }
            }
        }
        let jobs = self.jobs.take();
        self.check_order(&jobs)?;
        let mut takers = self.unanswered_pops.borrow().clone();
        for (number, job) in jobs.iter().enumerate() {
            if let Some(name) = self.defect_of(job, &mut takers) {
                return Err(self
                    .judge
                    .violation(name, &format!("job {number}: {job:?}")));
            }
        }
        Ok(())
    }

    fn defect_of(&self, job: &Job, takers: &mut Vec<Call>) -> Option<&'static str> {
        if job.is_refused && (job.trace != Trace::Missing || !job.pops.is_empty()) {
            return Some("refused job ran");
        }
        if job
            .pops
            .windows(2)
            .any(|it| !self.excuses_repeat(&it[0], &it[1]))
        {
            return Some("job doubled");
        }
        match (&job.push, job.pops.first()) {
            (Some(push), None) if !self.excuses_loss(push, job.trace, takers) => Some("job lost"),
            (Some(push), Some(pop)) if self.has_waited_in_vain(push, pop) => {
                Some("worker not woken")
            }
            _ => None,
        }
    }

    fn excuses_repeat(&self, first: &Call, second: &Call) -> bool {
        let keyspace = if first.is_visit() || second.is_visit() {
            Keyspace::Global
        } else {
            Keyspace::Site(first.queue.site)
        };
        let during_second = self.judge.faults_in(keyspace, second.time_ms.clone());
        let mut faults = self.judge.faults_in(keyspace, first.spreading_ms());
        faults.retain(|fault| {
            // No site stands in by itself, so only a fault of the queue's own site counts.
            if !fault.is_taken_over && !fault.sites.contains(&first.queue.site) {
                return false;
            }
            let is_drained =
                fault.is_site_lost && first.time_ms.start > fault.began_ms && first.is_visit();
            !is_drained && during_second.iter().any(|it| it.began_ms == fault.began_ms)
        });
        self.judge.count("excused doubles");
        !faults.is_empty() || self.judge.had_crash(first.spreading_ms())
    }

    /// Each of the unanswered `pops` accounts for one job. A pop that is in flight when its
    /// client's node crashes can still take a later job, but only a trace of that job shows it.
    fn excuses_loss(&self, push: &Call, trace: Trace, pops: &mut Vec<Call>) -> bool {
        self.judge.count(match trace {
            Trace::Missing => "excused losses",
            Trace::Relayed => "jobs in a reply that did not arrive",
            Trace::Moved => "jobs moved without an answer",
        });
        let taker = pops.iter().position(|it| {
            let end_ms = match trace {
                Trace::Missing => it.time_ms.end,
                Trace::Relayed | Trace::Moved => it.spreading_ms().end,
            };
            it.queue == push.queue
                && it.is_move == (trace == Trace::Moved)
                && end_ms >= push.time_ms.start
        });
        self.judge.had_crash(push.spreading_ms()) || taker.map(|it| pops.remove(it)).is_some()
    }

    /// True if a job was certainly in its queue from its push until the end of another call.
    fn was_waiting(&self, push: &Call, other: &Call) -> bool {
        let time_ms = push.time_ms.start..other.time_ms.end;
        let may_have_taken = |pop: &Call| {
            pop.queue == push.queue
                && pop.time_ms.start <= time_ms.end
                && time_ms.start <= pop.time_ms.end
        };
        !self.unanswered_pops.borrow().iter().any(may_have_taken)
            && self.judge.faults_in(Keyspace::Global, time_ms).is_empty()
    }

    /// True if a pop has ended without a job, although this one was waiting for it.
    fn has_waited_in_vain(&self, push: &Call, pop: &Call) -> bool {
        self.empty_pops.borrow().iter().any(|empty| {
            let together_ms = push.time_ms.end.max(empty.time_ms.start);
            empty.queue == push.queue
                && together_ms + WAKE_MS < empty.time_ms.end
                && empty.time_ms.end < pop.time_ms.start
                && self.was_waiting(push, empty)
        })
    }

    /// Requires that a job which was pushed after another does not come out before it.
    fn check_order(&self, jobs: &[Job]) -> Result<(), Violation> {
        let lives: Vec<_> = jobs
            .iter()
            .filter_map(|it| it.push.as_ref().zip(it.pops.first()))
            .collect();
        for (index, (push, pop)) in lives.iter().enumerate() {
            let next = lives[index..]
                .iter()
                .find(|it| it.0.queue == push.queue && it.0.time_ms.start > push.time_ms.end);
            if let Some((later_push, later_pop)) = next
                && later_pop.time_ms.end < pop.time_ms.start
                && self.was_waiting(push, later_pop)
            {
                let text = format!("{later_push:?} overtook {push:?}");
                return Err(self.judge.violation("wrong order", &text));
            }
        }
        Ok(())
    }
}

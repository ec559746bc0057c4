//! Applications that add to the same fields, scores and fractions at all sites, and reset some.
//!
//! Each increment of a count is another power of four, so a sum shows how often each has counted.
//! None may count twice, despite its refusal, or after a reset has read it. An acknowledged one may
//! be missing only if a reset was later or concurrent, or if a node crashed right after it.

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::judge::{Judge, Keyspace};
use super::operator::Pace;
use super::pool::{Interruption, Pool};
use super::sleep_ms;
use crate::violation::Violation;

/// A double holds the sum of so many increments exactly.
const INCREMENTS_MAX: usize = 24;
/// The applications use so many counts at a time. As many wait for their start to reach all nodes.
const OPEN_COUNTS: usize = 14;
/// Without a fault, a write reaches all replicas within this time.
pub(super) const SPREAD_MS: u64 = 600;

/// The commands for one type of count, with `$` for the key and `#` for an amount.
#[derive(Debug)]
struct CountType {
    /// RENAME writes a whole value, as an import does.
    starts: [&'static str; 3],
    increments: [&'static str; 2],
    resets: [&'static str; 3],
    read: &'static str,
    /// Two commands that must have the same reply. Here, `#` is the sum.
    cross_check: [&'static str; 2],
}

const TYPES: [CountType; 3] = [
    CountType {
        starts: ["EXISTS $", "HSET $ f 0", "HSET new$ f 0; RENAME new$ $"],
        increments: ["HINCRBY $ f #", "HINCRBYFLOAT $ f #"],
        resets: ["HSET $ f 0", "HDEL $ f", "DEL $"],
        read: "HGET $ f",
        cross_check: ["HLEN $", "HEXISTS $ f"],
    },
    CountType {
        starts: [
            "EXISTS $",
            "ZADD $ 0 m -1 n",
            "ZADD new$ 0 m -1 n; RENAME new$ $",
        ],
        increments: ["ZINCRBY $ # m", "ZADD $ INCR # m"],
        resets: ["ZADD $ 0 m", "ZREM $ m", "DEL $"],
        read: "ZSCORE $ m",
        cross_check: ["ZCARD $", "ZCOUNT $ -1 #"],
    },
    CountType {
        starts: ["EXISTS $", "SET $ 0", "SET $ 0.0 EX 3600"],
        increments: ["INCRBYFLOAT $ #", "INCRBYFLOAT $ #.0"],
        resets: ["SET $ 0", "SET $ 0.0 EX 3600", "DEL $"],
        read: "GET $",
        cross_check: ["GET $", "GETEX $"],
    },
];

/// The record of one count. A `u64` is a set of increments, as their sum.
#[derive(Debug, Default)]
struct History {
    sent: usize,
    /// The increments that were sent and not refused.
    possible: u64,
    /// The acknowledged increments that have followed all resets, with the times of their calls.
    required: Vec<(u64, Range<u64>)>,
    /// The increments that each acknowledged reset has read, likewise.
    removed: Vec<(u64, Range<u64>)>,
    /// The start counts as a reset.
    resets: usize,
    running_resets: usize,
    /// The end of the latest reset, unless all replicas are known to have it.
    spreading_since_ms: Option<u64>,
}

#[derive(Debug)]
struct Count {
    number: usize,
    history: RefCell<History>,
}

impl Count {
    fn commands(&self) -> &'static CountType {
        &TYPES[self.number % TYPES.len()]
    }

    fn fill(&self, template: &str, amount: u64) -> String {
        template
            .replace('$', &format!("count{}", self.number))
            .replace('#', &amount.to_string())
    }
}

/// The counts of one run.
#[derive(Debug)]
pub(super) struct Counts<'a> {
    judge: &'a Judge,
    all: RefCell<Vec<Rc<Count>>>,
}

impl<'a> Counts<'a> {
    pub(super) fn new(judge: &'a Judge) -> Self {
        Self {
            judge,
            all: RefCell::default(),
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
            if let Err(Interruption::Violated(violation)) = self.perform_task(&mut pool, rng).await
            {
                return Err(violation);
            }
            pace.pause(rng.random()).await;
            pace.pause(rng.random()).await;
        }
        Ok(())
    }

    async fn perform_task(
        &self,
        pool: &mut Pool<'_>,
        rng: &mut ChaCha8Rng,
    ) -> Result<(), Interruption> {
        let mut open = self.all.borrow().clone();
        let number = open.len();
        open.retain(|it| it.history.borrow().sent < INCREMENTS_MAX);
        if open.len() < 2 * OPEN_COUNTS {
            let count = Rc::new(Count {
                number,
                history: RefCell::default(),
            });
            self.all.borrow_mut().push(Rc::clone(&count));
            let start = count.commands().starts[rng.random_range(0..3)];
            // A RENAME fails if a fault has lost its source.
            let command = count.fill(start, 0);
            return self
                .overwrite(&count, pool.call_unjudged(&command))
                .await
                .map(drop);
        }
        let count = &open[rng.random_range(0..OPEN_COUNTS)];
        let commands = count.commands();
        if count.number.is_multiple_of(2) && rng.random_bool(0.15) {
            self.reset(pool, count, commands.resets[rng.random_range(0..3)])
                .await
        } else {
            self.add(pool, count, commands.increments[rng.random_range(0..2)])
                .await
        }
    }

    async fn add(
        &self,
        pool: &mut Pool<'_>,
        count: &Count,
        template: &str,
    ) -> Result<(), Interruption> {
        let sent_ms = self.judge.now_ms();
        let (amount, followed_resets) = {
            let history = &mut *count.history.borrow_mut();
            let amount = 1 << (2 * history.sent);
            history.sent += 1;
            history.possible |= amount;
            if self.judge.is_strict(self.judge.period(Keyspace::Global)) {
                history
                    .spreading_since_ms
                    .take_if(|it| *it + SPREAD_MS < sent_ms);
            }
            let is_calm = history.running_resets == 0 && history.spreading_since_ms.is_none();
            (amount, is_calm.then_some(history.resets))
        };
        let result = pool.call_untimed(&count.fill(template, amount)).await;
        if matches!(result, Err(Interruption::Refused | Interruption::Closed)) {
            count.history.borrow_mut().possible -= amount;
        }
        self.sum_in(count, &result?)?;
        let mut history = count.history.borrow_mut();
        if followed_resets == Some(history.resets) {
            history
                .required
                .push((amount, sent_ms..self.judge.now_ms()));
        }
        self.judge.count("increments");
        Ok(())
    }

    async fn reset(
        &self,
        pool: &mut Pool<'_>,
        count: &Count,
        template: &str,
    ) -> Result<(), Interruption> {
        let sent_ms = self.judge.now_ms();
        let transaction = count.fill(
            &format!("MULTI; {}; {template}; EXEC", count.commands().read),
            0,
        );
        let replies = self
            .overwrite(count, pool.call_untimed(&transaction))
            .await?;
        let seen = self.sum_in(count, replies.rsplit(['[', ' ']).nth(1).unwrap_or_default())?;
        count
            .history
            .borrow_mut()
            .removed
            .push((seen, sent_ms..self.judge.now_ms()));
        self.judge.count("resets");
        Ok(())
    }

    /// Makes a call that may remove any earlier or concurrent increment.
    async fn overwrite<T>(&self, count: &Count, call: impl Future<Output = T>) -> T {
        {
            let mut history = count.history.borrow_mut();
            history.required.clear();
            history.resets += 1;
            history.running_resets += 1;
        }
        let result = call.await;
        let mut history = count.history.borrow_mut();
        history.running_resets -= 1;
        history.spreading_since_ms = Some(self.judge.now_ms());
        result
    }

    /// Reads all counts at all sites, after the last fault.
    pub(super) async fn audit(&self, pools: &mut [Pool<'_>]) -> Result<(), Violation> {
        self.judge.enter("audit");
        sleep_ms(SPREAD_MS).await;
        for count in self.all.take() {
            let mut sums = Vec::new();
            for pool in &mut *pools {
                sums.push(self.final_sum(pool, &count).await?);
            }
            let history = count.history.borrow();
            let required = self.without_crashes(&history.required);
            for (wrong, name) in [
                (sums[0] ^ sums[sums.len() - 1], "sites differ"),
                (required & !sums[0], "lost increment"),
                (
                    self.without_crashes(&history.removed) & sums[0],
                    "increment returned",
                ),
            ] {
                self.require_none(&count, wrong, name)?;
            }
            (0..required.count_ones()).for_each(|_| self.judge.count("increments required"));
        }
        Ok(())
    }

    async fn final_sum(&self, pool: &mut Pool<'_>, count: &Count) -> Result<u64, Violation> {
        let commands = count.commands();
        let sum = self.sum_in(count, &pool.read(&count.fill(commands.read, 0)).await?)?;
        let check = count.fill(&commands.cross_check.join("; "), sum);
        let replies = pool.read(&check).await?;
        if replies
            .split_once("; ")
            .is_none_or(|(one, other)| one != other)
        {
            return Err(self
                .judge
                .violation("wrong index", &format!("`{check}` got `{replies}`")));
        }
        Ok(sum)
    }

    /// Unites the increments of the calls whose writes no crash can have lost.
    fn without_crashes(&self, calls: &[(u64, Range<u64>)]) -> u64 {
        let safe = calls
            .iter()
            .filter(|(_, time)| !self.judge.had_crash(time.start..time.end + SPREAD_MS));
        safe.fold(0, |all, (increments, _)| all | increments)
    }

    fn sum_in(&self, count: &Count, reply: &str) -> Result<u64, Violation> {
        let sum = match reply {
            "nil" | "0.0" => 0,
            _ => reply
                .parse()
                .map_err(|_| self.judge.violation("not a number", reply))?,
        };
        self.require_none(
            count,
            sum & !count.history.borrow().possible,
            "surplus increment",
        )?;
        Ok(sum)
    }

    fn require_none(&self, count: &Count, increments: u64, name: &str) -> Result<(), Violation> {
        let amounts: Vec<u64> = (0..u64::BITS)
            .map(|it| increments & (1 << it))
            .filter(|it| *it > 0)
            .collect();
        if amounts.is_empty() {
            return Ok(());
        }
        Err(self
            .judge
            .violation(name, &format!("{amounts:?} in count{}", count.number)))
    }
}

//! Applications that write in groups, and look for halves of them in the values at any site.
//!
//! The keys of a group share a shard under every shard count. A fault excuses a half only across
//! several keys, whose slots a repair brings one by one, or after a group has run in steps. Nothing
//! excuses a half that is left at the end of the run.

use std::cell::RefCell;
use std::collections::BTreeSet;

use causet::core::wire::link::PUSH_MAX_BYTES;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::deployment::Deployment;
use super::judge::{Judge, Keyspace};
use super::operator::Pace;
use super::pool::{Interruption, Pool};
use super::sleep_ms;
use crate::neighbours::neighbour_of;
use crate::samples::parse_samples;
use crate::violation::Violation;

/// A repair that is under way gets its next page, or a part of it, within this time.
pub(super) const PAGE_MS: u64 = 500;

/// Readers look at so many of the latest groups, which may still be on their way.
const RECENT: usize = 12;

/// The keys that one group writes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    /// A new counter with its TTL.
    Counter(String),
    /// Two new keys with the same value.
    Pair(String, String),
    /// A key and its new name.
    Renamed(String, String),
    /// A hash that is rebuilt, and a string with the value of both its fields.
    Hash(String, String),
}

impl Target {
    fn writes(&self, number: usize, padding: &str) -> String {
        match self {
            Self::Counter(key) => format!("MULTI; INCR {key}; EXPIRE {key} 3600; EXEC"),
            Self::Pair(one, other) => format!("MSET {one} {number} {other} {number}"),
            Self::Renamed(old, new) => format!("SET {old} v; RENAME {old} {new}"),
            Self::Hash(hash, copy) => format!(
                "MULTI; DEL {hash}; HSET {hash} a {number}; SET {copy} {number}; HSET {hash} b {number} c{} {padding}; EXEC",
                number % 2
            ),
        }
    }

    fn reads(&self) -> String {
        match self {
            Self::Counter(key) => format!("TTL {key}"),
            Self::Pair(one, other) | Self::Renamed(one, other) => format!("MGET {one} {other}"),
            Self::Hash(hash, copy) => format!("MULTI; HMGET {hash} a b; GET {copy}; EXEC"),
        }
    }

    /// Returns the kind of half, if any, that the replies to the reads show.
    fn tear_in(&self, replies: &str) -> Option<Tear> {
        let last = replies.rsplit("; ").next()?.replace(['[', ']'], "");
        match (self, &last.split(' ').collect::<Vec<_>>()[..]) {
            (Self::Counter(_), ["-1"]) => Some(Tear::OneKey),
            (Self::Hash(..), [a, b, _]) if a != b => Some(Tear::OneKey),
            (Self::Pair(..) | Self::Hash(..), [first, .., last]) if first != last => {
                Some(Tear::SeveralKeys)
            }
            (Self::Renamed(..), ["v", "v"]) => Some(Tear::SeveralKeys),
            _ => None,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Tear {
    OneKey,
    SeveralKeys,
}

/// The groups of one run.
#[derive(Debug)]
pub(super) struct Groups<'a> {
    deployment: &'a Deployment,
    judge: &'a Judge,
    sent: RefCell<Vec<Target>>,
}

impl<'a> Groups<'a> {
    pub(super) fn new(deployment: &'a Deployment, judge: &'a Judge) -> Self {
        Self {
            deployment,
            judge,
            sent: RefCell::default(),
        }
    }

    /// Runs one application until the operator has finished.
    pub(super) async fn work(
        &self,
        application: usize,
        mut pool: Pool<'_>,
        seed: u64,
        pace: &Pace,
    ) -> Result<(), Violation> {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        while !pace.is_over() {
            let number = self.sent.borrow().len();
            let target = draw_target(application, number, rng);
            self.sent.borrow_mut().push(target.clone());
            // Peers fetch a large write by a call, so the rest of its span arrives long before it.
            let has_room =
                self.deployment.settings[0].limits.store_max_bytes > 100 * PUSH_MAX_BYTES as u64;
            let padding = "x".repeat(if has_room && rng.random_bool(0.02) {
                PUSH_MAX_BYTES
            } else {
                1
            });
            if call(&mut pool, &target.writes(number, &padding))
                .await?
                .is_some()
            {
                self.judge.count("groups written");
            }
            for _ in 0..2 {
                let target = self.sent.borrow()
                    [rng.random_range(number.saturating_sub(RECENT)..=number)]
                .clone();
                self.inspect(&mut pool, &target).await?;
            }
            pace.pause(rng.random()).await;
            pace.pause(rng.random()).await;
        }
        Ok(())
    }

    /// Reads all groups at the site of `pool`, after the last fault.
    pub(super) async fn audit(&self, mut pool: Pool<'_>) -> Result<(), Violation> {
        self.judge.enter("audit");
        let targets: BTreeSet<_> = self.sent.borrow().iter().cloned().collect();
        for target in targets {
            self.inspect(&mut pool, &target).await?;
        }
        Ok(())
    }

    async fn inspect(&self, pool: &mut Pool<'_>, target: &Target) -> Result<(), Violation> {
        let period = self.judge.period(Keyspace::Global);
        let progress = self.repair_progress();
        let Some(replies) = call(pool, &target.reads()).await? else {
            return Ok(());
        };
        self.judge.count("groups judged");
        let text = format!("site {} has `{replies}` in {target:?}", pool.site);
        let Some(tear) = target.tear_in(&replies) else {
            return Ok(());
        };
        sleep_ms(PAGE_MS).await;
        if tear == Tear::SeveralKeys && self.repair_progress() > progress {
            self.judge.anomaly(period, "half during a repair", &text)
        } else if self.has_run_in_steps() {
            self.judge.anomaly(period, "half after steps", &text)
        } else {
            Err(self.judge.violation("half of a group", &text))
        }
    }

    /// Returns a number that rises whenever a repair's page arrives in part, or is applied.
    fn repair_progress(&self) -> u64 {
        let cluster = self.deployment.cluster();
        let pages = cluster
            .processes()
            .map(|it| it.metrics().repairs.with_label_values(&["ok"]).get());
        pages.sum::<u64>() + cluster.network.stats().repair_segments
    }

    fn has_run_in_steps(&self) -> bool {
        let texts = self.deployment.cluster().metrics();
        let mut samples = texts.iter().flat_map(|it| parse_samples(it));
        samples.any(|(name, count)| name.starts_with("causet_redis_stepwise_groups") && count > 0)
    }
}

/// Returns `None` after an error that a fault or a full store explains.
async fn call(pool: &mut Pool<'_>, pipeline: &str) -> Result<Option<String>, Violation> {
    match pool.call_untimed(pipeline).await {
        Err(Interruption::Violated(violation)) => Err(violation),
        result => Ok(result.ok()),
    }
}

fn draw_target(application: usize, number: usize, rng: &mut ChaCha8Rng) -> Target {
    let key = format!("group{number}");
    let hash = format!("hash{application}:{}", rng.random_range(0..2));
    match rng.random_range(0..5) {
        0 => Target::Counter(key),
        1 => Target::Pair(neighbour_of(&key), key),
        2 => Target::Renamed(neighbour_of(&key), key),
        _ => Target::Hash(neighbour_of(&hash), hash),
    }
}

//! The applications whose keys have nothing to do with the long groups.
//!
//! Without a fault, a read never waits for a span, and a write waits for one at most. In a fault,
//! the judge's usual rules apply to the reads, and to the errors of both.

use std::collections::BTreeMap;

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::LongGroups;
use super::group::SPAN_MAX_MS;
use crate::homes::judge::{Keyspace, Period};
use crate::homes::pool::{Interruption, Pool};
use crate::neighbours::neighbour_of;
use crate::violation::Violation;

/// So many keys of each kind are likely to cover all shards.
const KEYS: u64 = 6;

impl LongGroups<'_> {
    /// Reads keys that nobody writes, through all nodes of a site.
    pub(super) async fn read_beside(&self, site: usize, seed: u64) -> Result<(), Violation> {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let mut pool = Pool::new(self.deployment, self.judge, site);
        while !self.operator.pace.is_over() {
            let period = self.judge.period(Keyspace::Global);
            let sent_ms = self.judge.now_ms();
            let read = format!("GET unwritten{}", rng.random_range(0..KEYS));
            super::excused(pool.call(self.site_period(site), &read).await)?;
            if self.judge.is_strict(period) {
                if self.longest_span_since(sent_ms).is_some() {
                    self.judge.count("reads beside a span");
                }
                self.limit_wait(site, sent_ms, 0, "unrelated read waited", &read)?;
            }
            self.operator.pace.pause(rng.random()).await;
        }
        Ok(())
    }

    /// Sends plain writes and short groups through all nodes of a site.
    pub(super) async fn write_beside(&self, site: usize, seed: u64) -> Result<(), Violation> {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let mut pool = self.pool(site);
        let mut counters = BTreeMap::new();
        while !self.operator.pace.is_over() {
            let period = self.judge.period(Keyspace::Global);
            let sent_ms = self.judge.now_ms();
            let key = format!("{}{}", Keyspace::Site(site), rng.random_range(0..KEYS));
            let result = match rng.random_range(0..3) {
                0 => self.increment(&mut pool, &key, &mut counters).await,
                1 => self.write(&mut pool, &format!("SET {key} v")).await,
                _ => {
                    let other = neighbour_of(&key);
                    let group = format!("MULTI; SET {key} v; SET {other} v; EXEC");
                    self.write(&mut pool, &group).await
                }
            };
            if let Some(command) = super::excused(result)?
                && self.judge.is_strict(period)
            {
                let span_ms = self.longest_span_since(sent_ms).unwrap_or(0);
                if span_ms > self.judge.usual_wait_ms(true) {
                    self.judge.count("writes that waited for a span");
                }
                let name = "write waited beyond one span";
                self.limit_wait(site, sent_ms, span_ms, name, &command)?;
            }
            self.operator.pace.pause(rng.random()).await;
        }
        Ok(())
    }

    /// Returns the command.
    async fn write(&self, pool: &mut Pool<'_>, command: &str) -> Result<String, Interruption> {
        pool.call(self.site_period(pool.site), command).await?;
        Ok(command.to_owned())
    }

    /// Requires that an increment counts once, however often it has had to start again. Returns
    /// the command.
    async fn increment(
        &self,
        pool: &mut Pool<'_>,
        key: &str,
        counters: &mut BTreeMap<(Period, String), u64>,
    ) -> Result<String, Interruption> {
        let period = self.site_period(pool.site);
        let command = format!("INCR {key}:count{}", period.number);
        let reply = pool.call(period, &command).await?;
        let count = counters.entry((period, command.clone())).or_default();
        *count += 1;
        if reply != count.to_string() {
            let text = format!("call {count} of `{command}` got {reply}");
            self.judge.anomaly(period, "wrong count", &text)?;
        }
        Ok(command)
    }

    /// Returns the most time that one span has taken since `sent_ms`, or `None` without a span.
    fn longest_span_since(&self, sent_ms: u64) -> Option<u64> {
        let now_ms = self.judge.now_ms();
        let runs = self.deployment.work.runs();
        let overlaps = runs.iter().filter_map(|run| {
            let end_ms = run.until_ms.min(run.began_ms + SPAN_MAX_MS).min(now_ms);
            end_ms.checked_sub(run.began_ms.max(sent_ms))
        });
        overlaps.max()
    }

    fn limit_wait(
        &self,
        site: usize,
        sent_ms: u64,
        span_ms: u64,
        name: &str,
        command: &str,
    ) -> Result<(), Violation> {
        // While an owner restarts, its shard may have no other in the site.
        let is_distant = self.layout.shards.is_some() && self.layout.sites.len() > 1;
        if self.judge.now_ms() <= sent_ms + span_ms + self.judge.usual_wait_ms(is_distant) {
            return Ok(());
        }
        let text = format!("site {site} got `{command}` at {sent_ms} ms");
        Err(self.judge.violation(name, &text))
    }
}

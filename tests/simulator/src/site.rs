//! A web site in two regions of two nodes each, judged by what its users expect.
//!
//! The other scenarios compare a history with the protocol's guarantees, and excuse the price of a
//! merge. This one knows no merge. Its expectations are:
//!
//! - A login that was kept alive exists, and a logout holds (`logins`).
//! - A login that is a string has its last save, even after a stray visit (`logins`).
//! - An invalidated cache value never returns (`cache`).
//! - Increments add up (`counters`).
//! - A region whose nodes run takes every request (`client`).
//!
//! The only excuse for older data is a response that says so, by `"missing"` or `"lost"`.
//!
//! The [`Site`] and the [`Operator`] reach the nodes through traits, so that both the
//! [`simulation`] and the drill with real containers use them.

mod cache;
mod client;
mod counters;
mod logins;
mod operator;
pub mod simulation;

use std::collections::BTreeMap;

use rand::RngExt;

use self::cache::Cache;
use self::client::Client;
pub use self::client::{Action, Answer, Call, Connections, Failure, LoginForm};
use self::counters::Counters;
use self::logins::Logins;
pub use self::operator::{Incident, Machines, Operator, Region, Situation};
use crate::violation::Violation;

/// The prefix of the keys that the nodes must be allowed to evict.
pub const CACHE_PREFIX: &str = "cache:";

/// The time of a run, virtual or real.
#[expect(async_fn_in_trait, reason = "no future leaves its thread")]
pub trait Timer {
    /// Returns the time since the start of the run.
    fn now_ms(&self) -> u64;
    /// Waits for this time.
    async fn sleep_ms(&self, ms: u64);
}

/// The shape of a site's load.
#[derive(Debug, Clone, Copy)]
pub struct Load {
    /// The number of users, each with at most one login.
    pub users: usize,
    /// A login expires after this time without a touch.
    pub login_ttl_ms: u64,
    /// The largest size of a cached page.
    pub page_bytes_max: usize,
    /// The pause after each request.
    pub pause_ms: u64,
    /// A request that is refused for this long is a violation.
    pub patience_ms: u64,
    /// The share of the traffic that prefers the east, from 0 to 1.
    pub east_share: f64,
}

/// One sequential application with its own keys. Several may share a cluster.
#[derive(Debug)]
pub struct Site<'a, C> {
    client: Client<'a, C>,
    logins: Logins,
    cache: Cache,
    counters: Counters,
}

impl<'a, C: Connections> Site<'a, C> {
    /// Creates a site. The seed also sets its keys apart from those of other sites.
    pub fn new(connections: C, situation: &'a Situation, load: Load, seed: u64) -> Self {
        Self {
            client: Client::new(connections, situation, load, seed),
            logins: Logins::new(load.users),
            cache: Cache::default(),
            counters: Counters::default(),
        }
    }

    /// Sends requests until the operator has finished.
    ///
    /// # Errors
    /// The first broken expectation.
    pub async fn serve(&mut self) -> Result<(), Violation> {
        let client = &mut self.client;
        while !client.situation.is_over() {
            match client.rng.random_range(0..20) {
                0..5 => self.logins.visit(client).await?,
                5 => self.logins.try_ended(client).await?,
                6..10 => cache::store_page(client).await?,
                10 => self.cache.change_price(client).await?,
                11..14 => self.cache.read_price(client).await?,
                14..19 => counters::limit_rate(client).await?,
                _ => self.counters.count_visit(client).await?,
            }
            client.pause().await;
        }
        Ok(())
    }

    /// Checks the final state in both regions, once the cluster has settled without load.
    ///
    /// # Errors
    /// The first broken expectation.
    pub async fn audit(&mut self) -> Result<(), Violation> {
        for region in Region::BOTH {
            self.logins.audit(&mut self.client, region).await?;
            self.cache.audit(&mut self.client, region).await?;
            self.counters.audit(&mut self.client, region).await?;
        }
        Ok(())
    }

    /// Returns how often each notable event has occurred.
    pub fn counts(&self) -> &BTreeMap<String, u64> {
        &self.client.counts
    }
}

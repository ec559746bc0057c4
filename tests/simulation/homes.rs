//! Sites of the Redis port: seeds of the whole scenario, and a script for each rule of the homes.

mod choice;
mod clients;
mod failures;
mod global;
mod handover;
mod linearizable;
mod links;
mod long_spans;
mod queues;
mod relays;
mod returns;
mod seeds;
mod serving_owners;
mod takeovers;

use std::ops::Deref;
use std::time::Duration;

use causet::core::redis::home::Scope;
use causet::core::roles::Assignments;
use causet_simulator::homes::{Deployment, Layout};
use causet_simulator::plan::Durability;
use rand::SeedableRng;
use rand::distr::{Alphanumeric, SampleString};
use rand::rngs::ChaCha8Rng;

use crate::cluster::until;

/// The default of a node with a Redis port. The times of an election follow from it.
const LINK_BREAK_MS: u64 = 1_000;

/// Returns sites of these sizes that are 80 ms apart, with disks and without shards.
fn layout(sites: &[u8]) -> Layout {
    Layout {
        sites: sites.to_vec(),
        round_trip_ms: 80,
        disks: Some(Durability::Interval),
        ..Layout::default()
    }
}

/// Like [`layout`], with one shard on the even nodes and one on the odd nodes.
fn sharded(sites: &[u8]) -> Layout {
    Layout {
        shards: Some(2),
        ..layout(sites)
    }
}

/// Like [`layout`], but a pause stops a node's timers and commands too.
fn freezing(sites: &[u8]) -> Layout {
    Layout {
        freezes: true,
        ..layout(sites)
    }
}

async fn sleep_ms(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

/// A deployment in which the first node of each site is its home, and each roster is full. The
/// first site, the east, serves the global keys.
struct Sites(Deployment);

impl Deref for Sites {
    type Target = Deployment;

    fn deref(&self) -> &Deployment {
        &self.0
    }
}

impl Sites {
    async fn settled(layout: Layout) -> Self {
        Self::started(Deployment::new(&layout, 1)).await
    }

    /// Like [`Sites::settled`], with a list `jobs` that belongs to the east.
    async fn with_queue(layout: Layout) -> Self {
        let mut deployment = Deployment::new(&layout, 1);
        let east = deployment.settings[0].redis_site.clone().unwrap();
        for settings in &mut deployment.settings {
            settings.redis_home = Assignments::new([(east.clone(), "redis/0/jobs".into())]);
        }
        Self::started(deployment).await
    }

    async fn started(mut deployment: Deployment) -> Self {
        for settings in &mut deployment.settings {
            settings.replication.batch_max_bytes = 2_000;
            settings.replication.link_break_ms = LINK_BREAK_MS;
        }
        let sites = Self(deployment);
        sites.nodes().for_each(|node| sites.start(node));
        sites.settle().await;
        // A stopping home hands over to the first node of its roster.
        for node in sites.nodes().filter(|it| *it != sites.first_beside(*it)) {
            if sites.home(node, Scope::Site) == Some(node) {
                sites.restart(node).await;
            }
        }
        sleep_ms(5_000).await;
        let firsts: Vec<_> = sites.nodes().map(|it| sites.first_beside(it)).collect();
        assert_eq!(sites.site_homes(), firsts);
        sites
    }

    /// Returns the first node of the site of `node`.
    fn first_beside(&self, node: usize) -> usize {
        self.nodes_of(self.site_of(node))[0]
    }

    /// Returns the nodes that have `role` on the roster of `home`.
    fn roster(&self, home: usize, role: &str) -> Vec<usize> {
        let is_listed = |node: &usize| {
            let address = self.address(*node);
            let series = format!(r#"causet_redis_roster{{node="{address}",role="{role}"}}"#);
            self.sample(home, &series) == Some(1)
        };
        self.nodes().filter(is_listed).collect()
    }

    /// True if the roster of `home` lists its whole site, and a witness if one is due.
    fn has_full_roster(&self, home: usize) -> bool {
        let nodes = self.nodes_of(self.site_of(home));
        let has_witness = nodes.len().is_multiple_of(2) && nodes.len() < self.nodes().len();
        self.roster(home, "member") == nodes
            && self.roster(home, "witness").len() == usize::from(has_witness)
    }

    async fn restart(&self, node: usize) {
        let stop = tokio::time::timeout(Duration::from_secs(30), self.stop(node));
        stop.await.unwrap();
        self.start(node);
        self.settle().await;
    }

    async fn settle(&self) {
        until(120_000, "homes with full rosters", async || {
            sleep_ms(200).await;
            self.is_settled().await && self.site_homes().iter().all(|it| self.has_full_roster(*it))
        })
        .await;
    }

    /// Returns the home of each node that runs and knows one.
    fn site_homes(&self) -> Vec<usize> {
        let homes = self.nodes().filter_map(|it| self.home(it, Scope::Site));
        homes.collect()
    }

    /// Sends a pipeline on a new connection.
    async fn call(&self, node: usize, pipeline: &str) -> String {
        let mut connection = self.connect(node).unwrap();
        let replies = tokio::time::timeout(Duration::from_secs(30), connection.call(pipeline));
        let replies = replies.await;
        log::info!("n{node} got `{pipeline:.100}`, and replied {replies:?}");
        replies.expect("no reply").expect("closed")
    }

    /// Returns the first word of the reply, which is the code of an error.
    async fn code(&self, node: usize, command: &str) -> String {
        let reply = self.call(node, command).await;
        reply.split(' ').next().unwrap().to_owned()
    }

    /// Returns the names of keys that `node` does not own.
    fn foreign_keys(&self, node: usize) -> impl Iterator<Item = String> {
        let keys = (0..100).map(|it| format!("key{it}"));
        keys.filter(move |it| !self.owns(node, it))
    }

    /// Holds up the next writes of a home for a second, behind a value that no link carries.
    async fn delay_replication(&self, home: usize) {
        self.network.slow_down_copies(Some(1));
        let value = Alphanumeric.sample_string(&mut ChaCha8Rng::seed_from_u64(1), 500_000);
        assert_eq!(
            self.call(home, &format!("SET large{home} {value}")).await,
            "OK"
        );
    }

    /// Takes locks through `node`, which an unlinked peer later repairs at one or two a second.
    /// Returns their keys.
    async fn take_many_locks(&self, node: usize, prefix: &str) -> Vec<String> {
        self.network.slow_down_copies(Some(1));
        let keys: Vec<String> = (0..40).map(|it| format!("{prefix}lock{it}")).collect();
        for key in &keys {
            let command = format!("SETNX {key} {}", "x".repeat(1_500));
            assert_eq!(self.call(node, &command).await, "1");
        }
        keys
    }

    /// Lets the west of 2 + 2 nodes take global locks under a take-over during a cut, and returns
    /// their keys as soon as all nodes know the home of the east again.
    async fn heal_with_missing_locks(&self) -> Vec<String> {
        self.separate(&[0, 1], &[2, 3]);
        sleep_ms(5_000).await;
        self.take_over(3, 0).await.unwrap();
        let keys = self.take_many_locks(3, "global:").await;
        self.network.heal();
        until(10_000, "the return of the east", async || {
            self.nodes()
                .all(|it| self.home(it, Scope::Global) == Some(0))
        })
        .await;
        keys
    }
}

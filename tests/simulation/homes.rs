//! Sites of the Redis port: seeds of the whole scenario, and a script for each rule of the homes.

mod choice;
mod decisions;
mod fallback;
mod global;
mod handover;
mod linearizable;
mod links;
mod long_spans;
mod queues;
mod returns;
mod seeds;

use std::ops::Deref;
use std::time::Duration;

use causet::core::redis::home::Scope;
use causet_simulator::homes::{Deployment, Layout};
use causet_simulator::plan::Durability;
use rand::SeedableRng;
use rand::distr::{Alphanumeric, SampleString};
use rand::rngs::ChaCha8Rng;

use crate::cluster::until;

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

async fn sleep_ms(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

/// A deployment whose nodes have become healthy in the order of their indexes. Node 0 is thus the
/// home of its site and of the global keys, and node 1 is next.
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

    /// Returns a site of two, in which only the home's store is full.
    async fn with_full_home() -> Self {
        let mut deployment = Deployment::new(&layout(&[2]), 1);
        deployment.settings[0].limits.store_max_bytes = 1_000;
        let site = Self::started(deployment).await;
        let filling = format!("SET filler {}", "x".repeat(1_200));
        assert_eq!(site.call(0, &filling).await, "OK");
        sleep_ms(2_000).await;
        site
    }

    async fn started(mut deployment: Deployment) -> Self {
        for settings in &mut deployment.settings {
            settings.replication.batch_max_bytes = 2_000;
        }
        let sites = Self(deployment);
        sites.nodes().for_each(|node| sites.start(node));
        sites.settle().await;
        for node in sites.nodes().skip(1) {
            sites.restart(node).await;
        }
        sleep_ms(5_000).await;
        assert_eq!(sites.home(0, Scope::Global), Some(0));
        sites
    }

    async fn restart(&self, node: usize) {
        let stop = tokio::time::timeout(Duration::from_secs(30), self.stop(node));
        stop.await.unwrap();
        self.start(node);
        self.settle().await;
    }

    async fn settle(&self) {
        until(120_000, "agreement on the homes", async || {
            sleep_ms(200).await;
            self.is_settled().await
        })
        .await;
    }

    /// Returns two sites whose links form the chain 0, 3, 1, 4, 2. Node 2 then follows node 1, and
    /// no detour takes it to their home.
    async fn with_unreachable_home() -> Self {
        let sites = Self::settled(layout(&[3, 2])).await;
        sites.separate(&[0], &[1, 2, 4]);
        sites.separate(&[2], &[1, 3]);
        sites.separate(&[3], &[4]);
        sleep_ms(5_000).await;
        assert_eq!(sites.site_homes()[..3], [0, 0, 1]);
        sites
    }

    fn site_homes(&self) -> Vec<usize> {
        let homes = self.nodes().filter_map(|it| self.home(it, Scope::Site));
        homes.collect()
    }

    /// Sends a pipeline on a new connection.
    async fn call(&self, node: usize, pipeline: &str) -> String {
        let mut connection = self.connect(node).unwrap();
        let replies = tokio::time::timeout(Duration::from_secs(30), connection.call(pipeline));
        replies.await.expect("no reply").expect("closed")
    }

    /// Returns the first word of the reply, which is the code of an error.
    async fn code(&self, node: usize, command: &str) -> String {
        let reply = self.call(node, command).await;
        reply.split(' ').next().unwrap().to_owned()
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

    /// Lets the west of 2 + 2 nodes take global locks in a cut, and returns their keys as soon as
    /// all nodes follow node 0 again.
    async fn heal_with_missing_locks(&self) -> Vec<String> {
        self.separate(&[0, 1], &[2, 3]);
        sleep_ms(5_000).await;
        let keys = self.take_many_locks(3, "global:").await;
        self.network.heal();
        until(10_000, "one global home", async || {
            self.nodes()
                .all(|it| self.home(it, Scope::Global) == Some(0))
        })
        .await;
        keys
    }
}

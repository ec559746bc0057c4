//! A planned stop while a narrow link between the sites carries a long repair, or many pushes.
//!
//! The backlog is a fault like a cut. The stop excuses nothing, and must end within its 30 s.

use std::future::pending;
use std::time::Duration;

use rand::RngExt;
use rand::distr::{Alphanumeric, SampleString};
use rand::rngs::ChaCha8Rng;

use super::{HomeFault, Operator, PATIENCE};
use crate::homes::sleep_ms;
use crate::violation::Violation;

const KBIT_PER_S: u64 = 800;

/// The link takes a tenth of a second for one value.
const VALUE_BYTES: usize = 10_000;

/// Beyond this time, a stop would count as a crash.
const STOP_TIME: Duration = Duration::from_secs(30);

/// A break begins after the stopping node has had time for a link to another owner.
const BREAK_AFTER_MS: u64 = 3_000;
const BREAK_MS: u64 = 6_000;
/// No node notices a break within this time.
const CONFIRMATION_MS: u64 = 300;

#[derive(Debug, Clone, Copy)]
pub(in crate::homes) struct Backlog {
    /// The length of the cut in which the backlog arises; `None` if the links stay up.
    cut_ms: Option<u64>,
    /// The number of large values that each site writes.
    values: usize,
    /// The time from the heal, or from the last of those writes, to the stop.
    delay_ms: u64,
    /// True if the links between the sites break once more while the stop lasts.
    has_break: bool,
}

impl Backlog {
    pub(in crate::homes) fn draw(rng: &mut ChaCha8Rng) -> Self {
        let delay_max_ms = [100, 1_000, 5_000][rng.random_range(0..3)];
        Self {
            cut_ms: rng.random_bool(0.7).then(|| rng.random_range(1_500..8_000)),
            values: [0, 30, 120][rng.random_range(0..3)],
            delay_ms: rng.random_range(0..delay_max_ms),
            has_break: rng.random_bool(0.3),
        }
    }
}

impl Operator<'_> {
    pub(super) async fn stop_in_backlog(&self, backlog: Backlog) -> Result<(), Violation> {
        let deployment = self.deployment;
        let node = self.shuffled_nodes()[0];
        let mut excuse = self.excuse(HomeFault::Cut, node, node);
        // As in any planned stop, commands may have to wait for a handover or a distant owner.
        excuse.spared_from_ms.fill(u64::MAX);
        self.judge.begin_fault(excuse);
        deployment.narrow_links(Some(KBIT_PER_S));
        if let Some(cut_ms) = backlog.cut_ms {
            deployment.separate(&deployment.nodes_of(0), &deployment.nodes_of(1));
            sleep_ms(cut_ms).await;
        }
        self.write_ballast(backlog.values).await;
        self.pace.burst().await;
        deployment.network.heal();
        sleep_ms(backlog.delay_ms).await;
        self.pace.burst().await;
        log::warn!("{} ms: n{node} stops", self.judge.now_ms());
        self.patience.set(STOP_TIME);
        tokio::select! {
            biased;
            result = self.within_patience("stop", deployment.stop(node)) => result?,
            never = self.break_links_once(node), if backlog.has_break => match never {},
        }
        deployment.network.heal();
        log::warn!("{} ms: n{node} has stopped", self.judge.now_ms());
        self.pace.burst().await;
        sleep_ms(backlog.delay_ms).await;
        self.pace.burst().await;
        log::warn!("{} ms: n{node} starts", self.judge.now_ms());
        deployment.start(node);
        self.patience.set(3 * PATIENCE);
        self.until("catch-up", async || deployment.has_caught_up(node).await)
            .await?;
        deployment.narrow_links(None);
        self.patience.set(PATIENCE);
        self.recover().await
    }

    /// Breaks the links only while `node` still serves. Later, its site may lack an owner.
    async fn break_links_once(&self, node: usize) -> ! {
        let deployment = self.deployment;
        sleep_ms(BREAK_AFTER_MS).await;
        if !deployment.is_handing_over(node) {
            deployment.separate(&deployment.nodes_of(0), &deployment.nodes_of(1));
            // A confirmation that has already arrived may still end the node's wait.
            sleep_ms(CONFIRMATION_MS).await;
            if !deployment.is_handing_over(node) {
                sleep_ms(BREAK_MS - CONFIRMATION_MS).await;
                self.judge.count("breaks within a stop");
            }
            deployment.network.heal();
        }
        pending().await
    }

    /// Writes at each site those of `count` values whose shards have an owner there.
    async fn write_ballast(&self, count: usize) {
        let deployment = self.deployment;
        for site in 0..2 {
            let nodes = deployment.nodes_of(site);
            let mut connection = deployment.connect(nodes[0]).expect("all nodes run");
            for key in (0..count).map(|it| format!("ballast{site}:{it}")) {
                if nodes.iter().any(|it| deployment.owns(*it, &key)) {
                    let value = Alphanumeric.sample_string(&mut self.rng.borrow_mut(), VALUE_BYTES);
                    connection.call(&format!("SET {key} {value}")).await;
                }
            }
        }
    }
}

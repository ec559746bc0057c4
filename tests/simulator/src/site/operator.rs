//! The incidents that befall a site, and the load balancer's view of them.
//!
//! The operator only restores machines and networks, and never gives the cluster a command.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};

use super::Timer;
use crate::samples::{metric_family, parse_samples};
use crate::violation::Violation;

const NODES: [usize; 4] = [0, 1, 2, 3];
const POLL_MS: u64 = 500;

/// One of the two regions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Region {
    /// Nodes 0 and 1, which have the lowest addresses.
    East,
    /// Nodes 2 and 3.
    West,
}

impl Region {
    /// East and west.
    pub const BOTH: [Self; 2] = [Self::East, Self::West];

    /// Returns the indexes of the region's nodes.
    pub fn nodes(self) -> [usize; 2] {
        match self {
            Self::East => [0, 1],
            Self::West => [2, 3],
        }
    }

    /// Returns the opposite region.
    #[must_use]
    pub fn other(self) -> Self {
        Self::BOTH[1 - self as usize]
    }
}

/// The facts that the operator shares with the sites.
#[derive(Debug, Default)]
pub struct Situation {
    is_down: [AtomicBool; 2],
    /// All nodes have the writes from before this time.
    settled_ms: AtomicU64,
    is_over: AtomicBool,
}

impl Situation {
    /// Ends the load and the operator's waits.
    pub fn end(&self) {
        self.is_over.store(true, SeqCst);
    }

    /// True after [`Situation::end`].
    pub fn is_over(&self) -> bool {
        self.is_over.load(SeqCst)
    }

    pub(super) fn serves(&self, region: Region) -> bool {
        !self.is_down[region as usize].load(SeqCst)
    }

    /// Returns the region that gets the visitors of `home`.
    pub(super) fn route(&self, home: Region) -> Region {
        if !self.serves(home) && self.serves(home.other()) {
            home.other()
        } else {
            home
        }
    }

    pub(super) fn has_settled_after(&self, time_ms: u64) -> bool {
        time_ms < self.settled_ms.load(SeqCst)
    }
}

/// The four nodes, with their disks and their network.
#[expect(async_fn_in_trait, reason = "no future leaves its thread")]
pub trait Machines: Timer {
    /// Cuts or restores all routes between the regions.
    fn set_cut(&mut self, is_cut: bool);
    /// Ends a node's process without warning.
    fn kill(&mut self, node: usize);
    /// Shuts a node down.
    async fn stop(&mut self, node: usize);
    /// Starts a node with its disk.
    fn start(&mut self, node: usize);
    /// True if the node passes `/ready?caught-up`.
    async fn has_caught_up(&self, node: usize) -> bool;
    /// Returns the node's metrics, or nothing if it does not respond.
    fn metrics(&self, node: usize) -> String;
}

/// One step of a run.
#[derive(Debug, Clone, Copy)]
pub enum Incident {
    /// This many milliseconds pass.
    Wait(u64),
    /// The regions lose contact.
    Cut,
    /// The regions regain contact.
    Heal,
    /// The region's nodes are killed, and its visitors move to the other.
    Lose(Region),
    /// The region's nodes start, and get visitors once they have caught up.
    Restore(Region),
    /// The region's nodes are killed and started at once.
    Reboot(Region),
    /// The region's nodes are restarted in turn, each after the other has caught up.
    Roll(Region),
    /// Time passes until the region has forgotten the other.
    AwaitForgetting(Region),
    /// Time passes until all nodes have all earlier writes, and no merge is pending.
    Settle,
}

/// Carries out incidents.
#[derive(Debug)]
pub struct Operator<'a, M> {
    /// The nodes.
    pub machines: M,
    /// The link to the sites.
    pub situation: &'a Situation,
    /// A wait for the cluster that takes longer is a violation.
    pub patience_ms: u64,
}

impl<M: Machines> Operator<'_, M> {
    /// Carries out the incidents in order, unless the run ends first.
    ///
    /// # Errors
    /// If the cluster does not recover by itself.
    pub async fn perform(&mut self, incidents: &[Incident]) -> Result<(), Violation> {
        for &incident in incidents.iter().take_while(|_| !self.situation.is_over()) {
            log::warn!("{} ms: {incident:?}", self.machines.now_ms());
            match incident {
                Incident::Wait(ms) => self.machines.sleep_ms(ms).await,
                Incident::Cut => self.machines.set_cut(true),
                Incident::Heal => self.machines.set_cut(false),
                Incident::Lose(region) => self.lose(region),
                Incident::Restore(region) => {
                    self.start(region);
                    for node in region.nodes() {
                        self.await_catch_up(node).await?;
                    }
                    self.set_down(region, false);
                }
                Incident::Reboot(region) => {
                    self.lose(region);
                    self.start(region);
                    self.set_down(region, false);
                }
                Incident::Roll(region) => {
                    for node in region.nodes() {
                        self.machines.stop(node).await;
                        self.machines.start(node);
                        self.await_catch_up(node).await?;
                    }
                }
                Incident::AwaitForgetting(region) => {
                    let away = || self.sum(region.nodes()[0], "causet_member_away");
                    self.until("forgetting", async || {
                        away() == 2 || self.situation.is_over()
                    })
                    .await?;
                }
                Incident::Settle => self.settle().await?,
            }
        }
        Ok(())
    }

    /// Waits until all nodes have all earlier writes, and no merge is pending.
    ///
    /// # Errors
    /// If that takes too long.
    pub async fn settle(&self) -> Result<(), Violation> {
        const STEADY: u64 = 2;
        let is_linked = |node| {
            self.sum(node, "causet_link_state") == 3 * STEADY
                && self.sum(node, "causet_member_away") == 0
        };
        self.until("reunion", async || NODES.into_iter().all(is_linked))
            .await?;
        let linked_ms = self.machines.now_ms();
        // The age is rounded down, and zero before the first GC horizon.
        let is_stable = |node| {
            let age_s = self.sum(node, "causet_stable_age_seconds");
            age_s > 0
                && linked_ms + (age_s + 2) * 1_000 < self.machines.now_ms()
                && self.sum(node, "causet_merge_pending") == 0
        };
        self.until("stability", async || NODES.into_iter().all(is_stable))
            .await?;
        self.situation.settled_ms.store(linked_ms, SeqCst);
        Ok(())
    }

    /// Returns the sum of all series of a node's metric.
    pub fn sum(&self, node: usize, family: &str) -> u64 {
        let text = self.machines.metrics(node);
        let series = parse_samples(&text).filter(|(name, _)| metric_family(name) == family);
        series.map(|(_, value)| value).sum()
    }

    fn lose(&mut self, region: Region) {
        self.set_down(region, true);
        for node in region.nodes() {
            self.machines.kill(node);
        }
    }

    fn start(&mut self, region: Region) {
        for node in region.nodes() {
            self.machines.start(node);
        }
    }

    fn set_down(&self, region: Region, is_down: bool) {
        self.situation.is_down[region as usize].store(is_down, SeqCst);
    }

    async fn await_catch_up(&self, node: usize) -> Result<(), Violation> {
        self.until("catch-up", async || self.machines.has_caught_up(node).await)
            .await
    }

    async fn until(&self, goal: &str, is_reached: impl AsyncFn() -> bool) -> Result<(), Violation> {
        let started_ms = self.machines.now_ms();
        while !is_reached().await {
            if self.machines.now_ms() > started_ms + self.patience_ms {
                return Err(Violation::new(
                    "no recovery",
                    format!("no {goal} since {started_ms} ms"),
                ));
            }
            self.machines.sleep_ms(POLL_MS).await;
        }
        Ok(())
    }
}

//! The nodes of a simulation: started, crashed, stopped, set back.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use tokio::time::Instant;

use super::clock::SkewedClock;
use super::disk::Machine;
use super::network::Network;
use super::plan::{self, ClusterConfig, DiskState};
use crate::core::causality::range_state::RangeState;
use crate::core::id::Address;
use crate::core::id::writer::Member;
use crate::http::gateway::Gateway;
use crate::messages::causality::DigestReport;
use crate::node::{Environment, Node};
use crate::time::WallClock;

/// A cluster on a network of its own.
#[derive(Debug)]
pub struct Cluster {
    /// Its network.
    pub network: Network,
    /// Its nodes' addresses, in ascending order. A node is named by its place here.
    pub addresses: Vec<Address>,
    nodes: Vec<Option<Rc<Node>>>,
    ended: Vec<Rc<Node>>,
    clocks: Vec<SkewedClock>,
    machines: Vec<Machine>,
    /// The disks of nodes that run on an empty one for the time being, by place.
    unmounted: BTreeMap<usize, Machine>,
    snapshots: BTreeMap<usize, Machine>,
    shape: ClusterConfig,
    seed: u64,
    generations: u64,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.network.clear();
    }
}

impl Cluster {
    /// A cluster of which no node runs yet.
    pub fn new(shape: &ClusterConfig, seed: u64) -> Self {
        let addresses: Vec<Address> = (0..shape.nodes).map(plan::node_address).collect();
        let began = Instant::now();
        let clock = |skew: &i64| SkewedClock::new(began, *skew);
        Self {
            network: Network::new(seed),
            nodes: addresses.iter().map(|_| None).collect(),
            ended: Vec::new(),
            machines: (0..u64::from(shape.nodes))
                .map(|at| Machine::new(seed.wrapping_mul(1_000).wrapping_add(at)))
                .collect(),
            clocks: shape.skews_ms.iter().map(clock).collect(),
            unmounted: BTreeMap::new(),
            snapshots: BTreeMap::new(),
            shape: shape.clone(),
            addresses,
            seed,
            generations: 0,
        }
    }

    /// Starts a node with what its disk has, or nothing, unless it runs.
    pub fn start(&mut self, at: usize) {
        if self.nodes[at].is_some() {
            return;
        }
        self.generations += 1;
        let address = self.addresses[at];
        let settings = self.shape.settings(&self.addresses, at);
        let wall_ms = self.clocks[at].now_ms();
        let machine = self.shape.disks.map(|_| &self.machines[at]);
        let node = Rc::new(Node::start(
            &settings,
            Environment {
                transport: self.network.transport(address),
                wall_clock: Arc::new(self.clocks[at].clone()),
                seed: self.seed.wrapping_mul(1_000).wrapping_add(self.generations),
                recovered: machine.map(|machine| machine.start_process(wall_ms)),
            },
        ));
        self.network.attach(address, node.clone());
        self.nodes[at] = Some(node);
    }

    /// Ends a node at once, with its memory, and perhaps its machine. False if it does not run.
    pub fn crash(&mut self, at: usize, power_cut: bool) -> bool {
        let Some(node) = self.nodes[at].take() else {
            return false;
        };
        self.network.detach(self.addresses[at]);
        node.halt();
        self.machines[at].end_process(power_cut);
        self.ended.push(node);
        true
    }

    /// Lets go of the nodes that have ended, and returns them with what they have counted.
    pub fn take_stopped(&mut self) -> Vec<Rc<Node>> {
        std::mem::take(&mut self.ended)
    }

    /// The node, to be stopped in order by its own `stop`; [`Cluster::crash`] it afterwards.
    pub fn node(&self, at: usize) -> Option<Rc<Node>> {
        self.nodes[at].clone()
    }

    /// The entrance of a node that runs.
    pub fn handle(&self, at: usize) -> Option<Gateway> {
        self.nodes[at].as_ref().map(|node| node.handle().clone())
    }

    pub(super) fn set_disk(&self, at: usize, state: DiskState) {
        self.machines[at].set_disk_state(state);
    }

    /// Gives a stopped node an empty disk, and keeps its own for [`Cluster::remount`].
    pub fn unmount(&mut self, at: usize) {
        let empty = Machine::new(self.disk_seed(at));
        let own = std::mem::replace(&mut self.machines[at], empty);
        self.unmounted.entry(at).or_insert(own);
    }

    /// Gives a stopped node its own disk back, if it was unmounted, and discards the other one.
    pub fn remount(&mut self, at: usize) {
        if let Some(own) = self.unmounted.remove(&at) {
            self.machines[at] = own;
        }
    }

    /// Takes a snapshot of a node's disk for [`Cluster::restore`].
    pub fn snapshot(&mut self, at: usize) {
        let snapshot = self.machines[at].snapshot(self.disk_seed(at));
        self.snapshots.insert(at, snapshot);
    }

    /// Replaces the disk of a stopped node by its snapshot, if it has one.
    pub fn restore(&mut self, at: usize) {
        if let Some(snapshot) = self.snapshots.remove(&at) {
            self.machines[at] = snapshot;
        }
    }

    fn disk_seed(&self, at: usize) -> u64 {
        self.seed ^ (self.generations << 40) ^ ((at as u64) << 32)
    }

    /// Returns the nodes whose disks are unmounted.
    pub(super) fn unmounted(&self) -> Vec<usize> {
        self.unmounted.keys().copied().collect()
    }

    pub(super) fn on_unmounted_disks(&self) -> Vec<RangeState> {
        self.unmounted
            .values()
            .flat_map(Machine::range_states)
            .collect()
    }

    /// What the node would have if it started now.
    pub(super) fn on_disk(&self, at: usize) -> Vec<RangeState> {
        self.machines[at].range_states()
    }

    /// The nodes that run, by place.
    pub(super) fn running(&self) -> impl Iterator<Item = (usize, &Rc<Node>)> {
        let nodes = self.nodes.iter().enumerate();
        nodes.filter_map(|(at, node)| node.as_ref().map(|node| (at, node)))
    }

    /// The nodes of each shard by the map that the first node goes by, by place.
    pub(super) fn shards(&self) -> Vec<Vec<usize>> {
        let Some((_, first)) = self.running().next() else {
            return Vec::new();
        };
        let map = first.handle().topology().map.clone();
        let nodes = || self.addresses.iter().enumerate();
        let members = |shard| {
            let its = nodes().filter(|(_, node)| map.is_owner(Member::new(**node), shard));
            its.map(|(at, _)| at).collect()
        };
        map.shards().map(members).collect()
    }

    /// How often a node was started.
    pub fn generations(&self) -> u64 {
        self.generations
    }

    /// What the slowest wall clock shows.
    pub fn slowest_clock_ms(&self) -> u64 {
        let shown = self.clocks.iter().map(WallClock::now_ms);
        shown.min().unwrap_or(0)
    }

    /// Sets a node's wall clock.
    pub fn jump_clock(&self, at: usize, by_ms: i64) {
        self.clocks[at].jump(by_ms);
    }

    /// What a node that runs has.
    pub async fn digest(&self, at: usize) -> Option<DigestReport> {
        self.handle(at)?.digest().await.ok()
    }

    /// What every life of every node has counted, in Prometheus text.
    pub fn metrics(&self) -> Vec<String> {
        let running = self.nodes.iter().flatten();
        let all = running.chain(&self.ended);
        all.map(|node| node.handle().metrics_text()).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::core::causality::metadata::{Metadata, read_token};
    use crate::core::causality::write::Value;
    use crate::core::id::Key;
    use crate::messages::causality::{ClientOutcome, ClientWrite, Operation};

    /// Clients of a plan hardly ever meet between the look at a key and the write.
    #[actix_rt::test]
    async fn of_two_who_compare_at_one_node_at_the_same_moment_one_writes() {
        tokio::time::pause();
        let mut cluster = Cluster::new(&plan::Plan::from_seed(1).cluster, 1);
        cluster.start(0);
        tokio::time::sleep(Duration::from_secs(2)).await;
        let (gateway, key) = (cluster.handle(0).unwrap(), Key::new("k").unwrap());
        let create = async || {
            let change = ClientWrite {
                if_unchanged: Some(read_token(&key, None)),
                ..ClientWrite::put(key.clone(), Value::new("1").unwrap())
            };
            let asked = gateway.client(Operation::Write(change), Metadata::default(), None);
            asked.await.unwrap().outcome
        };
        let both = futures::join!(create(), create());
        assert!(
            matches!(
                both,
                (ClientOutcome::Created(_), ClientOutcome::Conflict(_))
            ),
            "{both:?}"
        );
    }
}

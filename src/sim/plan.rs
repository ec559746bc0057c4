//! What one seed means: the cluster's shape, its weather, its faults, its clients.
//!
//! A plan is plain data. Every choice that a run makes is in it or follows from its seed, so leaving out
//! an event leaves the others what they were.

mod accidents;
mod disks;
mod draft;
mod kind;
mod sharded;

use std::collections::BTreeSet;

use serde::Serialize;

pub use self::kind::FaultKind;
use super::network::NetworkConditions;
use crate::config::{Settings, SyncMode};
use crate::core::id::Address;
use crate::core::id::writer::Member;
use crate::core::sharding::map::ShardMap;

/// Everything that happens in one simulation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Plan {
    /// Where it came from; also seeds the network and the nodes.
    pub seed: u64,
    /// The kinds of faults that it was made of.
    pub kinds: BTreeSet<FaultKind>,
    /// The cluster.
    pub cluster: ClusterConfig,
    /// What the network does to every message until the quiet.
    pub network: NetworkConditions,
    /// When the quiet begins: all faults end, everybody runs. In milliseconds from the start.
    pub faults_end_ms: u64,
    /// Faults, by time.
    pub faults: Vec<Timed<Fault>>,
    /// What clients do, by time.
    pub operations: Vec<Timed<PlannedRequest>>,
}

/// Something at a time, in milliseconds from the start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Timed<T> {
    /// When.
    pub at_ms: u64,
    /// What.
    pub event: T,
}

/// The cluster before anything happens to it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ClusterConfig {
    /// How many nodes.
    pub nodes: u8,
    /// When each node starts.
    pub starts_ms: Vec<u64>,
    /// By how much each node's wall clock is off.
    pub skews_ms: Vec<i64>,
    /// Whether queues, buffers and pages are so small that they overflow.
    pub small_limits: bool,
    /// After how many milliseconds a member that is not up is forgotten; `None` if not within a simulation.
    pub forget_after_ms: Option<u64>,
    /// From how many tombstones members that are down are forgotten; `None` if there are never as many.
    pub tombstones_max: Option<u64>,
    /// Who keeps what; `None` for a cluster without shards.
    pub shards: Option<ShardLayout>,
    /// What outlives its nodes' processes; `None` for nothing.
    pub disks: Option<Durability>,
}

/// When an answer to a write means that it outlives a power cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum Durability {
    /// Always.
    Always,
    /// A little later.
    Interval,
}

/// How a disk is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum DiskState {
    /// As it should be.
    Healthy,
    /// With hardly any room left.
    Full,
    /// It refuses every save.
    Failing,
}

/// How a sharded cluster begins.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ShardLayout {
    /// How many there are.
    pub count: u8,
    /// What each node is told of that: `SHARD_COUNT`, which one of them may have wrong; `None` for a node that keeps no shard, and
    /// that the others are not told of.
    pub configured_counts: Vec<Option<u8>>,
}

impl ShardLayout {
    /// The nodes that keep a shard, by place.
    pub fn owners(&self) -> impl Iterator<Item = usize> + '_ {
        let told = self.configured_counts.iter().enumerate();
        told.filter(|(_, told)| told.is_some()).map(|(at, _)| at)
    }

    /// Those that keep this one: nodes are dealt in turn.
    pub fn members(&self, shard: u8) -> impl Iterator<Item = usize> + '_ {
        let skipped = usize::from(shard);
        self.owners().skip(skipped).step_by(usize::from(self.count))
    }

    fn first_map(&self, addresses: &[Address], count: u8) -> Option<ShardMap> {
        let owners = self.owners().map(|at| Member::new(addresses[at]));
        ShardMap::initial(owners, usize::from(count)).ok()
    }

    /// Another `SHARD_COUNT`, by which a node would find another map than the others, which gives way to theirs. Not 1: by that one it
    /// would pass nothing on.
    pub(super) fn wrong_count(&self) -> Option<u8> {
        let places = u8::try_from(self.configured_counts.len()).ok()?;
        let addresses: Vec<Address> = (0..places).map(node_address).collect();
        let id = |count| Some(self.first_map(&addresses, count)?.id());
        let gives_way = |count: &u8| id(*count).is_some_and(|other| Some(other) < id(self.count));
        (2..=places / 2).find(gives_way)
    }
}

/// The address of a node, by its place.
///
/// # Panics
/// Never: what it makes up is an address.
pub(super) fn node_address(place: u8) -> Address {
    let ip = std::net::Ipv4Addr::new(10, 10, 0, place + 2);
    let address = Address::try_from(std::net::SocketAddr::from((ip, 8090)));
    address.expect("10.10.0.x:8090 is an address")
}

impl ClusterConfig {
    /// The settings of a node.
    pub(super) fn settings(&self, addresses: &[Address], at: usize) -> Settings {
        let mut settings = Settings::new(addresses[at], addresses.to_vec());
        if let Some((shards, told)) = self.shards.as_ref().zip(self.configured_shard_count(at)) {
            settings.view = shards.owners().map(|at| addresses[at]).collect();
            settings.shard_count = Some(usize::from(told));
        }
        if self.shards.is_some() {
            // So that joins take several answers, few as the keys are.
            settings.replication.batch_max_bytes = 2_000;
        }
        if self.small_limits {
            settings.replication.outbox_max_writes = 4;
            settings.replication.batch_max_writes = 2;
            settings.replication.batch_max_bytes = 1_000;
            settings.replication.buffer_max_writes = 2;
            settings.limits.parked_max = 2;
            settings.limits.mailbox_max = 12;
        }
        if self.disks == Some(Durability::Always) {
            settings.storage.sync = SyncMode::Always;
        }
        if let Some(ms) = self.forget_after_ms {
            settings.membership.forget_after_ms = ms;
        }
        if let Some(most) = self.tombstones_max {
            settings.limits.tombstones_max = most;
        }
        settings
    }

    fn configured_shard_count(&self, at: usize) -> Option<u8> {
        self.shards
            .as_ref()
            .and_then(|shards| shards.configured_counts[at])
    }
}

/// One thing that goes wrong, or is put right. Nodes are named by their places.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub enum Fault {
    /// Nothing passes from the first to the second.
    BlockLink(usize, usize),
    /// It passes again.
    UnblockLink(usize, usize),
    /// Nothing passes between nodes of different groups; each node's group by its place.
    Partition(Vec<u8>),
    /// Every cut is mended, nobody is slow.
    Heal,
    /// The node ends with its memory.
    Crash(usize),
    /// Its machine ends, with what its disk has not written.
    PowerCut(usize),
    /// Its disk is so from now on, until the node starts again.
    Disk(usize, DiskState),
    /// The node crashes, and has an empty disk from now on.
    Unmount(usize),
    /// The node crashes, and has its own disk again.
    Remount(usize),
    /// A snapshot of the node's disk is taken.
    Snapshot(usize),
    /// The node crashes, and its disk is replaced by the snapshot.
    Restore(usize),
    /// It starts, if it does not run.
    Start(usize),
    /// It is stopped in order.
    Stop(usize),
    /// Nothing moves at the node for this many milliseconds.
    Pause(usize, u64),
    /// The node's ways take this many milliseconds longer.
    SlowDown(usize, u64),
    /// The node's wall clock jumps by this many milliseconds.
    ClockJump(usize, i64),
    /// The first node is asked to take the second out of the view.
    Remove(usize, usize),
    /// The first node is asked to take the second in.
    Add(usize, usize),
    /// The first node is asked to have the second forgotten.
    Forget(usize, usize),
    /// The next join is cut in the middle.
    InterruptNextRepair,
    /// The first node is asked to add the second to this shard.
    AddMember(usize, usize, usize),
    /// The node is asked to deal the nodes to so many shards.
    Reshard(usize, usize),
}

/// What one client does at one time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PlannedRequest {
    /// Which client.
    pub client: usize,
    /// Whom it asks.
    pub node: usize,
    /// Which key, by number.
    pub key: u32,
    /// What for.
    pub action: Action,
    /// With which metadata.
    pub metadata: MetadataSource,
    /// How long it is willing to wait, in seconds; `None` if it does not say.
    pub wait_s: Option<u64>,
    /// The client has just read in another shard, where hybrid time is ahead of virtual time by this many
    /// milliseconds; `None` if it has not. There is no such shard: its metadata's stamp is all that comes of it.
    pub foreign_read_ahead_ms: Option<u64>,
}

/// What a request is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum Action {
    /// Write a value that nobody else writes.
    Put,
    /// Read.
    Get,
    /// Delete.
    Delete,
}

/// Where a request's metadata comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum MetadataSource {
    /// The client's own newest.
    Own,
    /// None: a fresh start.
    Fresh,
    /// Another client's newest, instead of its own.
    Borrowed(usize),
    /// Another client's newest and its own.
    Merged(usize),
    /// One that was handed out long ago: the n-th, counted modulo how many there were.
    Replayed(usize),
}

impl Plan {
    /// True if members may be forgotten in this plan.
    pub fn may_forget(&self) -> bool {
        let by_nodes = self.cluster.forget_after_ms.or(self.cluster.tombstones_max);
        let mut faults = self.faults.iter();
        by_nodes.is_some() || faults.any(|it| matches!(it.event, Fault::Forget(..)))
    }

    /// True if a disk is discarded in this plan, with whatever only it has.
    pub fn discards_disks(&self) -> bool {
        let mut faults = self.faults.iter();
        faults.any(|it| matches!(it.event, Fault::Unmount(_) | Fault::Restore(_)))
    }

    /// Returns the most by which the time that a node goes by is ever ahead of the simulation's, as
    /// far as it can reach closed timestamps: these also follow most of the other clocks.
    pub fn closed_offset_ms(&self, node: usize) -> i64 {
        let highest_offset = |node: usize| {
            let jumps = self.faults.iter().filter_map(|fault| match fault.event {
                Fault::ClockJump(at, by_ms) if at == node => Some(by_ms),
                _ => None,
            });
            let skew = self.cluster.skews_ms[node];
            let offsets = jumps.scan(skew, |offset, by_ms| {
                *offset += by_ms;
                Some(*offset)
            });
            offsets.fold(skew, i64::max)
        };
        let mut all: Vec<i64> = (0..self.cluster.skews_ms.len())
            .map(highest_offset)
            .collect();
        all.sort_unstable();
        highest_offset(node).min(all[all.len() / 2])
    }

    /// The plan of a seed.
    pub fn from_seed(seed: u64) -> Self {
        draft::plan(seed)
    }

    /// The same with faults about the life and end of origins on top.
    pub fn with_lifecycle_faults(seed: u64) -> Self {
        draft::plan_with_lifecycle_faults(seed)
    }

    /// The plan of a seed for a cluster with shards.
    pub fn with_shards(seed: u64) -> Self {
        sharded::plan(seed)
    }

    /// The same with shards that are dealt anew on top.
    pub fn with_reshards(seed: u64) -> Self {
        sharded::plan_with_reshards(seed)
    }

    /// The same with faults about the life and end of origins on top.
    pub fn with_reshards_and_lifecycle_faults(seed: u64) -> Self {
        sharded::plan_with_reshards_and_lifecycle_faults(seed)
    }

    /// The same for nodes that keep what they have on disks, and machines that lose their power.
    #[must_use]
    pub fn on_disks(self) -> Self {
        disks::on_disks(self)
    }

    /// The same with disks, and with accidents after which data returns.
    #[must_use]
    pub fn with_accidents(self) -> Self {
        accidents::with_accidents(self.on_disks())
    }
}

/// A stamp that is as many milliseconds ahead of virtual time is further ahead of every node's wall clock than may
/// be (mechanism 3).
pub const FAR_FUTURE_MS: u64 = 600_000;

/// How many clients there are.
pub const CLIENTS: usize = 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_always_means_the_same_and_another_seed_something_else() {
        assert_eq!(Plan::from_seed(7), Plan::from_seed(7));
        assert_ne!(Plan::from_seed(7), Plan::from_seed(8));
    }

    #[test]
    fn every_plan_has_enough_in_it_and_all_kinds_of_faults_come_up() {
        let mut seen = BTreeSet::new();
        for seed in 0..200 {
            let plan = Plan::from_seed(seed);
            assert!((3..=7).contains(&plan.cluster.nodes));
            assert!(plan.faults_end_ms >= 60_000 && plan.operations.len() >= 500);
            assert!(plan.kinds.len() >= 4);
            assert!(plan.faults.iter().all(|f| f.at_ms < plan.faults_end_ms));
            seen.extend(plan.kinds);
        }
        assert_eq!(seen.len(), FaultKind::BASE.len());
    }
}

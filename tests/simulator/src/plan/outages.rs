//! Adds outages to a plan: faults that last, and faults in the middle of a copy. Also adds lists,
//! write concerns and status requests.

use rand::rngs::ChaCha8Rng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use super::builder::PlanBuilder;
use super::{
    Action, DiskState, Fault, FaultKind, MetadataSource, Plan, PlannedRequest, Regions, Timed,
    WriteOptions,
};

/// The keys that are written once, so that a copy has several pages and a gap in it stays visible.
const LASTING_KEYS: std::ops::Range<u32> = 200..240;
/// The keys of short sessions, which are written once and expire.
const SESSION_KEYS: std::ops::Range<u32> = 300..380;
const SESSION_BYTES: usize = 6_000;
/// More than the small values of any plan take, and less than its sessions.
const STORE_MAX_BYTES: u64 = 180_000;

/// Adds one or two of [`FaultKind::OUTAGES`]. A third of the plans lose their other timed faults,
/// which seldom leave a cluster well for long.
pub(super) fn with_outages(plan: Plan) -> Plan {
    let mut builder = PlanBuilder::extending(ChaCha8Rng::seed_from_u64(plan.seed ^ 0x0074), plan);
    builder.plan.cluster.outages.small_pages = true;
    let is_calm = builder.rng.random_ratio(1, 3);
    if is_calm {
        builder.plan.faults.clear();
        (builder.plan.kinds).retain(|kind| FaultKind::CONDITIONS.contains(kind));
    }
    builder.vary_requests();
    let mut kinds = FaultKind::OUTAGES.to_vec();
    let is_sharded = builder.plan.cluster.shards.is_some();
    kinds.extend(is_sharded.then_some(FaultKind::InterruptedReshard));
    kinds.extend(builder.plan.cluster.disks.map(|_| FaultKind::HungDisk));
    kinds.shuffle(&mut builder.rng);
    kinds.truncate(builder.rng.random_range(1..=2));
    // A newcomer's map may rightly win if other faults empty the cluster.
    if is_calm && is_sharded && builder.rng.random_ratio(1, 4) {
        kinds = vec![FaultKind::Replacement];
    }
    for kind in kinds {
        builder.add_outage(kind);
    }
    builder.sort();
    builder.plan
}

impl PlanBuilder {
    /// Turns some reads into lists, and gives some writes a write concern.
    fn vary_requests(&mut self) {
        for Timed { event, .. } in &mut self.plan.operations {
            if self.rng.random_ratio(9, 10) {
                continue;
            }
            if event.action == Action::Get {
                event.action = Action::List;
            } else {
                let ttl_ms = None;
                let replicas = self.rng.random_range(2..=3);
                event.options = Some(WriteOptions { ttl_ms, replicas });
            }
        }
    }

    fn add_outage(&mut self, kind: FaultKind) {
        self.plan.kinds.insert(kind);
        let node = self.random_node();
        let at = self.rng.random_range(8_000..16_000);
        match kind {
            FaultKind::DiskReplacement => self.add_disk_replacement(node, at),
            FaultKind::SlowRepair => {
                self.cut_off(&[node], at - 6_000, at - 2_500);
                self.add_interrupted_copy(node, at);
            }
            FaultKind::InterruptedReshard => {
                let shards = self.rng.random_range(1..=self.plan.cluster.nodes / 2);
                self.schedule(at, Fault::Reshard(node, usize::from(shards)));
                self.add_interrupted_copy(node, at);
            }
            FaultKind::ZoneOutage => self.add_zone_outage(node, at),
            FaultKind::FullStore => self.add_sessions(at, at + 3_000, 6_000),
            FaultKind::HungDisk => {
                let end = self.random_end_ms(at);
                self.hang_disk(node, at, end);
            }
            _ => self.add_replacement(at + 12_000),
        }
        for within_ms in [5_000, 20_000, 44_000] {
            let via = self.random_node();
            let later = self.rng.random_range(0..within_ms);
            self.schedule(at + later, Fault::CheckStatus(via));
        }
    }

    /// Returns the end of a fault. A third of the faults outlast the 30 s for which a node waits
    /// for the source of a copy.
    fn random_end_ms(&mut self, at: u64) -> u64 {
        let is_long = self.rng.random_ratio(1, 3);
        at + (self.rng).random_range(if is_long { 31_000..42_000 } else { 500..20_000 })
    }

    /// Returns another initial owner of the shard of `node`, or `node` if it owns none.
    fn random_partner(&mut self, node: usize) -> usize {
        let mut owners = self.all_nodes();
        if let Some(layout) = &self.plan.cluster.shards {
            let mut shards = (0..layout.count).map(|it| layout.members(it).collect::<Vec<_>>());
            owners = shards.find(|it| it.contains(&node)).unwrap_or_default();
        }
        owners.retain(|it| *it != node);
        *owners.choose(&mut self.rng).unwrap_or(&node)
    }

    /// Returns the nodes in the zone of `node`. Deals the nodes to zones if they have none.
    fn zone_of(&mut self, node: usize) -> Vec<usize> {
        let count = self.rng.random_range(2..=3);
        let mut zone = self.all_nodes();
        let mut region_of: Vec<u8> = (0..self.plan.cluster.nodes).map(|it| it % count).collect();
        region_of.shuffle(&mut self.rng);
        let routes = Vec::new();
        let regions = (self.plan.cluster.regions).get_or_insert(Regions { region_of, routes });
        zone.retain(|it| regions.region_of[*it] == regions.region_of[node]);
        zone
    }

    fn add_disk_replacement(&mut self, node: usize, at: u64) {
        self.schedule(at, Fault::ReplaceDisk(node));
        self.add_interrupted_copy(node, at);
        let next = self.random_partner(node);
        self.schedule(at, Fault::ReplaceDiskWhenWell(next));
    }

    /// Slows down the copy that `node` begins at `at`, and adds a fault in its first seconds.
    fn add_interrupted_copy(&mut self, node: usize, at: u64) {
        for key in LASTING_KEYS {
            self.put_between(at - 5_500, at - 2_500, key, None, 500);
        }
        let bytes_per_s = self.rng.random_range(2_000..12_000);
        self.schedule(at - 500, Fault::SlowCopies(bytes_per_s));
        let victims = match self.rng.random_range(0..3) {
            0 => vec![node],
            1 => vec![self.random_partner(node)],
            _ => self.zone_of(node),
        };
        let from = at + self.rng.random_range(0..3_000);
        let end = self.random_end_ms(from);
        match self.rng.random_range(0..8) {
            0 => self.schedule(from, Fault::Pause(victims[0], (end - from).min(35_000))),
            1 if self.plan.cluster.disks.is_some() => self.hang_disk(victims[0], from, end),
            2 | 3 => self.power_off(&victims, from, end),
            _ => self.cut_off(&victims, from, end),
        }
    }

    fn cut_off(&mut self, nodes: &[usize], at: u64, end: u64) {
        self.schedule(at, Fault::CutOff(nodes.to_vec()));
        self.schedule(end, Fault::Reconnect(nodes.to_vec()));
    }

    fn power_off(&mut self, nodes: &[usize], at: u64, end: u64) {
        for node in nodes {
            self.schedule(at, Fault::PowerCut(*node));
            self.schedule(end, Fault::Start(*node));
        }
    }

    fn hang_disk(&mut self, node: usize, at: u64, end: u64) {
        self.schedule(at, Fault::Disk(node, DiskState::Hung));
        self.schedule(end, Fault::Disk(node, DiskState::Healthy));
    }

    /// Takes a zone away while sessions expire. Some keys are overwritten on both sides, and later
    /// deleted.
    fn add_zone_outage(&mut self, node: usize, at: u64) {
        let zone = self.zone_of(node);
        let end = at + self.rng.random_range(25_000..42_000);
        if self.rng.random_ratio(1, 3) {
            self.power_off(&zone, at, end);
        } else {
            self.cut_off(&zone, at, end);
        }
        let budget = self.rng.random_range(10..60);
        self.plan.cluster.tombstones_max.get_or_insert(budget);
        self.add_sessions(at, end, 500);
        for key in LASTING_KEYS.take(8) {
            self.put_between(at - 3_000, at, key, None, 0);
            self.put_between(at, at + 3_000, key, None, 0).node = node;
            self.put_between(at + 3_000, end, key, None, 0).action = Action::Delete;
        }
    }

    /// Gives the stores room for the plan's ordinary values, and little more.
    pub(super) fn limit_stores(&mut self) {
        let paddings = self.plan.operations.iter().map(|it| it.event.padding_bytes);
        let large: usize = paddings.filter(|bytes| *bytes > 4 * SESSION_BYTES).sum();
        self.plan.cluster.outages.store_max_bytes = Some(STORE_MAX_BYTES + large as u64);
    }

    /// Limits the stores, and writes more than that limit in values that expire.
    fn add_sessions(&mut self, from_ms: u64, to_ms: u64, ttl_ms: u64) {
        self.limit_stores();
        let shards = self.plan.cluster.shards.as_ref().map_or(1, |it| it.count);
        for key in SESSION_KEYS {
            let bytes = SESSION_BYTES * usize::from(shards);
            self.put_between(from_ms, to_ms, key, Some(ttl_ms), bytes);
        }
    }

    /// Adds a PUT without dependencies, at a random node and time.
    pub(super) fn put_between(
        &mut self,
        from_ms: u64,
        to_ms: u64,
        key: u32,
        ttl_ms: Option<u64>,
        padding_bytes: usize,
    ) -> &mut PlannedRequest {
        let node = self.random_node();
        let at_ms = self.rng.random_range(from_ms..to_ms);
        let index = self.plan.operations.len();
        self.request_at(at_ms, node);
        let request = &mut self.plan.operations[index].event;
        request.key = key;
        request.action = Action::Put;
        request.metadata = MetadataSource::Fresh;
        request.padding_bytes = padding_bytes;
        request.options = Some(WriteOptions {
            ttl_ms,
            replicas: 1,
        });
        request
    }

    /// Crashes an owner, and starts a new node with the current `VIEW`.
    fn add_replacement(&mut self, at: u64) {
        let cluster = &mut self.plan.cluster;
        let Some(layout) = &mut cluster.shards else {
            return;
        };
        let owners: Vec<usize> = layout.owners().collect();
        let replaced = owners[self.rng.random_range(0..owners.len())];
        layout.configured_counts.push(None);
        cluster.nodes += 1;
        cluster.starts_ms.push(at + 3_000);
        cluster.skews_ms.push(0);
        cluster.outages.replaced_node = Some(replaced);
        if let Some(regions) = &mut cluster.regions {
            regions.region_of.push(regions.region_of[replaced]);
        }
        self.schedule(at, Fault::Crash(replaced));
    }
}

//! Plans that a test writes event by event. Unlike a seed, such a plan keeps its scenario when the
//! timing of the nodes changes.

use causet::core::sharding::placement::{shard_of, slot_of_str};
use causet_simulator::clients::key_name;
use causet_simulator::network::NetworkConditions;
use causet_simulator::plan::{
    Action, CACHED_STRING_PREFIX, Durability, Edit, Fault, MetadataSource, PatchAction, Plan,
    PlannedPatchRequest, PlannedRequest, PlannedStringRequest, PlannedWrite, ShardLayout,
    StringCommand, Timed, WriteOptions,
};
use causet_simulator::run::{RunReport, run};

/// A plan under construction. Its faults end a second after its last event.
#[derive(Clone)]
pub(crate) struct Script {
    pub(crate) plan: Plan,
    now_ms: u64,
}

impl Script {
    /// Begins when a cluster of `nodes` has formed.
    pub(crate) fn new(nodes: u8) -> Self {
        let mut plan = Plan::from_seed(1);
        plan.faults = Vec::new();
        plan.operations = Vec::new();
        plan.network = NetworkConditions::RELIABLE;
        let cluster = &mut plan.cluster;
        cluster.nodes = nodes;
        cluster.small_limits = false;
        (cluster.starts_ms, cluster.skews_ms) = (0..nodes).map(|_| (0, 0)).unzip();
        cluster.outages.small_pages = true;
        Self {
            plan,
            now_ms: 4_000,
        }
    }

    pub(crate) fn shards(mut self, count: u8) -> Self {
        let configured_counts = vec![Some(count); usize::from(self.plan.cluster.nodes)];
        self.plan.cluster.shards = Some(ShardLayout {
            count,
            configured_counts,
        });
        self
    }

    pub(crate) fn disks(mut self, durability: Durability) -> Self {
        self.plan.cluster.disks = Some(durability);
        self
    }

    pub(crate) fn wait(mut self, ms: u64) -> Self {
        self.now_ms += ms;
        self
    }

    pub(crate) fn inject(mut self, faults: impl IntoIterator<Item = Fault>) -> Self {
        let at_ms = self.now_ms;
        let faults = faults.into_iter().map(|event| Timed { at_ms, event });
        self.plan.faults.extend(faults);
        self.wait(20)
    }

    /// Sends a request of a client without dependencies.
    pub(crate) fn send(mut self, action: Action, node: usize, key: u32) -> Self {
        let event = PlannedRequest {
            client: 0,
            node,
            key,
            action,
            metadata: MetadataSource::Fresh,
            wait_s: None,
            prefers_available: false,
            foreign_read_ahead_ms: None,
            padding_bytes: 500,
            ttl_max_ms: 0,
            options: Some(WriteOptions {
                ttl_ms: None,
                replicas: 1,
            }),
        };
        let at_ms = self.now_ms;
        self.plan.operations.push(Timed { at_ms, event });
        self.wait(20)
    }

    /// Changes the last request.
    pub(crate) fn amend(mut self, change: impl FnOnce(&mut PlannedRequest)) -> Self {
        change(&mut self.plan.operations.last_mut().unwrap().event);
        self
    }

    pub(crate) fn put(self, node: usize, keys: impl IntoIterator<Item = u32>) -> Self {
        (keys.into_iter()).fold(self, |script, key| script.send(Action::Put, node, key))
    }

    pub(crate) fn put_expiring(self, node: usize, key: u32, ttl_ms: u64) -> Self {
        self.put(node, [key])
            .amend(|it| it.options.as_mut().unwrap().ttl_ms = Some(ttl_ms))
    }

    /// Sends a request of a patch client.
    pub(crate) fn send_patch(
        mut self,
        node: usize,
        action: PatchAction,
        metadata: MetadataSource,
    ) -> Self {
        let event = PlannedPatchRequest {
            client: 0,
            node,
            action,
            metadata,
            wait_s: None,
            prefers_available: false,
        };
        let at_ms = self.now_ms;
        self.plan.patch_requests.push(Timed { at_ms, event });
        self.wait(20)
    }

    /// Sends a request of a string client without dependencies.
    pub(crate) fn send_string(mut self, node: usize, key: u32, command: StringCommand) -> Self {
        let event = PlannedStringRequest {
            client: 0,
            node,
            key,
            command,
            metadata: MetadataSource::Fresh,
            prefers_available: false,
        };
        let at_ms = self.now_ms;
        self.plan.cluster.evictable = vec![CACHED_STRING_PREFIX.to_owned()];
        self.plan.string_requests.push(Timed { at_ms, event });
        self.wait(20)
    }

    /// Edits key 0 of the patch clients, without dependencies.
    pub(crate) fn edit(self, node: usize, edit: Edit) -> Self {
        self.edit_expiring(node, edit, None)
    }

    pub(crate) fn edit_expiring(
        self,
        node: usize,
        edit: Edit,
        ttl_ms: impl Into<Option<u64>>,
    ) -> Self {
        let write = PlannedWrite {
            ttl_ms: ttl_ms.into(),
            ..PlannedWrite::new(0, edit)
        };
        self.send_patch(node, PatchAction::Write(write), MetadataSource::Fresh)
    }

    fn run(mut self) -> RunReport {
        self.plan.faults_end_ms = self.now_ms + 1_000;
        run(&self.plan)
    }

    /// Asserts that the run has no violation, and that `event` occurs in it.
    #[track_caller]
    pub(crate) fn passes_with(self, event: &str) {
        let RunReport {
            violations, counts, ..
        } = self.run();
        assert_eq!(violations, []);
        assert!(counts.get(event) > Some(&0), "no {event}: {counts:?}");
    }

    #[track_caller]
    pub(crate) fn fails_with(self, violation: &str) {
        let found = self.run().violations;
        assert!(found.iter().any(|it| it.name == violation), "{found:#?}");
    }
}

/// Returns the numbers of the keys in one of `shards` shards.
pub(crate) fn keys_of(shard: u32, shards: u32) -> impl Iterator<Item = u32> {
    (0..1_000).filter(move |key| shard_of(slot_of_str(&key_name(*key)), shards).0 == shard)
}

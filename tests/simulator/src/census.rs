//! The true state of a cluster at one moment: which node holds which writes, and which members each
//! node waits for. The simulator reads it from the nodes' memory and disks, without the network.

use std::collections::BTreeSet;

use causet::core::clock::range_state::RangeState;
use causet::core::id::writer::WriteId;
use causet::core::sharding::placement::Slot;
use causet::core::sharding::slots::SlotSet;
use causet::service::NodeHandle;

use super::cluster::Cluster;
use super::ledger::RecordedWrite;

/// The members that one node knows, as node indexes.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct MemberList {
    /// The members that hold back the node's watermark.
    pub(super) awaited: BTreeSet<usize>,
    /// The members that were forgotten automatically.
    pub(super) away: BTreeSet<usize>,
}

impl MemberList {
    async fn of(cluster: &Cluster, handle: &NodeHandle) -> Option<Self> {
        let mut list = Self::default();
        for progress in handle.member_progress().await.ok()? {
            let node = cluster.index_of(progress.member.address());
            if progress.is_away {
                list.away.extend(node);
            } else {
                list.awaited.extend(node);
            }
        }
        Some(list)
    }
}

/// The running nodes' decisions to go on without other nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Forgetting {
    /// The distinct member lists in which some node is not awaited.
    pub(super) partial_lists: BTreeSet<MemberList>,
    /// The nodes that have dropped tombstones of DELETEs for lack of room.
    pub(super) over_budget: BTreeSet<usize>,
}

impl Forgetting {
    pub(super) async fn read(cluster: &Cluster) -> Self {
        let mut forgetting = Self::default();
        for (at, node) in cluster.running() {
            let list = MemberList::of(cluster, node.handle()).await;
            let list = list.filter(|it| it.awaited.len() < cluster.addresses.len());
            forgetting.partial_lists.extend(list);
            if node.handle().metrics().deletes_dropped.get() > 0 {
                forgetting.over_budget.insert(at);
            }
        }
        forgetting
    }
}

/// The data of a node, or of a disk that no node uses.
#[derive(Debug, Default)]
pub(super) struct Holdings {
    pub(super) is_running: bool,
    range_states: Vec<RangeState>,
    /// The slots of the active map. Empty unless the node is running.
    pub(super) owned_slots: SlotSet,
    /// Empty unless the node is running.
    handoff_slots: SlotSet,
    /// The size of the data in `owned_slots`, without evictable keys.
    pub(super) owned_bytes: u64,
}

impl Holdings {
    fn on_disk(range_states: Vec<RangeState>) -> Self {
        Self {
            range_states,
            ..Self::default()
        }
    }

    /// True if the write was applied here. It may have been overwritten since.
    pub(super) fn has(&self, write: &RecordedWrite) -> bool {
        self.covers(&write.id, write.slot)
    }

    pub(super) fn holds_slot(&self, slot: Slot) -> bool {
        self.range_states.iter().any(|it| it.slots.contains(slot))
    }

    pub(super) fn covers(&self, write: &WriteId, slot: Slot) -> bool {
        let mut range_states = self.range_states.iter();
        range_states.any(|it| it.slots.contains(slot) && it.coverage.clock.covers(write))
    }
}

/// The numbers of vector clocks that cover one write in one slot.
#[derive(Debug, Clone, Copy)]
pub(super) struct Copies {
    /// On nodes and on unmounted disks.
    pub(super) all: usize,
    /// Those that are no handoff copies.
    pub(super) lasting: usize,
}

/// A snapshot of all copies of all writes.
#[derive(Debug)]
pub(super) struct Census {
    pub(super) at_ms: u64,
    /// The number of writes that were made before the census. It says nothing about later ones.
    pub(super) write_count: usize,
    /// The memory of each running node, and the disk of each other node.
    pub(super) nodes: Vec<Holdings>,
    unmounted: Vec<Holdings>,
    snapshots: Vec<Holdings>,
    pub(super) forgetting: Forgetting,
}

impl Census {
    pub(super) async fn take(cluster: &Cluster, at_ms: u64, write_count: usize) -> Self {
        let mut nodes = Vec::new();
        for at in 0..cluster.addresses.len() {
            nodes.push(match cluster.digest(at).await {
                Some(digest) => Holdings {
                    is_running: true,
                    range_states: digest.range_states,
                    owned_slots: digest.owned_slots,
                    handoff_slots: digest.handoff_slots,
                    owned_bytes: digest.summary.bytes - digest.summary.evictable_bytes,
                },
                None => Holdings::on_disk(cluster.on_disk(at)),
            });
        }
        Self {
            at_ms,
            write_count,
            nodes,
            unmounted: cluster
                .on_unmounted_disks()
                .map(Holdings::on_disk)
                .collect(),
            snapshots: cluster.in_snapshots().map(Holdings::on_disk).collect(),
            forgetting: Forgetting::read(cluster).await,
        }
    }

    pub(super) fn copies(&self, write: &RecordedWrite) -> Copies {
        self.copies_in(&write.id, write.slot)
    }

    /// Counts the clocks of `slot` that cover a write, whose key may be in another slot.
    pub(super) fn copies_in(&self, write: &WriteId, slot: Slot) -> Copies {
        let mut copies = Copies { all: 0, lasting: 0 };
        let places = self.nodes.iter().chain(&self.unmounted);
        for place in places.filter(|it| it.covers(write, slot)) {
            copies.all += 1;
            copies.lasting += usize::from(!place.handoff_slots.contains(slot));
        }
        copies
    }

    /// Returns the nodes that have the write.
    pub(super) fn holders(&self, write: &RecordedWrite) -> impl Iterator<Item = usize> {
        (0..self.nodes.len()).filter(|at| self.nodes[*at].has(write))
    }

    /// True if an unmounted disk or a snapshot has the write.
    pub(super) fn has_offline_copy(&self, write: &RecordedWrite) -> bool {
        let mut places = self.unmounted.iter().chain(&self.snapshots);
        places.any(|it| it.has(write))
    }
}

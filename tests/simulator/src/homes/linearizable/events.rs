//! The single failures and planned changes that a protected region must survive.

use rand::RngExt;
use rand::rngs::ChaCha8Rng;

use crate::homes::Layout;

/// What happens to a node, to one of its links, or to its region.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventKind {
    /// Nothing happens.
    Calm,
    /// The node stops as planned, and starts again.
    Stop,
    /// All nodes restart, each after the last one has caught up.
    RollingRestart,
    /// The two shards merge, and split again.
    Reshard,
    /// The process is killed, or its machine loses power.
    Crash,
    /// The node crashes, and returns with an empty disk.
    LostDisk,
    /// The process stands still, as after SIGSTOP.
    Freeze,
    /// Each save takes up to 0.9 s.
    SlowDisk,
    /// No save ends.
    HungDisk,
    /// The disk has no room.
    FullDisk,
    /// One link carries nothing.
    BrokenLink,
    /// One link carries nothing in one direction.
    OneWayLink,
    /// One link has a round trip of up to 4 s.
    SlowLink,
    /// The node loses all its links, and keeps its clients.
    Isolation,
    /// The node receives nothing from other nodes.
    Deafness,
    /// No other node receives anything from the node.
    Muteness,
    /// The node loses all its links, and crashes up to 0.5 s later.
    IsolationAndCrash,
    /// The regions lose contact.
    Cut,
    /// All nodes of the region lose power. Only the other region has the promise.
    LostRegion,
    /// All nodes of the region stop as planned. The other region mostly takes it over, and may
    /// restart too. The first region mostly returns before the network between the two.
    RegionRestart,
}

impl EventKind {
    /// All kinds that suit the keys of one region.
    pub const ALL: [Self; 19] = [
        Self::Calm,
        Self::Stop,
        Self::RollingRestart,
        Self::Reshard,
        Self::Crash,
        Self::LostDisk,
        Self::Freeze,
        Self::SlowDisk,
        Self::HungDisk,
        Self::FullDisk,
        Self::BrokenLink,
        Self::OneWayLink,
        Self::SlowLink,
        Self::Isolation,
        Self::Deafness,
        Self::Muteness,
        Self::IsolationAndCrash,
        Self::Cut,
        Self::LostRegion,
    ];

    /// True unless it is a failure.
    pub(super) fn is_planned(self) -> bool {
        matches!(
            self,
            Self::Calm | Self::Stop | Self::RollingRestart | Self::Reshard
        )
    }

    /// True if two nodes of a region can lose each other while both run.
    pub(super) fn separates_running_nodes(self) -> bool {
        matches!(
            self,
            Self::BrokenLink
                | Self::OneWayLink
                | Self::SlowLink
                | Self::Isolation
                | Self::Deafness
                | Self::Muteness
                | Self::IsolationAndCrash
        )
    }

    fn is_possible_in(self, layout: &Layout) -> bool {
        let has_disks = layout.disks.is_some();
        match self {
            Self::Reshard => layout.shards.is_some(),
            Self::LostDisk
            | Self::SlowDisk
            | Self::HungDisk
            | Self::FullDisk
            | Self::RegionRestart => has_disks,
            Self::Cut => layout.sites.len() > 1,
            // Without disks, a shard that only the lost region owns would be empty for good.
            Self::LostRegion => layout.sites.len() > 1 && (has_disks || layout.shards.is_none()),
            _ => true,
        }
    }
}

/// One step of a run.
#[derive(Debug, Clone, Copy)]
pub struct Event {
    /// What happens.
    pub kind: EventKind,
    /// The region in which it happens.
    pub region: usize,
    /// True if it hits that region's home, and false if it hits another node.
    pub hits_home: bool,
    /// Its duration. A rolling restart and a reshard take as long as they need.
    pub lasts_ms: u64,
}

impl Event {
    pub(super) fn draw(rng: &mut ChaCha8Rng, layout: &Layout, shares_keys: bool) -> Self {
        let mut kinds = EventKind::ALL.to_vec();
        if shares_keys {
            kinds.extend([EventKind::Cut; 3]);
            kinds.extend([EventKind::RegionRestart; 9]);
        }
        // Few layouts allow a reshard, and a freeze has the most ways to go wrong.
        kinds.extend([EventKind::Reshard, EventKind::Reshard, EventKind::Freeze]);
        kinds.retain(|it| it.is_possible_in(layout));
        let lasts_max_ms = [1_500, 4_000, 7_000, 15_000][rng.random_range(0..4)];
        Self {
            kind: kinds[rng.random_range(0..kinds.len())],
            region: usize::from(layout.sites.len() > 1 && rng.random_bool(0.25)),
            hits_home: rng.random_bool(0.65),
            lasts_ms: rng.random_range(lasts_max_ms / 10..lasts_max_ms),
        }
    }
}

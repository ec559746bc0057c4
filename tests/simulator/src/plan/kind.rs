//! The kinds of faults that plans are drawn from.

use serde::Serialize;

/// A kind of fault that a plan can contain. Reports print the variant names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub enum FaultKind {
    /// Packets are retransmitted, and calls are lost.
    Loss,
    /// Calls arrive twice.
    Duplication,
    /// Some messages are delayed so much that those on other connections overtake them.
    Reordering,
    /// The route between two nodes is blocked in one direction.
    OneWayPartition,
    /// The nodes are split into two or three groups that cannot reach each other.
    Partition,
    /// A link fails and recovers repeatedly.
    Flapping,
    /// A node crashes and restarts, at once or after some seconds.
    Crash,
    /// Two nodes crash within two seconds of each other.
    OverlappingCrashes,
    /// A node's messages and requests are held back for seconds.
    Pause,
    /// All messages from and to one node are delayed.
    SlowNode,
    /// The wall clocks differ by up to 20 s from virtual time.
    Skew,
    /// A wall clock jumps, forward or back.
    ClockJump,
    /// One node gets many requests at once, and all queues are small.
    Burst,
    /// An operator removes a node from the view and adds it again.
    Operator,
    /// A node stops gracefully and starts again.
    GracefulStop,
    /// Some nodes start late.
    LateStart,
    /// A link fails in the middle of a repair.
    InterruptedRepair,
    /// A writer crashes before an isolated replica has its writes, so a third replica must relay
    /// them.
    LastCopy,
    /// An operator tells the cluster to stop waiting for a node. That node may be up, down or
    /// isolated.
    Forget,
    /// A node is down or isolated for so long that the others stop waiting for it.
    LongAbsence,
    /// An isolated node restarts with its wall clock set back, and serves requests alone.
    IsolatedRestart,
    /// One node restarts many times in a row.
    ManyRestarts,
    /// Clients delete many keys within a few seconds.
    Deletes,
    /// Clients delete many keys while a node is down or isolated. The other nodes stop waiting for
    /// it, so that they can discard their tombstones.
    TombstonesMax,
    /// Some owners of a shard cannot reach its other owners.
    PartitionWithinShard,
    /// The owners of one shard cannot reach the owners of another.
    PartitionBetweenShards,
    /// All owners of a shard crash, or are partitioned from the other nodes.
    ShardOutage,
    /// One node has a different `SHARD_COUNT` than the others, and restarts with it.
    WrongShardCount,
    /// An operator assigns one or two nodes that own no shard to existing shards.
    AddMember,
    /// An operator changes the shard count. Two such changes may overlap, or one may happen during
    /// a partition.
    Reshard,
    /// A machine loses power, which destroys the data that it has not synced.
    PowerCut,
    /// All nodes are down at once.
    Blackout,
    /// A disk is nearly full for a while; then it recovers, or it fails and its node crashes.
    FullDisk,
    /// One node or all nodes start with empty disks, and get their original disks back later.
    EmptyStart,
    /// One node or all nodes are restored from old disk snapshots.
    OldSnapshot,
    /// All owners of a shard go down, the cluster stops waiting for them, and they return with
    /// their disks.
    ForgottenShard,
    /// Each side of a partition stops waiting for the other side, and both accept writes.
    MutualForgetting,
    /// A node returns after the others have stopped waiting for it. Some nodes lose power while
    /// they merge its writes.
    CrashDuringMerge,
    /// One wall clock is wrong by minutes, and is then corrected.
    WrongClock,
    /// A connection silently stops carrying bytes, while new connections work.
    HalfOpen,
    /// A connection is reset at both ends.
    ConnectionReset,
    /// Nodes that share no slots exchange heartbeats at the slow rate of large clusters.
    SlowHeartbeats,
    /// The nodes are in distant regions, with jitter, packet loss and limited bandwidth.
    Distance,
    /// Some values are too large for a link to carry.
    LargeValues,
    /// A node gets a new disk, and a fault hits its slow bootstrap. An operator replaces the next
    /// disk as soon as the checks pass.
    DiskReplacement,
    /// A fault hits the slow repair after a partition.
    SlowRepair,
    /// A fault hits a slow reshard.
    InterruptedReshard,
    /// A zone is down or cut off while keys expire and are deleted, and the stores have limits.
    ZoneOutage,
    /// Values fill the stores, and then expire.
    FullStore,
    /// A disk completes no save for a while.
    HungDisk,
    /// A new node replaces a dead one, with the current `VIEW` and the same `SHARD_COUNT`.
    Replacement,
}

impl FaultKind {
    /// The basic kinds of faults. Every plan picks four to seven of them.
    pub const BASE: [Self; 18] = [
        Self::Loss,
        Self::Duplication,
        Self::Reordering,
        Self::OneWayPartition,
        Self::Partition,
        Self::Flapping,
        Self::Crash,
        Self::OverlappingCrashes,
        Self::Pause,
        Self::SlowNode,
        Self::Skew,
        Self::ClockJump,
        Self::Burst,
        Self::Operator,
        Self::GracefulStop,
        Self::LateStart,
        Self::InterruptedRepair,
        Self::LastCopy,
    ];

    /// The faults that affect single connections. Any plan may have them.
    pub const CONNECTION: [Self; 2] = [Self::HalfOpen, Self::ConnectionReset];

    /// The conditions of a plan with distant regions.
    pub const DISTANCE: [Self; 2] = [Self::Distance, Self::LargeValues];

    /// The faults that test restarts, tombstone collection and giving up on absent members. A plan
    /// has them only if the caller asks for them.
    pub const LIFECYCLE: [Self; 6] = [
        Self::Forget,
        Self::LongAbsence,
        Self::IsolatedRestart,
        Self::ManyRestarts,
        Self::Deletes,
        Self::TombstonesMax,
    ];

    /// The kinds that involve shards. Every sharded plan adds one to three of them.
    pub const SHARDING: [Self; 5] = [
        Self::PartitionWithinShard,
        Self::PartitionBetweenShards,
        Self::ShardOutage,
        Self::WrongShardCount,
        Self::AddMember,
    ];

    /// The outages that need neither shards nor disks.
    pub const OUTAGES: [Self; 4] = [
        Self::DiskReplacement,
        Self::SlowRepair,
        Self::ZoneOutage,
        Self::FullStore,
    ];

    /// The kinds that consist of settings and requests, and of no timed fault.
    pub(super) const CONDITIONS: [Self; 10] = [
        Self::Loss,
        Self::Duplication,
        Self::Reordering,
        Self::Skew,
        Self::Burst,
        Self::LateStart,
        Self::Deletes,
        Self::SlowHeartbeats,
        Self::Distance,
        Self::LargeValues,
    ];

    /// The faults that involve disks. Every plan with disks includes `PowerCut`.
    pub const DISK: [Self; 3] = [Self::PowerCut, Self::Blackout, Self::FullDisk];

    /// The faults that bring old data back, and `WrongClock`. Only plans with disks can have them.
    pub const ACCIDENTS: [Self; 6] = [
        Self::EmptyStart,
        Self::OldSnapshot,
        Self::ForgottenShard,
        Self::MutualForgetting,
        Self::CrashDuringMerge,
        Self::WrongClock,
    ];
}

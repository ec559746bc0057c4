//! The kinds of faults that plans are drawn from.

use serde::Serialize;

/// What kind of fault; the names in reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub enum FaultKind {
    /// Messages are lost.
    Loss,
    /// Messages arrive twice.
    Duplication,
    /// Messages take long, and are overtaken.
    Reordering,
    /// Nothing passes one way between two nodes.
    OneWayPartition,
    /// Nothing passes between two or three groups of nodes.
    Partition,
    /// A link is cut and mended again and again.
    Flapping,
    /// A node loses its memory and starts again, at once or late.
    Crash,
    /// Several nodes are down at the same time.
    OverlappingCrashes,
    /// Nothing moves at a node for seconds.
    Pause,
    /// A node answers slowly.
    SlowNode,
    /// Wall clocks are off.
    Skew,
    /// A wall clock jumps, forward or back.
    ClockJump,
    /// Many requests at once at one node, whose queues are small.
    Burst,
    /// An operator takes nodes out of the view and back in.
    Operator,
    /// A node is stopped in order and starts again.
    GracefulStop,
    /// Some nodes start late.
    LateStart,
    /// A join is cut in the middle.
    InterruptedRepair,
    /// A third replica holds the only copy of a write whose maker is gone.
    LastCopy,
    /// An operator has a node forgotten, which may be up, down or cut off.
    Forget,
    /// Nodes that are down or cut off for some seconds are forgotten by the others.
    LongAbsence,
    /// A node that is cut off restarts with its wall clock set back, and serves alone.
    IsolatedRestart,
    /// A node restarts again and again.
    ManyRestarts,
    /// Many deletes.
    Deletes,
    /// So many deletes while a node is down or cut off that it is forgotten for room.
    TombstonesMax,
    /// Nothing passes between the members of a shard, or between some of them.
    PartitionWithinShard,
    /// Nothing passes between two shards.
    PartitionBetweenShards,
    /// All members of a shard are down, with their memory lost, or cut off from all others.
    ShardOutage,
    /// A node is told another number of shards than the others, and restarts with it.
    WrongShardCount,
    /// Nodes that keep no shard are added to some while all else goes on, several at once.
    AddMember,
    /// Shards are dealt anew, to more, fewer or as many, twice at once or on two sides of a cut.
    Reshard,
    /// A machine loses its power, and what was not synced.
    PowerCut,
    /// All nodes are down at once.
    Blackout,
    /// A disk is nearly full for a while; then it gets room, or fails and ends its node.
    FullDisk,
    /// One node or all start without their disks, which return later.
    EmptyStart,
    /// One node or all are restored from old snapshots.
    OldSnapshot,
    /// All owners of a shard are off, are forgotten, and return with their disks.
    ForgottenShard,
    /// The two sides of a partition forget each other, and both take writes.
    MutualForgetting,
    /// Nodes lose power while the writes of a forgotten node merge.
    CrashDuringMerge,
    /// One wall clock is wrong by minutes, and is then corrected.
    WrongClock,
}

impl FaultKind {
    /// All that every plan is made of.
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

    /// Those about the life and end of origins; where they are asked for, they come on top of the others.
    pub const LIFECYCLE: [Self; 6] = [
        Self::Forget,
        Self::LongAbsence,
        Self::IsolatedRestart,
        Self::ManyRestarts,
        Self::Deletes,
        Self::TombstonesMax,
    ];

    /// Those about shards; every plan with shards has some of them on top of the others.
    pub const SHARDING: [Self; 5] = [
        Self::PartitionWithinShard,
        Self::PartitionBetweenShards,
        Self::ShardOutage,
        Self::WrongShardCount,
        Self::AddMember,
    ];

    /// Those about disks; all plans with disks have the first one.
    pub const DISK: [Self; 3] = [Self::PowerCut, Self::Blackout, Self::FullDisk];

    /// Accidents; they need disks.
    pub const ACCIDENTS: [Self; 6] = [
        Self::EmptyStart,
        Self::OldSnapshot,
        Self::ForgottenShard,
        Self::MutualForgetting,
        Self::CrashDuringMerge,
        Self::WrongClock,
    ];
}

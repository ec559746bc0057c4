//! The effects that a replica returns.

use std::collections::BTreeMap;

use super::durability::checkpoint::ReplicaCheckpoint;
use super::event::{Continuation, Replies};
use super::recovery::data_losses::ShardLoss;
use crate::core::Millis;
use crate::core::clock::wall_time::WallTime;
use crate::core::id::ShardId;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Member;
use crate::core::sharding::map::MapId;
use crate::core::sharding::slots::SlotSet;
use crate::core::store::{FragmentQuery, GarbageBounds, PageQuery, Paging, StagingStep};
use crate::core::watch::FeedProgress;
use crate::core::wire::{
    DigestScope, Heartbeat, Level, PushRefusal, RepairPage, RepairRequest, RepairResponse,
};
use crate::core::write::{SpanBounds, Write};

/// An action for the caller. Large contents are boxed, so that the effects of a push stay cheap.
#[derive(Debug)]
pub enum ReplicaEffect<R: Replies> {
    /// Passes a notice to the gate, which holds the clients' requests. The caller performs the
    /// gate's effects, and then returns the continuation as `GateNotified`, before any other event.
    /// No effect follows this one.
    NotifyGate(GateNotice, Continuation<R>),
    /// Sets the timer for the next `Tick`.
    ScheduleTick(Millis),
    /// Sends a heartbeat to all peers.
    SendHeartbeat(Box<Heartbeat>),
    /// Sends a request to a peer. Its end must come back as `RepairEnded`.
    FetchRepair(Member, Box<RepairRequest>),
    /// Refuses a push. Nothing was applied.
    RefusePush(PushRefusal, R::Push),
    /// Has the store acknowledge a writer's writes up to this timestamp, once they are persisted.
    AcknowledgePush(Timestamp, R::Push),
    /// Tells the store's journal which of the following writes form spans (atomic runs of writes).
    RecordSpans(Vec<SpanBounds>),
    /// Answers a repair request that needs nothing from the store.
    AnswerRepair(Box<RepairResponse>, R::Repair),
    /// Has the store answer a repair request with a page.
    ReadPage {
        /// The slots to read, with the clocks of both replicas.
        ranges: Vec<PageQuery>,
        /// The time at which old data returned, if that merge is still pending; otherwise zero.
        merge_mark: Timestamp,
        /// The page size that the peer wants; `None` for the default.
        page_bytes: Option<usize>,
        /// Which cells of a large key the page may leave out. The peer fetches them in fragments.
        paging: Paging,
        /// Receives the page.
        reply: R::Repair,
    },
    /// Has the store answer with the next fragment of a key that was too large for its repair page,
    /// in the size that the peer wants.
    ReadFragment(Box<FragmentQuery>, Option<usize>, R::Repair),
    /// Answers a request to raise the level: with the previous level, or with the members that
    /// block the rise.
    AnswerLevel(Result<Level, Vec<Member>>, R::Level),
    /// Has the store answer an export, without the values that have expired by this time.
    ReadSnapshot(Timestamp, R::Export),
    /// Has the store answer with a summary, without the values that have expired by this time.
    ReadSummary(Timestamp, R::Summary),
    /// Tells the store's change feeds, which serve watches, of the replica's progress at this
    /// monotonic time.
    AdvanceFeeds(Box<FeedProgress>, Millis),
    /// Has the store remove expired values and old tombstones.
    CollectGarbage(Box<GarbageBounds>),
    /// Has the store hash the values in these slots. The hash comes back as `DigestComputed`.
    ComputeDigest(DigestScope, Box<SlotSet>),
    /// Has the store drop these handoff copies, because their new owners have them.
    ReleaseSlots(Box<SlotSet>),
    /// Queues a `CheckpointTick` behind the waiting events, so that one checkpoint covers them all.
    RequestCheckpoint,
    /// Repeats the `CheckpointTick` once the thread has served its sockets and its other tasks.
    DeferCheckpoint,
    /// Sets a timer for `GatheringEnded`, so that further changes can join the next checkpoint.
    GatherChanges(Millis),
    /// Has the store write its changes and a checkpoint. `Persisted` must follow.
    Persist {
        /// The state that matches the writes which the store has received so far.
        checkpoint: ReplicaCheckpoint,
        /// True if the log must be synced.
        sync: bool,
    },
    /// Has the store write a checkpoint like `Persist`, but sync the log afterwards in the
    /// background. `SyncEnded` must follow that sync.
    PersistThenSync(ReplicaCheckpoint),
    /// Tells the membership and the links that the disk hangs (true), or responds again.
    AnnounceDiskHung(bool),
    /// Tells the membership that the bootstrap has ended (true), or has begun again.
    AnnounceBootstrapped(bool),
    /// Has the membership activate a shard map. All members that are up have copied their slots.
    ActivateMap(MapId),
    /// Asks the membership to forget the members that are down. They have kept the tombstones over
    /// their budget for this long.
    ForgetDownMembers(Millis),
    /// Answers the requests whose [`ClusterCondition`](super::ClusterCondition) now holds.
    ReviewConditions,
    /// Updates the requests that wait for copies of a write.
    ReviewCopies,
    /// Updates the log and the metrics.
    Report(Observation),
}

/// A change of the replica that concerns the requests at the gate.
#[derive(Debug)]
pub enum GateNotice {
    /// The replica has applied these pushed writes.
    Delivered(Vec<Write>),
    /// The replica has applied a page of a repair, and then the buffered writes that waited for it.
    Repaired(Box<RepairPage>, Vec<Write>),
    /// A part of a repair page with large keys has arrived. The store must stage it until the page
    /// is complete.
    Staged(Box<StagingStep>),
    /// The watermarks may have risen.
    Tick,
    /// The deadline of a waiting request may have passed.
    TimePassed,
    /// A peer has reported its wall clock, which may end the requests' wait for a trusted time.
    ClockReported,
    /// Another shard map has become active.
    MapChanged,
    /// The node has been removed, or is stopping.
    Closed,
}

/// A fact that only the log and the metrics show.
#[derive(Debug)]
pub enum Observation {
    /// A tick has advanced the watermarks.
    Ticked(Box<TickReport>),
    /// The running node has taken a new generation.
    Rejoined,
    /// The node has caught up with all members within reach.
    CaughtUp,
    /// The level has risen to this one.
    LevelRose(Level),
    /// The replica has accepted a push.
    Delivered {
        /// The number of applied writes, including those that left the causal buffer.
        applied: usize,
        /// The number of writes that wait in the causal buffer for earlier ones.
        buffered: usize,
        /// The number of writes that were too late, or found the buffer full.
        dropped: usize,
    },
    /// The replica has applied a page of a repair.
    Repaired {
        /// The number of writes that were new to the replica.
        writes: usize,
        /// The number of new writes that the sender has only passed on from other members.
        relayed: usize,
    },
    /// A repair from this peer has failed for this reason.
    RepairFailed(Member, String),
    /// The replica has looked for peers to copy from. The set of members that block its bootstrap
    /// may have changed.
    SourcesReviewed,
}

/// The measurements of one tick.
#[derive(Debug)]
pub struct TickReport {
    /// The wall time of the tick.
    pub wall: WallTime,
    /// True if a merge has just completed.
    pub has_merged: bool,
    /// How far the hybrid logical clock is ahead of the wall time; `None` within the allowed drift.
    pub timestamps_ahead_ms: Option<u64>,
    /// The timestamp up to which the store may collect tombstones.
    pub gc_horizon: Timestamp,
    /// The member that delays tombstone collection the most, among those that are down.
    pub held_back_by: Option<Member>,
    /// True if a member that is down keeps the tombstones over their budget.
    pub is_at_tombstone_limit: bool,
    /// For how long each recipient of this node's pushes has lacked a write.
    pub lags_ms: BTreeMap<Member, Millis>,
    /// Each shard's latest loss of data, while it is reported.
    pub data_losses: BTreeMap<ShardId, ShardLoss>,
}

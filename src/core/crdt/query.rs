//! The inputs of a patch's plan, apart from the state of its key.

use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Writer;
use crate::core::request::WriteOptions;
use crate::core::write::patch::Patch;

/// The state of a replica, as far as its patches depend on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "three of them are levels")]
pub struct PatchContext {
    /// The replica's writer. No other may overwrite its totals.
    pub writer: Writer,
    /// Another replica may have erased the totals that began at or below this timestamp, so the
    /// writer does not continue them.
    pub totals_ended_upto: Timestamp,
    /// While another replica is silent, a counter's total takes increments for only this many
    /// milliseconds, and the writer then starts a new one. `None` sets no limit.
    pub window_ms: Option<u64>,
    /// All owners have the writes up to this timestamp.
    pub gc_horizon: Timestamp,
    /// True from level 3 on, where cells name their incarnation and TTL overrides exist.
    pub has_incarnations: bool,
    /// True from level 4 on, where string cells and Redis collections of any size exist.
    pub has_strings: bool,
    /// True from level 5 on, where shares, lists and streams exist.
    pub has_shares: bool,
    /// True once the writer may continue the shares of its node's earlier writers.
    pub inherits_shares: bool,
}

impl PatchContext {
    /// Returns the context of a writer at level 2 that has had no fault, and has no GC horizon yet.
    pub fn of(writer: Writer) -> Self {
        Self {
            writer,
            totals_ended_upto: Timestamp::ZERO,
            window_ms: None,
            gc_horizon: Timestamp::ZERO,
            has_incarnations: false,
            has_strings: false,
            has_shares: false,
            inherits_shares: false,
        }
    }

    /// True if a plan that was made in `earlier` is still right. A later window or horizon only
    /// affects later plans.
    pub fn continues(self, earlier: Self) -> bool {
        let key = |it: Self| {
            (
                it.writer,
                it.totals_ended_upto,
                it.has_incarnations,
                it.has_strings,
                it.has_shares,
            )
        };
        key(self) == key(earlier)
    }
}

/// A patch or a touch, and the circumstances in which a replica would write it.
#[derive(Debug, Clone, Copy)]
pub struct PatchQuery<'a> {
    /// The client's patch; `None` for a touch alone.
    pub patch: Option<&'a Patch>,
    /// The time to live if the patch creates the key, in milliseconds.
    pub ttl_ms: Option<u64>,
    /// The other options of the request.
    pub options: WriteOptions,
    /// The time of the request.
    pub now: Timestamp,
    /// The state of the replica.
    pub context: PatchContext,
}

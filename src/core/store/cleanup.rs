//! Keeps the store within its memory: expiry, garbage collection and eviction.
//!
//! A replica cannot decide alone to discard a tombstone, because a delayed write could then bring
//! the deleted value back. Garbage collection therefore relies on causal stability. A tombstone is
//! discarded once it is below the GC horizon, and some are kept longer for a member that is away.
//! Eviction uses the CLOCK algorithm (Corbató, 1968), except that it also spares keys that other
//! owners read, and deletes its victims by replicated writes.
//!
//! Invariant: keys change only through `Keyspace`. Long passes stop at the budget of the store's
//! meter, and the store's `jobs` module continues them.
//!
//! Start with `expiry` and `tombstones`.
//!
//! - `expiry` turns expired values into tombstones. `presumed_expiry` does so while no majority has
//!   confirmed the time.
//! - `tombstones` collects tombstones, except for the `retained_tombstones` that an absent member
//!   needs.
//! - `pruning` drops the dependencies that have become stable.
//! - `limits` computes the free room, and `footprint` reacts to the process's resident memory.
//! - `eviction` chooses the victims. `late_writes` evicts keys whose delete a repair might undo.
//! - `examination` reports how keys are stored, and how much memory they take.

pub(super) mod eviction;
pub(super) mod examination;
pub(super) mod expiry;
pub(super) mod footprint;
pub(super) mod late_writes;
pub(super) mod limits;
pub(super) mod presumed_expiry;
pub(super) mod pruning;
pub(super) mod retained_tombstones;
pub(super) mod tombstones;

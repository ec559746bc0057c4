//! Decides which writes no replica waits for any more, and what may then be discarded
//! (protocol §6).
//!
//! A tombstone or a clock entry must stay while some member may still send an older write. A write
//! is *causally stable* once no member can do so (Baquero, Almeida and Shoker, 2014). Here
//! stability is tracked by timestamps called watermarks. A watermark also advances past writes that
//! exist only on a member which the cluster has stopped waiting for. A watermark therefore ends the
//! wait for a write; only the vector clock proves that it was applied.
//!
//! Invariant: the closed timestamp, the watermarks and the GC horizon never decrease.
//!
//! Start at `watermarks`, which advances all of these at each tick.
//! - `garbage` has the GC horizon that the store was given, and the state of the tombstone budget.
//! - `retention` keeps tombstones beyond that horizon for members that are away.
//! - `stable_clocks` caches the entries of ended writers, which messages name only by an ID.
//! - `digests` compares hashes of the values with the peers, to detect divergence.

pub(super) mod digests;
pub(super) mod garbage;
pub(super) mod retention;
pub(super) mod stable_clocks;
pub(super) mod watermarks;

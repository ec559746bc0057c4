//! Applies the writes that peers push, each after the writes that it depends on (protocol §3).
//!
//! This is causal delivery with vector clocks (Birman, Schiper and Stephenson, 1991), with two
//! differences. A write names only the writes that its client had observed, not all that its node
//! had applied. And pushes are unreliable: a write that arrives too late or finds the buffer full
//! is dropped, and a repair fetches it later.
//!
//! Invariants:
//! - A vector clock has no gaps: if it covers a write, it covers that writer's earlier ones.
//! - A range state applies a *span*, the writes of overlapping Redis transactions, whole or not at
//!   all.
//!
//! Start at `pushes::deliver`, which applies, buffers or drops each pushed write.
//! - `causes` decides for which earlier writes a write must wait.
//! - [`buffer`] holds the write until those causes have arrived, by a push or a repair.
//! - `held_slots` has the vector clocks, in which applied writes are recorded.
//! - `writer` has the identity under which this node makes its own writes.
//! - `copies` tracks which peers have this node's writes.

pub mod buffer;
pub(super) mod causes;
pub(super) mod copies;
pub(super) mod held_slots;
pub(super) mod pushes;
pub(super) mod writer;

//! Causal delivery of writes.

pub mod buffer;
pub(super) mod causes;
pub(super) mod copies;
pub(super) mod held_slots;
pub(super) mod pushes;
pub(super) mod writer;

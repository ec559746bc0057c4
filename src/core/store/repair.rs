//! The store's side of anti-entropy.

pub(super) mod conflicts;
pub(super) mod fragments;
pub(super) mod page;

//! The measures of a store: its bytes, its counts and its work.

pub mod databases;
pub mod memory;
pub mod meter;
pub mod prefixes;
pub(super) mod schedule;
pub(super) mod stored_deps;
pub mod summary;
pub mod usage;
pub mod weights;

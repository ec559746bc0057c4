//! Accounting for a store: its memory use, its key counts and the work that it does.
//!
//! A node must enforce its memory limit, report its size and keep each step of the store short, all
//! without scanning its keys for a request. The store therefore keeps running totals, whose types
//! are here (protocol §24). Memory is estimated from a fixed size for each structure. Work is
//! counted in key lookups and not in time, so a simulation replays exactly.
//!
//! Start with [`summary`], the counts and hashes of a store, and [`weights`], the estimated size of
//! each structure. The other modules are:
//!
//! - [`memory`] chooses a countermeasure, such as eviction, as its resident memory nears the limit.
//! - [`meter`] counts the work of a step, and `schedule` queues the slots that need a cleanup.
//! - [`usage`] sums keys by prefix, and [`databases`] counts them by Redis database.
//! - [`prefixes`] is the set of keys to which a setting applies.
//! - `stored_deps` is the compact form of a version's dependencies.

pub mod databases;
pub mod memory;
pub mod meter;
pub mod prefixes;
pub(super) mod schedule;
pub(super) mod stored_deps;
pub mod summary;
pub mod usage;
pub mod weights;

//! The measures of a store: its bytes, its counts and its work.
//!
//! A node must enforce its memory limit, report its size and keep each step short, all without
//! walking its keys for a request. The store therefore keeps running figures, whose types are here
//! (protocol §24). Its bytes are estimates from fixed weights, and its work is counted in keys and
//! not in time, so a simulation replays exactly.
//!
//! Start with [`summary`], the counts and hashes of a store, and [`weights`], the bytes that each
//! structure counts.
//!
//! - [`memory`] chooses what the node gives up as its resident memory nears the limit.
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

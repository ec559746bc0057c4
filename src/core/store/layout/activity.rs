//! In-memory records of recent reads and writes. None of them is persisted. The child modules are:
//!
//! - `recent_use` and `cache_locks` tell the eviction which keys to spare.
//! - `changed_keys` and `recent_deletes` tell watches and blocked commands what has changed.
//! - `watch_stamps` detects changes for the WATCH command of Redis.
//! - `busy_keys` keeps recently changed keys unpacked.

pub(crate) mod busy_keys;
pub(crate) mod cache_locks;
pub(crate) mod changed_keys;
pub(crate) mod recent_deletes;
pub(crate) mod recent_use;
pub(crate) mod watch_stamps;

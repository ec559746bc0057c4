//! The records of recent reads and writes.

pub(crate) mod busy_keys;
pub(crate) mod cache_locks;
pub(crate) mod changed_keys;
pub(crate) mod recent_deletes;
pub(crate) mod recent_use;
pub(crate) mod watch_stamps;

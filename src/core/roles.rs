//! The *roles* of keys: whether a key is evictable, and where its Redis commands run.
//!
//! An operator sets these roles either by key prefix, with flags such as `--redis-global`, or by
//! Redis database, with `--redis-db`. The gate and the Redis port only query [`KeyRoles`], so they
//! do not depend on which flags were used. [`Assignments`] holds the prefixes that are assigned to
//! a specific site. [`KeyHome`] says which *home* (a node that runs Redis commands for other nodes)
//! serves a key.

mod assignments;
mod key_home;

use std::collections::BTreeMap;

pub use self::assignments::Assignments;
pub use self::key_home::KeyHome;
use super::accounting::prefixes::{GlobalKeys, KeyPrefixes};
use crate::core::accounting::databases::is_redis_key;
use crate::core::id::{Address, Key, Zone};
use crate::core::store::is_cache_entry;

/// The regions of a cluster, and the keys that each serves for all. A running node takes up a
/// change of these settings, but not of the evictable or global keys in `roles`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RegionSettings {
    /// The region of each node in the table `[regions]`. Empty without that table, and at a node
    /// without a Redis port, whose members probably have no port either.
    pub members: BTreeMap<Address, Zone>,
    /// The roles of the keys.
    pub roles: KeyRoles,
    /// The region that serves the global keys; `None` if the settings name none.
    pub global_site: Option<Zone>,
}

/// The settings that say, by key prefix, which keys are evictable and where their Redis commands
/// run. The default gives no key a special role. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeyRoles {
    /// The keys that a node may evict when its store is nearly full. No global key is among them.
    pub evictable: KeyPrefixes,
    /// The keys whose Redis commands all run at a single node, whichever site the client is in.
    pub global: GlobalKeys,
    /// The keys whose Redis commands run in one given site, wherever the client is. They take
    /// precedence over `global`.
    pub assignments: Assignments,
}

impl KeyRoles {
    /// True if a node may evict `key` when its store is nearly full.
    pub fn is_evictable(&self, key: &Key) -> bool {
        self.evictable.contains(key)
    }

    /// True if `key` is an evictable key of the Redis port. A write to such a key causally depends
    /// on the version that it replaces.
    pub fn is_cache_entry(&self, key: &Key) -> bool {
        is_cache_entry(key, &self.evictable)
    }

    /// True if one request may delete `key` together with very many others, as FLUSHDB does.
    pub fn is_deleted_in_bulk(&self, key: &Key) -> bool {
        is_redis_key(key)
    }

    /// Returns which home must run a command with these keys.
    pub fn home_of<'k>(&self, keys: impl IntoIterator<Item = &'k Key>) -> KeyHome {
        let home = |key| match self.assignments.index_of(key) {
            Some(index) => KeyHome::Assigned(index),
            None if self.global.contains(key) => KeyHome::Global,
            None => KeyHome::Site,
        };
        keys.into_iter()
            .map(home)
            .fold(KeyHome::Site, KeyHome::join)
    }
}

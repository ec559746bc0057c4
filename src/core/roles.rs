//! The *roles* of keys: whether a key is evictable, and where its Redis commands run.
//!
//! The prefix flags and `--redis-db` are two notations for these roles. The gate and the Redis port
//! ask [`KeyRoles`], and so know neither notation. [`Assignments`] holds the prefixes that belong
//! to one site, and [`KeyHome`] says which *home*, the node that runs a site's commands, serves a
//! key.

mod assignments;
mod key_home;

pub use self::assignments::Assignments;
pub use self::key_home::KeyHome;
use super::accounting::prefixes::KeyPrefixes;
use crate::core::accounting::databases::is_redis_key;
use crate::core::id::Key;
use crate::core::store::is_cache_entry;

/// The roles that a node's settings give to keys. The default gives none. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct KeyRoles {
    /// The keys that a node may evict when its store is nearly full.
    pub evictable: KeyPrefixes,
    /// The keys for which each replica answers commands such as `SET NX` from its own copy, if the
    /// node has no site.
    pub local: KeyPrefixes,
    /// The keys whose commands run at one node for all sites.
    pub global: KeyPrefixes,
    /// The keys whose commands run in one given site, wherever the client is. None of them is
    /// global.
    pub assignments: Assignments,
}

impl KeyRoles {
    /// True if a node may evict `key` when its store is nearly full.
    pub fn is_evictable(&self, key: &Key) -> bool {
        self.evictable.contains(key)
    }

    /// True for an evictable key of the Redis port, whose write depends on the version that it
    /// replaces.
    pub fn is_cache_entry(&self, key: &Key) -> bool {
        is_cache_entry(key, &self.evictable)
    }

    /// True if one request may delete `key` together with very many others, as FLUSHDB does.
    #[expect(clippy::unused_self, reason = "no setting changes this role")]
    pub fn is_deleted_in_bulk(&self, key: &Key) -> bool {
        is_redis_key(key)
    }

    /// Returns the home of a command that names these keys.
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

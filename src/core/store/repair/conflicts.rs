//! Finds the Redis cache entries that two sites have written without seeing each other (ADR 46).
//!
//! Last-writer-wins could keep a value that was computed from stale data, and serve it until it
//! expires. A cache miss is always safe, so the entry is evicted instead. The eviction is an
//! ordinary replicated write, because the other replicas may not notice the conflict.

use std::collections::BTreeSet;

use super::page::RepairPage;
use crate::core::Millis;
use crate::core::accounting::databases::is_redis_key;
use crate::core::accounting::prefixes::KeyPrefixes;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::placement::slot_of;
use crate::core::store::layout::contents::Contents;
use crate::core::write::{Content, Version, Write};

/// Two SETs count as simultaneous if their timestamps differ by at most a round trip plus this
/// margin. The margin allows for queueing delays and clock differences.
const RACE_MARGIN_MS: Millis = 50;

/// The maximum number of keys that are evicted at a time. Each eviction is a write that must be
/// replicated.
const EVICTIONS_MAX: usize = 256;

/// True for a Redis key with an evictable prefix.
pub fn is_cache_entry(key: &Key, evictable: &KeyPrefixes) -> bool {
    evictable.contains(key) && is_redis_key(key)
}

/// Detects concurrent versions of Redis cache entries, and queues their keys for eviction.
#[derive(Debug, Default)]
pub(crate) struct Conflicts {
    /// The longest round trip to another owner. `None` until the store's first tick, which starts
    /// the detection of conflicts. See
    /// [`GarbageBounds::race_ms`](crate::core::store::GarbageBounds::race_ms).
    pub(crate) race_ms: Option<Millis>,
    /// The keys that await their eviction. A key may stay here for a while, because the gate
    /// refuses evictions while the node cannot write.
    keys: BTreeSet<Key>,
}

impl Conflicts {
    /// True if `write` needs a check for conflicts: detection is enabled, and the write replaces or
    /// deletes a Redis cache entry.
    pub(crate) fn concerns(&self, contents: &Contents, write: &Write) -> bool {
        self.race_ms.is_some()
            && is_cache_entry(&write.key, &contents.ledger.evictable)
            && !write.is_patch()
    }

    /// Queues the key of a pushed write if the write conflicts with the stored version. Call this
    /// before the write is applied.
    pub(crate) fn inspect_push(&mut self, contents: &Contents, write: &Write) {
        let race_ms = self.race_ms.unwrap_or(0) + RACE_MARGIN_MS;
        self.inspect(contents, write, |winner, loser| {
            let seen_upto = winner
                .deps
                .clock
                .get(&loser.id.writer)
                .max(winner.deps.base);
            // Nearly simultaneous SETs are exempt. Sites that refill an entry at the same time
            // would otherwise evict each other's values for ever.
            let is_race = winner.id.timestamp.ms() - loser.id.timestamp.ms() <= race_ms
                && loser.content != Content::Tombstone;
            loser.id.timestamp > seen_upto && !is_race
        });
    }

    /// Queues the keys whose versions in `page` conflict with the stored ones. Call this after the
    /// page has been reduced to the writes that are new to this replica, and before the page is
    /// applied.
    pub(crate) fn inspect_page(&mut self, contents: &Contents, page: &RepairPage) {
        for write in &page.writes {
            self.inspect(contents, write, |winner, loser| {
                let mut states = page.parts.iter().map(|it| &it.range_state);
                let peer = states.find(|it| it.slots.contains(slot_of(&write.key)));
                // This replica has not seen the page's version. The two versions are therefore
                // concurrent unless the peer's clock covers both.
                peer.is_some_and(|it| {
                    ![winner, loser]
                        .iter()
                        .all(|both| it.coverage.clock.covers(&both.id))
                })
            });
        }
    }

    fn inspect(
        &mut self,
        contents: &Contents,
        write: &Write,
        are_concurrent: impl Fn(&Version, &Version) -> bool,
    ) {
        if self.concerns(contents, write)
            && contents
                .version_id(&write.key)
                .is_some_and(|it| it.writer != write.id().writer)
            && let Some(own) = &contents.version(&write.key)
        {
            let new = &*write.version;
            let (winner, loser) = if own.id > new.id {
                (own, new)
            } else {
                (new, own)
            };
            let value = winner.content.value();
            if value.is_some() && are_concurrent(winner, loser) && value != loser.content.value() {
                self.keys.insert(write.key.clone());
            }
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.keys.len()
    }

    /// Returns the next keys to evict. They stay in the queue until
    /// [`Conflicts::record_evictions`].
    pub(crate) fn victims(&mut self, contents: &Contents) -> Vec<Key> {
        let mut victims = Vec::new();
        while victims.len() < EVICTIONS_MAX
            && !contents.meter.is_spent()
            && let Some(key) = self.keys.pop_first()
        {
            if contents.has_value(&key, Timestamp::ZERO)
                && !contents.ledger.exempt.contains(slot_of(&key))
            {
                victims.push(key);
            }
        }
        self.keys.extend(victims.iter().cloned());
        victims
    }

    pub(crate) fn record_evictions(&mut self, evictions: &[Write]) {
        for eviction in evictions {
            self.keys.remove(&eviction.key);
        }
    }
}

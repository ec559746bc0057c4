//! Decides when a store evicts, and chooses the keys (protocol §25).
//!
//! The choice is CLOCK (Corbató, 1968). A hand moves through the evictable keys in the order of the
//! key index. It spares a key that was read or written since its last visit, and takes any other.
//!
//! A replica knows only its own reads. All replicas of a shard reach the threshold with the same
//! write, but only the one whose client made that write evicts at once. The others wait a moment
//! for its evictions, so a replica without clients does not choose the victims.
//!
//! The store only names the victims. The gate deletes them by ordinary replicated writes.

mod recent_use;

use self::recent_use::RecentUse;
use super::table::KeyHash;
use super::{EvictablePrefixes, Store, StoreLimits, weights};
use crate::core::id::Key;

/// A replica above the threshold waits this many ticks for the evictions of its peers.
const PATIENT_TICKS: u32 = 4;
/// A round ends a 256th of the limit below the threshold, so that not every write starts one. The
/// bound keeps the writes of one round from filling a peer's outbox.
const SLACK_MAX_BYTES: u64 = 256 << 10;
/// The most keys that one call names. Each costs a write ID and a push.
const VICTIMS_MAX: usize = 256;

/// The event after which a store checks whether it must evict.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EvictionTrigger {
    /// A client of this node has written.
    ClientWrite,
    /// Pushed or repaired writes, or this node's own evictions, were applied.
    OtherWrites,
    /// A heartbeat period has passed.
    Tick,
}

/// The state of the eviction in a store that has evictable prefixes.
#[derive(Debug)]
pub(super) struct Eviction {
    recent_use: RecentUse,
    /// The key that the hand has visited last; `None` at the start of a revolution.
    hand: Option<Key>,
    is_in_round: bool,
    /// The number of ticks since the store was last at or below the threshold.
    ticks_above: u32,
}

impl StoreLimits {
    /// Above this size, a store evicts.
    pub fn eviction_threshold(self) -> u64 {
        self.bytes - self.bytes / 10
    }

    /// A round of evictions ends at this size.
    pub fn eviction_target(self) -> u64 {
        self.eviction_threshold() - (self.bytes / 256).min(SLACK_MAX_BYTES)
    }

    /// The writes of evictable keys take a store up to this size.
    pub fn evictable_ceiling(self) -> u64 {
        self.bytes - self.bytes / 20
    }
}

impl Store {
    /// Declares the evictable keys, and counts those that the store has. Call it at most once.
    pub fn enable_eviction(&mut self, prefixes: EvictablePrefixes, limits: StoreLimits) {
        if prefixes.is_empty() {
            return;
        }
        debug_assert!(self.eviction.is_none());
        self.ledger.count_evictable(prefixes, &mut self.slots);
        self.eviction = Some(Eviction {
            recent_use: RecentUse::new(limits.bytes),
            hand: None,
            is_in_round: false,
            ticks_above: 0,
        });
    }

    /// Records that a key was read or written.
    pub(super) fn note_use(&self, key: &Key) {
        if let Some(eviction) = &self.eviction
            && self.ledger.evictable.contains(key)
        {
            eviction.recent_use.set(KeyHash::of(key));
        }
    }

    /// Begins or ends a round of evictions. Returns true if the caller must
    /// [choose victims](Store::choose_victims).
    pub fn review_eviction(&mut self, trigger: EvictionTrigger, limits: StoreLimits) -> bool {
        let bytes = self.owned_bytes();
        let Some(eviction) = &mut self.eviction else {
            return false;
        };
        let threshold = limits.eviction_threshold();
        if bytes <= threshold {
            eviction.ticks_above = 0;
            eviction.is_in_round &= bytes > limits.eviction_target();
        } else {
            let tick = u32::from(trigger == EvictionTrigger::Tick);
            eviction.ticks_above = eviction.ticks_above.saturating_add(tick);
            eviction.is_in_round |= trigger == EvictionTrigger::ClientWrite
                || eviction.ticks_above >= PATIENT_TICKS
                || bytes > threshold.midpoint(limits.evictable_ceiling());
        }
        eviction.is_in_round && self.owned_summary().evictable_keys > 0
    }

    /// Returns the keys whose deletion ends the round, as far as the step's budget allows. The
    /// caller must have them deleted, or give them up, before it calls again.
    pub fn choose_victims(&mut self, limits: StoreLimits) -> Vec<Key> {
        let mut victims = Vec::new();
        let excess = self.owned_bytes().saturating_sub(limits.eviction_target());
        let has_work = excess > 0 && self.has_index() && self.owned_summary().evictable_keys > 0;
        // The first revolution may only clear the bits.
        while has_work && victims.is_empty() && !self.meter.is_spent() {
            let Some(eviction) = &self.eviction else {
                break;
            };
            let hand = self.sweep(eviction, excess, &mut victims);
            if let Some(eviction) = &mut self.eviction {
                eviction.hand = hand;
            }
        }
        victims
    }

    /// Moves the hand until the victims free `excess` bytes, or its revolution ends. Returns the
    /// new position of the hand.
    fn sweep(&self, eviction: &Eviction, mut excess: u64, victims: &mut Vec<Key>) -> Option<Key> {
        let after = eviction.hand.as_ref().map_or("", Key::as_str);
        let prefixes = self.ledger.evictable.iter();
        for key in prefixes.flat_map(|prefix| self.keys_after(prefix, after)) {
            self.meter.count_keys(1);
            let hash = KeyHash::of(key);
            if !eviction.recent_use.take(hash)
                && let Some(freed) = self.freed_by_deleting(hash, key)
            {
                victims.push(key.clone());
                excess = excess.saturating_sub(freed);
            }
            if excess == 0 || victims.len() == VICTIMS_MAX || self.meter.is_spent() {
                return Some(key.clone());
            }
        }
        None
    }

    /// Returns the bytes that a key has beyond its tombstone. `None` if it has no value, or if this
    /// node does not own it.
    fn freed_by_deleting(&self, hash: KeyHash, key: &Key) -> Option<u64> {
        let data = &self.slots[usize::from(hash.slot())];
        let sizes = self.ledger.summary_of_key(hash, data, key);
        let tombstone = weights::record(key, None) + weights::MARK;
        (sizes.keys > 0 && !self.ledger.exempt.contains(hash.slot()))
            .then(|| sizes.bytes.saturating_sub(tombstone as u64))
    }
}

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

use super::contents::Contents;
use super::limits::StoreLimits;
use super::table::KeyHash;
use super::weights;
use crate::core::id::Key;

/// A replica above the threshold waits this many ticks for the evictions of its peers.
const PATIENT_TICKS: u32 = 4;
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

/// The state of the eviction.
#[derive(Debug, Default)]
pub(super) struct Eviction {
    /// The key that the hand has visited last; `None` at the start of a revolution.
    hand: Option<Key>,
    is_in_round: bool,
    /// The number of ticks since the store was last at or below the threshold.
    ticks_above: u32,
}

impl Eviction {
    /// Begins or ends a round of evictions. Returns true if the caller must
    /// [choose victims](Self::choose_victims).
    pub(super) fn review(
        &mut self,
        contents: &Contents,
        trigger: EvictionTrigger,
        limits: StoreLimits,
    ) -> bool {
        let bytes = contents.ledger.owned_bytes();
        if contents.recent_use.is_none() {
            return false;
        }
        let threshold = limits.eviction_threshold();
        if bytes <= threshold {
            self.ticks_above = 0;
            self.is_in_round &= bytes > limits.eviction_target();
        } else {
            let tick = u32::from(trigger == EvictionTrigger::Tick);
            self.ticks_above = self.ticks_above.saturating_add(tick);
            self.is_in_round |= trigger == EvictionTrigger::ClientWrite
                || self.ticks_above >= PATIENT_TICKS
                || bytes > threshold.midpoint(limits.evictable_ceiling());
        }
        self.is_in_round && contents.ledger.owned_summary().evictable_keys > 0
    }

    /// Returns the keys whose deletion ends the round, as far as the step's budget allows. The
    /// caller must have them deleted, or give them up, before it calls again.
    pub(super) fn choose_victims(&mut self, contents: &Contents, limits: StoreLimits) -> Vec<Key> {
        let mut victims = Vec::new();
        let ledger = &contents.ledger;
        let excess = ledger
            .owned_bytes()
            .saturating_sub(limits.eviction_target());
        let has_work =
            excess > 0 && contents.listing().is_some() && ledger.owned_summary().evictable_keys > 0;
        // The first revolution may only clear the bits.
        while has_work && victims.is_empty() && !contents.meter.is_spent() {
            self.hand = self.sweep(contents, excess, &mut victims);
        }
        victims
    }

    /// Moves the hand until the victims free `excess` bytes, or its revolution ends. Returns the
    /// new position of the hand.
    fn sweep(&self, contents: &Contents, mut excess: u64, victims: &mut Vec<Key>) -> Option<Key> {
        let listing = contents.listing()?;
        let recent_use = contents.recent_use.as_ref()?;
        let after = self.hand.as_ref().map_or("", Key::as_str);
        let prefixes = contents.ledger.evictable.iter();
        for key in prefixes.flat_map(|prefix| listing.after(prefix, after)) {
            contents.meter.count_keys(1);
            let hash = KeyHash::of(key);
            if !recent_use.take(hash)
                && let Some(freed) = freed_by_deleting(contents, hash, key)
            {
                victims.push(key.clone());
                excess = excess.saturating_sub(freed);
            }
            if excess == 0 || victims.len() == VICTIMS_MAX || contents.meter.is_spent() {
                return Some(key.clone());
            }
        }
        None
    }
}

/// Returns the bytes that a key has beyond its tombstone. `None` if it has no value, or if this
/// node does not own it.
fn freed_by_deleting(contents: &Contents, hash: KeyHash, key: &Key) -> Option<u64> {
    let data = contents.slot(hash.slot());
    let sizes = contents.ledger.summary_of_key(hash, data, key);
    let tombstone = weights::record(key, None) + weights::MARK;
    (sizes.keys > 0 && !contents.ledger.exempt.contains(hash.slot()))
        .then(|| sizes.bytes.saturating_sub(tombstone as u64))
}

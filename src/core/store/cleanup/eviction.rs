//! Decides when a store evicts, and chooses the keys (protocol §25).
//!
//! Victims are chosen by the CLOCK algorithm (Corbató, 1968). Its hand moves through the evictable
//! keys in the order of the key index. The hand spares a key that was used since the hand's last
//! visit, or that is *hot* because some owner has read it recently. Any other key is evicted. A
//! [cache lock](crate::core::store::layout::activity::cache_locks) is evicted last, once even the
//! hot keys have lost their protection.
//!
//! The same write takes all replicas of a shard over the eviction threshold. Only the replica that
//! accepted the write from a client evicts at once. The others wait briefly for that replica's
//! evictions to arrive.
//!
//! The store only names the victims. The gate deletes them by ordinary replicated writes.

use super::limits::StoreLimits;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::store::Store;
use crate::core::store::layout::activity::cache_locks::CACHE_LOCK_BYTES_MAX;
use crate::core::store::layout::activity::recent_use::SHARED_READS_MAX;
use crate::core::store::layout::contents::Contents;
use crate::core::store::layout::table::KeyHash;

/// If peers' writes have taken a store above its eviction threshold, the store waits this many
/// ticks before it evicts. The peer that made the writes normally evicts first.
const PATIENT_TICKS: u32 = 4;
/// The maximum number of keys that one call chooses for eviction. Each eviction is a write that
/// must be replicated.
const VICTIMS_MAX: usize = 256;
/// The read counts that protect recently read keys from eviction are halved once in this many
/// ticks.
const COOLING_TICKS: u32 = 20;
/// After this many passes over all evictable keys without a victim, eviction pauses until the next
/// tick. Only recently read keys are left then, and the collection of tombstones will make room.
const IDLE_REVOLUTIONS_MAX: u32 = 8;
/// Cache entries that may be locks are evicted last. Each fruitless pass over the keys may halve
/// the read counts that protect other keys. After this many halvings without a victim, even the
/// most-read key is unprotected, and locks may be evicted too.
const CACHE_LOCK_COOLINGS: u32 = 5;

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

/// The state of the CLOCK eviction: the position of its hand, and the progress of the current
/// round.
#[derive(Debug, Default)]
pub(crate) struct Eviction {
    /// The position of the CLOCK hand: the key that was examined last. `None` at the start of a
    /// pass.
    hand: Option<Key>,
    is_in_round: bool,
    /// True from when the store reaches three quarters of its eviction threshold, until it has
    /// fallen to half of the threshold.
    is_near_threshold: bool,
    /// When the current outage of a member was noticed, or `None` if there is no outage. The member
    /// that is down does not know the keys that were written later.
    outage_began: Option<Timestamp>,
    /// The number of ticks since the store was last at or below its eviction threshold.
    ticks_above: u32,
    ticks_since_cooling: u32,
    /// The bytes of the keys that the current pass has spared, mostly because they were read
    /// recently.
    hot_bytes: u64,
    /// The part of `hot_bytes` in session keys that were spared because an unreachable site may be
    /// using them.
    session_bytes: u64,
    /// The passes over all evictable keys that have ended since the last victim or tick.
    idle_revolutions: u32,
    /// The number of times that a pass over the keys has halved the read counts since a key was
    /// last chosen for eviction.
    idle_coolings: u32,
    /// The bytes below the store's limit that evictions keep free for a coming reshard to fewer
    /// shards. Tombstones may use these bytes meanwhile.
    pub(crate) spare_bytes: u64,
}

impl Eviction {
    /// Updates the read counts for one tick. Returns the hashes of the keys that the other owners
    /// should not evict: some entries that may be locks, and the keys read since the last tick.
    pub(crate) fn tick(&mut self, store: &Store) -> Vec<u32> {
        let Some(recent_use) = &store.contents().recent_use else {
            return Vec::new();
        };
        let reads = recent_use.take_reads();
        self.idle_revolutions = 0;
        self.ticks_since_cooling = (self.ticks_since_cooling + 1) % COOLING_TICKS;
        if self.ticks_since_cooling == 0 {
            recent_use.cool();
        }
        recent_use.add_reads(&reads);
        let mut shared = recent_use.cache_locks.borrow_mut().tick(|key| {
            store.meter().count_keys(1);
            may_be_lock(store.contents(), KeyHash::of(key), key)
        });
        shared.extend(reads);
        shared.truncate(SHARED_READS_MAX);
        shared
    }

    /// Records whether a member is down at `now`.
    pub(crate) fn note_outage(&mut self, is_any_down: bool, now: Timestamp) {
        self.outage_began = is_any_down.then(|| self.outage_began.unwrap_or(now));
    }

    /// Starts evicting if the store is above its eviction threshold, and stops once the store is
    /// down to its target size. Returns true if the caller must [choose
    /// victims](Self::choose_victims).
    pub(crate) fn review(
        &mut self,
        store: &Store,
        trigger: EvictionTrigger,
        limits: StoreLimits,
    ) -> bool {
        let contents = store.contents();
        let Some(recent_use) = &contents.recent_use else {
            return false;
        };
        let bytes = store
            .usage()
            .bytes_after_collection(limits, self.spare_bytes);
        let threshold = limits.eviction_threshold();
        // While a store fills, each write sets the written key's CLOCK reference bit. Clear the
        // bits once before evictions begin, or all keys would look recently used and the first
        // victims would be arbitrary.
        if !self.is_near_threshold && bytes > threshold / 4 * 3 {
            recent_use.clear_bits();
            self.is_near_threshold = true;
        }
        self.is_near_threshold &= bytes > threshold / 2;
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

    /// Returns keys to evict, up to the number that brings the store down to its target size. Stops
    /// when the work budget is spent. The caller must delete these keys, or give up on them, before
    /// it calls again.
    pub(crate) fn choose_victims(&mut self, store: &Store, limits: StoreLimits) -> Vec<Key> {
        let mut victims = Vec::new();
        let contents = store.contents();
        let usage = store.usage();
        let excess = usage
            .bytes_after_collection(limits, self.spare_bytes)
            .saturating_sub(limits.eviction_target());
        let has_work =
            excess > 0 && contents.listing().is_some() && usage.owned_summary().evictable_keys > 0;
        // Several passes may be needed, because the first may only clear the reference bits.
        while has_work && self.idle_revolutions < IDLE_REVOLUTIONS_MAX && !contents.meter.is_spent()
        {
            self.hand = self.sweep(store, excess, &mut victims);
            if self.hand.is_none() {
                self.end_revolution(store);
            }
            if !victims.is_empty() {
                self.idle_revolutions = 0;
                self.idle_coolings = 0;
                break;
            }
        }
        victims
    }

    /// Ends a pass over the evictable keys. Halves the read counts if the spared keys take over
    /// half of the cache, which leaves too little room for new keys.
    fn end_revolution(&mut self, store: &Store) {
        self.idle_revolutions += 1;
        self.session_bytes = 0;
        if std::mem::take(&mut self.hot_bytes) > store.usage().reclaimable_bytes() / 2
            && let Some(recent_use) = &store.contents().recent_use
        {
            recent_use.cool();
            self.idle_coolings = self.idle_coolings.saturating_add(1);
        }
    }

    /// Advances the CLOCK hand and adds keys to `victims`, until the victims total `excess` bytes
    /// or the pass ends. Returns the new position of the hand.
    fn sweep(&mut self, store: &Store, mut excess: u64, victims: &mut Vec<Key>) -> Option<Key> {
        let contents = store.contents();
        let session_bytes_max = store.usage().reclaimable_bytes() / 2;
        let listing = contents.listing()?;
        let recent_use = contents.recent_use.as_ref()?;
        let after = self.hand.as_ref().map_or("", Key::as_str);
        let prefixes = contents.ledger.evictable.iter();
        for key in prefixes.flat_map(|prefix| listing.after(prefix, after)) {
            contents.meter.count_keys(1);
            let hash = KeyHash::of(key);
            let was_used = recent_use.take(hash);
            let is_locked = self.idle_coolings < CACHE_LOCK_COOLINGS
                && recent_use.cache_locks.borrow().contains(hash.short())
                && may_be_lock(contents, hash, key);
            if !contents.ledger.evictable.contains(key) {
                // A global key lies under an evictable prefix, but must stay.
            } else if is_locked || recent_use.is_hot(hash) {
                self.hot_bytes += owned_size(contents, hash, key).unwrap_or(0);
            } else if self.session_bytes < session_bytes_max
                && self
                    .outage_began
                    .is_some_and(|it| is_saved_session(contents, key, it))
            {
                let bytes = owned_size(contents, hash, key).unwrap_or(0);
                self.session_bytes += bytes;
                self.hot_bytes += bytes;
            } else if !was_used && let Some(bytes) = owned_size(contents, hash, key) {
                victims.push(key.clone());
                excess = excess.saturating_sub(bytes);
            }
            if excess == 0 || victims.len() == VICTIMS_MAX || contents.meter.is_spent() {
                return Some(key.clone());
            }
        }
        None
    }
}

/// True for a session key that an unreachable member may be using: the key dates from before the
/// outage, and the key's TTL has been changed. That member cannot report which keys it reads, so
/// read counts do not protect the key.
fn is_saved_session(contents: &Contents, key: &Key, outage_began: Timestamp) -> bool {
    contents.sessions.contains(key)
        && contents
            .version_id(key)
            .is_none_or(|it| it.timestamp <= outage_began)
        && contents
            .patched(key)
            .is_some_and(|it| it.cells().has_ttl_override())
}

/// True if this node owns the key, and the key still has a value that is small enough for a lock.
fn may_be_lock(contents: &Contents, hash: KeyHash, key: &Key) -> bool {
    owned_size(contents, hash, key).is_some_and(|it| it <= CACHE_LOCK_BYTES_MAX)
}

/// Returns the bytes of a key; `None` if the key has no value, or if this node does not own the
/// key.
fn owned_size(contents: &Contents, hash: KeyHash, key: &Key) -> Option<u64> {
    let sizes = contents
        .ledger
        .summary_of_key(hash, contents.slot(hash.slot()), key);
    (sizes.keys > 0 && !contents.ledger.exempt.contains(hash.slot())).then_some(sizes.bytes)
}

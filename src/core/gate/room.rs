//! Reserves space in the store for each write, from the moment the write gets its ID until the
//! store has applied it.
//!
//! The store reports its free bytes asynchronously. If no space were reserved, all writes that are
//! admitted between two reports would count on the same free bytes.
//!
//! Invariant: a write is made only while the reservations are below the free bytes. The writes of
//! this node's clients therefore take the store beyond its limit by one write at most. The write of
//! an evictable key must fit as a whole if it would take more than half of the cache.
//!
//! There are exceptions. A write that does not enlarge its key is accepted even by a full store. A
//! TTL change may use a reserve beyond the store's limit. A Redis transaction or script (a *group*)
//! may use that reserve too, because its space was checked before its first write. Once the reserve
//! is used up, a running group can still add data in proportion to the data that it has removed.

use crate::core::id::Key;
use crate::core::request::ClientRefusal;
use crate::core::roles::KeyRoles;
use crate::core::store::FreeBytes;

/// The store's report of its free capacity to the gate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RoomReport {
    /// The bytes that are left for writes.
    pub free_bytes: FreeBytes,
    /// The bytes that were reserved for the writes which the store has applied since its last
    /// report.
    pub released_bytes: u64,
}

/// The store's free capacity, in bytes, when a Redis transaction or script begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct GroupRoom {
    /// If the transaction adds less than this, all its writes fit below the store's limit.
    pub free: u64,
    /// The most that the transaction can add to keys that are not evictable. This includes the
    /// reserve, a margin beyond the store's limit.
    pub with_reserve: u64,
    /// True once half of the reserve beyond the store's limit is used.
    pub is_reserve_low: bool,
    /// True if the store is so near its limit that the stores of other shards may be full.
    pub is_nearly_full: bool,
}

impl GroupRoom {
    /// No free capacity at all. This is the result for a node whose disk or memory is full.
    pub(super) const NONE: Self = Self {
        free: 0,
        with_reserve: 0,
        is_reserve_low: true,
        is_nearly_full: true,
    };
}

/// The store's free bytes as last reported, and the bytes that writes in flight have reserved.
#[derive(Debug)]
pub(super) struct SpaceReservations {
    free_bytes: FreeBytes,
    reserved_bytes: u64,
    /// The bytes beyond the store's limit that TTL changes have taken since the store last had
    /// room.
    used_reserve: u64,
    roles: KeyRoles,
}

impl SpaceReservations {
    pub(super) fn new(roles: KeyRoles) -> Self {
        Self {
            free_bytes: FreeBytes::of(u64::MAX),
            reserved_bytes: 0,
            used_reserve: 0,
            roles,
        }
    }

    /// Returns a refusal unless the store has room for a write that may add `bytes` to `key`.
    pub(super) fn refusal(&self, key: &Key, bytes: u64) -> Option<ClientRefusal> {
        let free = self.free_bytes;
        if bytes == 0 {
            None
        } else if !self.roles.is_evictable(key) {
            self.refusal_within(free.lasting, 1)
        } else if bytes > free.lasting / 2 {
            self.refusal_within(free.evictable, bytes)
        } else if free.evictable == 0 && free.can_evict {
            Some(ClientRefusal::Evicting)
        } else {
            // Accept the write if even one byte is free. The new entry may be larger than the free
            // space, and eviction then removes other entries to make room.
            self.refusal_within(free.evictable, 1)
        }
    }

    /// Like [`Self::refusal`], but for a write that only changes a TTL. If the store is full, takes
    /// `bytes` from the reserve beyond the store's limit.
    pub(super) fn admit_touch(&mut self, bytes: u64) -> Option<ClientRefusal> {
        let refusal = self.refusal_within(self.free_bytes.lasting, 1)?;
        if self.used_reserve >= self.free_bytes.reserve {
            return Some(refusal);
        }
        self.used_reserve += bytes;
        None
    }

    /// Returns a refusal unless a series of writes with `bytes` in total will fit. An eighth of the
    /// free bytes is held back, because the last report of [`RoomReporter`] may be wrong by that
    /// much.
    pub(super) fn refusal_of_all(&self, bytes: u64) -> Option<ClientRefusal> {
        let free = self.free_bytes.lasting;
        (self.reserved_bytes.saturating_add(bytes) >= free - free / 8)
            .then_some(ClientRefusal::StoreFull)
    }

    /// True if a running transaction or script can add `bytes` to `key`.
    pub(super) fn fits_in_group(&self, key: &Key, bytes: u64) -> bool {
        let free = if self.roles.is_evictable(key) {
            self.free_bytes.evictable_in_group
        } else {
            self.free_bytes.lasting_in_group
        };
        self.reserved_bytes.saturating_add(bytes) <= free
    }

    /// Returns the free capacity for a new transaction or script, given that the running ones
    /// expect to add `promised_bytes`. If `writes_cache` is set, the new one is refused while the
    /// evictions are far behind.
    pub(super) fn for_group(
        &self,
        writes_cache: bool,
        promised_bytes: u64,
    ) -> Result<GroupRoom, ClientRefusal> {
        let free = self.free_bytes;
        let is_cache_low = writes_cache && free.evictable_in_group < free.reserve / 2;
        if is_cache_low && free.can_evict {
            return Err(ClientRefusal::Evicting);
        }
        let ordinary = if writes_cache {
            free.lasting.min(free.evictable)
        } else {
            free.lasting
        };
        // An eighth is held back, because the store's last report may be wrong by that much.
        let certain =
            |bytes: u64| (bytes - bytes / 8).saturating_sub(self.reserved_bytes + promised_bytes);
        Ok(GroupRoom {
            free: certain(ordinary),
            with_reserve: certain(free.lasting_in_group),
            is_reserve_low: is_cache_low || free.lasting_in_group < free.reserve / 2,
            is_nearly_full: free.lasting / 2 < free.reserve,
        })
    }

    fn refusal_within(&self, free: u64, needed: u64) -> Option<ClientRefusal> {
        if self.reserved_bytes + needed <= free {
            None
        } else if needed > free {
            Some(ClientRefusal::StoreFull)
        } else {
            // The writes in flight may take less than they have reserved, so a retry may succeed.
            Some(ClientRefusal::Overloaded)
        }
    }

    /// True if the store has no free bytes for a write that enlarges `key`.
    pub(super) fn is_exhausted(&self, key: &Key) -> bool {
        self.free_bytes.lasting == 0
            || self.free_bytes.evictable == 0 && self.roles.is_evictable(key)
    }

    pub(super) fn roles(&self) -> &KeyRoles {
        &self.roles
    }

    pub(super) fn can_evict(&self) -> bool {
        self.free_bytes.can_evict
    }

    pub(super) fn reserve(&mut self, bytes: u64) {
        self.reserved_bytes += bytes;
    }

    pub(super) fn update(&mut self, report: RoomReport) {
        self.free_bytes = report.free_bytes;
        if report.free_bytes.lasting > 0 {
            self.used_reserve = 0;
        }
        self.reserved_bytes = self.reserved_bytes.saturating_sub(report.released_bytes);
    }
}

/// Decides when the store reports its free bytes to the gate: whenever the last report may be wrong
/// by an eighth. A store that is far from its limit therefore sends few reports.
#[derive(Debug, Default)]
pub struct RoomReporter {
    /// `None` before the first report.
    reported_free_bytes: Option<FreeBytes>,
    released_bytes: u64,
}

impl RoomReporter {
    /// Records that the store has applied a write for which `bytes` were reserved.
    pub fn release(&mut self, bytes: u64) {
        self.released_bytes += bytes;
    }

    /// True if the gate needs a report, given the store's free bytes.
    pub fn is_due(&self, free_bytes: FreeBytes) -> bool {
        let is_off = |reported: u64, free: u64| {
            self.released_bytes.saturating_add(reported.abs_diff(free)) > reported / 8
        };
        self.reported_free_bytes.is_none_or(|reported| {
            is_off(reported.lasting, free_bytes.lasting)
                || is_off(reported.evictable, free_bytes.evictable)
                || is_off(reported.lasting_in_group, free_bytes.lasting_in_group)
                || is_off(reported.evictable_in_group, free_bytes.evictable_in_group)
                || reported.can_evict != free_bytes.can_evict
        })
    }

    /// Returns the next report.
    pub fn report(&mut self, free_bytes: FreeBytes) -> RoomReport {
        self.reported_free_bytes = Some(free_bytes);
        RoomReport {
            free_bytes,
            released_bytes: std::mem::take(&mut self.released_bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::accounting::prefixes::KeyPrefixes;

    #[test]
    fn writes_in_flight_take_the_store_beyond_its_limit_by_one_write_at_most() {
        const LIMIT: u64 = 10_000;
        let key = Key::placeholder();
        for in_flight_max in [1, 7, 1_000] {
            let mut room = SpaceReservations::new(KeyRoles::default());
            let mut reporter = RoomReporter::default();
            let mut used = 0;
            room.update(reporter.report(FreeBytes::of(LIMIT)));
            while room.refusal(&key, 100) != Some(ClientRefusal::StoreFull) {
                let mut in_flight = 0;
                while in_flight < in_flight_max && room.refusal(&key, 100).is_none() {
                    room.reserve(100);
                    in_flight += 1;
                }
                assert!(in_flight > 0, "an idle store with room takes a write");
                for _ in 0..in_flight {
                    used += 70;
                    reporter.release(100);
                    let free = FreeBytes::of(LIMIT.saturating_sub(used));
                    if reporter.is_due(free) {
                        room.update(reporter.report(free));
                    }
                }
            }
            assert!((LIMIT..LIMIT + 70).contains(&used), "{used}");
            assert_eq!(room.refusal(&key, 0), None);
        }
    }

    #[test]
    fn touches_use_up_the_reserve_until_the_store_has_had_room_again() {
        let mut room = SpaceReservations::new(KeyRoles::default());
        let mut reporter = RoomReporter::default();
        for _ in 0..2 {
            room.update(reporter.report(FreeBytes {
                reserve: 200,
                ..FreeBytes::of(0)
            }));
            let refusals = [100; 3].map(|bytes| room.admit_touch(bytes));
            assert_eq!(refusals, [None, None, Some(ClientRefusal::StoreFull)]);
            room.update(reporter.report(FreeBytes::of(1)));
        }
    }

    #[test]
    fn an_evictable_key_displaces_others_unless_it_needs_over_half_of_the_cache() {
        let [page, login] = ["page/1", "login/1"].map(|it| Key::new(it).unwrap());
        let mut room = SpaceReservations::new(KeyRoles {
            evictable: KeyPrefixes::new(["page/"]),
            ..KeyRoles::default()
        });
        let mut reporter = RoomReporter::default();
        let free = |evictable| FreeBytes {
            evictable,
            ..FreeBytes::of(1_000)
        };
        room.update(reporter.report(free(100)));
        assert_eq!(room.refusal(&page, 500), None);
        assert_eq!(room.refusal(&page, 501), Some(ClientRefusal::StoreFull));
        room.reserve(100);
        assert_eq!(room.refusal(&page, 100), Some(ClientRefusal::Overloaded));
        assert_eq!(room.refusal(&login, 2_000), None);
        assert!(!reporter.is_due(free(90)) && reporter.is_due(free(80)));
    }
}

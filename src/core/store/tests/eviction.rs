use super::*;
use crate::core::metadata::read_token;
use crate::core::store::cleanup::eviction::Eviction;
use crate::core::testing::{increment, members, patch_write};

const LIMITS: StoreLimits = StoreLimits {
    bytes: 100_000,
    tombstones: 1_000_000,
};

fn key(name: &str) -> Key {
    Key::new(name).unwrap()
}

/// A store whose keys under `c/` and `d/` are evictable, and a clock for its writes.
struct Cache {
    store: Store,
    eviction: Eviction,
    ms: u64,
}

impl Cache {
    fn new() -> Self {
        Self::under(KeyPrefixes::new(["c/", "d/"]))
    }

    fn of_redis() -> Self {
        Self::under(KeyPrefixes::new(["redis/1/"]))
    }

    fn under(prefixes: KeyPrefixes) -> Self {
        let mut store = Store::default();
        store.configure(prefixes, LIMITS);
        build_index(&mut store);
        Self {
            store,
            eviction: Eviction::default(),
            ms: 0,
        }
    }

    fn write(&mut self, name: &str, content: impl FnOnce(Timestamp) -> Content) {
        self.ms += 1;
        let mut write = write_after(1, self.ms, &[write_id(2, 1)]);
        write.key = key(name);
        Arc::make_mut(&mut write.version).content = content(Timestamp::from_ms(self.ms));
        self.store.apply(write);
    }

    /// Writes a value of about a hundredth of the limit.
    fn put(&mut self, name: &str) {
        let value = Value::new(&format!("\"{}\"", "x".repeat(760))).unwrap();
        self.write(name, |_| Content::Value(value));
    }

    fn check(&self, write: &ClientWrite) {
        let context = PatchContext::of(write_id(1, 1).writer);
        self.store
            .check_write(write, context, Timestamp::ZERO)
            .unwrap();
    }

    /// Writes a small value, as SET with NX does.
    fn lock(&mut self, name: &str) {
        let value = Value::new("1").unwrap();
        let mut write = ClientWrite::put(key(name), value.clone());
        write.if_unchanged = Some(read_token(&key(name), None));
        self.check(&write);
        self.write(name, |_| Content::Value(value));
    }

    /// Evicts as the actors do after `trigger`, and returns the victims.
    fn evict(&mut self, mut trigger: EvictionTrigger) -> Vec<Key> {
        let mut all = Vec::new();
        while self.eviction.review(&self.store, trigger, LIMITS) {
            for victim in self.eviction.choose_victims(&self.store, LIMITS) {
                self.write(victim.as_str(), Content::Expired);
                all.push(victim);
            }
            trigger = EvictionTrigger::OtherWrites;
        }
        all
    }

    /// Writes as a client does, in a cluster that collects its tombstones at once.
    fn set(&mut self, name: &str) -> Vec<Key> {
        self.put(name);
        let victims = self.evict(EvictionTrigger::ClientWrite);
        self.store.collect_tombstones(Timestamp::MAX);
        victims
    }

    fn get(&self, name: &str) -> bool {
        let result = self.store.read_key(&key(name), Timestamp::ZERO).unwrap();
        result.outcome == crate::core::request::KeyOutcome::Found
    }

    fn fill_to(&mut self, bytes: u64, prefix: &str) {
        while self.store.usage().owned_bytes() <= bytes {
            self.put(&format!("{prefix}{}", self.ms));
        }
    }
}

#[test]
fn a_store_evicts_only_above_its_threshold_and_only_under_its_prefixes() {
    let mut cache = Cache::new();
    let mut victims = Vec::new();
    for n in 0..500 {
        let before = cache.store.usage().owned_bytes();
        let prefix = ["login/", "c/", "d/"][usize::from(n % 10 > 0) + usize::from(n % 10 > 5)];
        let evicted = cache.set(&format!("{prefix}{n}"));
        assert!(evicted.is_empty() || before > 88_900, "evicted at {before}");
        assert!(cache.store.usage().owned_bytes() <= 90_000);
        victims.extend(evicted);
    }
    assert!(cache.store.usage().owned_bytes() > 87_000);
    assert!(
        (0..500)
            .step_by(10)
            .all(|n| cache.get(&format!("login/{n}")))
    );
    let prefixes: BTreeSet<_> = victims.iter().map(|it| &it.as_str()[..2]).collect();
    assert_eq!(prefixes, ["c/", "d/"].into());
}

#[test]
fn keys_that_are_read_alone_or_in_a_batch_outlast_those_that_are_not() {
    let mut cache = Cache::new();
    for n in 0..200 {
        cache.set(&format!("c/{n}"));
    }
    cache.set("c/hot");
    cache.set("d/hot");
    let batch = Selection::of_keys(&[key("d/hot")], usize::MAX);
    let reader = PartReader {
        selection: &batch,
        range: ShardRange::ALL,
        now: Timestamp::ZERO,
        stable: &Watermark::default(),
    };
    for n in 200..1_000 {
        assert!(cache.get("c/hot"), "after {n} writes");
        assert!(reader.read(&cache.store).unwrap().entries[0].exists);
        cache.set(&format!("c/{n}"));
    }
}

#[test]
fn after_the_writes_of_peers_a_store_waits_for_their_evictions_unless_room_is_short() {
    let mut cache = Cache::new();
    cache.fill_to(90_000, "c/");
    assert_eq!(cache.evict(EvictionTrigger::OtherWrites), []);
    let ticks = [(); 4].map(|()| cache.evict(EvictionTrigger::Tick).is_empty());
    assert_eq!(ticks, [true, true, true, false]);
    cache.fill_to(92_500, "c/");
    assert_ne!(cache.evict(EvictionTrigger::OtherWrites), []);
    cache.store.collect_tombstones(Timestamp::MAX);
    assert!(cache.store.usage().owned_bytes() <= LIMITS.eviction_target());
}

#[test]
fn patched_keys_are_evicted_too_and_keys_of_other_owners_are_not() {
    let mut cache = Cache::new();
    for (name, patch) in [("c/counter", increment(1)), ("c/set", members(&["a"]))] {
        let write = patch_write(&cache.store, &key(name), &patch, write_id(2, 1), None);
        cache.store.apply(write.unwrap());
    }
    cache.ms = 5;
    cache.put("c/moved");
    let moved = SlotSet::from_iter([slot_of(&key("c/moved"))]);
    cache
        .store
        .keyspace
        .set_owned_slots(&SlotSet::all().difference(&moved));
    cache.fill_to(96_000, "login/");
    let victims = cache.evict(EvictionTrigger::ClientWrite);
    assert_eq!(
        BTreeSet::from_iter(victims),
        ["c/counter", "c/set"].map(key).into()
    );
    assert!(!cache.get("c/counter") && !cache.get("c/set") && cache.get("c/moved"));
}

#[test]
fn the_hand_stops_at_the_budget_and_continues_in_the_next_step() {
    let mut cache = Cache::new();
    cache.fill_to(900_000, "c/");
    let mut steps = 0;
    loop {
        let before = cache.store.meter().total();
        cache.store.meter().begin_step(200);
        let victims = cache.eviction.choose_victims(&cache.store, LIMITS);
        // The key index is read in runs of up to 64 keys.
        assert!(cache.store.meter().total() - before < 300);
        steps += 1;
        if !victims.is_empty() {
            break;
        }
    }
    assert!((2..30).contains(&steps), "{steps}");
}

#[test]
fn two_full_caches_leave_room_for_other_keys_and_none_for_evictable_ones() {
    let mut cache = Cache::new();
    cache.put("login/1");
    let lasting = cache.store.usage().free_bytes(LIMITS).lasting;
    cache.fill_to(180_000, "c/");
    let expected = FreeBytes {
        lasting,
        evictable: 0,
        reserve: 10_000,
        lasting_in_group: lasting + 10_000,
        evictable_in_group: 0,
        can_evict: true,
    };
    assert_eq!(cache.store.usage().free_bytes(LIMITS), expected);
    cache.evict(EvictionTrigger::OtherWrites);
    let free = cache.store.usage().free_bytes(LIMITS);
    assert_eq!(free.lasting, lasting);
    assert_eq!(free.evictable, 95_000 - cache.store.usage().owned_bytes());
}

#[test]
fn tombstones_that_cannot_be_collected_end_evictable_writes_at_their_budget() {
    let mut cache = Cache::new();
    cache.store.is_collection_held_back = true;
    while cache.store.usage().free_bytes(LIMITS).evictable > 0 {
        cache.put(&format!("c/{}", cache.ms));
        cache.evict(EvictionTrigger::ClientWrite);
    }
    let tombstones = cache.store.usage().tombstone_bytes();
    assert!((50_000..51_000).contains(&tombstones), "{tombstones}");
    assert_eq!(
        cache.store.usage().free_bytes(LIMITS).lasting,
        100_000 - tombstones
    );
    cache.store.is_collection_held_back = false;
    assert!(cache.store.usage().free_bytes(LIMITS).evictable > 0);
}

#[test]
fn evictions_displace_no_delete_that_is_kept_for_a_member_that_is_away() {
    let mut cache = Cache::new();
    cache.write("login/1", |_| Content::Tombstone);
    cache.write("c/deleted", |_| Content::Tombstone);
    for n in 0..1_000 {
        cache.put(&format!("c/{n}"));
        cache.evict(EvictionTrigger::ClientWrite);
        (cache.store).collect_garbage(&bounds(Timestamp::MAX, DeleteRetention::MemberAway), LIMITS);
    }
    assert_eq!(cache.store.summary().tombstones, 1);
    assert_eq!(cache.store.summary().deletes, 1);
    assert!(cache.store.get(&Key::new("login/1").unwrap()).is_some());
}

#[test]
fn the_count_of_evictable_keys_is_the_same_whenever_the_prefixes_are_declared() {
    let mut early = Cache::new();
    let mut late = Cache {
        store: Store::default(),
        eviction: Eviction::default(),
        ms: 0,
    };
    for cache in [&mut early, &mut late] {
        for name in ["c/1", "c/2", "d/1", "login/1"] {
            cache.put(name);
        }
        cache.write("c/2", |_| Content::Tombstone);
        let patch = patch_write(
            &cache.store,
            &key("d/2"),
            &increment(1),
            write_id(2, 9),
            None,
        );
        cache.store.apply(patch.unwrap());
    }
    (late.store).configure(KeyPrefixes::new(["c/", "d/"]), LIMITS);
    assert_eq!(late.store.summary(), early.store.summary());
    assert_eq!(early.store.summary().evictable_keys, 3);

    let store = &mut early.store;
    let stable = Watermark::default();
    store.prune_dependencies(Timestamp::MAX, &stable);
    store.keyspace.remove(&key("login/1"), None);
    let summary = store.summary();
    assert_eq!(summary.evictable_bytes, summary.bytes);
    assert_eq!(summary.evictable_tombstone_bytes, summary.tombstone_bytes);
}

#[test]
fn short_memory_refuses_other_keys_only_once_the_cache_has_given_way() {
    let mut cache = Cache::new();
    cache.store.is_memory_short = true;
    for (bytes, has_room) in [(2_000, false), (50_000, true)] {
        cache.fill_to(bytes, "c/");
        let free = cache.store.usage().free_bytes(LIMITS);
        assert_eq!(
            (free.lasting > 0, free.can_evict, free.evictable),
            (has_room, has_room, 0)
        );
    }
}

#[test]
fn a_lock_is_evicted_only_after_all_other_keys_however_hot_they_are() {
    let mut cache = Cache::of_redis();
    cache.lock("redis/1/lock");
    let pages: Vec<_> = (0..50).map(|n| format!("redis/1/page{n}")).collect();
    for page in &pages {
        cache.put(page);
    }
    for _ in 0..15 {
        assert!(pages.iter().all(|it| cache.get(it)));
        cache.eviction.tick(&cache.store);
    }
    let victims: Vec<_> = (0..120)
        .flat_map(|n| cache.set(&format!("login/{n}")))
        .collect();
    assert_eq!(victims[pages.len()..], [key("redis/1/lock")]);
}

#[test]
fn another_owner_spares_a_lock_as_long_as_it_is_shared() {
    let [mut granting, mut other] = [(); 2].map(|()| Cache::of_redis());
    for name in ["redis/1/held", "redis/1/grown"] {
        granting.lock(name);
        other.put(name);
    }
    let large = Value::new(&format!("\"{}\"", "x".repeat(2_000))).unwrap();
    granting.write("redis/1/grown", |_| Content::Value(large));
    for n in 0..1_000 {
        if n % 250 == 0 {
            other
                .store
                .note_shared_reads(&granting.eviction.tick(&granting.store));
        }
        other.set(&format!("redis/1/{n}"));
    }
    assert!(other.get("redis/1/held") && !other.get("redis/1/grown"));
    granting.write("redis/1/held", Content::Expired);
    assert_eq!(granting.eviction.tick(&granting.store).len(), 0);
}

#[test]
fn released_locks_displace_no_lock_that_is_held() {
    let mut cache = Cache::of_redis();
    cache.lock("redis/1/held");
    for n in 0..1_000 {
        let name = format!("redis/1/lock{n}");
        cache.lock(&name);
        cache.check(&ClientWrite::delete(key(&name)));
        cache.write(&name, |_| Content::Tombstone);
        cache.set(&format!("redis/1/{n}"));
    }
    assert!(cache.get("redis/1/held"));
}

#[test]
fn the_first_round_spares_a_key_that_is_written_all_the_time() {
    let mut cache = Cache::new();
    let victims = (0..200)
        .map(|n| [cache.set("c/count"), cache.set(&format!("c/page{n}"))].concat())
        .find(|it| !it.is_empty());
    assert!(!victims.unwrap().contains(&key("c/count")));
}

//! Each shortcut of a write gives the states and the replies of the general path.
//!
//! A test plays one random history of two sites twice, with the shortcut and without it. The sites
//! exchange their writes late, so many of those are concurrent.

use std::collections::VecDeque;

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::core::clock::Clock;
use crate::core::request::{Addition, Edit, Expire, RedisType, ScoreOptions};
use crate::core::store::layout::activity::busy_keys::{ENTRIES_MIN, TICKS_MAX};
use crate::core::testing::{increment, text_at, write_for};
use crate::core::write::Dependencies;
use crate::core::write::score::Score;

const AMPLE_ROOM: u64 = 1 << 30;

fn key() -> Key {
    Key::new("redis/0/k").unwrap()
}

#[derive(Default)]
struct Site {
    store: Store,
    /// The writes that the site has, and on which its next one depends.
    clock: Clock,
    /// The other site's writes, by request.
    inbox: VecDeque<Vec<Write>>,
}

struct TwoSites {
    sites: [Site; 2],
    /// Runs before each check and each write.
    prepare: fn(&mut Store),
}

impl TwoSites {
    fn new(prepare: fn(&mut Store)) -> Self {
        let mut sites = <[Site; 2]>::default();
        for site in &mut sites {
            site.store.changed_keys_mut().set_enabled(true);
        }
        Self { sites, prepare }
    }

    /// Makes the requests at one site, all at the time `ms`. Returns the result of each check and
    /// each write.
    fn make(&mut self, at: usize, requests: &[ClientWrite], ms: u64) -> Vec<KeyResult> {
        let site = &mut self.sites[at];
        let mut id = write_id([1, 2][at], ms);
        let now = id.timestamp;
        let context = PatchContext::of(id.writer);
        let mut writes = Vec::new();
        let mut make = |request| {
            (self.prepare)(&mut site.store);
            let plan = site.store.check_write(request, context, now)?;
            id.timestamp = id.timestamp.next();
            let mut write = write_for(&site.store, request, id, now).unwrap();
            Arc::make_mut(&mut write.version).deps = Arc::new(Dependencies {
                base: Timestamp::ZERO,
                clock: site.clock.clone(),
            });
            site.clock.raise(id.writer, id.timestamp);
            writes.push(write.clone());
            Ok(site.store.apply_local(write, plan.outcome, now))
        };
        let results = requests.iter().map(|it| make(it).unwrap_or_else(|it| it));
        let results: Vec<KeyResult> = results.collect();
        // The reply covers all that the site had, even if the key does not store that.
        let written = results.iter().filter(|it| it.outcome.is_write());
        for (result, write) in written.zip(&writes).filter(|it| it.1.is_patch()) {
            let clock = &result.state.as_ref().unwrap().deps.clock;
            let mut causes = write.version.deps.clock.iter();
            let is_covered = causes.all(|(writer, upto)| clock.get(&writer) >= upto);
            assert!(is_covered, "{write:?} gives {result:?}");
        }
        if !writes.is_empty() {
            self.sites[1 - at].inbox.push_back(writes);
        }
        results
    }

    /// Lets a site apply the writes of up to `count` requests.
    fn deliver(&mut self, at: usize, count: usize) {
        let site = &mut self.sites[at];
        for write in site.inbox.drain(..count.min(site.inbox.len())).flatten() {
            (self.prepare)(&mut site.store);
            site.clock.raise(write.id().writer, write.id().timestamp);
            site.store.apply(write);
        }
    }

    /// Returns all that each store knows of the key, and takes the changes for its watches.
    fn take_states(&mut self) -> [String; 2] {
        self.sites.each_mut().map(|Site { store, .. }| {
            let changes: Vec<_> = std::iter::from_fn(|| store.changed_keys_mut().pop()).collect();
            let patched = store.contents().patched(&key());
            let cells = patched.map(|it| (it.to_writes().collect::<Vec<_>>(), it.due()));
            format!("{cells:?} {:?} {changes:?}", store.summary())
        })
    }

    /// Returns the value that each site shows at `ms`, and its time to live.
    fn read(&self, ms: u64) -> [(String, Option<u64>); 2] {
        let now = Timestamp::from_ms(ms);
        self.sites.each_ref().map(|Site { store, .. }| {
            let state = store.read(&key(), now, Detail::Outline);
            let live = state.filter(|it| it.value_at(now).is_some());
            (
                text_at(store, &key(), ms),
                live.and_then(|it| it.ttl_ms(now)),
            )
        })
    }
}

/// Plays a history in both worlds. `request` makes the request of one step in both, and compares.
fn play(
    worlds: &mut [TwoSites; 2],
    seed: u64,
    mut request: impl FnMut(&mut [TwoSites; 2], &mut ChaCha8Rng, usize, u64),
) {
    let rng = &mut ChaCha8Rng::seed_from_u64(seed);
    for ms in 10..110 {
        let at = rng.random_range(0..2);
        // Every third history has only one active site.
        let writer = if seed.is_multiple_of(3) { 0 } else { at };
        let delivered = rng.random_range(0..4);
        let expires = rng.random_bool(0.1);
        for world in &mut *worlds {
            world.deliver(at, delivered);
            if expires {
                world.sites[at].store.expire(Timestamp::from_ms(ms - 5));
            }
            if world.sites.iter().all(|it| it.inbox.is_empty()) {
                let store = &mut world.sites[at].store;
                store.collect_tombstones(Timestamp::from_ms(ms - 5));
            }
        }
        request(worlds, rng, writer, ms);
    }
    for world in worlds {
        world.deliver(0, usize::MAX);
        world.deliver(1, usize::MAX);
    }
}

fn assert_same_states(worlds: &mut [TwoSites; 2], request: &ClientWrite, at: usize, ms: u64) {
    let [short, general] = worlds.each_mut().map(|it| {
        let results = it.make(at, std::slice::from_ref(request), ms);
        (results, it.take_states())
    });
    assert_eq!(short, general, "{request:?} at {ms} ms");
}

fn random_ttl(rng: &mut ChaCha8Rng) -> Expire {
    Expire::After(rng.random_range(1..25))
}

/// Returns a request that ends the key, or moves its deadline.
fn random_disturbance(rng: &mut ChaCha8Rng) -> ClientWrite {
    match rng.random_range(0..4) {
        0 => ClientWrite::delete(key()),
        1 => ClientWrite::touch(key(), Expire::Never),
        _ => ClientWrite::touch(key(), random_ttl(rng)),
    }
}

/// Returns a write of one of the commands that can carry an expiry, or the removal of a part.
fn random_edit(rng: &mut ChaCha8Rng, seed: u64, removes: bool) -> ClientWrite {
    let number = rng.random_range(0..3_u32);
    let label: Arc<str> = number.to_string().into();
    let score = Score::try_from(f64::from(rng.random_range(0..3))).unwrap();
    let member: Arc<str> = format!("$z:{number}").into();
    let edit = match (seed % 5, removes) {
        (0, _) => return ClientWrite::patch(key(), increment(number.into())),
        (1 | 2, true) => Edit::Remove(RedisType::Hash, vec![label]),
        (1, false) => Edit::SetFields(vec![(label, score.to_value())]),
        (2, false) => Edit::Add(Addition {
            kind: RedisType::Hash,
            label: Some(label),
            amount: 1_i64.into(),
            is_integer: true,
        }),
        (3, true) => Edit::Remove(RedisType::Set, vec![label]),
        (3, false) => Edit::AddMembers(vec![label]),
        (_, true) => Edit::Remove(RedisType::SortedSet, vec![member]),
        (_, false) => Edit::SetScores(vec![(member, score)], ScoreOptions::default()),
    };
    ClientWrite::edit(key(), edit)
}

#[test]
fn a_save_or_a_touch_in_place_is_like_one_in_the_working_form() {
    compare_saves_in_place(60);
}

fn compare_saves_in_place(seeds: u64) {
    let mut at_rest = 0;
    for seed in 0..seeds {
        let mut worlds = [
            TwoSites::new(|_| {}),
            TwoSites::new(|it| it.keyspace.make_busy(&key())),
        ];
        play(&mut worlds, seed, |worlds, rng, at, ms| {
            let value = Value::of_string(&b"a".repeat(20 * rng.random_range(0..4)), true);
            let request = match rng.random_range(0..20) {
                0 => ClientWrite::save(key(), value, None),
                1..5 => random_disturbance(rng),
                _ => ClientWrite::save(key(), value, Some(random_ttl(rng))),
            };
            let patched = worlds[0].sites[at].store.contents().patched(&key());
            at_rest += u64::from(patched.is_some_and(|it| it.as_lone_string().is_some()));
            assert_same_states(worlds, &request, at, ms);
        });
        let [short, general] = worlds.each_mut().map(TwoSites::take_states);
        assert_eq!(short, general, "seed {seed}");
    }
    assert!(at_rest > 10 * seeds, "{at_rest}");
}

#[test]
fn a_key_that_stays_unpacked_is_like_one_that_is_packed_after_each_write() {
    for seed in 0..60 {
        let mut worlds = [
            TwoSites::new(|it| _ = it.tick_busy_keys(AMPLE_ROOM)),
            TwoSites::new(Store::pack_busy_keys),
        ];
        play(&mut worlds, seed, |worlds, rng, at, ms| {
            let request = match rng.random_range(0..10) {
                0..3 => random_disturbance(rng),
                kind => random_edit(rng, seed, kind == 3),
            };
            assert_same_states(worlds, &request, at, ms);
            let store = &worlds[0].sites[at].store;
            let patched = store.contents().patched(&key());
            assert!(patched.map_or(0, |it| it.busy_weight() as u64) <= store.busy_key_bytes());
        });
    }
}

#[test]
fn a_write_that_carries_an_expiry_is_like_that_write_and_a_touch() {
    compare_carried_expiries(30);
}

fn compare_carried_expiries(seeds: u64) {
    let mut carried = 0;
    for seed in 0..seeds {
        let mut worlds = [TwoSites::new(|_| {}), TwoSites::new(|_| {})];
        let assert_same_reads = |[short, general]: &[TwoSites; 2], ms| {
            let cells = |it: &TwoSites| it.sites.each_ref().map(|it| it.store.summary().cells);
            assert_eq!(cells(short), cells(general), "seed {seed} at {ms} ms");
            for later_ms in [0, 3, 10, 30] {
                let ms = ms + later_ms;
                assert_eq!(short.read(ms), general.read(ms), "seed {seed} at {ms} ms");
            }
        };
        play(&mut worlds, seed, |worlds, rng, at, ms| {
            let kind = rng.random_range(0..10);
            let request = match kind {
                0..2 => random_disturbance(rng),
                _ => random_edit(rng, seed, kind == 2),
            };
            let mut requests = [vec![request.clone()], vec![request]];
            if kind > 4 {
                let expire = random_ttl(rng);
                requests[0][0].options.expire = Some(expire);
                requests[1].push(ClientWrite::touch(key(), expire));
            }
            let general = worlds[1].make(at, &requests[1], ms);
            // If the store declines the expiry or writes nothing, the EXPIRE runs by itself.
            let mut short = worlds[0].make(at, &requests[0], ms);
            let is_carried = short[0].outcome.is_write();
            carried += u64::from(is_carried && kind > 4);
            if !is_carried {
                short = worlds[0].make(at, &requests[1], ms);
            }
            assert_eq!(
                short[0].outcome, general[0].outcome,
                "seed {seed} at {ms} ms"
            );
            assert!(!is_carried || general.iter().all(|it| it.outcome.is_write()));
            assert_same_reads(worlds, ms);
        });
        assert_same_reads(&worlds, 110);
    }
    assert!(carried > 4_000 * seeds / 150, "{carried}");
}

#[test]
fn busy_keys_are_packed_once_they_are_old_or_the_store_needs_their_room() {
    const KEYS: u64 = 2_000;
    let counter = |number| Key::new(&format!("k{number}")).unwrap();
    let unpacked = |store: &Store| {
        let patched = (0..KEYS).filter_map(|it| store.contents().patched(&counter(it)));
        patched.filter(|it| it.as_working().is_some()).count()
    };
    let increment_all = |store: &mut Store, round: u64| {
        for number in 0..KEYS {
            let id = write_id(1, round * KEYS + number);
            let request = ClientWrite::patch(counter(number), increment(1));
            store.apply(write_for(store, &request, id, id.timestamp).unwrap());
        }
    };
    let mut store = Store::default();
    increment_all(&mut store, 1);
    assert_eq!(unpacked(&store), ENTRIES_MIN, "before the first tick");

    assert!(!store.tick_busy_keys(AMPLE_ROOM));
    increment_all(&mut store, 2);
    assert_eq!(unpacked(&store) as u64, KEYS);
    let bytes = store.busy_key_bytes();
    assert!(store.tick_busy_keys(bytes));
    store.pack_busy_keys();
    assert!(store.busy_key_bytes() <= bytes / 4 && unpacked(&store) > ENTRIES_MIN);

    let quiet_ticks = (1..).take_while(|_| !store.tick_busy_keys(AMPLE_ROOM));
    assert_eq!(quiet_ticks.last(), Some(TICKS_MAX - 2));
    store.pack_busy_keys();
    assert_eq!((unpacked(&store), store.busy_key_bytes()), (0, 0));
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn further_saves_in_place_are_like_those_in_the_working_form() {
        compare_saves_in_place(300);
    }

    #[test]
    #[ignore = "second tier"]
    fn further_carried_expiries_are_like_a_write_and_a_touch() {
        compare_carried_expiries(150);
    }
}

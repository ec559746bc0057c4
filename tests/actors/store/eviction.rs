//! The choice of keys to evict, and the room that evictable keys leave.

use causet::core::accounting::memory::MemoryUse;
use causet::core::store::CacheShare;
use causet::core::write::{Content, Value};
use causet::messages::lifecycle::MemoryMeasured;
use causet::messages::store::{ApplyEvictions, ReadsShared, ShrinkCache};

use super::*;
use crate::builders::write_by;
use crate::support::in_virtual_time;

/// Returns a PUT whose value takes about a tenth of the store.
fn page(name: &str, ms: u64) -> Write {
    let value = Value::new(&format!("\"{}\"", "x".repeat(9_000))).unwrap();
    write_by(1, name, ms, Content::Value(value))
}

/// Returns a store with one login and eight pages, which one more page takes to 91 %.
async fn nearly_full() -> Fixture {
    let store = Fixture::start(Setup {
        bytes_max: 100_000,
        evictable: KeyPrefixes::new(["c"]),
        ..Setup::default()
    });
    store.apply([page("a", 1)]);
    store.apply((2..10).map(|n| page(&format!("c{n}"), n)));
    assert_eq!(store.take_victims().await, [""; 0]);
    store
}

impl Fixture {
    async fn take_victims(&self) -> Vec<String> {
        pass(1).await;
        let keys = self.victims.take().into_iter().flat_map(|it| it.keys);
        keys.map(|it| it.as_str().to_owned()).collect()
    }

    fn evict(&self, name: &str, ms: u64) {
        let writes = vec![write_by(1, name, ms, Content::Expired(at(ms)))];
        self.actor.tell(ApplyEvictions { writes });
    }
}

#[test]
fn a_clients_write_above_the_threshold_starts_one_batch_of_evictions_at_a_time() {
    in_virtual_time(async {
        let store = nearly_full().await;
        store.write(page("ca", 10)).await;
        assert_eq!(store.take_victims().await, ["c2"]);
        assert_eq!(store.read("c3").await, Outcome::Found(3));
        store.write(page("cb", 11)).await;
        assert_eq!(store.take_victims().await, [""; 0]);
        store.evict("c2", 12);
        assert_eq!(store.take_victims().await, ["c4"]);
        store.evict("c4", 13);
        assert_eq!(store.take_victims().await, [""; 0]);
        assert_eq!(store.read("c2").await, Outcome::Absent(Some(12)));
    });
}

#[test]
fn a_batch_that_the_node_could_not_write_is_chosen_anew_at_the_next_tick() {
    in_virtual_time(async {
        let store = nearly_full().await;
        store.write(page("ca", 10)).await;
        assert_eq!(store.take_victims().await.len(), 1);
        store.actor.tell(ApplyEvictions { writes: Vec::new() });
        assert_eq!(store.take_victims().await, [""; 0]);
        store.actor.tell(collect_upto(0));
        assert_eq!(store.take_victims().await.len(), 1);
    });
}

#[test]
fn a_peers_write_leaves_the_choice_to_that_peer_for_four_ticks() {
    in_virtual_time(async {
        let store = nearly_full().await;
        store.apply([page("ca", 10)]);
        for _ in 0..4 {
            assert_eq!(store.take_victims().await, [""; 0]);
            store.actor.tell(collect_upto(0));
        }
        assert_eq!(store.take_victims().await, ["c2"]);
    });
}

#[test]
fn a_store_that_is_beyond_its_limit_with_evictable_keys_is_not_full() {
    in_virtual_time(async {
        let store = nearly_full().await;
        store.apply((10..20).map(|n| page(&format!("c{n}"), n)));
        assert_eq!(store.store_full_reports().await, [false; 0]);
        let free = store.usage.take().pop().unwrap().room.free_bytes;
        assert!(free.lasting > 90_000 && free.evictable == 0, "{free:?}");
        assert!(store.metrics.evictable_bytes.get() > 160_000);
    });
}

#[test]
fn a_key_that_another_owner_has_read_is_spared() {
    in_virtual_time(async {
        let [reader, writer] = [nearly_full().await, nearly_full().await];
        for name in ["a", "c2", "c-absent"] {
            reader.read(name).await;
        }
        reader.actor.tell(collect_upto(0));
        pass(1).await;
        let hashes = reader.reads.take().pop().unwrap().hashes;
        assert_eq!(hashes.len(), 1);
        writer.actor.tell(ReadsShared { hashes });
        writer.write(page("ca", 10)).await;
        assert_eq!(writer.take_victims().await, ["c3"]);
    });
}

#[test]
fn short_memory_makes_a_store_evict_below_its_limit_and_then_count_as_full() {
    in_virtual_time(async {
        let store = nearly_full().await;
        let measure = |resident| {
            store
                .actor
                .tell(MemoryMeasured(MemoryUse::under(1_000_000).at(resident)));
        };
        measure(810_000);
        store.write(put("b", 10)).await;
        assert_eq!(store.take_victims().await, ["c2"]);
        assert_eq!(store.store_full_reports().await, [false; 0]);
        measure(870_000);
        assert_eq!(store.store_full_reports().await, [false; 0]);
        (2..10).for_each(|n| store.evict(&format!("c{n}"), 20));
        measure(500_000);
        assert_eq!(store.store_full_reports().await, [true, false]);
        assert_eq!(store.read("a").await, Outcome::Found(1));
    });
}

#[test]
fn a_request_to_shrink_evicts_down_to_its_share_and_lapses() {
    in_virtual_time(async {
        let store = nearly_full().await;
        let share = CacheShare::of_reshard(2, 1).unwrap();
        let shrink = async || store.actor.ask(|reply| ShrinkCache { share, reply }).await;
        assert!(shrink().await > 30_000);
        let victims = store.take_victims().await;
        assert_eq!(victims.len(), 5);
        let eviction = |name: &String| write_by(1, name, 20, Content::Expired(at(20)));
        let writes = victims.iter().map(eviction).collect();
        store.actor.tell(ApplyEvictions { writes });
        assert_eq!(shrink().await, 0);

        (0..50).for_each(|_| store.actor.tell(collect_upto(0)));
        store.write(page("ca", 30)).await;
        store.write(page("cb", 31)).await;
        assert_eq!(store.take_victims().await, [""; 0]);
    });
}

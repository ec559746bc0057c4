//! The writes that delete keys for room, and the admission of evictable keys.

use causet::core::accounting::memory::MemoryUse;
use causet::core::gate::{Operation, RoomReport};
use causet::core::request::{ClientRefusal, ClientWrite};
use causet::core::store::FreeBytes;
use causet::core::write::{Content, Write};
use causet::messages::causality::{EvictKeys, StoreUsageChanged};
use causet::messages::lifecycle::MemoryMeasured;

use super::fixtures::only;
use super::harness::{Harness, Setup, ToStore};
use crate::builders::{key, value};
use crate::support::in_virtual_time;

pub(super) async fn evict(node: &Harness, names: &[&str]) -> Vec<Write> {
    let keys = names.iter().map(|name| key(name)).collect();
    node.send(EvictKeys { keys }).await;
    only(take!(node.store, ToStore::ApplyEvictions)).writes
}

#[test]
fn an_eviction_is_a_replicated_write_without_dependencies() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let earlier = node.put(&[]).await;
        let writes = evict(&node, &["cache/1", "cache/2"]).await;
        for write in &writes {
            assert!(write.id() > earlier.id() && write.version.deps.is_empty());
            assert_eq!(
                write.version.content,
                Content::Expired(write.id().timestamp)
            );
        }
        let pushes = node.pushed();
        assert!(pushes[1..].iter().map(|it| &it.write).eq(&writes));
        assert_eq!(pushes[1].previous_timestamp, earlier.id().timestamp);
        assert_eq!(node.metrics.evictions.get(), 2);
    });
}

#[test]
fn a_node_that_does_not_serve_evicts_nothing_and_says_so() {
    in_virtual_time(async {
        let node = Setup::default().start();
        assert_eq!(evict(&node, &["cache/1"]).await, []);
    });
}

#[test]
fn an_evictable_key_is_refused_while_other_keys_have_room() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let room = RoomReport {
            free_bytes: FreeBytes {
                evictable: 10,
                ..FreeBytes::of(100)
            },
            released_bytes: 0,
        };
        node.send(StoreUsageChanged { room, entries: 0 }).await;
        let put = Operation::from(ClientWrite::put(key("cache/1"), value()));
        assert_eq!(node.refused(put, &[]).await, ClientRefusal::StoreFull);
        node.put(&[]).await;
    });
}

#[test]
fn a_lack_of_memory_passes_while_a_cache_can_give_way() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.send(MemoryMeasured(MemoryUse::under(1_000).at(950)))
            .await;
        for (can_evict, refusal) in [
            (true, ClientRefusal::Evicting),
            (false, ClientRefusal::StoreFull),
        ] {
            let room = RoomReport {
                free_bytes: FreeBytes {
                    can_evict,
                    ..FreeBytes::of(100)
                },
                released_bytes: 0,
            };
            node.send(StoreUsageChanged { room, entries: 0 }).await;
            let put = Operation::from(ClientWrite::put(key("login"), value()));
            assert_eq!(node.refused(put, &[]).await, refusal);
        }
    });
}

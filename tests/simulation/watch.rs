//! Scripted histories of watches that resume at another node.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use causet::core::gate::{ClientOutcome, Operation};
use causet::core::id::Key;
use causet::core::metadata::Metadata;
use causet::core::request::ClientWrite;
use causet::core::watch::{Cursor, KeyChange, KeyState, WatchEvent, WatchQuery};
use causet::core::wire::forward::KvsMethod;
use causet::core::write::Value;
use causet::service::WatchRequest;
use causet_simulator::network::NetworkConditions;
use tokio::time::sleep;

use crate::cluster::{Cluster, run, until};
use causet::core::request::KeyOutcome;

/// Watches all keys at node `at` until the first `synced`. Returns the changes and the cursor.
///
/// # Panics
/// If a watch that has a cursor is reset.
async fn catch_up(cluster: &Cluster, at: usize, cursor: Cursor) -> (Vec<KeyChange>, Cursor) {
    let is_start = cursor.is_start();
    let mut all = Vec::new();
    let request = WatchRequest {
        cursor,
        wait_ms: Some(5_000),
        ..WatchRequest::default()
    };
    let mut watch = cluster.nodes[at].router().watch(request).await.unwrap();
    loop {
        let update = watch.next().await.unwrap();
        match update.event {
            WatchEvent::Reset => assert!(is_start, "the resume needed a reset"),
            WatchEvent::Changes(changes) => all.extend(changes),
            WatchEvent::Synced { .. } => {
                let cursor = Cursor::decode(&update.cursor, &WatchQuery::default()).unwrap();
                assert!(!cursor.is_start());
                return (all, cursor);
            }
        }
    }
}

/// Moves the hybrid logical clocks of three nodes far ahead of their wall clocks. The third node is
/// isolated meanwhile, so the watermarks stay behind.
async fn write_with_wrong_clocks(cluster: &Cluster) {
    let jump = async |by_ms| {
        cluster.clocks[0].jump(by_ms);
        cluster.clocks[1].jump(by_ms);
        sleep(Duration::from_secs(2)).await;
    };
    cluster.isolate(2);
    jump(200_000).await;
    cluster.put(0, "ahead", "1", &mut Metadata::default()).await;
    jump(-200_000).await;
    cluster.network.heal();
    cluster.until_steady(10_000).await;
}

#[test]
fn an_expired_value_does_not_return_even_if_its_deadline_is_below_its_timestamp() {
    run(async {
        let cluster = Cluster::steady(3, 1, 1).await;
        write_with_wrong_clocks(&cluster).await;
        let put = Operation::from(ClientWrite {
            ttl_ms: Some(15_000),
            ..ClientWrite::put(Key::new("k").unwrap(), Value::new("1").unwrap())
        });
        let handle = cluster.nodes[0].handle();
        let response = handle.execute(put, Metadata::default(), None).await;
        let ClientOutcome::Key(KeyOutcome::Created, Some(version)) = response.unwrap().outcome
        else {
            panic!("the write was refused");
        };
        assert!(version.absent_from().unwrap() < version.id.timestamp);
        sleep(Duration::from_secs(2)).await;
        // The other nodes would follow the faster clock if they heard it.
        cluster.isolate(1);
        cluster.clocks[1].jump(20_000);

        let shows_value = |changes: &[KeyChange]| {
            let mut of_key = changes.iter().filter(|it| it.key.as_str() == "k");
            of_key.any(|it| it.state != KeyState::Absent)
        };
        let (listed, cursor) = catch_up(&cluster, 1, Cursor::default()).await;
        assert!(!shows_value(&listed), "{listed:?}");
        assert!(cluster.has(0, "k").await);
        let (resumed, _) = catch_up(&cluster, 0, cursor).await;
        assert!(!shows_value(&resumed), "{resumed:?}");
    });
}

#[test]
fn the_event_for_a_collected_delete_covers_it_at_a_node_without_a_stable_watermark() {
    run(async {
        let mut cluster = Cluster::steady(3, 1, 1).await;
        cluster.put(0, "k", "1", &mut Metadata::default()).await;
        let (_, cursor) = catch_up(&cluster, 0, Cursor::default()).await;
        let (_, deleted) = cluster.send_simple(0, KvsMethod::Delete, "k", "null").await;
        let deleted = Metadata::from_json(&deleted).unwrap().timestamp;
        sleep(Duration::from_secs(10)).await;
        assert_eq!(cluster.digest(0).await.summary.tombstones, 0);

        // The restarted node's stable watermark stays at zero while a member is down.
        cluster.crash(2);
        cluster.crash(1);
        cluster.restart(1);
        sleep(Duration::from_secs(5)).await;
        let (changes, _) = catch_up(&cluster, 1, cursor).await;
        assert_eq!(changes.len(), 1, "{changes:?}");
        assert_eq!(changes[0].state, KeyState::Absent);
        assert!(changes[0].metadata.deps.base >= deleted, "{changes:?}");
    });
}

#[test]
fn polls_that_arrive_twice_cause_no_gap() {
    run(async {
        let cluster = Cluster::start_with_shards(4, Some(2), 1);
        sleep(Duration::from_secs(10)).await;
        cluster.network.set_conditions(NetworkConditions {
            duplicate_permille: 300,
            ..NetworkConditions::RELIABLE
        });
        let router = cluster.nodes[0].router();
        let query = WatchQuery::default();
        let seen = RefCell::new(BTreeSet::new());
        let follow = async {
            let mut request = WatchRequest::default();
            loop {
                let mut watch = router.watch(request.clone()).await.unwrap();
                while let Some(update) = watch.next().await {
                    request.cursor = Cursor::decode(&update.cursor, &query).unwrap();
                    if let WatchEvent::Changes(changes) = update.event {
                        seen.borrow_mut()
                            .extend(changes.into_iter().map(|it| it.key));
                    }
                }
            }
        };
        let write = async {
            for number in 0..100 {
                let key = format!("k{number}");
                cluster.send_simple(1, KvsMethod::Put, &key, "null").await;
                sleep(Duration::from_millis(200)).await;
            }
            until(10_000, "all keys", async || seen.borrow().len() == 100).await;
        };
        tokio::select! {
            biased;
            () = write => {}
            () = follow => {}
        }
    });
}

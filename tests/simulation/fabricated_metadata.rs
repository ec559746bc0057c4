//! Fabricated metadata, which no node has issued, does no lasting harm to other clients.

use causet::core::id::timestamp::Timestamp;
use causet::core::wire::forward::KvsMethod;
use causet::time::WallClock;

use crate::cluster::{Cluster, run};
use crate::keys::{ReadResult, keys_of, read_key, settle, with_keys};

const MEMBER: &str = "10.10.0.3:8090";
const NON_MEMBER: &str = "10.10.9.9:8090";

/// Returns forged metadata that depends on a write in the second shard. That write is dated
/// `ahead_ms` in the future. The metadata is also inconsistent: its `stamp` field is 1, although a
/// real `stamp` is never earlier than a dependency.
fn fabricated(cluster: &Cluster, writer: &str, ahead_ms: u64) -> String {
    let timestamp = Timestamp::from_ms(cluster.clocks[0].now_ms() + ahead_ms);
    format!(r#"{{"stamp":1,"clocks":{{"1/2":{{"{writer}@1":{timestamp}}}}}}}"#)
}

#[test]
fn a_write_that_depends_on_the_far_future_is_refused_in_every_shard() {
    run(async {
        let (cluster, _) = with_keys(2).await;
        let base = format!(r#"{{"stamp":1,"base":{}}}"#, Timestamp::MAX);
        let entries = [MEMBER, NON_MEMBER].map(|writer| fabricated(&cluster, writer, 3_600_000));
        for metadata in entries.iter().chain([&base]) {
            for method in [KvsMethod::Put, KvsMethod::Delete] {
                for at in [0, 1] {
                    let key = &keys_of(&cluster, at)[0];
                    let (status, _) = cluster.send_simple(at, method, key, metadata).await;
                    assert_eq!(status, 503, "{method:?} at node {at}, after {metadata}");
                }
            }
        }
    });
}

#[test]
fn a_fabricated_dependency_is_reported_lost_once_and_then_dropped_from_the_metadata() {
    for writer in [MEMBER, NON_MEMBER] {
        run(async move {
            let (cluster, _) = with_keys(2).await;
            let first = &keys_of(&cluster, 0)[0];
            let second = &keys_of(&cluster, 1)[0];
            let metadata = fabricated(&cluster, writer, 1_000);
            cluster
                .send_simple(0, KvsMethod::Put, first, &metadata)
                .await;
            let (_, read) = cluster.send_simple(0, KvsMethod::Get, first, "null").await;
            assert_eq!(
                read_key(&cluster, 1, second, &read).await,
                ReadResult::Refused
            );
            settle().await;
            assert_eq!(
                read_key(&cluster, 1, second, &read).await,
                ReadResult::Lost,
                "{writer}"
            );
            let (_, after) = cluster.send_simple(1, KvsMethod::Get, second, &read).await;
            assert!(!after.contains(writer), "{after}");
            assert_eq!(
                read_key(&cluster, 1, second, &after).await,
                ReadResult::Value(1)
            );
        });
    }
}

//! Metadata that no node has given out does no lasting harm to other clients.

use causet::core::id::timestamp::Timestamp;
use causet::core::wire::KvsMethod;
use causet::time::WallClock;

use crate::keys::{Told, keys_of, settle, told, with_keys};
use crate::simulation::{Cluster, run};

const MEMBER: &str = "10.10.0.3:8090";
const STRANGER: &str = "10.10.9.9:8090";

/// Names a write of the second shard, so far ahead, and claims to have seen nothing that late.
fn made_up(cluster: &Cluster, writer: &str, ahead_ms: u64) -> String {
    let timestamp = Timestamp::from_ms(cluster.clocks[0].now_ms() + ahead_ms);
    format!(r#"{{"stamp":1,"clocks":{{"1/2":{{"{writer}@1":{timestamp}}}}}}}"#)
}

#[test]
fn a_write_that_depends_on_the_far_future_is_refused_in_every_shard() {
    run(async {
        let (cluster, _) = with_keys(2).await;
        let base = format!(r#"{{"stamp":1,"base":{}}}"#, Timestamp::MAX);
        let entries = [MEMBER, STRANGER].map(|writer| made_up(&cluster, writer, 3_600_000));
        for seen in entries.iter().chain([&base]) {
            for method in [KvsMethod::Put, KvsMethod::Delete] {
                for at in [0, 1] {
                    let key = &keys_of(&cluster, at)[0];
                    let (status, _) = cluster.ask_for(at, method, key, seen).await;
                    assert_eq!(status, 503, "{method:?} at node {at}, after {seen}");
                }
            }
        }
    });
}

#[test]
fn who_has_read_a_made_up_dependency_is_told_once_that_it_is_lost_and_is_rid_of_it() {
    for writer in [MEMBER, STRANGER] {
        run(async move {
            let (cluster, _) = with_keys(2).await;
            let (first, second) = (&keys_of(&cluster, 0)[0], &keys_of(&cluster, 1)[0]);
            let seen = made_up(&cluster, writer, 1_000);
            cluster.ask_for(0, KvsMethod::Put, first, &seen).await;
            let (_, read) = cluster.ask_for(0, KvsMethod::Get, first, "null").await;
            assert_eq!(told(&cluster, 1, second, &read).await, Told::Refused);
            settle().await;
            assert_eq!(
                told(&cluster, 1, second, &read).await,
                Told::Lost,
                "{writer}"
            );
            let (_, after) = cluster.ask_for(1, KvsMethod::Get, second, &read).await;
            assert!(!after.contains(writer), "{after}");
            assert_eq!(told(&cluster, 1, second, &after).await, Told::Value(1));
        });
    }
}

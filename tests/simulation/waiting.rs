//! How long a node lets a request wait, to the millisecond (contract §2).
//!
//! A write that is dated in the future stands in for one on its way: no node can tell the two
//! apart. In a cluster of two shards, nodes 0 and 2 own one shard, and nodes 1 and 3 the other.

use std::time::Duration;

use actix_web::App;
use actix_web::dev::Payload;
use actix_web::test::{TestRequest, call_service, init_service};
use bytes::Bytes;
use causet::config::Settings;
use causet::core::id::Key;
use causet::core::id::timestamp::Timestamp;
use causet::core::wire::forward::KvsMethod::{Delete, Get, Put};
use causet::http::{self, SharedState};
use causet::time::WallClock;
use causet_simulator::network::{NetworkConditions, Route};
use futures::{StreamExt, join, stream};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::cluster::{Cluster, request, run, until};

const UNSATISFIED: &str = "Causal dependencies not satisfied; try again later";

/// The round trip between the nodes, unless a test sets another one.
const ROUND_TRIP_MS: u64 = 10;
/// The short wait at that distance: 250 ms and four round trips.
const SHORT_WAIT_MS: u64 = 290;

/// Starts `size` nodes whose messages all take the same time, and waits until they serve.
async fn start(size: u8, round_trip_ms: u64, configure: impl Fn(&mut Settings)) -> Cluster {
    let mut cluster = Cluster::unstarted(size, 1);
    cluster.settings.iter_mut().for_each(configure);
    cluster.network.set_conditions(NetworkConditions {
        delay_min_us: 0,
        delay_max_us: 0,
        ..NetworkConditions::RELIABLE
    });
    cluster.set_routes(Route::with_round_trip_ms(round_trip_ms));
    for _ in 0..size {
        cluster.start_next();
    }
    cluster.until_steady(5_000).await;
    pass(5_000).await;
    cluster
}

async fn start_with(size: u8, configure: impl Fn(&mut Settings)) -> Cluster {
    start(size, ROUND_TRIP_MS, configure).await
}

async fn start_default(size: u8) -> Cluster {
    start_with(size, |_| {}).await
}

fn two_shards(settings: &mut Settings) {
    settings.shard_count = Some(2);
}

async fn pass(ms: u64) {
    sleep(Duration::from_millis(ms)).await;
}

/// Returns the result of `work`, and the milliseconds that it took.
async fn timed<T>(work: impl Future<Output = T>) -> (T, u64) {
    let start = Instant::now();
    let result = work.await;
    (result, start.elapsed().as_millis().try_into().unwrap())
}

/// Returns the milliseconds until node `at` refuses `request` for its dependencies.
async fn time_to_refuse(cluster: &Cluster, at: usize, request: TestRequest) -> u64 {
    let ((status, body), took) = timed(cluster.send(at, request)).await;
    assert_eq!(status, 503, "{body}");
    assert_eq!(body["error"], UNSATISFIED);
    took
}

fn preferring(request: TestRequest, preference: &str) -> TestRequest {
    request.append_header(("prefer", preference))
}

/// Creates `key` at node `at`. Returns metadata that depends on a write which that node will make
/// in 30 s.
async fn future_write(cluster: &Cluster, at: usize, key: &str) -> String {
    let (status, metadata) = cluster.send_simple(at, Put, key, "null").await;
    assert_eq!(status, 201);
    let metadata: Value = serde_json::from_str(&metadata).unwrap();
    let (range, clock) = metadata["clocks"]
        .as_object()
        .unwrap()
        .iter()
        .next()
        .unwrap();
    let writer = clock.as_object().unwrap().keys().next().unwrap();
    let timestamp = Timestamp::from_ms(cluster.clocks[at].now_ms() + 30_000).as_u64();
    json!({"stamp": timestamp, "clocks": {range: {writer: timestamp}}}).to_string()
}

/// Returns the time that a single node takes to refuse a GET with these `Prefer` headers.
fn wait_of(preferences: &'static [&str], configure: fn(&mut Settings)) -> u64 {
    run(async move {
        let cluster = start_with(1, configure).await;
        let read = request(Get, "k", &future_write(&cluster, 0, "k").await);
        let read = preferences.iter().copied().fold(read, preferring);
        time_to_refuse(&cluster, 0, read).await
    })
}

/// Returns a key that node 0 must forward.
fn remote_key(cluster: &Cluster) -> String {
    let topology = cluster.nodes[0].handle().topology();
    let is_remote = |key: &String| !topology.owns(topology.map.shard_of(&Key::new(key).unwrap()));
    (0..20).map(|n| format!("k{n}")).find(is_remote).unwrap()
}

/// Returns one request of each kind that checks its dependencies.
fn every_request(key: &str, metadata: &str) -> [TestRequest; 6] {
    let condition = format!(r#"{{"value":2,"if-unchanged":{metadata}}}"#);
    let without_value = format!(r#"{{"causal-metadata":{metadata}}}"#);
    [
        request(Get, key, metadata),
        request(Put, key, metadata),
        request(Delete, key, metadata),
        request(Put, key, metadata).set_payload(condition),
        request(Get, key, metadata).uri("/kvs"),
        request(Put, key, metadata).set_payload(without_value),
    ]
}

/// Returns how often each node has parked a request.
fn parked(cluster: &Cluster) -> Vec<u64> {
    cluster.samples("causet_requests_parked_total")
}

mod stated {
    use super::*;

    #[test]
    fn a_request_waits_as_long_as_it_asks_to() {
        assert_eq!(wait_of(&["wait=0"], |_| {}), 0);
        assert_eq!(wait_of(&["wait=1"], |_| {}), 1_000);
        assert_eq!(wait_of(&["wait=19"], |_| {}), 19_000);
    }

    #[test]
    fn the_wait_is_found_among_other_preferences() {
        let spellings: &[&[&str]] = &[
            &["respond-async, wait=1"],
            &["wait=1, handling=lenient"],
            &["respond-async", "wait=1"],
            &["Wait=1"],
            &["wait = 1"],
        ];
        for spelling in spellings {
            assert_eq!(wait_of(spelling, |_| {}), 1_000, "{spelling:?}");
        }
    }

    #[test]
    fn the_server_caps_the_wait() {
        assert_eq!(wait_of(&["wait=25"], |it| it.limits.wait_max_ms = 700), 700);
    }

    #[test]
    fn the_default_cap_is_twenty_seconds() {
        assert_eq!(wait_of(&["wait=3600"], |_| {}), 20_000);
    }

    #[test]
    fn without_a_preference_the_refusal_is_immediate() {
        assert_eq!(wait_of(&[], |_| {}), 0);
    }

    fn default_wait(settings: &mut Settings) {
        settings.limits.wait_default_ms = Some(400);
    }

    #[test]
    fn the_default_wait_applies_unless_the_request_states_another() {
        assert_eq!(wait_of(&[], default_wait), 400);
        assert_eq!(wait_of(&["wait=0"], default_wait), 0);
        assert_eq!(wait_of(&["wait=2"], default_wait), 2_000);
    }

    #[test]
    fn a_malformed_preference_is_ignored() {
        let malformed = &[
            "wait",
            "wait=",
            "wait=soon",
            "wait=-5",
            "wait=20s",
            "waiting=20",
            "wait:20",
            "",
            ",;=",
        ];
        for preference in malformed.chunks(1) {
            assert_eq!(wait_of(preference, |_| {}), 0, "{preference:?}");
            assert_eq!(wait_of(preference, default_wait), 400, "{preference:?}");
        }
    }

    #[test]
    fn satisfied_requests_do_not_wait() {
        run(async {
            let cluster = start_default(1).await;
            let (_, metadata) = cluster.send_simple(0, Put, "k", "null").await;
            let read = preferring(request(Get, "k", &metadata), "wait=20");
            let ((status, _), took) = timed(cluster.send(0, read)).await;
            assert_eq!((status, took), (200, 0));
        });
    }

    #[test]
    fn a_parked_request_is_served_as_soon_as_its_write_arrives() {
        run(async {
            let cluster = start_default(2).await;
            let later = future_write(&cluster, 0, "k").await;
            let stamp = serde_json::from_str::<Value>(&later).unwrap()["stamp"].take();
            let write = async {
                pass(3_000).await;
                let metadata = json!({"stamp": stamp}).to_string();
                cluster.send_simple(0, Put, "k", &metadata).await
            };
            let read = preferring(request(Get, "k", &later), "wait=20");
            let (((status, _), took), _) = join!(timed(cluster.send(1, read)), write);
            assert_eq!((status, took), (200, 3_000 + ROUND_TRIP_MS / 2));
        });
    }
}

mod short {
    use super::*;

    #[test]
    fn a_request_waits_for_a_write_from_a_steady_link_unless_its_client_declines() {
        run(async {
            let cluster = start_default(2).await;
            let later = future_write(&cluster, 0, "k").await;
            for request in every_request("k", &later) {
                assert_eq!(time_to_refuse(&cluster, 1, request).await, SHORT_WAIT_MS);
            }
            for request in every_request("k", &later) {
                let declining = preferring(request, "wait=0");
                assert_eq!(time_to_refuse(&cluster, 1, declining).await, 0);
            }
        });
    }

    #[test]
    fn the_wait_for_a_distant_write_ends_after_one_second() {
        run(async {
            let cluster = start(2, 300, |_| {}).await;
            let later = future_write(&cluster, 0, "k").await;
            for request in every_request("k", &later) {
                assert_eq!(time_to_refuse(&cluster, 1, request).await, 1_000);
            }
        });
    }

    #[test]
    fn a_default_wait_of_zero_makes_the_refusal_immediate() {
        run(async {
            let cluster = start_with(2, |it| it.limits.wait_default_ms = Some(0)).await;
            let later = future_write(&cluster, 0, "k").await;
            for request in every_request("k", &later) {
                assert_eq!(time_to_refuse(&cluster, 1, request).await, 0);
            }
        });
    }

    #[test]
    fn no_request_waits_for_a_write_that_no_link_can_bring() {
        run(async {
            let cluster = start_default(2).await;
            let own = future_write(&cluster, 1, "k").await;
            let unknown = own.replace(&cluster.addresses[1].to_string(), "10.10.9.9:8090");
            assert_ne!(unknown, own);
            for metadata in [own, unknown] {
                let read = request(Get, "k", &metadata);
                assert_eq!(time_to_refuse(&cluster, 1, read).await, 0);
            }
        });
    }

    #[test]
    fn the_refusal_is_immediate_over_a_broken_or_settling_link() {
        const BROKEN: [u64; 2] = [0, 0];
        const SETTLING: [u64; 2] = [1, 1];
        run(async {
            let cluster = start_default(2).await;
            let links = || cluster.samples("causet_link_state");
            cluster.isolate(0);
            pass(2_000).await;
            assert_eq!(links(), BROKEN);
            let (_, missed) = cluster.send_simple(0, Put, "k", "null").await;
            let read = || request(Get, "k", &missed);
            assert_eq!(time_to_refuse(&cluster, 1, read()).await, 0);
            cluster.network.heal();
            until(2_000, "the links settle", async || links() == SETTLING).await;
            assert_eq!(time_to_refuse(&cluster, 1, read()).await, 0);
        });
    }

    #[test]
    fn a_client_that_goes_round_robin_is_never_refused() {
        for (size, shards) in [(3, None), (4, Some(2))] {
            run(async move {
                let cluster = start_with(size, |it| it.shard_count = shards).await;
                // The client overtakes the writes between two owners.
                let slow = Route::with_round_trip_ms(100);
                let addresses = &cluster.addresses;
                cluster.network.set_route(addresses[0], addresses[2], slow);
                let mut nodes = (0..usize::from(size)).cycle();
                let mut metadata = "null".to_owned();
                for key in (0..50).map(|n| format!("key{n}")) {
                    for (method, expected) in [(Put, 201), (Get, 200), (Delete, 200)] {
                        let at = nodes.next().unwrap();
                        let (status, next) = cluster.send_simple(at, method, &key, &metadata).await;
                        assert_eq!(status, expected, "{method:?} of {key} at node {at}");
                        metadata = next;
                    }
                }
                assert!(parked(&cluster).iter().sum::<u64>() > 0);
            });
        }
    }
}

mod forwarded {
    use super::*;

    /// Starts two shards. Returns a key of the shard that node 0 does not own, and metadata that
    /// depends on a future write of node 3.
    async fn with_remote_write(configure: fn(&mut Settings)) -> (Cluster, String, String) {
        let cluster = start_with(4, |settings| {
            two_shards(settings);
            configure(settings);
        })
        .await;
        let key = remote_key(&cluster);
        let later = future_write(&cluster, 3, &key).await;
        (cluster, key, later)
    }

    #[test]
    fn a_forwarded_request_waits_once_at_the_owner_that_expects_the_write() {
        run(async {
            let (cluster, key, later) = with_remote_write(|_| {}).await;
            for (count, request) in (1..).zip(every_request(&key, &later)) {
                time_to_refuse(&cluster, 0, request).await;
                assert_eq!(parked(&cluster), [0, count, 0, 0]);
            }
            for request in every_request(&key, &later) {
                time_to_refuse(&cluster, 0, preferring(request, "wait=0")).await;
                assert_eq!(parked(&cluster), [0, 6, 0, 0]);
            }
        });
    }

    #[test]
    fn a_forwarded_request_waits_at_one_member_and_not_at_each_in_turn() {
        run(async {
            let (cluster, key, later) = with_remote_write(|_| {}).await;
            let read = |preference| preferring(request(Get, &key, &later), preference);
            let took = time_to_refuse(&cluster, 0, read("wait=0")).await;
            assert_eq!(took, 2 * ROUND_TRIP_MS);
            assert_eq!(cluster.forwards(0, "refused"), 2, "both members were tried");
            let took = time_to_refuse(&cluster, 0, read("wait=1")).await;
            assert_eq!(took, 1_000 + ROUND_TRIP_MS);
            let refused = cluster.forwards(0, "refused");
            assert_eq!(refused, 5, "both without a wait, then one with it");
        });
    }

    #[test]
    fn the_forwarding_node_applies_the_default_wait() {
        run(async {
            let (cluster, key, later) = with_remote_write(|settings| {
                settings.limits.wait_default_ms = Some(1_500);
                settings.replication.call_timeout_ms = 1_000;
            })
            .await;
            let took = time_to_refuse(&cluster, 0, request(Get, &key, &later)).await;
            assert_eq!(took, 1_500 + ROUND_TRIP_MS);
        });
    }

    #[test]
    fn a_stopping_node_ends_a_forwarded_wait_after_100_ms() {
        run(async {
            let (cluster, key, later) = with_remote_write(|_| {}).await;
            let read = preferring(request(Get, &key, &later), "wait=20");
            let stop = async {
                pass(1_000).await;
                cluster.nodes[0].stop().await;
            };
            let (((_, body), took), ()) = join!(timed(cluster.send(0, read)), stop);
            assert_eq!(body["error"], "Replica is shutting down");
            assert_eq!(took, 1_100);
        });
    }
}

mod for_replicas {
    use super::*;

    /// Returns the `replicas` field of a write's response, and the milliseconds that it took.
    async fn write(cluster: &Cluster, preference: &str) -> (Value, u64) {
        let write = preferring(request(Put, "k", "null"), preference);
        let ((_, mut body), took) = timed(cluster.send(0, write)).await;
        (body["replicas"].take(), took)
    }

    #[test]
    fn a_write_waits_for_replicas_without_a_wait_preference() {
        run(async {
            let cluster = start_default(2).await;
            let response = write(&cluster, "replicas=2").await;
            assert_eq!(response, (json!(2), ROUND_TRIP_MS));
        });
    }

    #[test]
    fn a_write_waits_for_a_silent_replica_as_long_as_it_asks_to_or_else_about_a_second() {
        let by_default_ms = 1_000 + 4 * ROUND_TRIP_MS;
        for (preference, expected_ms) in [
            ("replicas=2", by_default_ms),
            ("replicas=2, wait=3", 3_000),
            ("replicas=2, wait=3600", 20_000),
        ] {
            run(async move {
                let cluster = start_default(2).await;
                cluster.isolate(1);
                let response = write(&cluster, preference).await;
                assert_eq!(response, (json!(1), expected_ms), "{preference}");
            });
        }
    }
}

mod for_a_body {
    use super::*;

    /// Sends a request whose body has one byte after each of these pauses. Returns the status, and
    /// the milliseconds that the request took.
    fn send_slowly(request: TestRequest, pauses_ms: [u64; 3]) -> (u16, u64) {
        run(async move {
            let cluster = start_default(1).await;
            let router = cluster.nodes[0].router();
            let shared = SharedState::new(cluster.settings[0].limits, 1_000);
            let app = App::new().configure(|config| http::configure(config, router, shared));
            let app = init_service(app).await;
            let bytes = stream::iter(pauses_ms).then(async |ms| {
                pass(ms).await;
                Ok(Bytes::from_static(b"x"))
            });
            let payload: Payload = Payload::from(bytes.boxed_local());
            let (request, _) = request.to_request().replace_payload(payload);
            let (response, took) = timed(call_service(&app, request)).await;
            (response.status().as_u16(), took)
        })
    }

    #[test]
    fn the_whole_body_of_a_client_must_arrive_within_ten_seconds() {
        let put = || TestRequest::put().uri("/kvs/k");
        assert_eq!(send_slowly(put(), [3_333; 3]), (400, 9_999));
        assert_eq!(send_slowly(put(), [3_334; 3]), (408, 10_000));
    }

    #[test]
    fn the_body_of_a_peer_may_arrive_slowly_but_must_not_stall() {
        let call = || TestRequest::post().uri("/internal/v1/forward");
        assert_eq!(send_slowly(call(), [9_999; 3]), (400, 29_997));
        assert_eq!(send_slowly(call(), [1_000, 10_001, 0]), (408, 11_000));
    }
}

use std::io::ErrorKind;

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

use super::socket::{SEND_BUFFER_BYTES, SimStream};
use super::*;
use crate::sim::cluster::Cluster;
use crate::sim::plan::{Plan, node_address};
use crate::transport::{Call, CallError, LinkStream};

const MINUTE: Duration = Duration::from_secs(60);

/// Returns a network with one connection, the addresses of its ends, and their streams.
fn connected() -> (Network, [Address; 2], [SimStream; 2]) {
    tokio::time::pause();
    let (network, [a, b]) = (Network::new(1), [0, 1].map(node_address));
    let (_, streams) = network.open(a, b);
    (network, [a, b], streams)
}

/// Returns a cluster whose first two nodes run and are 300 ms apart, and the first one's transport.
fn distant_nodes(kbit_per_s: Option<u64>) -> (Cluster, Rc<dyn PeerTransport>) {
    tokio::time::pause();
    let mut cluster = Cluster::new(&Plan::from_seed(1).cluster, 1);
    let route = Route {
        kbit_per_s,
        ..Route::with_round_trip_ms(300)
    };
    let (a, b) = (node_address(0), node_address(1));
    cluster.network.set_route(a, b, route);
    cluster.start(0);
    cluster.start(1);
    let transport = cluster.network.transport(a);
    (cluster, transport)
}

async fn is_silent(stream: &mut SimStream) -> bool {
    timeout(MINUTE, stream.read_u8()).await.is_err()
}

async fn is_reset(stream: &mut SimStream) -> bool {
    let read = timeout(MINUTE, stream.read_u8()).await;
    read.is_ok_and(|read| read.is_err_and(|error| error.kind() == ErrorKind::ConnectionReset))
}

async fn read_to_end(mut stream: SimStream) -> Vec<u8> {
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).await.unwrap();
    bytes
}

#[actix_rt::test]
async fn bytes_arrive_once_and_in_order_despite_loss_and_stragglers() {
    let (network, _, [mut near, far]) = connected();
    network.set_conditions(NetworkConditions {
        straggler_permille: 200,
        loss_permille: 100,
        duplicate_permille: 200,
        ..NetworkConditions::RELIABLE
    });
    let sent: Vec<u8> = (0..=255).cycle().take(20_000).collect();
    for piece in sent.chunks(100) {
        near.write_all(piece).await.unwrap();
        sleep(Duration::from_millis(1)).await;
    }
    drop(near);
    assert_eq!(read_to_end(far).await, sent);
    assert!(network.stats().lost > 0 && network.stats().sent > 201);
}

#[actix_rt::test]
async fn a_dropped_stream_delivers_its_held_bytes_after_the_heal() {
    let (network, [a, b], [mut near, mut far]) = connected();
    network.block(a, b);
    near.write_all(b"old").await.unwrap();
    far.write_u8(7).await.unwrap();
    assert_eq!(near.read_u8().await.unwrap(), 7);
    drop(near);
    far.write_u8(8).await.unwrap();
    assert!(is_silent(&mut far).await);
    network.heal();
    assert_eq!(read_to_end(far).await, b"old");
}

#[actix_rt::test]
async fn a_reset_stream_discards_its_held_bytes_and_leaves_the_peer_half_open() {
    let (network, [a, b], [mut near, mut far]) = connected();
    network.block(a, b);
    near.write_all(b"old").await.unwrap();
    Box::new(near).reset();
    sleep(MINUTE).await;
    network.heal();
    assert!(is_silent(&mut far).await);
    far.write_u8(1).await.unwrap();
    assert!(is_reset(&mut far).await);
}

#[actix_rt::test]
async fn a_writer_waits_until_the_peer_reads() {
    let (_network, _, [mut near, mut far]) = connected();
    near.write_all(&vec![0; SEND_BUFFER_BYTES]).await.unwrap();
    assert!(timeout(MINUTE, near.write_u8(1)).await.is_err());
    far.read_u8().await.unwrap();
    near.write_u8(1).await.unwrap();
}

#[actix_rt::test]
async fn a_crash_resets_the_connection_and_the_process_sends_nothing_more() {
    let (network, [a, _], [mut near, mut far]) = connected();
    near.write_u8(1).await.unwrap();
    network.detach(a);
    assert!(near.write_u8(2).await.is_err());
    assert_eq!(far.read_u8().await.unwrap(), 1);
    assert!(is_reset(&mut far).await);
}

#[actix_rt::test]
async fn after_a_power_cut_the_peer_is_reset_only_if_it_sends_once_the_host_is_back() {
    let (mut cluster, _) = distant_nodes(None);
    let (_, [mut near, _far]) = cluster.network.open(node_address(0), node_address(1));
    cluster.crash(1, true);
    near.write_u8(1).await.unwrap();
    assert!(is_silent(&mut near).await);
    cluster.start(1);
    assert!(is_silent(&mut near).await);
    near.write_u8(2).await.unwrap();
    assert!(is_reset(&mut near).await);
}

#[actix_rt::test]
async fn a_paused_node_neither_sends_nor_receives() {
    let (network, [a, _], [mut near, mut far]) = connected();
    network.pause(a, MINUTE * 3);
    near.write_u8(1).await.unwrap();
    far.write_u8(2).await.unwrap();
    assert!(is_silent(&mut near).await && is_silent(&mut far).await);
    assert_eq!(far.read_u8().await.unwrap(), 1);
    assert_eq!(near.read_u8().await.unwrap(), 2);
}

#[actix_rt::test]
async fn a_black_holed_connection_is_silent_while_a_new_one_works_until_it_is_reset() {
    let (network, [a, b], [mut old_near, mut old_far]) = connected();
    network.black_hole_connections(b, a);
    let (_, [mut near, mut far]) = network.open(a, b);
    old_near.write_u8(1).await.unwrap();
    near.write_u8(2).await.unwrap();
    drop(old_near);
    assert!(is_silent(&mut old_far).await);
    assert_eq!(far.read_u8().await.unwrap(), 2);
    network.reset_connections(a, b);
    assert!(is_reset(&mut near).await && is_reset(&mut far).await);
}

#[actix_rt::test]
async fn connecting_takes_a_round_trip_and_is_refused_where_no_process_runs() {
    let (_cluster, transport) = distant_nodes(None);
    let started = Instant::now();
    transport.connect(node_address(1)).await.unwrap();
    assert!((300..310).contains(&started.elapsed().as_millis()));
    let refused = transport.connect(node_address(2)).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
}

#[actix_rt::test]
async fn a_slow_call_outlasts_its_timeout_and_shares_the_route_with_a_link() {
    let (cluster, transport) = distant_nodes(Some(2_000));
    let (a, b, started) = (node_address(0), node_address(1), Instant::now());
    let (_, [mut near, mut far]) = cluster.network.open(a, b);
    let body = Bytes::from(vec![0; 1_000_000]);
    let call = transport.call(b, Call::Join, body, Duration::from_secs(1).into());
    let link = async {
        near.write_all(&vec![0; 250_000]).await.unwrap();
        far.read_exact(&mut vec![0; 250_000]).await.unwrap();
        started.elapsed()
    };
    let (response, link_time) = futures::join!(call, link);
    assert!(!matches!(response, Err(CallError::TimedOut(_))));
    assert!((2_000..2_600).contains(&link_time.as_millis()));
    assert!((5_000..5_400).contains(&started.elapsed().as_millis()));
}

#[actix_rt::test]
async fn a_call_times_out_once_its_bytes_stop_moving() {
    let (cluster, transport) = distant_nodes(Some(2_000));
    let (a, b, limit) = (node_address(0), node_address(1), Duration::from_secs(1));
    let started = Instant::now();
    let call = transport.call(b, Call::Join, Bytes::from(vec![0; 1_000_000]), limit.into());
    let (response, ()) = futures::join!(call, async {
        sleep(Duration::from_secs(2)).await;
        cluster.network.block(a, b);
    });
    assert_eq!(response, Err(CallError::TimedOut(limit)));
    assert!((3_000..3_300).contains(&started.elapsed().as_millis()));
}

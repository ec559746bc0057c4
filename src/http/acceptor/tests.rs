//! Tests of the admission of connections on the loopback interface.

use std::net::Ipv4Addr;
use std::pin::pin;

use tokio::net::TcpListener;

use super::*;

const SENDER: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const REQUEST: &[u8] = b"GET /health HTTP/1.1\r\n\r\n";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const CALL: &[u8] = b"POST /internal/v1/join HTTP/1.1\r\n\r\n";

/// Returns an acceptor with one place of each kind.
fn smallest() -> (Acceptor, mpsc::Receiver<Stream>) {
    smallest_with(Security::default())
}

fn smallest_with(security: Security) -> (Acceptor, mpsc::Receiver<Stream>) {
    let (links, accepted) = mpsc::channel(1);
    let limits = ConnectionLimits {
        peers: 1,
        waiting: 1,
        ..ConnectionLimits::new(1, 1)
    };
    let acceptor = Acceptor::new(limits, REQUEST_TIMEOUT, links, security);
    (acceptor, accepted)
}

/// Returns the remote and the accepted end of a connection that starts with `bytes`.
async fn connection(bytes: &[u8]) -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let remote = TcpStream::connect(listener.local_addr().unwrap());
    let mut remote = remote.await.unwrap();
    remote.write_all(bytes).await.unwrap();
    (remote, listener.accept().await.unwrap().0)
}

#[tokio::test]
async fn a_full_server_admits_peers_and_refuses_further_clients() {
    let (acceptor, mut links) = smallest();
    let _clients = (acceptor.take_place(), acceptor.take_place());

    let (_remote, call) = connection(CALL).await;
    assert!(acceptor.admit(call, SENDER).await.is_some());

    let (_remote, link) = connection(&[LINK_FIRST_BYTE, 7]).await;
    assert!(acceptor.admit(link, SENDER).await.is_none());
    let mut start = [0; 2];
    links
        .try_recv()
        .unwrap()
        .read_exact(&mut start)
        .await
        .unwrap();
    assert_eq!(start, [LINK_FIRST_BYTE, 7]);

    let (mut remote, client) = connection(REQUEST).await;
    assert!(acceptor.admit(client, SENDER).await.is_none());
    let mut response = String::new();
    remote.read_to_string(&mut response).await.unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("HTTP/1.1 503"));
    assert!(head.contains(&format!("content-length: {}\r\n", body.len())));
}

#[tokio::test]
async fn a_waiting_client_gets_the_slot_of_a_closed_connection() {
    let (acceptor, _links) = smallest();
    let (_remote, first) = connection(REQUEST).await;
    let first = acceptor.admit(first, SENDER).await.unwrap();
    let (_remote, second) = connection(REQUEST).await;
    let mut second = pin!(acceptor.admit(second, SENDER));
    let early = timeout(Duration::from_millis(20), &mut second).await;
    assert!(early.is_err());
    drop(first);
    assert!(second.await.is_some());
    assert_eq!(acceptor.waiting_room.available_permits(), 1);
}

#[tokio::test]
async fn calls_use_client_slots_only_when_the_reserved_ones_are_taken() {
    let (acceptor, _links) = smallest();
    let mut open = Vec::new();
    for free_client_slots in [1, 0] {
        let (remote, call) = connection(CALL).await;
        open.push((remote, acceptor.admit(call, SENDER).await.unwrap()));
        assert_eq!(acceptor.client_slots.available_permits(), free_client_slots);
    }
}

#[tokio::test]
async fn a_silent_connection_is_closed_sooner_if_the_server_is_full() {
    let (acceptor, _links) = smallest();
    let ((_a, first), (_b, second)) = (connection(b"").await, connection(b"").await);
    tokio::time::pause();
    let start = tokio::time::Instant::now();
    assert!(acceptor.admit(first, SENDER).await.is_none());
    assert_eq!(start.elapsed().as_secs(), CLIENT_IDLE_TIMEOUT.as_secs());
    let _clients = (acceptor.take_place(), acceptor.take_place());
    let start = tokio::time::Instant::now();
    assert!(acceptor.admit(second, SENDER).await.is_none());
    assert_eq!(start.elapsed().as_secs(), OVERFLOW_TIMEOUT.as_secs());
}

//! Tests of the admission of connections on the loopback interface.

use std::net::Ipv4Addr;
use std::path::Path;
use std::pin::pin;

use rustls::{ClientConfig, ClientConnection, RootCertStore};
use tokio::net::TcpListener;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::*;
use crate::security::certificate::Certificate;
use crate::security::crypto;
use crate::security::file::FileSource;
use crate::security::reload::Reloaded;
use crate::security::secret::{self, SecretList};
use crate::server::inline::InlineThread;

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

#[actix_rt::test]
async fn the_actors_thread_takes_connections_only_while_it_has_a_place() {
    let (acceptor, _links) = smallest();
    let (inline, transfers) = InlineThread::with_places(1);
    actix_rt::spawn(transfers.serve(async |mut admitted: Admitted, _| {
        tokio::io::copy(&mut admitted.stream, &mut tokio::io::sink()).await
    }));
    let peer = (SENDER, 1).into();
    let ((first_remote, first), (second_remote, second)) =
        (connection(REQUEST).await, connection(CALL).await);
    let first = acceptor.admit(first, SENDER).await.unwrap();
    let second = acceptor.admit(second, SENDER).await.unwrap();

    let mut first = pin!(inline.offer(first, peer));
    assert!(futures::poll!(&mut first).is_pending());
    let second = inline.offer(second, peer).await.expect("no place is free");
    drop((first_remote, second_remote));
    assert!(first.await.is_none());
    assert!(inline.offer(second, peer).await.is_none());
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

/// An acceptor with one place of each kind, a secret and a certificate.
struct Secured {
    acceptor: Acceptor,
    links: mpsc::Receiver<Stream>,
    client: Arc<ClientConfig>,
}

impl Secured {
    fn new() -> Self {
        let file = |text: String| FileSource::new("--file", Path::new("file")).with_text(text);
        let issued = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let key = file(issued.signing_key.serialize_pem());
        let certificate = Certificate::parse(&file(issued.cert.pem()), &key).unwrap();
        let secrets = SecretList::parse(&file(secret::generate()), false).unwrap();
        let (acceptor, links) = smallest_with(Security {
            secrets: Reloaded::fixed(secrets),
            certificate: Some(Reloaded::fixed(certificate)),
            ..Security::default()
        });
        let mut roots = RootCertStore::empty();
        roots.add(issued.cert.der().clone()).unwrap();
        let client = ClientConfig::builder_with_provider(crypto::provider());
        let client = client.with_safe_default_protocol_versions().unwrap();
        let client = Arc::new(client.with_root_certificates(roots).with_no_client_auth());
        Self {
            acceptor,
            links,
            client,
        }
    }

    fn peer(&self, purpose: Purpose) -> Arc<ClientConfig> {
        let secrets = self.acceptor.security.secrets.current();
        secrets.presented().unwrap().client_config(purpose)
    }

    /// Sends a request over TLS. Returns the remote end and the admitted connection.
    async fn admit(&self, config: Arc<ClientConfig>) -> (TlsStream<TcpStream>, Option<Admitted>) {
        let (remote, socket) = connection(b"").await;
        let request = async {
            let name = "localhost".try_into().unwrap();
            let remote = TlsConnector::from(config).connect(name, remote);
            let mut remote = remote.await.unwrap();
            remote.write_all(REQUEST).await.unwrap();
            remote
        };
        tokio::join!(request, self.acceptor.admit(socket, SENDER))
    }
}

fn client_hello(config: Arc<ClientConfig>) -> Vec<u8> {
    let client = ClientConnection::new(config, "localhost".try_into().unwrap());
    let mut bytes = Vec::new();
    client.unwrap().write_tls(&mut bytes).unwrap();
    bytes
}

#[tokio::test]
async fn a_full_server_admits_only_proven_peers_and_refuses_clients_over_tls() {
    let mut server = Secured::new();
    let (_remote, client) = server.admit(server.client.clone()).await;
    assert_eq!(client.as_ref().unwrap().channel, Channel::Tls);
    let _waiting = server.acceptor.take_place();

    let (mut remote, refused) = server.admit(server.client.clone()).await;
    let mut response = Vec::new();
    remote.read_to_end(&mut response).await.unwrap();
    assert!(refused.is_none() && response == CONNECTION_REFUSED);

    for (start, expected) in [
        (CALL, CONNECTION_REFUSED),
        (&[LINK_FIRST_BYTE], SECRET_REQUIRED_RESPONSE),
    ] {
        let ((mut remote, stranger), mut response) = (connection(start).await, Vec::new());
        assert!(server.acceptor.admit(stranger, SENDER).await.is_none());
        remote.read_to_end(&mut response).await.unwrap();
        assert!(response == expected && server.links.is_empty());
    }

    let (_remote, call) = server.admit(server.peer(Purpose::Calls)).await;
    assert_eq!(call.unwrap().channel, Channel::Peer);
    let (_remote, link) = server.admit(server.peer(Purpose::Link)).await;
    assert!(link.is_none() && server.links.try_recv().unwrap().is_tls());
}

/// Guards against stalled handshakes that hold slots. A stranger can replay a peer's `ClientHello`.
#[tokio::test]
async fn a_stalled_handshake_holds_no_slot_and_ends_at_its_deadline() {
    let server = Secured::new();
    let (acceptor, metrics) = (&server.acceptor, Metrics::new());
    for (start, deadline) in [
        (vec![TLS_FIRST_BYTE], REQUEST_TIMEOUT),
        (client_hello(server.client.clone()), REQUEST_TIMEOUT),
        (client_hello(server.peer(Purpose::Calls)), STEP_TIMEOUT),
    ] {
        let (_remote, stalled) = connection(&start).await;
        stalled.readable().await.unwrap();
        tokio::time::pause();
        let (started, mut admitted) = (Instant::now(), pin!(acceptor.admit(stalled, SENDER)));
        assert!(timeout(deadline / 2, &mut admitted).await.is_err());
        let slots = [&acceptor.client_slots, &acceptor.peer_slots];
        assert_eq!(slots.map(|it| it.available_permits()), [1, 1]);
        assert!(admitted.await.is_none());
        assert_eq!(started.elapsed().as_secs(), deadline.as_secs());
        tokio::time::resume();
    }
    assert_eq!(acceptor.waiting_room.available_permits(), 1);
    acceptor.report(&metrics);
    let timeouts = metrics.handshakes_failed.with_label_values(&["timeout"]);
    assert_eq!(timeouts.get(), 3);
}

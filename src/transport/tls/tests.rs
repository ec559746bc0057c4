//! Tests of handshakes between secret lists, over connections in memory.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, DuplexStream, duplex};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::*;
use crate::security::file::FileSource;
use crate::security::secret::generate;
use crate::transport::LinkStream;

impl LinkStream for DuplexStream {
    fn reset(self: Box<Self>) {}
}

fn list(entries: &[&str]) -> SecretList {
    let source = FileSource::new("--cluster-secret-file", Path::new("secret"));
    SecretList::parse(&source.with_text(entries.join(",")), true).unwrap()
}

async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
    socket: S,
    secrets: &Reloaded<SecretList>,
) -> Result<Stream<S>, Refusal> {
    let offered = OfferedTls::read(socket).await?;
    let (_, id) = offered.peer_claim().unwrap();
    offered.accept_peer(secrets, id).await
}

type Ends = (
    Result<Stream<DuplexStream>, HandshakeError>,
    Result<Stream<DuplexStream>, Refusal>,
);

async fn meet(dialling: &Reloaded<SecretList>, accepting: &Reloaded<SecretList>) -> Ends {
    let (near, far) = duplex(1 << 16);
    tokio::join!(
        connect(near, dialling, Purpose::Link),
        accept(far, accepting)
    )
}

#[tokio::test]
async fn both_ends_learn_why_a_secret_is_refused() {
    let (a, b) = (generate(), generate());
    let dialling = Reloaded::fixed(list(&[&a, &b, "none"]));
    for (accepting, mismatch, refusal) in [
        (list(&[&b]), SecretMismatch::Unknown, Refusal::UnknownSecret),
        (list(&["none"]), SecretMismatch::Missing, Refusal::NoSecret),
        (
            SecretList::unshared(),
            SecretMismatch::Missing,
            Refusal::NoSecret,
        ),
    ] {
        let (near, far) = meet(&dialling, &Reloaded::fixed(accepting)).await;
        assert!(matches!(near, Err(HandshakeError::Secret(it)) if it == mismatch));
        assert_eq!(far.unwrap_err(), refusal);
    }
}

#[tokio::test]
async fn an_answer_in_http_is_a_mismatch_and_a_closed_connection_is_not() {
    let secrets = Reloaded::fixed(list(&[&generate(), "none"]));
    for (answer, is_mismatch) in [(NO_CERTIFICATE_RESPONSE, true), (b"", false)] {
        let (near, mut far) = duplex(1 << 16);
        far.write_all(answer).await.unwrap();
        far.shutdown().await.unwrap();
        let error = connect(near, &secrets, Purpose::Calls).await.unwrap_err();
        let is_no_tls = matches!(error, HandshakeError::Secret(SecretMismatch::NoTls));
        assert_eq!(is_no_tls, is_mismatch, "{error}");
    }
}

/// Guards against a removed secret that still gives access through an open connection.
#[tokio::test(start_paused = true)]
async fn a_connection_ends_only_when_the_entry_of_its_dialling_node_is_removed() {
    let (a, b) = (generate(), generate());
    let (change, accepting) = Reloaded::replaceable(list(&[&b, "none", &a]));
    let (near, far) = meet(&Reloaded::fixed(list(&[&a])), &accepting).await;
    let (mut near, mut far) = (near.unwrap(), far.unwrap());
    change.send_replace(Arc::new(list(&[&a])));
    near.write_u8(7).await.unwrap();
    assert_eq!(far.read_u8().await.unwrap(), 7);

    let reader = tokio::spawn(async move { (far.read_u8().await, far.write_u8(8).await) });
    tokio::time::sleep(Duration::from_secs(1)).await;
    change.send_replace(Arc::new(list(&[&b])));
    let ended = timeout(Duration::from_secs(1), reader).await;
    let (read, written) = ended.unwrap().unwrap();
    assert!(read.unwrap_err().to_string().contains("removed") && written.is_err());
}

#[tokio::test]
async fn an_encrypted_link_changes_threads_notices_a_new_first_entry_and_can_be_reset() {
    let (a, b) = (generate(), generate());
    let (change, secrets) = Reloaded::replaceable(list(&[&a, &b]));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let near = TcpStream::connect(listener.local_addr().unwrap()).await;
    let near = connect(near.unwrap(), &secrets, Purpose::Link);
    let (near, far) = tokio::join!(near, accept(listener.accept().await.unwrap().0, &secrets));
    let (mut near, mut far) = (Box::new(near.unwrap()), far.unwrap());
    near.write_u8(7).await.unwrap();
    far.move_to_this_thread().unwrap();
    assert_eq!(far.read_u8().await.unwrap(), 7);

    assert!(near.is_encrypted() && !near.is_outdated());
    change.send_replace(Arc::new(list(&[&b, &a])));
    assert!(near.is_outdated());

    near.reset();
    let error = far.read_u8().await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
}

#[tokio::test]
async fn decrypted_bytes_are_readable_while_the_socket_is_silent() {
    let secrets = Reloaded::fixed(list(&[&generate()]));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let near = TcpStream::connect(listener.local_addr().unwrap()).await;
    let near = connect(near.unwrap(), &secrets, Purpose::Link);
    let (near, far) = tokio::join!(near, accept(listener.accept().await.unwrap().0, &secrets));
    let (mut near, mut far) = (near.unwrap(), far.unwrap());
    near.write_all(b"abc").await.unwrap();
    near.flush().await.unwrap();
    for expected in *b"abc" {
        let byte = timeout(Duration::from_secs(30), far.read_u8()).await;
        assert_eq!(byte.unwrap().unwrap(), expected);
    }
    drop(near);
    assert_eq!(far.read(&mut [0]).await.unwrap(), 0);
}

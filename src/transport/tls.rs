//! TLS handshakes for outgoing connections to peers, and for incoming ones from peers and clients.
//!
//! The functions here have no deadlines; their callers set them. A node that refuses a connection
//! tells the other end why, in a form that the other end can read. These notices are not
//! authenticated, so they affect only what the receiver logs and how long it waits before it
//! retries. They never make a node fall back to plaintext.

use std::io;
use std::net::{IpAddr, Ipv4Addr};

use rustls::{AlertDescription, Error, InvalidMessage};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio_rustls::{LazyConfigAcceptor, StartHandshake, TlsConnector};

use super::handshake::{HandshakeError, SecretMismatch};
use super::stream::Stream;
use crate::security::certificate::Certificate;
use crate::security::peer_key::{KeyId, Purpose};
use crate::security::reload::Reloaded;
use crate::security::secret::SecretList;

/// The first byte of a TLS connection: the record type of a handshake.
pub const TLS_FIRST_BYTE: u8 = 0x16;

/// The TLS alert by which a node says that it has no cluster secret. Other servers do not answer a
/// `ClientHello` with this alert.
const NO_SECRET: AlertDescription = AlertDescription::AccessDenied;

/// The TLS alert by which a node says that it does not have the secret that the peer has named.
const UNKNOWN_SECRET: AlertDescription = AlertDescription::UnknownCA;

/// The response that a node without a certificate sends to a TLS client. TLS libraries then report
/// the same error as for any server that speaks only HTTP.
const NO_CERTIFICATE_RESPONSE: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";

/// The reason why this node has not accepted a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum HandshakeRefusal {
    /// A peer has connected in plaintext, but this node's secret file lacks the entry `none`, which
    /// would allow that.
    #[error("it connects as a peer without a cluster secret, and this node requires one")]
    SecretRequired,
    /// A peer has connected with a secret, and this node has none.
    #[error("it connects with a cluster secret, and this node has none (--cluster-secret-file)")]
    NoSecret,
    /// A peer has named a cluster secret that this node does not have.
    #[error("its first cluster secret is not in this node's --cluster-secret-file")]
    UnknownSecret,
    /// A peer has named one of this node's cluster secrets, but its handshake was invalid.
    #[error("it names a cluster secret of this node, but cannot prove that it has it")]
    Unproven,
    /// A client has begun TLS, and this node has no certificate.
    #[error("it is a client that uses HTTPS, and this node has no --tls-cert-file")]
    NoCertificate,
    /// A client's handshake was invalid, or the client has rejected the certificate.
    #[error("its TLS handshake is invalid, or it rejects this node's certificate")]
    Invalid,
    /// The handshake has missed its deadline.
    #[error("its TLS handshake did not end in time")]
    TimedOut,
    /// The other end has closed the connection, as the loser of two simultaneous dials does.
    #[error("it has closed the connection during the TLS handshake")]
    Abandoned,
}

/// Secures a connection that this node has opened to a peer, with the first entry of `secrets`.
///
/// # Errors
/// [`HandshakeError::Secret`] if either end refuses the other; no data was sent.
pub(super) async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
    socket: S,
    secrets: &Reloaded<SecretList>,
    purpose: Purpose,
) -> Result<Stream<S>, HandshakeError> {
    let list = secrets.current();
    let Some(key) = list.presented() else {
        return Ok(Stream::plain(socket).depending_on(secrets, None));
    };
    // rustls requires a name, which is neither sent nor checked.
    let name = IpAddr::from(Ipv4Addr::UNSPECIFIED).into();
    let connector = TlsConnector::from(key.client_config(purpose));
    let stream = connector.connect(name, socket).await.map_err(diagnose)?;
    Ok(Stream::tls(stream).depending_on(secrets, Some(key.id())))
}

fn diagnose(error: io::Error) -> HandshakeError {
    HandshakeError::Secret(match tls_error(&error) {
        None => return error.into(),
        Some(Error::AlertReceived(NO_SECRET)) => SecretMismatch::Missing,
        Some(Error::AlertReceived(UNKNOWN_SECRET)) => SecretMismatch::Unknown,
        Some(Error::InvalidMessage(InvalidMessage::InvalidContentType)) => SecretMismatch::NoTls,
        Some(other) => SecretMismatch::Unproven(other.to_string()),
    })
}

fn tls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// Returns `violation` if `error` is a TLS error, and `Abandoned` if it is a socket error.
fn refusal_for(error: &io::Error, violation: HandshakeRefusal) -> HandshakeRefusal {
    tls_error(error).map_or(HandshakeRefusal::Abandoned, |_| violation)
}

/// A connection whose `ClientHello` this node has read, but not answered yet.
#[derive(Debug)]
pub struct OfferedTls<S>(StartHandshake<S>);

impl<S: AsyncRead + AsyncWrite + Unpin> OfferedTls<S> {
    /// Reads the `ClientHello`.
    ///
    /// # Errors
    /// [`HandshakeRefusal`] if the `ClientHello` is invalid or incomplete.
    pub async fn read(socket: S) -> Result<Self, HandshakeRefusal> {
        let start = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), socket).await;
        let start = start.map_err(|error| refusal_for(&error, HandshakeRefusal::Invalid))?;
        Ok(Self(start))
    }

    /// Returns the connection's purpose and the ID of the cluster secret's key, as a peer names
    /// them in its ALPN protocol. Returns `None` if the other end is a client.
    pub fn peer_claim(&self) -> Option<(Purpose, KeyId)> {
        self.0.client_hello().alpn()?.find_map(Purpose::of_protocol)
    }

    /// Completes the handshake of a peer that has named the key `id`.
    ///
    /// # Errors
    /// [`HandshakeRefusal`] unless the peer proves that it has this key, and the key is in
    /// `secrets`.
    pub async fn accept_peer(
        self,
        secrets: &Reloaded<SecretList>,
        id: KeyId,
    ) -> Result<Stream<S>, HandshakeRefusal> {
        let list = secrets.current();
        let Some(key) = list.find(id) else {
            let (alert, refusal) = if list.has_shared_secret() {
                (UNKNOWN_SECRET, HandshakeRefusal::UnknownSecret)
            } else {
                (NO_SECRET, HandshakeRefusal::NoSecret)
            };
            self.answer(&fatal_alert(alert)).await;
            return Err(refusal);
        };
        let stream = self.0.into_stream(key.server_config()).await;
        let stream = stream.map_err(|error| refusal_for(&error, HandshakeRefusal::Unproven))?;
        Ok(Stream::tls(stream).depending_on(secrets, Some(id)))
    }

    /// Completes the handshake of a client with the current `certificate`.
    ///
    /// # Errors
    /// [`HandshakeRefusal`] if there is no certificate, or the handshake fails.
    pub async fn accept_client(
        self,
        certificate: Option<&Reloaded<Certificate>>,
    ) -> Result<Stream<S>, HandshakeRefusal> {
        let Some(config) = certificate.map(|it| it.current().server_config()) else {
            self.answer(NO_CERTIFICATE_RESPONSE).await;
            return Err(HandshakeRefusal::NoCertificate);
        };
        let stream = self.0.into_stream(config).await;
        let stream = stream.map_err(|error| refusal_for(&error, HandshakeRefusal::Invalid))?;
        Ok(Stream::tls(stream))
    }

    async fn answer(mut self, bytes: &[u8]) {
        // A failure to send the refusal is ignored, so that the caller gets the original error.
        let _ = self.0.io.write_all(bytes).await;
    }
}

/// Returns the record of a fatal alert that precedes the `ServerHello` (RFC 8446 §5.1 and §6).
fn fatal_alert(description: AlertDescription) -> [u8; 7] {
    [0x15, 3, 3, 0, 2, 2, description.into()]
}

#[cfg(test)]
mod tests {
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
    ) -> Result<Stream<S>, HandshakeRefusal> {
        let offered = OfferedTls::read(socket).await?;
        let (_, id) = offered.peer_claim().unwrap();
        offered.accept_peer(secrets, id).await
    }

    type Ends = (
        Result<Stream<DuplexStream>, HandshakeError>,
        Result<Stream<DuplexStream>, HandshakeRefusal>,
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
        let a = generate();
        let b = generate();
        let dialling = Reloaded::fixed(list(&[&a, &b, "none"]));
        for (accepting, mismatch, refusal) in [
            (
                list(&[&b]),
                SecretMismatch::Unknown,
                HandshakeRefusal::UnknownSecret,
            ),
            (
                list(&["none"]),
                SecretMismatch::Missing,
                HandshakeRefusal::NoSecret,
            ),
            (
                SecretList::unshared(),
                SecretMismatch::Missing,
                HandshakeRefusal::NoSecret,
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
        let a = generate();
        let b = generate();
        let (change, accepting) = Reloaded::replaceable(list(&[&b, "none", &a]));
        let (near, far) = meet(&Reloaded::fixed(list(&[&a])), &accepting).await;
        let mut near = near.unwrap();
        let mut far = far.unwrap();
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
        let a = generate();
        let b = generate();
        let (change, secrets) = Reloaded::replaceable(list(&[&a, &b]));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).await;
        let near = connect(near.unwrap(), &secrets, Purpose::Link);
        let (near, far) = tokio::join!(near, accept(listener.accept().await.unwrap().0, &secrets));
        let mut near = Box::new(near.unwrap());
        let mut far = far.unwrap();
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
        let mut near = near.unwrap();
        let mut far = far.unwrap();
        near.write_all(b"abc").await.unwrap();
        near.flush().await.unwrap();
        for expected in *b"abc" {
            let byte = timeout(Duration::from_secs(30), far.read_u8()).await;
            assert_eq!(byte.unwrap().unwrap(), expected);
        }
        drop(near);
        assert_eq!(far.read(&mut [0]).await.unwrap(), 0);
    }
}

//! The handshake of a link, the persistent connection between two nodes. Each node sends a *hello*
//! message, and then the dialling node sends a one-byte confirmation.
//!
//! The confirmation proves that the dialling node still wants the connection. If there were no
//! confirmation, a hello that a partition has delayed could replace a working connection with an
//! abandoned one. Each end also measures one round trip, so that even the link's first timeout is
//! based on the real round-trip time.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout};

use super::LinkStream;
use crate::core::id::Address;
use crate::core::id::writer::Generation;
use crate::core::wire::WireError;
use crate::core::wire::envelope::EnvelopeIdentity;
use crate::core::wire::link::{CONFIRMATION, CONTINUATION, Hello, HelloError, VersionRange};

/// The timeout of each step of a handshake. It allows for a round trip of 600 ms and two
/// retransmissions.
pub const STEP_TIMEOUT: Duration = Duration::from_secs(5);

/// The response to a peer that opens a link in plaintext although this node requires a cluster
/// secret. The peer then waits, instead of starting with an empty store while this node may have
/// data.
pub const SECRET_REQUIRED_RESPONSE: &[u8] =
    b"HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";

/// The reason why a dialled node and this one have no secret in common. No data was exchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SecretMismatch {
    /// The dialled node has refused a plaintext connection.
    #[error("it requires a secret, and this node connects without one (--cluster-secret-file)")]
    Required,
    /// The dialled node has no secret.
    #[error("this node connects with a secret, and it has none (--cluster-secret-file)")]
    Missing,
    /// The dialled node has only other secrets.
    #[error("this node's first secret is not in its --cluster-secret-file")]
    Unknown,
    /// The dialled node has answered the TLS handshake in another protocol.
    #[error("it does not answer in TLS, like a release without --cluster-secret-file")]
    NoTls,
    /// The dialled node's TLS handshake was invalid.
    #[error("it cannot prove that it has this node's secret: {0}")]
    Unproven(String),
}

impl SecretMismatch {
    /// True if this refusal can only come from a causet node, and not from an unrelated server.
    pub fn identifies_node(&self) -> bool {
        matches!(self, Self::Missing | Self::Unknown)
    }
}

/// The reason why a handshake failed. The connection is closed, and nothing else was changed.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The connection could not be opened, has closed, or was silent for too long.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// One of the two nodes has refused the other.
    #[error(transparent)]
    Refused(#[from] HelloError),
    /// The two ends have no secret in common.
    #[error(transparent)]
    Secret(#[from] SecretMismatch),
}

/// An incoming link whose first handshake message, the hello, this node has accepted but not
/// answered yet.
#[derive(Debug)]
pub struct OfferedLink {
    /// The node that has dialled.
    pub peer: Address,
    generation: Generation,
    /// The protocol versions that it offers.
    pub versions: VersionRange,
    stream: Box<dyn LinkStream>,
}

/// A link's connection whose handshake has succeeded.
#[derive(Debug)]
pub struct Established {
    /// The connection.
    pub stream: Box<dyn LinkStream>,
    /// The peer's generation, which identifies the current run of its process.
    pub generation: Generation,
    /// The protocol version of the connection.
    pub version: u8,
    /// The round trip that the handshake took.
    pub round_trip: Duration,
    /// True if this node has dialled. This node must then send the handshake's confirmation as its
    /// first byte.
    pub has_dialled: bool,
    /// True if the peer has dialled this connection to replace an existing link's connection. The
    /// link then continues on the new connection.
    pub is_continuation: bool,
}

/// Sends `hello` on a connection that this node has opened, and checks the answer.
///
/// # Errors
/// [`HandshakeError`] if no acceptable answer arrives in time.
pub async fn introduce(
    mut stream: Box<dyn LinkStream>,
    hello: Hello,
) -> Result<Established, HandshakeError> {
    let started = Instant::now();
    let exchange = async {
        send(&mut stream, &hello).await?;
        read_hello(&mut stream).await
    };
    let answer = within_deadline(exchange).await?;
    answer.check_answer(&hello)?;
    Ok(Established {
        stream,
        generation: answer.generation,
        version: hello.common_version(answer.versions)?,
        round_trip: started.elapsed(),
        has_dialled: true,
        is_continuation: false,
    })
}

impl OfferedLink {
    /// Reads and checks the hello on a connection that another node has opened.
    ///
    /// # Errors
    /// [`HandshakeError`] if no acceptable hello arrives in time. A well-formed hello is answered
    /// before the connection closes.
    pub async fn read(
        mut stream: Box<dyn LinkStream>,
        own: &EnvelopeIdentity,
    ) -> Result<Self, HandshakeError> {
        let hello = within_deadline(read_hello(&mut stream)).await?;
        match hello.check_request(own) {
            Ok(peer) => Ok(Self {
                peer,
                generation: hello.generation,
                versions: hello.versions,
                stream,
            }),
            Err(error) => {
                // A failure to send the refusal is ignored, so that the caller gets the original
                // error.
                let _ = timeout(STEP_TIMEOUT, send(&mut stream, &hello.refusal(own))).await;
                Err(error.into())
            }
        }
    }

    /// Answers with `hello`, and waits for the confirmation.
    ///
    /// # Errors
    /// [`HandshakeError`] if the hellos share no protocol version, or no confirmation arrives in
    /// time.
    pub async fn answer(mut self, hello: Hello) -> Result<Established, HandshakeError> {
        let started = Instant::now();
        let exchange = async {
            send(&mut self.stream, &hello).await?;
            let version = hello.common_version(self.versions)?;
            Ok((version, self.stream.read_u8().await?))
        };
        let (version, confirmation) = within_deadline(exchange).await?;
        if ![CONFIRMATION, CONTINUATION].contains(&confirmation) {
            return Err(HelloError::from(WireError::Inconsistent("no confirmation")).into());
        }
        Ok(Established {
            stream: self.stream,
            generation: self.generation,
            version,
            round_trip: started.elapsed(),
            has_dialled: false,
            is_continuation: confirmation == CONTINUATION,
        })
    }
}

async fn send(stream: &mut Box<dyn LinkStream>, hello: &Hello) -> io::Result<()> {
    stream.write_all(&hello.encode()).await?;
    stream.flush().await
}

async fn read_hello(stream: &mut Box<dyn LinkStream>) -> Result<Hello, HandshakeError> {
    let mut head = [0; Hello::HEAD_BYTES];
    stream.read_exact(&mut head).await?;
    if SECRET_REQUIRED_RESPONSE.starts_with(&head) {
        let mut status = [0; 3];
        if stream.read_exact(&mut status).await.is_ok() && status == *b"403" {
            return Err(SecretMismatch::Required.into());
        }
    }
    let mut fields = vec![0; Hello::fields_length(&head)?];
    stream.read_exact(&mut fields).await?;
    Ok(Hello::decode(&fields).map_err(HelloError::from)?)
}

/// Runs one step of a handshake.
///
/// # Errors
/// The error of `step`, or [`HandshakeError::Io`] after [`STEP_TIMEOUT`].
pub async fn within_deadline<T>(
    step: impl Future<Output = Result<T, HandshakeError>>,
) -> Result<T, HandshakeError> {
    timeout(STEP_TIMEOUT, step).await.map_err(io::Error::from)?
}

//! A connection in plaintext or in TLS.
//!
//! A connection between two nodes is tied to the entry of the secret file with which it was opened:
//! a cluster secret, or `none` for plaintext. Once that entry is removed from the file, every read
//! and write fails, and a waiting reader is woken.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use actix_rt::net::{ActixStream, Ready};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

use super::LinkStream;
use crate::security::peer_key::{KeyId, PeerKey};
use crate::security::reload::Reloaded;
use crate::security::secret::SecretList;

/// A connection over the socket `S`. Written bytes may stay in a buffer until the stream is
/// flushed.
#[derive(Debug)]
pub struct Stream<S = TcpStream> {
    io: Io<S>,
    /// The cluster secret that the connection depends on. `None` for a client's connection, and if
    /// the secret list cannot change.
    entry: Option<UsedEntry>,
}

#[derive(Debug)]
enum Io<S> {
    Plain(S),
    Tls(Box<TlsStream<S>>),
}

/// The entry of the secret file with which a connection was opened. The connection fails once the
/// entry is removed from the file.
#[derive(Debug)]
struct UsedEntry {
    secrets: Reloaded<SecretList>,
    /// The ID of the secret's key. `None` is the entry `none`, which stands for plaintext.
    id: Option<KeyId>,
    /// Holds one future, which ends when the entry is removed. `FuturesUnordered` polls the future
    /// only after a wake-up, so that reads and writes take no lock.
    removal: FuturesUnordered<BoxFuture<'static, ()>>,
}

impl<S> Stream<S> {
    /// Returns a connection in plaintext.
    pub fn plain(socket: S) -> Self {
        let io = Io::Plain(socket);
        let entry = None;
        Self { io, entry }
    }

    pub(super) fn tls(stream: impl Into<TlsStream<S>>) -> Self {
        let io = Io::Tls(Box::new(stream.into()));
        let entry = None;
        Self { io, entry }
    }

    /// Makes the connection fail once the key `id` is removed from `secrets`. An `id` of `None`
    /// stands for the plaintext entry `none`.
    #[must_use]
    pub fn depending_on(mut self, secrets: &Reloaded<SecretList>, id: Option<KeyId>) -> Self {
        if secrets.current().is_from_file() {
            let mut followed = secrets.clone();
            let removal = async move {
                while followed.current().accepts(id) {
                    followed.changed().await;
                }
            };
            self.entry = Some(UsedEntry {
                secrets: secrets.clone(),
                id,
                removal: [removal.boxed()].into_iter().collect(),
            });
        }
        self
    }

    /// True if the connection uses TLS.
    pub fn is_tls(&self) -> bool {
        matches!(self.io, Io::Tls(_))
    }

    /// Returns the socket.
    pub fn socket(&self) -> &S {
        match &self.io {
            Io::Plain(socket) => socket,
            Io::Tls(stream) => stream.get_ref().0,
        }
    }

    fn check_entry(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        if let Some(entry) = &mut self.entry
            && entry.removal.poll_next_unpin(context).is_ready()
        {
            let cause = "its entry was removed from the secret file";
            return Err(io::Error::new(io::ErrorKind::ConnectionAborted, cause));
        }
        Ok(())
    }
}

impl Stream {
    /// Makes the current thread's runtime poll the socket, in place of the runtime that accepted
    /// the socket.
    ///
    /// # Errors
    /// If the process has no free file descriptor.
    pub fn move_to_this_thread(&mut self) -> io::Result<()> {
        let socket = match &mut self.io {
            Io::Plain(socket) => socket,
            Io::Tls(stream) => stream.get_mut().0,
        };
        // Register a duplicate of the file descriptor with this runtime, and swap it in. The
        // original socket cannot be taken out of a TLS stream without destroying that stream.
        let duplicate = SockRef::from(&*socket).try_clone()?;
        *socket = TcpStream::from_std(duplicate.into())?;
        Ok(())
    }
}

impl<S: LinkStream> AsyncRead for Stream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_entry(context)?;
        let stream = match &mut self.io {
            Io::Plain(socket) => return Pin::new(socket).poll_read(context, buffer),
            Io::Tls(stream) => stream,
        };
        // Most polls find no data. Asking the socket first is far cheaper than asking rustls.
        let (socket, session) = stream.get_ref();
        if session.wants_read() {
            ready!(socket.poll_readable(context))?;
        }
        match ready!(Pin::new(stream).poll_read(context, buffer)) {
            // Treat a close without TLS's `close_notify` as a normal end, because many programs
            // omit that alert. HTTP messages and link frames state their lengths, so a truncation
            // is still detected.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
            read => Poll::Ready(read),
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Stream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check_entry(context)?;
        match &mut self.io {
            Io::Plain(socket) => Pin::new(socket).poll_write(context, bytes),
            Io::Tls(stream) => Pin::new(stream).poll_write(context, bytes),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.io {
            Io::Plain(socket) => Pin::new(socket).poll_flush(context),
            Io::Tls(stream) => Pin::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.io {
            Io::Plain(socket) => Pin::new(socket).poll_shutdown(context),
            Io::Tls(stream) => Pin::new(stream).poll_shutdown(context),
        }
    }
}

impl ActixStream for Stream {
    fn poll_read_ready(&self, context: &mut Context<'_>) -> Poll<io::Result<Ready>> {
        ActixStream::poll_read_ready(self.socket(), context)
    }

    fn poll_write_ready(&self, context: &mut Context<'_>) -> Poll<io::Result<Ready>> {
        ActixStream::poll_write_ready(self.socket(), context)
    }
}

impl<S: LinkStream> LinkStream for Stream<S> {
    fn reset(self: Box<Self>) {
        let socket = match self.io {
            Io::Plain(socket) => socket,
            Io::Tls(stream) => match *stream {
                TlsStream::Client(stream) => stream.into_inner().0,
                TlsStream::Server(stream) => stream.into_inner().0,
            },
        };
        Box::new(socket).reset();
    }

    fn is_encrypted(&self) -> bool {
        self.is_tls()
    }

    fn is_outdated(&self) -> bool {
        let entry = self.entry.as_ref();
        entry.is_some_and(|it| it.secrets.current().presented().map(PeerKey::id) != it.id)
    }
}

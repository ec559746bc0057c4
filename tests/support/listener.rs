//! The TCP listener of all tests that stand in for a server or occupy a port.
//!
//! A [`Listener`] alone is a silent server: the kernel completes connections, and nothing reads
//! them. [`Listener::serve`] hands each connection to a closure. [`super::scripted_http`] builds an
//! HTTP server on that.

use std::io;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use socket2::SockRef;

use super::ports::loopback;
use super::waiting::{TIMEOUT, eventually};

/// A listening socket. It holds its port until it is dropped.
#[derive(Debug)]
pub(crate) struct Listener(TcpListener);

impl Listener {
    /// Listens on a port of `127.0.0.1` that the system chooses.
    #[track_caller]
    pub(crate) fn on_any_port() -> Self {
        Self::at(loopback(0))
    }

    #[track_caller]
    pub(crate) fn at(address: impl Into<SocketAddr>) -> Self {
        let address = address.into();
        match Self::try_at(address) {
            Ok(listener) => listener,
            Err(error) => panic!("cannot listen at {address}: {error}"),
        }
    }

    pub(crate) fn try_at(address: impl Into<SocketAddr>) -> io::Result<Self> {
        TcpListener::bind(address.into()).map(Self)
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.0.local_addr().expect("a bound socket")
    }

    /// Waits for the next connection. Panics after [`TIMEOUT`].
    #[track_caller]
    pub(crate) fn accept(&self) -> TcpStream {
        self.0.set_nonblocking(true).expect("an open socket");
        let (stream, _) = eventually(TIMEOUT, "a client connects", || self.0.accept());
        self.0.set_nonblocking(false).expect("an open socket");
        // On some systems, a connection inherits the mode of its listener.
        stream.set_nonblocking(false).expect("an open socket");
        stream
    }

    /// Runs `handle` for each connection, on a thread of its own. An error ends only that
    /// connection, because it usually means that the client has closed it.
    pub(crate) fn serve(
        self,
        handle: impl Fn(TcpStream) -> io::Result<()> + Send + Sync + 'static,
    ) -> Server {
        self.serve_at_most(usize::MAX, handle)
    }

    /// Like [`Listener::serve`], but refuses all connections after the first `count`. The port is
    /// closed before the last connection is handled, so no later one can wait in the queue.
    pub(crate) fn serve_at_most(
        self,
        count: usize,
        handle: impl Fn(TcpStream) -> io::Result<()> + Send + Sync + 'static,
    ) -> Server {
        assert!(count > 0, "a server accepts at least one connection");
        let is_open = Arc::new(AtomicBool::new(true));
        let server = Server {
            address: self.address(),
            is_open: Arc::clone(&is_open),
        };
        let handle = Arc::new(handle);
        let spawn_handler = move |stream| {
            let handle = Arc::clone(&handle);
            thread::spawn(move || handle(stream));
        };
        thread::spawn(move || {
            let streams = self.0.incoming().flatten();
            let mut streams = streams.take_while(|_| is_open.load(Ordering::SeqCst));
            streams.by_ref().take(count - 1).for_each(&spawn_handler);
            let last = streams.next();
            is_open.store(false, Ordering::SeqCst);
            drop(self);
            last.into_iter().for_each(spawn_handler);
        });
        server
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        // A child that another test is spawning holds a copy of the socket until it calls `exec`.
        // On Linux, the shutdown stops that copy from listening too. Other systems reject it.
        let _ = SockRef::from(&self.0).shutdown(Shutdown::Both);
    }
}

/// A listener that is being served. It stops accepting connections when it is dropped. Connections
/// that are open by then last until their handlers return.
#[derive(Debug)]
#[must_use = "the server stops when it is dropped"]
pub(crate) struct Server {
    address: SocketAddr,
    is_open: Arc<AtomicBool>,
}

impl Server {
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if self.is_open.swap(false, Ordering::SeqCst) {
            // The connection wakes the accepting thread.
            let _ = TcpStream::connect_timeout(&self.address, TIMEOUT);
        }
    }
}

//! The socket options of connections between nodes, and the implementation of [`LinkStream`] for
//! TCP.

use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use socket2::SockRef;
use tokio::net::TcpStream;

use super::LinkStream;

/// The kernel accepts no more data while this many bytes wait to be sent. Without the limit the
/// kernel queues megabytes, which delay heartbeats and hide whether a transfer is moving.
#[cfg(target_os = "linux")]
const UNSENT_MAX_BYTES: u32 = 64 << 10;

/// Sets the options of a connection between two nodes, at either end.
///
/// On Linux, the kernel closes the connection if sent data stays unacknowledged for
/// `stall_timeout`. `None` also clears a timeout that the socket has inherited from its listener.
///
/// # Errors
/// If the socket rejects an option.
pub fn configure(stream: &TcpStream, stall_timeout: Option<Duration>) -> io::Result<()> {
    let socket = SockRef::from(stream);
    socket.set_tcp_nodelay(true)?;
    #[cfg(target_os = "linux")]
    {
        socket.set_tcp_user_timeout(stall_timeout)?;
        // Some sandboxed kernels lack this option, and the connection works without it.
        let _ = socket.set_tcp_notsent_lowat(UNSENT_MAX_BYTES);
    }
    #[cfg(not(target_os = "linux"))]
    let _ = stall_timeout;
    Ok(())
}

impl LinkStream for TcpStream {
    fn reset(self: Box<Self>) {
        if let Err(error) = self.set_zero_linger() {
            log::debug!("cannot reset a connection: {error}");
        }
    }

    fn poll_readable(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_read_ready(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_reset_is_an_error_at_the_other_end() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap());
        let near = Box::new(near.await.unwrap());
        let (mut far, _) = listener.accept().await.unwrap();
        near.reset();
        let error = far.read(&mut [0]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
    }
}

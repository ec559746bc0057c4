//! The byte stream of a connection to a node.

use std::fmt;

use tokio::io::{AsyncRead, AsyncWrite};

/// A TCP stream, with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

// The buffers of a stream stay out, because they may hold an access token.
impl fmt::Debug for dyn Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Stream")
    }
}

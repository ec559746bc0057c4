//! One keep-alive connection, which is opened again whenever it has been closed or has failed.

use std::io;
use std::pin::Pin;
use std::time::Duration;

use causet_client::internal::Stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, Sleep, sleep};

use super::framing::ResponseParser;
use crate::tools::admin::{NodeConnections, RequestError};

/// The time limit for a request, including the opening of its connection.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A request fails if its response is longer than this, so that a server cannot exhaust the
/// benchmark's memory.
const RESPONSE_MAX_BYTES: usize = 128 << 20;

/// The minimum free space in the input buffer before each read from the socket.
const READ_BYTES: usize = 2_048;

/// A keep-alive HTTP connection with a time limit for each request.
#[derive(Debug)]
pub(super) struct BenchConnection {
    wire: Wire,
    /// One timer serves all requests, because it is cheaper to postpone a timer than to start one.
    timer: Pin<Box<Sleep>>,
}

/// The socket of a connection, with its read buffer and its response parser.
#[derive(Debug, Default)]
struct Wire {
    /// The open socket between requests. A request in flight owns the socket, so abandoning the
    /// request closes the connection.
    idle: Option<Box<dyn Stream>>,
    input: Vec<u8>,
    response: ResponseParser,
    /// True once the current request may have reached the server.
    has_sent: bool,
}

impl BenchConnection {
    pub(super) fn new() -> Self {
        Self {
            wire: Wire::default(),
            timer: Box::pin(sleep(REQUEST_TIMEOUT)),
        }
    }

    /// Opens the connection ahead of its first request.
    pub(super) async fn open(&mut self, connector: &NodeConnections) -> Result<(), RequestError> {
        if self.wire.idle.is_none() {
            let stream = tokio::time::timeout(REQUEST_TIMEOUT, connector.connect()).await;
            let stream = stream.map_err(|_| RequestError::ConnectTimedOut(REQUEST_TIMEOUT))?;
            self.wire.idle = Some(stream?.stream);
        }
        Ok(())
    }

    /// Sends `request` and reads its [response](Self::response), or gives up at `deadline`.
    pub(super) async fn exchange(
        &mut self,
        connector: &NodeConnections,
        request: &[u8],
        deadline: Instant,
    ) -> Result<(), RequestError> {
        self.timer.as_mut().reset(deadline);
        tokio::select! {
            biased;
            result = self.wire.exchange(connector, request) => return result,
            () = &mut self.timer => {}
        }
        Err(if self.wire.has_sent {
            RequestError::TimedOut(REQUEST_TIMEOUT)
        } else {
            RequestError::ConnectTimedOut(REQUEST_TIMEOUT)
        })
    }

    /// Returns the response of the last exchange, which must have succeeded.
    pub(super) fn response(&self) -> &ResponseParser {
        &self.wire.response
    }
}

impl Wire {
    async fn exchange(
        &mut self,
        connector: &NodeConnections,
        request: &[u8],
    ) -> Result<(), RequestError> {
        self.has_sent = false;
        if let Some(stream) = self.idle.take() {
            // A server may close an idle connection at any time, silently or with a 408. The
            // request is then sent again on a new connection; all requests of the benchmark are
            // safe to repeat.
            match self.exchange_on(stream, request).await {
                Ok(()) if self.response.status == 408 => self.idle = None,
                Err(_) if self.input.is_empty() => {}
                result => return result,
            }
        }
        // Boxed because a handshake's future is large, and would be copied for every request.
        match Box::pin(connector.connect()).await {
            Ok(socket) => self.exchange_on(socket.stream, request).await,
            Err(RequestError::ConnectFailed(reason)) if self.has_sent => {
                Err(RequestError::Interrupted(reason))
            }
            Err(error) => Err(error),
        }
    }

    async fn exchange_on(
        &mut self,
        mut stream: Box<dyn Stream>,
        request: &[u8],
    ) -> Result<(), RequestError> {
        self.input.clear();
        self.response.reset();
        self.has_sent = true;
        let sent = async {
            stream.write_all(request).await?;
            stream.flush().await
        };
        let sent = sent.await;
        // The response is read even if sending failed: a server that refuses a long body responds
        // and closes before the whole request has been sent.
        let received = self.receive(&mut stream).await;
        received.map_err(|error| RequestError::Interrupted(error.to_string()))?;
        if sent.is_ok() && !self.response.closes {
            self.idle = Some(stream);
        }
        Ok(())
    }

    async fn receive(&mut self, stream: &mut Box<dyn Stream>) -> io::Result<()> {
        let unreadable =
            |reason| io::Error::other(format!("cannot read an HTTP response: {reason}"));
        while self.input.len() <= RESPONSE_MAX_BYTES {
            self.input.reserve(READ_BYTES);
            let has_ended = stream.read_buf(&mut self.input).await? == 0;
            if self
                .response
                .parse(&self.input, has_ended)
                .map_err(unreadable)?
            {
                return Ok(());
            }
            if has_ended {
                return Err(io::Error::other("the connection was closed"));
            }
        }
        Err(unreadable("it is too long"))
    }
}

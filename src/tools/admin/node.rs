//! The connections of a command to one node. The library `causet-client` opens the connections and
//! enforces the time limits of requests.

use std::cell::RefCell;
use std::time::Duration;

use causet_client::Fate;
use causet_client::internal::{self, Connection, Limits, Request, Socket};
use hyper::StatusCode;
use tokio::time::{Instant, timeout};

use super::credentials::Credentials;
use super::endpoint::Endpoint;
use super::error::{RequestError, STALL_TIMEOUT};

/// A connection that has been idle for this long is not reused. This is shorter than the time after
/// which a replica closes an idle connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns time limits that let a request run for as long as the replica makes progress.
pub(super) fn limits() -> Limits {
    Limits::until_stalled(STALL_TIMEOUT)
}

/// Opens and pools the connections to one node. Progress on any connection keeps the requests on
/// all of them from timing out, so a request may queue behind others on a slow network for any
/// length of time.
#[derive(Debug)]
pub(crate) struct NodeConnections {
    node: Endpoint,
    endpoint: internal::Endpoint,
    credentials: Credentials,
    /// The idle connections, with the time of their last use, oldest first.
    idle: RefCell<Vec<(Instant, Connection)>>,
}

impl NodeConnections {
    pub(crate) fn new(node: &Endpoint, credentials: &Credentials) -> Self {
        let tls = node.uses_tls().then(|| credentials.tls());
        Self {
            node: node.clone(),
            endpoint: internal::Endpoint::new(&node.to_string(), tls).sharing_progress(),
            credentials: credentials.clone(),
            idle: RefCell::default(),
        }
    }

    /// Opens a stream, for a caller that speaks HTTP itself. The caller sets the time limit.
    pub(crate) async fn connect(&self) -> Result<Socket, RequestError> {
        let socket = self.endpoint.connect(limits()).await?;
        let is_remote = socket
            .peer
            .is_some_and(|ip| !ip.to_canonical().is_loopback());
        if is_remote && !self.node.uses_tls() {
            self.credentials.record_exposure(&self.node.to_string());
        }
        Ok(socket)
    }

    /// Sends `request` exactly once. Returns the status, and the connection with the unread body.
    pub(super) async fn begin(
        &self,
        request: Request,
        connect_timeout: Duration,
    ) -> Result<(StatusCode, Connection), RequestError> {
        while let Some(mut connection) = self.take_idle() {
            match connection.begin(request.clone(), limits()).await {
                // The node had closed this idle connection, so the request was not sent and can use
                // another connection.
                Err(failure) if failure.write == Fate::DidNotHappen => {}
                result => return Ok((result?, connection)),
            }
        }
        let socket = timeout(connect_timeout, self.connect()).await;
        let socket = socket.map_err(|_| RequestError::ConnectTimedOut(connect_timeout))??;
        let mut connection = Connection::over(socket).await?;
        Ok((connection.begin(request, limits()).await?, connection))
    }

    /// Returns a connection to the pool for reuse. Its last response must have been read to the
    /// end.
    pub(super) fn keep(&self, connection: Connection) {
        self.idle.borrow_mut().push((Instant::now(), connection));
    }

    fn take_idle(&self) -> Option<Connection> {
        let mut idle = self.idle.borrow_mut();
        let expired = idle.partition_point(|(since, _)| since.elapsed() >= IDLE_TIMEOUT);
        idle.drain(..expired);
        Some(idle.pop()?.1)
    }
}

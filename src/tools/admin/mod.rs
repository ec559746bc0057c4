//! The HTTP client behind the operators' commands, such as `status`, `export` and `verify`.
//!
//! `AdminClient` has one typed method for each route that these commands call. It uses the
//! connections of `causet-client`, without its sessions. It never sends a request twice and never
//! follows redirects: each command has its own retry policy. It needs a running tokio runtime.
//!
//! The client presents its [`Credentials`] on every request. A response with status 401 or 403
//! never reaches a caller as a response: like a refused certificate, it becomes a `Denial`.
//!
//! The key commands, such as `get` and `put`, use the library's sessions instead, because they need
//! its failover.

mod cluster;
mod credentials;
mod denial;
mod endpoint;
mod error;
mod export;
mod keys;
mod level;
mod node;
mod response;
mod target;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use causet_client::internal::Connection;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::http::request::Builder;
use hyper::{Method, StatusCode};
use serde::de::DeserializeOwned;

pub(crate) use self::cluster::{ForgetOutcome, ViewOutcome};
pub use self::credentials::Credentials;
pub(crate) use self::credentials::exposure_warning;
pub(crate) use self::denial::{Denial, DenialKind};
pub use self::endpoint::{Endpoint, ParseEndpointError};
pub(crate) use self::error::{AdminError, RequestError, STALL_TIMEOUT};
pub(crate) use self::export::ExportStream;
pub(crate) use self::keys::{KeyRequest, KeyResponse};
pub(crate) use self::level::LevelOutcome;
pub(crate) use self::node::NodeConnections;
pub(crate) use self::response::Response;
pub(crate) use self::target::{NODE_HINT, Target, with_hint};
use crate::status::digest::Digest;
use crate::status::gauges::Gauges;
use crate::status::poll::ClusterResponses;

/// The default time limit for a request. A healthy replica responds within milliseconds.
pub(crate) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);

/// A request fails if its response body is longer than this. Exports are streamed and are exempt.
/// The longest responses are digests, with about 55 bytes for each entry of a vector clock.
const RESPONSE_MAX_BYTES: usize = 64 << 20;

/// Sends operators' requests to any replica. Clones share one connection pool.
#[derive(Clone)]
pub(crate) struct AdminClient {
    nodes: Rc<RefCell<HashMap<Endpoint, Rc<NodeConnections>>>>,
    credentials: Credentials,
    connect_timeout: Duration,
    /// The time limit for a whole request, from connecting to the end of the response body. `None`
    /// means that a request fails only after [`STALL_TIMEOUT`] without progress.
    timeout: Option<Duration>,
    reuses_connections: bool,
}

impl AdminClient {
    /// Like [`Self::with_credentials`], for plain HTTP without a token.
    pub(crate) fn new() -> Self {
        Self::with_credentials(&Credentials::default())
    }

    /// Returns a client that opens a new connection for each request, so that a request never fails
    /// because of a stale connection.
    pub(crate) fn with_credentials(credentials: &Credentials) -> Self {
        Self {
            reuses_connections: false,
            ..Self::pooled(DEFAULT_TIMEOUT, credentials)
        }
    }

    /// Returns a client that reuses connections, for commands that send many requests. The number
    /// of connections is not limited. `connect_timeout` includes the TLS handshake.
    pub(crate) fn pooled(connect_timeout: Duration, credentials: &Credentials) -> Self {
        Self {
            nodes: Rc::default(),
            credentials: credentials.clone(),
            connect_timeout,
            timeout: Some(DEFAULT_TIMEOUT),
            reuses_connections: true,
        }
    }

    pub(crate) fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// Returns a copy of this client that limits each request to `timeout`.
    pub(crate) fn with_timeout(&self, timeout: Duration) -> Self {
        Self {
            timeout: Some(timeout),
            ..self.clone()
        }
    }

    /// Returns a copy of this client whose requests may take any time. They still fail once the
    /// replica has made no progress for [`STALL_TIMEOUT`].
    pub(crate) fn without_timeout(&self) -> Self {
        Self {
            timeout: None,
            ..self.clone()
        }
    }

    fn connections(&self, node: &Endpoint) -> Rc<NodeConnections> {
        let new = || Rc::new(NodeConnections::new(node, &self.credentials));
        let mut nodes = self.nodes.borrow_mut();
        Rc::clone(nodes.entry(node.clone()).or_insert_with(new))
    }

    /// Returns a request with the token, if there is one.
    fn request(&self, method: Method, node: &Endpoint, path: &str) -> Builder {
        let request = Builder::new().method(method).uri(path);
        let request = request.header(HOST, node.to_string());
        match self.credentials.header() {
            Some(value) => request.header(AUTHORIZATION, value),
            None => request,
        }
    }

    /// Sends a request with an optional JSON body, and waits for the head of the response.
    async fn begin(
        &self,
        node: &Endpoint,
        request: Builder,
        body: Option<String>,
    ) -> Result<(StatusCode, Connection), RequestError> {
        let request = match body {
            Some(body) => request
                .header(CONTENT_TYPE, "application/json")
                .body(body.into()),
            None => request.body("".into()),
        };
        let request = request.map_err(|error| RequestError::ConnectFailed(error.to_string()))?;
        // Boxed because a handshake's future is large, and every caller's future would contain it.
        Box::pin(self.connections(node).begin(request, self.connect_timeout)).await
    }

    /// Reads the body of a response. Returns the response, or the denial that it expresses.
    async fn finish(
        &self,
        status: StatusCode,
        connection: &mut Connection,
    ) -> Result<Response, RequestError> {
        let mut body = Vec::new();
        while let Some(chunk) = connection.next_chunk(node::limits()).await? {
            if body.len() + chunk.len() > RESPONSE_MAX_BYTES {
                return Err(RequestError::Interrupted(
                    "the response is too long".to_owned(),
                ));
            }
            body.extend_from_slice(&chunk);
        }
        let response = Response {
            status: status.as_u16(),
            body: String::from_utf8_lossy(&body).into_owned(),
        };
        match Denial::of_response(&response, self.credentials.token_origin()) {
            Some(denial) => Err(denial.into()),
            None => Ok(response),
        }
    }

    /// Sends a request with an optional JSON body, and reads the whole response. An HTTP error
    /// status is not treated as a failure, unless it is a denial.
    async fn send(
        &self,
        node: &Endpoint,
        request: Builder,
        body: Option<String>,
    ) -> Result<Response, RequestError> {
        let exchange = Box::pin(async {
            let (status, mut connection) = self.begin(node, request, body).await?;
            let response = self.finish(status, &mut connection).await?;
            if self.reuses_connections {
                self.connections(node).keep(connection);
            }
            Ok(response)
        });
        match self.timeout {
            None => exchange.await,
            Some(limit) => tokio::time::timeout(limit, exchange)
                .await
                .unwrap_or(Err(RequestError::TimedOut(limit))),
        }
    }

    /// Sends a request to `path` on `node`, and returns the response even if its status is an
    /// error other than a denial.
    async fn call(
        &self,
        method: Method,
        node: &Endpoint,
        path: &str,
        body: Option<String>,
    ) -> Result<Response, AdminError> {
        let request = self.request(method, node, path);
        let response = self.send(node, request, body).await;
        response.map_err(|cause| AdminError::at(node, cause))
    }

    async fn get(&self, node: &Endpoint, path: &str) -> Result<Response, AdminError> {
        self.call(Method::GET, node, path, None).await
    }

    /// Sends a GET and parses the response, which must have status 200.
    async fn get_json<T: DeserializeOwned>(
        &self,
        node: &Endpoint,
        path: &str,
    ) -> Result<T, AdminError> {
        let response = self.get(node, path).await?;
        match serde_json::from_str(&response.body) {
            Ok(parsed) if response.status == 200 => Ok(parsed),
            _ => Err(AdminError::unexpected(node, response)),
        }
    }

    /// Returns the node's gauges, from the route that every release has.
    pub(crate) async fn gauges(&self, node: &Endpoint) -> Result<Gauges, AdminError> {
        Ok(Gauges::of_text(&self.get(node, "/metrics").await?.body))
    }

    /// Returns the node's summary of the writes and values that it has.
    pub(crate) async fn digest(&self, node: &Endpoint) -> Result<Digest, AdminError> {
        self.get_json(node, "/internal/v1/digest").await
    }

    /// Returns the reports that the node gathers from all members.
    pub(crate) async fn reports(&self, node: &Endpoint) -> Result<ClusterResponses, AdminError> {
        self.get_json(node, "/status?reports").await
    }
}

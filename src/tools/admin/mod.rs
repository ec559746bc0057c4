//! The HTTP client behind the operators' commands, such as `status`, `export` and `verify`.
//!
//! `AdminClient` has one typed method for each route that these commands call. It is built on
//! awc, so it reads chunked responses and works through a reverse proxy. It never retries and never
//! follows redirects: each command has its own retry policy. It must be created and used inside a
//! running `actix_rt::System`.
//!
//! The client presents its [`Credentials`] on every request. A response with status 401 or 403
//! never reaches a caller as a response: like a refused certificate, it becomes a `Denial`.
//!
//! The key commands (`get`, `put`, `delete` and `list`) use the `causet-client` library instead,
//! because they need its sessions and its failover.

mod cluster;
mod connector;
mod credentials;
mod denial;
mod endpoint;
mod error;
mod export;
mod keys;
mod progress;
mod response;
mod target;
#[cfg(test)]
mod tests;

use std::time::Duration;

use awc::ClientRequest;
use awc::http::Method;
use awc::http::header::AUTHORIZATION;
use serde::de::DeserializeOwned;

pub(crate) use self::cluster::{ForgetOutcome, ViewOutcome};
pub(crate) use self::connector::{NodeConnector, Stream};
pub use self::credentials::Credentials;
pub(crate) use self::credentials::exposure_warning;
pub(crate) use self::denial::{Denial, DenialKind};
pub use self::endpoint::{Endpoint, ParseEndpointError};
pub(crate) use self::error::{AdminError, RequestError};
pub(crate) use self::export::ExportStream;
pub(crate) use self::keys::{KeyRequest, KeyResponse};
pub(crate) use self::progress::STALL_TIMEOUT;
pub(crate) use self::response::Response;
pub(crate) use self::target::{NODE_HINT, Target, with_hint};
use crate::status::digest::Digest;
use crate::status::metrics::Metrics;
use crate::status::poll::ClusterResponses;

/// The default time limit for a request. A healthy replica responds within milliseconds.
pub(crate) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);

/// A request fails if its response body is longer than this. Exports are streamed and are exempt.
/// The longest responses are digests, with about 55 bytes for each entry of a vector clock.
const RESPONSE_MAX_BYTES: usize = 64 << 20;

/// Sends operators' requests to any replica. Clones share one connection pool.
#[derive(Clone)]
pub(crate) struct AdminClient {
    pools: connector::Pools,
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
            pools: connector::Pools::new(connect_timeout, credentials),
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

    fn request(&self, method: Method, node: &Endpoint, path: &str) -> ClientRequest {
        let request = self.pools.request(method, node, path);
        if self.reuses_connections {
            request
        } else {
            request.force_close()
        }
    }

    /// Adds the token to `request`, if there is one.
    fn authorize(&self, request: ClientRequest) -> ClientRequest {
        match self.credentials.header() {
            Some(value) => request.insert_header((AUTHORIZATION, value)),
            None => request,
        }
    }

    /// Returns the response with this status and body, or the denial that it expresses.
    fn unless_denied(&self, status: u16, body: &[u8]) -> Result<Response, RequestError> {
        let body = String::from_utf8_lossy(body).into_owned();
        let response = Response { status, body };
        match Denial::of_response(&response, self.credentials.token_origin()) {
            Some(denial) => Err(denial.into()),
            None => Ok(response),
        }
    }

    /// Sends a request with an optional JSON body, and reads the whole response. An HTTP error
    /// status is not treated as a failure, unless it is a denial.
    async fn send(
        &self,
        request: ClientRequest,
        body: Option<String>,
    ) -> Result<Response, RequestError> {
        let request = self.authorize(request);
        let progress = self.pools.progress(request.get_uri());
        // Boxed because awc's futures are large, and every caller's future would contain them.
        let exchange = Box::pin(async {
            let sent = match body {
                Some(body) => request.content_type("application/json").send_body(body),
                None => request.send(),
            };
            let mut response = sent
                .await
                .map_err(|error| RequestError::classify(error, self.connect_timeout))?;
            let body = response.body().limit(RESPONSE_MAX_BYTES).await;
            let body = body.map_err(|error| RequestError::Interrupted(error.to_string()))?;
            self.unless_denied(response.status().as_u16(), &body)
        });
        match self.timeout {
            None => progress.watch(exchange).await?,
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
        let response = self.send(request, body).await;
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

    /// Returns the node's Prometheus metrics.
    pub(crate) async fn metrics(&self, node: &Endpoint) -> Result<Metrics, AdminError> {
        Ok(Metrics::new(self.get(node, "/metrics").await?.body))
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

//! The steps that run around every handler. Before the handler, this module reads the body.
//! Afterwards it turns errors into responses, closes the connection if necessary, and records
//! metrics.
//!
//! Every route reads the body, even for a GET or an unknown path, because a connection with an
//! unread body cannot be reused. The steps are a wrapper function because middleware would box one
//! more future for each request.

use std::time::Duration;

use actix_http::ConnectionType;
use actix_web::http::header::{HeaderValue, RETRY_AFTER};
use actix_web::http::{Method, StatusCode};
use actix_web::web::{self, Data, Payload};
use actix_web::{HttpRequest, HttpResponse, Route};
use tokio::time::Instant;

use super::body::{self, BodyLimits, BodyTimeout};
use super::budget::BodyBudget;
use super::connection::ConnectionState;
use super::error::ApiError;
use super::handlers::operator;
use super::request::Request;
use super::state::{SharedState, Worker};
use crate::metrics::Metrics;

/// After rejecting a body, the server reads and discards up to this many times the body size limit.
/// Some clients read the response only after sending the whole body.
const DRAIN_FACTOR: usize = 4;

/// An async function that answers a [`Request`].
pub(super) trait Handler:
    AsyncFn(&Request<'_>) -> Result<HttpResponse, ApiError> + Clone + 'static
{
}

impl<H> Handler for H where
    H: AsyncFn(&Request<'_>) -> Result<HttpResponse, ApiError> + Clone + 'static
{
}

/// The kind of body that a route receives. It selects the size limit and the memory budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BodyKind {
    /// JSON from a client or operator.
    Client,
    /// A heartbeat, push or repair request from a peer.
    Peer,
    /// A client's request that a peer has forwarded. It counts against the memory budget for client
    /// requests, because it stays in memory for as long as the client waits.
    Forwarded,
    /// The body of a request for an unknown path. The server reads and discards it.
    Ignored,
}

/// The settings that all HTTP methods of one path share.
#[derive(Debug, Clone, Copy)]
pub(super) struct Endpoint {
    /// The `route` label in the request metrics.
    pub(super) label: &'static str,
    pub(super) body: BodyKind,
}

impl Endpoint {
    /// Returns an actix-web route that reads the body, calls `handler`, turns an error into a
    /// response, and records metrics.
    pub(super) fn to(self, handler: impl Handler) -> Route {
        web::to(
            move |http: HttpRequest, payload: Payload, worker: Data<Worker>| {
                let handler = handler.clone();
                async move {
                    let started = Instant::now();
                    let result = self.call(handler, &http, payload, &worker).await;
                    let response = self.finish(result, &http, &worker.shared);
                    if let Some(router) = worker.router() {
                        let metrics = router.handle().metrics();
                        self.record(metrics, http.method(), response.status(), started.elapsed());
                    }
                    response
                }
            },
        )
    }

    async fn call(
        self,
        handler: impl Handler,
        http: &HttpRequest,
        payload: Payload,
        worker: &Worker,
    ) -> Result<HttpResponse, ApiError> {
        let connection = http.conn_data::<ConnectionState>();
        if connection.is_some_and(ConnectionState::has_undeclared_body) {
            return Err(ApiError::BodyWithoutLength);
        }
        // The reservation lasts until the handler returns, so it covers parked requests.
        let mut reservation = self.budget(&worker.shared).reservation();
        let limits = self.body_limits(&worker.shared);
        let body = body::read(http.headers(), payload, limits, &mut reservation).await?;
        if self.body == BodyKind::Client && !body.is_empty() {
            body::check_encoding(http.headers())?;
        }
        let Some(router) = worker.router() else {
            return operator::while_loading(http);
        };
        let shared = &worker.shared;
        handler(&Request {
            http,
            body,
            router,
            shared,
        })
        .await
    }

    /// Converts a handler's error into an error response, sets `Retry-After`, and closes the
    /// connection if necessary.
    fn finish(
        self,
        result: Result<HttpResponse, ApiError>,
        http: &HttpRequest,
        shared: &SharedState,
    ) -> HttpResponse {
        let error = result.as_ref().err();
        let is_body_unread = error.is_some_and(ApiError::leaves_body_unread);
        let may_have_written =
            error.is_some_and(ApiError::may_have_applied) && !http.method().is_safe();
        let mut response = result.unwrap_or_else(ApiError::into_response);
        // Many HTTP libraries repeat a request automatically when they see this header.
        if response.status() == StatusCode::SERVICE_UNAVAILABLE && !may_have_written {
            response
                .headers_mut()
                .insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        // actix-web closes the connection after an upgrade offer, but would not announce that.
        if is_body_unread || http.head().connection_type() == ConnectionType::Upgrade {
            response
                .head_mut()
                .set_connection_type(ConnectionType::Close);
        }
        if is_body_unread && let Some(connection) = http.conn_data::<ConnectionState>() {
            connection.drain(DRAIN_FACTOR * self.body_limits(shared).bytes);
        }
        response
    }

    fn record(self, metrics: &Metrics, method: &Method, status: StatusCode, elapsed: Duration) {
        // A client can invent methods. These share one label, so that the number of series is
        // bounded.
        let known = ["GET", "PUT", "DELETE", "POST", "HEAD", "OPTIONS", "PATCH"];
        let method = known.into_iter().find(|it| *it == method.as_str());
        let labels = [self.label, method.unwrap_or("other"), status.as_str()];
        metrics.requests.with_label_values(&labels).inc();
        let latency = metrics.latency.with_label_values(&[self.label]);
        latency.observe(elapsed.as_secs_f64());
    }

    fn body_limits(self, shared: &SharedState) -> BodyLimits {
        let timeout = Duration::from_millis(shared.limits.client_timeout_ms);
        match self.body {
            BodyKind::Client | BodyKind::Ignored => BodyLimits {
                bytes: shared.limits.body_max_bytes,
                timeout: BodyTimeout::Total(timeout),
            },
            BodyKind::Peer | BodyKind::Forwarded => BodyLimits {
                bytes: shared.peer_body_max,
                timeout: BodyTimeout::Stall(timeout),
            },
        }
    }

    fn budget(self, shared: &SharedState) -> &BodyBudget {
        match self.body {
            BodyKind::Peer => &shared.peer_bodies,
            BodyKind::Client | BodyKind::Forwarded | BodyKind::Ignored => &shared.client_bodies,
        }
    }
}

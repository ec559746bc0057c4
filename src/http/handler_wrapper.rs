//! The steps that run around every handler. Before the handler, this module authorizes the request
//! and reads the body. Afterwards it turns errors into responses, closes the connection if
//! necessary, and records metrics.
//!
//! The body of an authorized request is always read, even for a GET or an unknown path, because a
//! connection with an unread body cannot be reused. The steps are a wrapper function because
//! middleware would box one more future for each request.

use std::cell::{OnceCell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use actix_http::ConnectionType;
use actix_web::body::{BodySize, MessageBody};
use actix_web::dev::{Payload, ServiceRequest, ServiceResponse};
use actix_web::http::header::{HeaderValue, RETRY_AFTER};
use actix_web::http::{Method, StatusCode, Version};
use actix_web::{HttpRequest, HttpResponse};
use futures::future::LocalBoxFuture;
use prometheus::{Histogram, IntCounter};
use tokio::time::Instant;

use super::access::{self, Caller};
use super::body::{self, BodyLimits, BodyTimeout};
use super::connection_state::ConnectionState;
use super::cors;
use super::error::{AccessRefusal, ApiError};
use super::handlers::operator;
use super::request::{self, Request};
use super::route::Route;
use super::state::{SharedState, Worker};
use crate::budget::BodyBudget;
use crate::metrics::Metrics;
use crate::service::Router;

/// After rejecting a body, the server reads and discards up to this many times the body size limit.
/// Some clients read the response only after sending the whole body.
const DRAIN_FACTOR: usize = 4;

/// A body above this size takes milliseconds to parse, so its request first lets the thread's other
/// tasks run.
const LARGE_BODY_BYTES: usize = 256 << 10;

/// An async function that answers a [`Request`].
pub(super) trait Handler:
    AsyncFn(&Request<'_>) -> Result<HttpResponse, ApiError> + 'static
{
}

impl<H> Handler for H where H: AsyncFn(&Request<'_>) -> Result<HttpResponse, ApiError> + 'static {}

/// A [`Handler`] whose type is erased, at the price of one allocation for each request.
trait BoxedHandler {
    fn answer<'a>(
        &'a self,
        request: &'a Request<'_>,
    ) -> LocalBoxFuture<'a, Result<HttpResponse, ApiError>>;
}

impl<H: Handler> BoxedHandler for H {
    fn answer<'a>(
        &'a self,
        request: &'a Request<'_>,
    ) -> LocalBoxFuture<'a, Result<HttpResponse, ApiError>> {
        Box::pin(self(request))
    }
}

/// A handler together with the steps that run around it, as the route table stores it.
pub(super) type RouteService = Rc<
    dyn Fn(
        ServiceRequest,
        Rc<Worker>,
    ) -> LocalBoxFuture<'static, actix_web::Result<ServiceResponse>>,
>;

/// The kind of body that a route receives. It selects the size limit and the memory budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BodyKind {
    /// JSON from a client or operator.
    Client,
    /// A peer's own request, such as a repair request or a poll for watched changes.
    Peer,
    /// A client's request that a peer has forwarded. It counts against the memory budget for client
    /// requests, because its body stays in memory for as long as the client waits.
    Forwarded,
    /// The body of a request for an unknown path. The server reads and discards the body.
    Ignored,
}

/// Runs the common steps around one handler: authorization, reading the body, and metrics.
#[derive(Debug)]
pub(super) struct HandlerWrapper {
    /// `None` if the handler answers requests with an unknown path or method.
    route: Option<Route>,
    /// The `route` label in the request metrics.
    label: String,
    body: BodyKind,
    /// A cache of this handler's request counters, by method and status. Without the cache, each
    /// request would need a hash and a lock to find its counter by label.
    counters: RefCell<Vec<((&'static str, StatusCode), IntCounter)>>,
    latency: OnceCell<Histogram>,
}

impl HandlerWrapper {
    pub(super) fn new(route: Option<Route>, label: String, body: BodyKind) -> Self {
        Self {
            route,
            label,
            body,
            counters: RefCell::default(),
            latency: OnceCell::new(),
        }
    }

    /// Returns a service that authorizes the request, reads the body, calls `handler`, turns an
    /// error into a response, and records metrics.
    pub(super) fn around(self, handler: impl Handler) -> RouteService {
        self.around_boxed(Box::new(handler))
    }

    fn around_boxed(self, handler: Box<dyn BoxedHandler>) -> RouteService {
        self.around_hot(async move |request: &Request<'_>| handler.answer(request).await)
    }

    /// Like [`Self::around`], but does not box the handler, which saves one allocation for each
    /// request. Only the most frequent routes use this method, because the wrapper is compiled
    /// again for each handler.
    pub(super) fn around_hot(self, handler: impl Handler) -> RouteService {
        let parts = Rc::new((self, handler));
        Rc::new(move |request, worker| {
            let parts = parts.clone();
            Box::pin(async move {
                let (this, handler) = &*parts;
                let started = Instant::now();
                let (http, payload) = request.into_parts();
                let result = this.call(handler, &http, payload, &worker).await;
                let response = this.finish(result, &http, &worker);
                if let Some(router) = worker.router() {
                    let metrics = router.handle().metrics();
                    this.record(metrics, http.method(), response.status(), started.elapsed());
                }
                Ok(ServiceResponse::new(http, response))
            })
        })
    }

    async fn call(
        &self,
        handler: &impl Handler,
        http: &HttpRequest,
        payload: Payload,
        worker: &Rc<Worker>,
    ) -> Result<HttpResponse, ApiError> {
        let caller = self.authorize(http, &worker.shared)?;
        if has_undeclared_body(http) {
            return Err(ApiError::BodyWithoutLength);
        }
        // The reservation lasts until the handler returns, so the body also counts while the
        // request waits for its dependencies.
        let reservation = self.budget(&worker.shared).reservation();
        let limits = self.body_limits(&worker.shared);
        let body = body::read(http.headers(), payload, limits, &reservation).await?;
        if self.body == BodyKind::Client && !body.is_empty() {
            body::check_encoding(http.headers())?;
        }
        if body.len() > LARGE_BODY_BYTES {
            worker.await_turn().await;
        }
        let Some(router) = worker.router() else {
            return operator::while_loading(http);
        };
        if self.route.is_some_and(Route::is_shed) {
            worker.shed(router)?;
        }
        let shared = &worker.shared;
        handler(&Request {
            http,
            caller,
            body,
            reservation,
            router,
            shared,
            warning: OnceCell::new(),
        })
        .await
    }

    fn authorize(&self, http: &HttpRequest, shared: &SharedState) -> Result<Caller, AccessRefusal> {
        let caller = if cors::is_forged(http, &shared.allowed_origins) {
            Err(AccessRefusal::ForeignOrigin)
        } else {
            access::authorize(self.route, http, &shared.security)
        };
        caller.inspect_err(|refusal| {
            if shared.refusal_log.allows(request::sender(http)) {
                // The log line omits the path, because a client may have put its token there.
                let method = method_label(http.method());
                let route = &self.label;
                let sender = request::sender_name(http);
                log::warn!("refused a request from {sender} ({method} {route}): {refusal}");
            }
        })
    }

    /// Converts a handler's error into an error response, sets `Retry-After`, and closes the
    /// connection if necessary.
    fn finish(
        &self,
        result: Result<HttpResponse, ApiError>,
        http: &HttpRequest,
        worker: &Worker,
    ) -> HttpResponse {
        let shared = &worker.shared;
        let error = result.as_ref().err();
        let is_body_unread = error.is_some_and(|error| {
            error.leaves_body_unread(body::is_declared(http.headers()) || has_undeclared_body(http))
        });
        let may_have_written =
            error.is_some_and(ApiError::may_have_applied) && !http.method().is_safe();
        let mut response =
            result.unwrap_or_else(|it| it.into_response(worker.router().map(Router::handle)));
        // Omit `Retry-After` if a write may have been applied, because many HTTP libraries repeat a
        // request automatically when they see this header.
        if response.status() == StatusCode::SERVICE_UNAVAILABLE && !may_have_written {
            response
                .headers_mut()
                .insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        // actix-web would use chunked encoding even for an HTTP/1.0 client, which cannot decode it.
        let ends_by_close =
            http.version() < Version::HTTP_11 && response.body().size() == BodySize::Stream;
        if ends_by_close {
            response.head_mut().no_chunking(true);
        }
        // actix-web closes the connection after a request with `Upgrade`, but would not send
        // `Connection: close` by itself.
        if is_body_unread
            || ends_by_close
            || http.head().connection_type() == ConnectionType::Upgrade
        {
            response
                .head_mut()
                .set_connection_type(ConnectionType::Close);
        }
        if is_body_unread && let Some(connection) = http.conn_data::<ConnectionState>() {
            connection.drain(DRAIN_FACTOR * self.body_limits(shared).bytes);
        }
        response
    }

    fn record(&self, metrics: &Metrics, method: &Method, status: StatusCode, elapsed: Duration) {
        let key = (method_label(method), status);
        let mut counters = self.counters.borrow_mut();
        let index = counters.iter().position(|(known, _)| *known == key);
        let index = index.unwrap_or_else(|| {
            let labels = [&self.label, key.0, status.as_str()];
            counters.push((key, metrics.requests.with_label_values(&labels)));
            counters.len() - 1
        });
        counters[index].1.inc();
        let latency =
            (self.latency).get_or_init(|| metrics.latency.with_label_values(&[&self.label]));
        latency.observe(elapsed.as_secs_f64());
    }

    fn body_limits(&self, shared: &SharedState) -> BodyLimits {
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

    fn budget<'a>(&self, shared: &'a SharedState) -> &'a BodyBudget {
        match self.body {
            BodyKind::Peer => &shared.peer_bodies,
            BodyKind::Client | BodyKind::Forwarded | BodyKind::Ignored => &shared.client_bodies,
        }
    }
}

fn has_undeclared_body(http: &HttpRequest) -> bool {
    let connection = http.conn_data::<ConnectionState>();
    connection.is_some_and(ConnectionState::has_undeclared_body)
}

/// Returns the metric label for `method`. All unknown methods share one label, so that clients
/// cannot create any number of series.
fn method_label(method: &Method) -> &'static str {
    let known = ["GET", "PUT", "DELETE", "POST", "HEAD", "OPTIONS", "PATCH"];
    let method = known.into_iter().find(|it| *it == method.as_str());
    method.unwrap_or("other")
}

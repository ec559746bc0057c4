//! The thin layer that speaks HTTP: parses, asks the actors, answers. Holds no protocol state.
//!
//! Routes are matched on the raw path, since a key may hold any character, percent-encoded. The
//! body is always read, also of GET: a request whose body is left unread costs its connection.

mod answer;
mod body;
mod budget;
mod complaints;
mod conditional;
mod connection;
mod cors;
mod export;
pub mod forward;
pub mod gateway;
pub(crate) mod identity;
pub mod internal;
mod kvs;
mod list;
mod operator;
mod pieces;
pub mod server;
mod shard;
mod unreadable;
mod view;

use actix_http::ConnectionType;
use actix_web::http::header::{ALLOW, CONTENT_LENGTH, HeaderValue, RETRY_AFTER};
use actix_web::http::{Method, StatusCode};
use actix_web::web::{self, Payload, ServiceConfig};
use actix_web::{HttpRequest, HttpResponse};

use answer::Problem;
use connection::Progress;
use forward::Forwarder;
use gateway::Gateway;

use crate::transport::Call;

/// Where a request goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Route<'a> {
    Kvs { raw_key: &'a str },
    List,
    View,
    Shard(ShardRoute<'a>),
    Health,
    Ready,
    Metrics,
    Digest,
    Export,
    Peer(Call),
}

/// Below `/shard/`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ShardRoute<'a> {
    Ids,
    OfThisNode,
    Members(&'a str),
    KeyCount(&'a str),
    AddMember(&'a str),
    Reshard,
    Status,
}

impl<'a> ShardRoute<'a> {
    fn of(name: &'a str, id: Option<&'a str>) -> Option<Self> {
        match (name, id) {
            ("ids", None) => Some(Self::Ids),
            ("node-shard-id", None) => Some(Self::OfThisNode),
            ("members", Some(id)) => Some(Self::Members(id)),
            ("key-count", Some(id)) => Some(Self::KeyCount(id)),
            ("add-member", Some(id)) => Some(Self::AddMember(id)),
            ("reshard", None) => Some(Self::Reshard),
            ("status", None) => Some(Self::Status),
            _ => None,
        }
    }

    fn label(self) -> &'static str {
        match self {
            Self::Ids => "/shard/ids",
            Self::OfThisNode => "/shard/node-shard-id",
            Self::Members(_) => "/shard/members",
            Self::KeyCount(_) => "/shard/key-count",
            Self::AddMember(_) => "/shard/add-member",
            Self::Reshard => "/shard/reshard",
            Self::Status => "/shard/status",
        }
    }

    fn allow(self) -> &'static str {
        match self {
            Self::Ids | Self::OfThisNode | Self::Members(_) | Self::KeyCount(_) | Self::Status => {
                "GET, HEAD"
            }
            Self::AddMember(_) | Self::Reshard => "PUT",
        }
    }
}

impl<'a> Route<'a> {
    fn of(path: &'a str) -> Option<Self> {
        let mut segments = path.strip_prefix('/')?.split('/');
        let route = match (segments.next()?, segments.next(), segments.next()) {
            ("kvs", Some(raw_key), None) if !raw_key.is_empty() => Self::Kvs { raw_key },
            ("kvs", None, None) => Self::List,
            ("view", None, None) => Self::View,
            ("shard", Some(name), id) if segments.next().is_none() => {
                Self::Shard(ShardRoute::of(name, id)?)
            }
            ("health", None, None) => Self::Health,
            ("ready", None, None) => Self::Ready,
            ("metrics", None, None) => Self::Metrics,
            ("internal", Some("v1"), Some(name)) if segments.next().is_none() => match name {
                "digest" => Self::Digest,
                "export" => Self::Export,
                name => Self::Peer(internal::call_named(name)?),
            },
            _ => return None,
        };
        Some(route)
    }

    /// Its label in the metrics.
    fn label(self) -> &'static str {
        match self {
            Self::Kvs { .. } => "/kvs",
            Self::List => "/kvs (list)",
            Self::View => "/view",
            Self::Shard(route) => route.label(),
            Self::Health => "/health",
            Self::Ready => "/ready",
            Self::Metrics => "/metrics",
            Self::Digest => "/internal/v1/digest",
            Self::Export => "/internal/v1/export",
            Self::Peer(call) => call.name(),
        }
    }

    fn allow(self) -> &'static str {
        match self {
            Self::Kvs { .. } | Self::View => "GET, HEAD, PUT, DELETE",
            Self::Shard(route) => route.allow(),
            Self::List
            | Self::Health
            | Self::Ready
            | Self::Metrics
            | Self::Digest
            | Self::Export => "GET, HEAD",
            Self::Peer(_) => "POST",
        }
    }
}

/// Adds every route of a replica to an actix-web application.
pub fn configure(config: &mut ServiceConfig, forwarder: Forwarder) {
    config
        .app_data(web::Data::new(forwarder))
        .default_service(web::to(answer_request));
}

async fn answer_request(
    request: HttpRequest,
    payload: Payload,
    forwarder: web::Data<Forwarder>,
) -> HttpResponse {
    let gateway = forwarder.gateway();
    let timer = tokio::time::Instant::now();
    let progress = request.conn_data::<Progress>();
    let route = Route::of(request.uri().path());
    let answered = if progress.is_none_or(Progress::is_announced) {
        dispatch(route, &request, payload, &forwarder).await
    } else {
        Err(Problem::BodyUnannounced)
    };
    let problem = answered.as_ref().err();
    let is_unread = problem.is_some_and(Problem::leaves_body_unread);
    let may_be_done = problem.is_some_and(Problem::may_be_done) && !request.method().is_safe();
    let mut response = answered.unwrap_or_else(Problem::into_response);
    if response.status() == StatusCode::SERVICE_UNAVAILABLE && !may_be_done {
        // Many HTTP libraries take this as leave to repeat the request by themselves.
        let soon = HeaderValue::from_static("1");
        response.headers_mut().insert(RETRY_AFTER, soon);
    }
    // The HTTP library closes a connection on which an upgrade was offered, and would not say so.
    if is_unread || request.head().connection_type() == ConnectionType::Upgrade {
        let head = response.head_mut();
        head.set_connection_type(ConnectionType::Close);
    }
    if let (true, Some(progress)) = (is_unread, progress) {
        progress.refuse(body::REFUSED_MAX * body_max(route, gateway));
    }
    let label = route.map_or("other", Route::label);
    gateway.count(label, request.method().as_str(), response.status().as_str());
    gateway.time(label, timer.elapsed());
    response
}

async fn dispatch(
    route: Option<Route<'_>>,
    request: &HttpRequest,
    payload: Payload,
    forwarder: &Forwarder,
) -> Result<HttpResponse, Problem> {
    let gateway = forwarder.gateway();
    let declared = request.headers().get(CONTENT_LENGTH);
    let declared = declared.and_then(|length| length.to_str().ok()?.parse().ok());
    let timeout_ms = gateway.limits().client_timeout_ms;
    // What is passed on is a client's, and held for as long as that waits.
    let for_peer = matches!(route, Some(Route::Peer(call)) if call != Call::Forward);
    let mut held = gateway.body_budget(for_peer).part();
    let limit = body_max(route, gateway);
    let body = body::read(payload, declared, limit, timeout_ms, &mut held).await?;
    let route = route.ok_or(Problem::NoSuchRoute)?;
    if !body.is_empty() && !matches!(route, Route::Peer(_)) {
        body::check_encoding(request.headers())?;
    }
    // The HTTP library leaves out the body of the answer.
    let method = match request.method() {
        &Method::HEAD => &Method::GET,
        method => method,
    };
    match (route, method) {
        (Route::Kvs { raw_key }, &(Method::GET | Method::PUT | Method::DELETE)) => {
            kvs::answer(request, raw_key, body, forwarder).await
        }
        (Route::List, &Method::GET) => list::answer(request, &body, forwarder).await,
        (Route::List, _) => Err(Problem::NoSuchRoute),
        (Route::Shard(ShardRoute::Ids), &Method::GET) => Ok(shard::ids(gateway)),
        (Route::Shard(ShardRoute::OfThisNode), &Method::GET) => Ok(shard::of_this_node(gateway)),
        (Route::Shard(ShardRoute::Members(id)), &Method::GET) => shard::members(id, gateway),
        (Route::Shard(ShardRoute::KeyCount(id)), &Method::GET) => {
            shard::key_count(id, forwarder).await
        }
        (Route::Shard(ShardRoute::AddMember(id)), &Method::PUT) => {
            shard::add_member(id, &body, gateway).await
        }
        (Route::Shard(ShardRoute::Reshard), &Method::PUT) => shard::reshard(&body, gateway).await,
        (Route::Shard(ShardRoute::Status), &Method::GET) => shard::status(gateway).await,
        (Route::View, &Method::GET) => view::read(gateway).await,
        (Route::View, &Method::PUT) => view::add(&body, gateway).await,
        (Route::View, &Method::DELETE) => view::remove(&body, gateway).await,
        (Route::Health, &Method::GET) => Ok(operator::health()),
        (Route::Ready, &Method::GET) => operator::ready(gateway).await,
        (Route::Metrics, &Method::GET) => Ok(operator::metrics(gateway)),
        (Route::Digest, &Method::GET) => operator::digest(gateway).await,
        (Route::Export, &Method::GET) => export::answer(gateway).await,
        (Route::Peer(call), &Method::POST) => internal::answer(call, request, body, gateway).await,
        (route, _) => Ok(method_not_allowed(route)),
    }
}

/// Longest body that is taken there.
fn body_max(route: Option<Route<'_>>, gateway: &Gateway) -> usize {
    match route {
        Some(Route::Peer(_)) => gateway.peer_body_max(),
        _ => gateway.limits().body_max_bytes,
    }
}

fn method_not_allowed(route: Route<'_>) -> HttpResponse {
    let mut response = Problem::MethodNotAllowed.into_response();
    let allow = HeaderValue::from_static(route.allow());
    response.headers_mut().insert(ALLOW, allow);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_one_segment_that_is_not_empty() {
        assert_eq!(
            Route::of("/kvs/a%2Fb"),
            Some(Route::Kvs { raw_key: "a%2Fb" })
        );
        assert_eq!(Route::of("/kvs"), Some(Route::List));
        for path in [
            "/kvs/",
            "/kvs/a/b",
            "/kvs/a/",
            "/view/",
            "/",
            "",
            "/internal/v1",
        ] {
            assert_eq!(Route::of(path), None, "{path}");
        }
    }
}

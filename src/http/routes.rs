//! The route table.
//!
//! actix-web percent-decodes a path before it matches routes, but the contract's paths are literal:
//! `/%76iew` is not `/view`. Every route therefore also has a guard on the raw path.

use std::cell::Cell;

use actix_web::dev::{AppService, HttpServiceFactory};
use actix_web::guard::{self, GuardContext};
use actix_web::http::Method;
use actix_web::http::header::HeaderValue;
use actix_web::web::{self, Data, ServiceConfig};
use actix_web::{HttpResponse, Resource, Scope};

use super::endpoint::{BodyKind, Endpoint, Handler};
use super::error::ApiError;
use super::handlers::{keys, list, operator, peer, shard, view};
use super::request::Request;
use super::state::{SharedState, Worker};
use crate::service::Router;
use crate::transport::{Call, http};

/// Registers all routes of a node on an actix-web application.
pub fn configure(config: &mut ServiceConfig, router: Router, shared: SharedState) {
    let router = Cell::new(Some(router));
    configure_worker(config, Worker::new(move || router.take(), shared));
}

/// Like [`configure`], for a worker whose node may not have started yet.
pub(super) fn configure_worker(config: &mut ServiceConfig, worker: Worker) {
    config.app_data(Data::new(worker));
    // Routes are tried in order, so the frequent ones come first and the patterns last.
    config.service(key_route());
    for call in Call::ALL {
        config.service(peer_route(call));
    }
    config
        .service(list_route())
        .service(
            path("/view")
                .get(view::read)
                .put(view::add)
                .delete(view::remove),
        )
        .service(path("/health").get(operator::health))
        .service(path("/ready").get(operator::ready))
        .service(path("/metrics").get(operator::metrics))
        .service(path("/internal/v1/digest").get(operator::digest))
        .service(path("/internal/v1/export").get(operator::export))
        .service(path("/internal/v1/survey").get(operator::survey))
        .service(path("/shard/ids").get(shard::ids))
        .service(path("/shard/node-shard-id").get(shard::own_shard))
        .service(path("/shard/status").get(shard::status))
        .service(path("/shard/reshard").put(shard::reshard))
        .service(path("/shard/members/{id:[^/]*}").get(shard::members))
        .service(path("/shard/key-count/{id:[^/]*}").get(shard::key_count))
        .service(path("/shard/add-member/{id:[^/]*}").put(shard::add_member))
        .default_service(UNKNOWN_PATH.to(no_such_route));
}

const UNKNOWN_PATH: Endpoint = Endpoint {
    label: "other",
    body: BodyKind::Ignored,
};

/// Returns the route for `/kvs/<key>`. It matches the path with a guard function, because the
/// pattern `/kvs/{key}` would make actix-web run a regular expression on every request.
fn key_route() -> Scope {
    let endpoint = Endpoint {
        label: "/kvs",
        body: BodyKind::Client,
    };
    web::scope("/kvs")
        .guard(guard::fn_guard(|context| is_key_path(raw_path(context))))
        .default_service(endpoint.to(keys::execute))
}

fn is_key_path(path: &str) -> bool {
    let key = path.strip_prefix("/kvs/");
    key.is_some_and(|key| !key.is_empty() && !key.contains('/'))
}

/// Returns the route for `GET /kvs`, which lists keys. Other methods on `/kvs` get 404 instead of
/// 405, because their routes need a key in the path.
fn list_route() -> Resource {
    let endpoint = Endpoint {
        label: "/kvs (list)",
        body: BodyKind::Client,
    };
    let routes = PathRoutes::new("/kvs", endpoint).get(list::list);
    routes.resource.default_service(endpoint.to(no_such_route))
}

fn peer_route(call: Call) -> PathRoutes {
    let endpoint = Endpoint {
        label: call.name(),
        body: match call {
            Call::Forward => BodyKind::Forwarded,
            Call::Write | Call::Join | Call::Report => BodyKind::Peer,
        },
    };
    let handler = async move |request: &Request<'_>| peer::call(request, call).await;
    PathRoutes::new(&http::path(call), endpoint).on(Method::POST, handler)
}

/// Returns a client or operator route that has no handlers yet. In metrics, the route's label is
/// the part of `pattern` before any `{parameter}`.
fn path(pattern: &'static str) -> PathRoutes {
    let endpoint = Endpoint {
        label: literal_prefix(pattern).trim_end_matches('/'),
        body: BodyKind::Client,
    };
    PathRoutes::new(pattern, endpoint)
}

/// Returns the part of a route pattern before its parameter.
fn literal_prefix(pattern: &str) -> &str {
    pattern
        .split_once('{')
        .map_or(pattern, |(prefix, _)| prefix)
}

fn raw_path<'a>(context: &'a GuardContext<'_>) -> &'a str {
    context.head().uri.path()
}

async fn no_such_route(_: &Request<'_>) -> Result<HttpResponse, ApiError> {
    Err(ApiError::NoSuchRoute)
}

/// The handlers of one path. Any other method gets a 405 that lists the registered methods.
struct PathRoutes {
    resource: Resource,
    endpoint: Endpoint,
    methods: Vec<Method>,
}

impl PathRoutes {
    fn new(pattern: &str, endpoint: Endpoint) -> Self {
        let prefix = literal_prefix(pattern).to_owned();
        let is_literal = guard::fn_guard(move |context| raw_path(context).starts_with(&prefix));
        Self {
            resource: web::resource(pattern).guard(is_literal),
            endpoint,
            methods: Vec::new(),
        }
    }

    /// Registers `handler` for GET and HEAD. actix-web omits the body of a response to HEAD.
    fn get(self, handler: impl Handler) -> Self {
        self.on(Method::GET, handler.clone())
            .on(Method::HEAD, handler)
    }

    fn put(self, handler: impl Handler) -> Self {
        self.on(Method::PUT, handler)
    }

    fn delete(self, handler: impl Handler) -> Self {
        self.on(Method::DELETE, handler)
    }

    fn on(mut self, method: Method, handler: impl Handler) -> Self {
        self.methods.push(method.clone());
        self.resource = self
            .resource
            .route(self.endpoint.to(handler).method(method));
        self
    }
}

impl HttpServiceFactory for PathRoutes {
    fn register(self, config: &mut AppService) {
        let methods: Vec<&str> = self.methods.iter().map(Method::as_str).collect();
        let allow = HeaderValue::try_from(methods.join(", ")).expect("method names are ASCII");
        let error = ApiError::MethodNotAllowed { allow };
        let fallback = self
            .endpoint
            .to(async move |_: &Request<'_>| Err(error.clone()));
        self.resource.default_service(fallback).register(config);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_exactly_one_non_empty_segment() {
        assert!(is_key_path("/kvs/a%2Fb"));
        for path in ["/kvs", "/kvs/", "/kvs/a/b", "/kvs/a/", "/%6Bvs/a", "/", ""] {
            assert!(!is_key_path(path), "{path}");
        }
    }
}

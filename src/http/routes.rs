//! The route table, which gives each [`Route`] its handler.
//!
//! Guard functions match the raw path. actix-web's patterns are not used, because they match the
//! percent-decoded path, and the contract's paths are literal: `/%76iew` is not `/view`. They would
//! also run a regular expression on every request for a key.

use std::cell::Cell;

use actix_web::HttpResponse;
use actix_web::guard::{self, Guard};
use actix_web::http::Method;
use actix_web::http::header::HeaderValue;
use actix_web::web::{self, Data, ServiceConfig};

use super::endpoint::{BodyKind, Endpoint};
use super::error::ApiError;
use super::handlers::{console, keys, list, operator, peer, readiness, shard, view, watch};
use super::request::Request;
use super::route::Route;
use super::state::{SharedState, Worker};
use crate::service::Router;
use crate::transport::Call;

/// Registers all routes of a node on an actix-web application.
pub fn configure(config: &mut ServiceConfig, router: Router, shared: SharedState) {
    let router = Cell::new(Some(router));
    configure_worker(config, Worker::new(move || router.take(), shared));
}

/// Like [`configure`], for a worker whose node may not have started yet.
pub(super) fn configure_worker(config: &mut ServiceConfig, worker: Worker) {
    config.app_data(Data::new(worker));
    for route in Route::ALL {
        let scope = web::scope("").guard(request_guard(route, Some(route.methods())));
        config.service(scope.default_service(handler(route)));
    }
    let paths = Route::ALL.chunk_by(|a, b| a.pattern() == b.pattern());
    // For every request but a browser's, `/` is an unknown path.
    for routes in paths.filter(|routes| routes[0] != Route::Console) {
        let scope = web::scope("").guard(request_guard(routes[0], None));
        config.service(scope.default_service(wrong_method(routes)));
    }
    let unknown_path = Endpoint {
        route: None,
        label: "other".into(),
        body: BodyKind::Ignored,
    };
    config.default_service(unknown_path.to(no_such_route));
}

fn handler(route: Route) -> actix_web::Route {
    let endpoint = Endpoint {
        route: Some(route),
        label: route.label().into(),
        body: match route {
            Route::Peer(Call::Forward) => BodyKind::Forwarded,
            Route::Peer(_) => BodyKind::Peer,
            _ => BodyKind::Client,
        },
    };
    match route {
        Route::ReadKey => endpoint.to(keys::read),
        Route::WriteKey => endpoint.to(keys::write),
        Route::Peer(call) => {
            endpoint.to(async move |request: &Request<'_>| peer::call(request, call).await)
        }
        Route::ListKeys => endpoint.to(list::list),
        Route::Watch => endpoint.to(watch::watch),
        Route::ReadView => endpoint.to(view::read),
        Route::AddToView => endpoint.to(view::add),
        Route::RemoveFromView => endpoint.to(view::remove),
        Route::Health => endpoint.to(operator::health),
        Route::Ready => endpoint.to(readiness::ready),
        Route::Metrics => endpoint.to(operator::metrics),
        Route::Digest => endpoint.to(operator::digest),
        Route::Export => endpoint.to(operator::export),
        Route::Survey => endpoint.to(operator::survey),
        Route::ShardIds => endpoint.to(shard::ids),
        Route::OwnShard => endpoint.to(shard::own_shard),
        Route::ShardStatus => endpoint.to(shard::status),
        Route::Reshard => endpoint.to(shard::reshard),
        Route::ShardMembers => endpoint.to(shard::members),
        Route::KeyCount => endpoint.to(shard::key_count),
        Route::AddMember => endpoint.to(shard::add_member),
        Route::Status => endpoint.to(operator::status),
        Route::Console => endpoint.to(console::page),
        Route::ConsoleFile => endpoint.to(console::file),
        Route::OpenApi => endpoint.to(console::openapi),
    }
}

/// Returns the handler for all other methods on the path that `routes` share.
fn wrong_method(routes: &[Route]) -> actix_web::Route {
    let methods = routes.iter().flat_map(|route| route.methods());
    let methods: Vec<&str> = methods.map(Method::as_str).collect();
    let allow = HeaderValue::try_from(methods.join(", ")).expect("method names are ASCII");
    let error = match routes[0] {
        // The routes for the other methods on `/kvs` need a key in the path.
        Route::ListKeys => ApiError::NoSuchRoute,
        _ => ApiError::MethodNotAllowed { allow },
    };
    let endpoint = Endpoint {
        route: None,
        label: routes[0].label().into(),
        body: BodyKind::Client,
    };
    endpoint.to(async move |_: &Request<'_>| Err(error.clone()))
}

async fn no_such_route(_: &Request<'_>) -> Result<HttpResponse, ApiError> {
    Err(ApiError::NoSuchRoute)
}

/// Returns a guard for the path of `route` and for `methods`. `None` stands for any method.
fn request_guard(route: Route, methods: Option<&'static [Method]>) -> impl Guard {
    let pattern = PathPattern::new(&route.pattern());
    guard::fn_guard(move |context| {
        let head = context.head();
        methods.is_none_or(|it| it.contains(&head.method))
            && pattern.matches(head.uri.path())
            && (route != Route::Console || console::accepts_html(&head.headers))
    })
}

/// A parsed [`Route::pattern`]. Each variant holds the part before the parameter.
enum PathPattern {
    Exact(String),
    /// A key follows, which cannot be empty.
    Key(String),
    /// An ID follows. The handler treats an empty one like any other unknown ID.
    Id(String),
}

impl PathPattern {
    fn new(pattern: &str) -> Self {
        match pattern.split_once('{') {
            None => Self::Exact(pattern.to_owned()),
            Some((start, "key}")) => Self::Key(start.to_owned()),
            Some((start, _)) => Self::Id(start.to_owned()),
        }
    }

    fn matches(&self, path: &str) -> bool {
        let segment = |start: &str| path.strip_prefix(start).filter(|it| !it.contains('/'));
        match self {
            Self::Exact(whole) => path == whole,
            Self::Key(start) => segment(start).is_some_and(|key| !key.is_empty()),
            Self::Id(start) => segment(start).is_some(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_exactly_one_non_empty_segment() {
        let pattern = PathPattern::new(&Route::ReadKey.pattern());
        assert!(pattern.matches("/kvs/a%2Fb"));
        for path in ["/kvs", "/kvs/", "/kvs/a/b", "/kvs/a/", "/%6Bvs/a", "/", ""] {
            assert!(!pattern.matches(path), "{path}");
        }
    }

    /// Otherwise a 405 would list only some of the path's methods.
    #[test]
    fn the_routes_of_one_path_are_adjacent() {
        let mut patterns = Vec::from(Route::ALL.map(Route::pattern));
        patterns.dedup();
        let distinct = std::collections::BTreeSet::from_iter(&patterns);
        assert_eq!(patterns.len(), distinct.len());
    }
}

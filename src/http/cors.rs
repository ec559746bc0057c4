//! CORS, which lets scripts in web pages from the allowed origins call this node, and no others.

use actix_cors::Cors;
use actix_web::http::Method;
use actix_web::http::header::{
    AUTHORIZATION, CONTENT_TYPE, HOST, ORIGIN, RETRY_AFTER, WWW_AUTHENTICATE,
};
use actix_web::{HttpMessage, HttpRequest};

use super::request::{LAST_EVENT_ID, PREFER};
use super::response::CAUSAL_METADATA;
use crate::config::ANY_ORIGIN;

/// How long a browser may cache a preflight response, in seconds.
const MAX_AGE: usize = 3_600;

/// Returns middleware that lets scripts from `origins` use every route and read the
/// `Causal-Metadata`, `Retry-After` and `WWW-Authenticate` headers. The middleware answers a
/// preflight itself, so a preflight needs no token.
pub(crate) fn allowing(origins: &[String]) -> Cors {
    let cors = Cors::default()
        .allowed_methods([
            Method::GET,
            Method::HEAD,
            Method::PUT,
            Method::PATCH,
            Method::DELETE,
            Method::POST,
        ])
        .allowed_headers([
            AUTHORIZATION,
            CONTENT_TYPE,
            CAUSAL_METADATA,
            PREFER,
            LAST_EVENT_ID,
        ])
        .expose_headers([CAUSAL_METADATA, RETRY_AFTER, WWW_AUTHENTICATE])
        .max_age(MAX_AGE);
    if origins.iter().any(|origin| origin == ANY_ORIGIN) {
        return cors.allow_any_origin().send_wildcard();
    }
    origins
        .iter()
        .fold(cors, |cors, origin| cors.allowed_origin(origin))
}

/// True for a POST from a web page of an origin that is neither this node nor among `origins`. A
/// browser sends such a request without a preflight, unless its body is declared as JSON.
pub(super) fn is_forged(request: &HttpRequest, origins: &[String]) -> bool {
    if request.method() != Method::POST {
        return false;
    }
    let header = |name: &str| {
        request
            .headers()
            .get(name)
            .map(|it| it.to_str().unwrap_or(""))
    };
    let Some(origin) = header(ORIGIN.as_str()) else {
        return false;
    };
    let host = origin.split_once("://").map(|it| it.1);
    let is_own = host.is_some() && host == header(HOST.as_str())
        || header("sec-fetch-site") == Some("same-origin");
    let is_allowed = origins.iter().any(|it| it == origin || it == ANY_ORIGIN);
    let is_json = request
        .content_type()
        .eq_ignore_ascii_case("application/json");
    !(is_own || is_allowed || is_json)
}

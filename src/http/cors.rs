//! CORS, which lets scripts in web pages from other origins call this node.

use actix_cors::Cors;
use actix_web::http::Method;
use actix_web::http::header::{AUTHORIZATION, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};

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

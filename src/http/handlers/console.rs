//! The files that are embedded in the binary: the web console and the OpenAPI description.

use actix_web::HttpResponse;
use actix_web::http::header::{
    ACCEPT, CACHE_CONTROL, CONTENT_SECURITY_POLICY, HeaderMap, REFERRER_POLICY, VARY,
    X_CONTENT_TYPE_OPTIONS,
};

use crate::http::error::ApiError;
use crate::http::request::Request;
use crate::http::target;

/// The console's content security policy: the console may only load its own files and call its own
/// node. The browser refuses inline code and every conversion of a string to markup, so a stored
/// key or value cannot become code or markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; \
                      frame-ancestors 'none'; require-trusted-types-for 'script'";

/// Embeds the named files of `src/console/` and the JavaScript client library, as a slice of (name,
/// contents) pairs.
macro_rules! console_files {
    ($($name:literal),* $(,)?) => {
        &[
            ("causet.js", include_str!("../../../clients/js/causet.js")),
            $(($name, include_str!(concat!("../../console/", $name)))),*
        ]
    };
}

/// The files below `/console/`.
const FILES: &[(&str, &str)] = console_files![
    "access.js",
    "activity.js",
    "alarm.js",
    "app.js",
    "base.css",
    "causality-view.js",
    "causality.css",
    "charts.js",
    "clocks.js",
    "cluster-view.js",
    "cluster.css",
    "collections.js",
    "controls.css",
    "dom.js",
    "draft.js",
    "editor.js",
    "experiment.js",
    "format.js",
    "icon.svg",
    "key-facts.js",
    "keys-view.js",
    "keys.css",
    "listing.js",
    "monitor.js",
    "patches.js",
    "queues.js",
    "redis-keys.js",
    "redis-view.js",
    "redis.css",
    "route.js",
    "sign-in.js",
    "tabs.js",
    "usage-view.js",
    "usage.css",
    "usage.js",
    "values.js",
    "widgets.js",
];

/// True if the request names HTML in its `Accept` header, as a browser does when it opens a page.
pub(in crate::http) fn accepts_html(headers: &HeaderMap) -> bool {
    let lines = headers.get_all(ACCEPT).filter_map(|it| it.to_str().ok());
    let mut ranges = lines.flat_map(|line| line.split([',', ';']));
    ranges.any(|range| range.trim().eq_ignore_ascii_case("text/html"))
}

/// `GET /`: the console's only page.
pub(in crate::http) async fn page(_: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let mut response = embedded("index.html", include_str!("../../console/index.html"));
    response.headers_mut().append(VARY, ACCEPT.into());
    Ok(response)
}

/// `GET /console/<file>`: a script, style sheet or image of the console.
pub(in crate::http) async fn file(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let wanted = target::last_segment(request.http.uri());
    let file = FILES.iter().find(|(name, _)| *name == wanted);
    let (name, contents) = file.ok_or(ApiError::NoSuchRoute)?;
    Ok(embedded(name, contents))
}

/// `GET /openapi.json`: the description of all public routes.
pub(in crate::http) async fn openapi(_: &Request<'_>) -> Result<HttpResponse, ApiError> {
    Ok(embedded("openapi.json", include_str!("../openapi.json")))
}

fn embedded(name: &str, contents: &'static str) -> HttpResponse {
    HttpResponse::Ok()
        .content_type(media_type(name))
        // Caching is off, because a cached script could be from another release than the page.
        .insert_header((CACHE_CONTROL, "no-store"))
        .insert_header((CONTENT_SECURITY_POLICY, POLICY))
        .insert_header((X_CONTENT_TYPE_OPTIONS, "nosniff"))
        .insert_header((REFERRER_POLICY, "no-referrer"))
        .body(contents)
}

fn media_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("svg") => "image/svg+xml",
        Some("json") => "application/json",
        _ => "text/plain; charset=utf-8",
    }
}

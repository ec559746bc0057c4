//! Creates the Prometheus time series of the request metrics at startup, with the value 0.
//!
//! All combinations of route, method and status would make thousands of series. The table below
//! therefore lists only the statuses that each route can return for its supported methods. Other
//! combinations, such as a wrong method, get a series when the first such response is sent.

use crate::metrics::Metrics;

/// Each row holds a route's label, a method, and the statuses of the responses to that method.
#[rustfmt::skip] // One route and method per line, so that it reads as a table.
pub(super) const RESPONSES: &[(&str, &str, &str)] = &[
    ("/kvs", "GET", "200 400 401 403 404 408 413 415 503"),
    ("/kvs", "PUT", "200 201 400 401 403 408 409 412 413 415 503 507"),
    ("/kvs", "PATCH", "200 201 400 401 403 404 408 409 412 413 415 503 507"),
    ("/kvs", "DELETE", "200 400 401 403 404 408 409 412 413 415 503 507"),
    ("/kvs (list)", "GET", "200 400 401 403 408 413 415 503"),
    ("/batch/get", "POST", "200 400 401 403 408 413 415 503"),
    ("/batch/write", "POST", "200 400 401 403 408 413 415 503 507"),
    ("/watch", "GET", "200 400 401 403 408 413 415 503"),
    ("/usage", "GET", "200 400 401 403 503"),
    ("/view", "GET", "200 401 403 503"),
    ("/view", "PUT", "200 201 400 401 403 503"),
    ("/view", "DELETE", "200 400 401 403 404 503"),
    ("/level", "GET", "200 401 403 503"),
    ("/losses", "DELETE", "200 401 403 503"),
    ("/health", "GET", "200"),
    ("/ready", "GET", "200 503"),
    ("/metrics", "GET", "200 401 403"),
    ("/internal/v1/digest", "GET", "200 401 403 503"),
    ("/internal/v1/export", "GET", "200 401 403 503"),
    ("/internal/v1/survey", "GET", "200 401 403 503"),
    ("/shard/ids", "GET", "200 401 403 503"),
    ("/shard/node-shard-id", "GET", "200 401 403 503"),
    ("/shard/status", "GET", "200 401 403 503"),
    ("/shard/reshard", "PUT", "200 400 401 403 503 507"),
    ("/shard/members", "GET", "200 401 403 404 503"),
    ("/shard/key-count", "GET", "200 401 403 404 503"),
    ("/shard/add-member", "PUT", "200 400 401 403 404 503"),
    ("/status", "GET", "200 401 403 503"),
    ("/redis", "GET", "200 400 401 403 503"),
    ("/redis/take-over", "PUT", "200 400 401 403 409 503"),
    ("/redis/promote", "PUT", "200 401 403 409 503"),
    ("/redis/resume", "PUT", "200 401 403 409 503"),
    ("/", "GET", "200 403"),
    ("/console", "GET", "200 403 404"),
    ("/openapi.json", "GET", "200 403"),
    ("write", "POST", "200 400 403 408 413 421 503"),
    ("join", "POST", "200 400 403 408 413 421 503"),
    ("forward", "POST", "200 400 403 408 413 421 503"),
    ("report", "POST", "200 400 403 408 413 421 503"),
    ("feeds", "POST", "200 400 403 408 413 421 503"),
    ("inspect", "POST", "200 400 403 408 413 421 503"),
    ("dismiss", "POST", "200 400 403 408 413 421 503"),
    ("other", "GET", "401 403 404"),
    ("other", "PUT", "401 403 404"),
    ("other", "DELETE", "401 403 404"),
    ("other", "POST", "401 403 404"),
];

/// Creates the request counters and the latency histograms of all routes.
pub fn start_request_series(metrics: &Metrics) {
    for (route, method, statuses) in RESPONSES {
        metrics.latency.with_label_values(&[route]);
        for status in statuses.split(' ') {
            metrics.requests.with_label_values(&[route, method, status]);
        }
    }
}

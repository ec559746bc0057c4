//! For operators, probes and tools: contract §5.

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use actix_web::http::header::{CONTENT_TYPE, HeaderValue};

use super::answer::{Problem, json};
use super::gateway::Gateway;
use crate::core::clock::{Clock, Floor};
use crate::core::holding::Holding;
use crate::core::wire::Status;
use crate::messages::causality::Refusal;

/// The process lives.
pub(super) fn health() -> HttpResponse {
    json(StatusCode::OK, r#"{"status":"up"}"#.to_owned())
}

/// Clients are answered.
pub(super) async fn ready(gateway: &Gateway) -> Result<HttpResponse, Problem> {
    let refusal = match gateway.status().await? {
        Status::Serving => {
            return Ok(json(StatusCode::OK, r#"{"status":"ready"}"#.to_owned()));
        }
        Status::Starting => Refusal::Starting,
        Status::Removed => Refusal::Removed,
        Status::Stopping => Refusal::Stopping,
    };
    Err(Problem::Refused(refusal))
}

/// Everything that is counted.
pub(super) fn metrics(gateway: &Gateway) -> HttpResponse {
    gateway.metrics().measure_process();
    let mut response = HttpResponse::Ok().body(gateway.metrics_text());
    let format = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    response.headers_mut().insert(CONTENT_TYPE, format);
    response
}

/// What this replica has, to compare replicas by.
pub(super) async fn digest(gateway: &Gateway) -> Result<HttpResponse, Problem> {
    let report = gateway.digest().await?;
    let (mut unstable, mut watermark) = (Clock::default(), Floor::default());
    let kept = |holding: &&Holding| holding.slots.meets(&report.kept);
    for holding in report.holdings.iter().filter(kept) {
        watermark.merge(&holding.covered.floor);
        for write in holding.unstable_writes() {
            unstable.raise(write.stream, write.stamp);
        }
    }
    let clock = unstable.iter();
    let clock: Vec<String> = clock
        .map(|(stream, stamp)| format!(r#""{}":{stamp}"#, stream.writer()))
        .collect();
    let floors = watermark.iter();
    let floors: Vec<String> = floors
        .map(|(m, stamp)| format!(r#""{m}":{stamp}"#))
        .collect();
    let group = report.stream.map(|stream| stream.group.to_string());
    let sizes = report.summary;
    let directory = gateway.directory();
    let directory = directory.map(|id| format!(r#","directory":"{id}""#));
    let body = format!(
        r#"{{"domain":"{}","clock":{{{}}},"floors":{{{}}},"hash":"{:016x}","keys":{},"tombstones":{},"bytes":{}{}}}"#,
        group.as_deref().unwrap_or("none"),
        clock.join(","),
        floors.join(","),
        sizes.hash,
        sizes.keys,
        sizes.tombstones,
        sizes.bytes,
        directory.unwrap_or_default()
    );
    Ok(json(StatusCode::OK, body))
}

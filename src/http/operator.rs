//! For operators, probes and tools: contract §5.

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use actix_web::http::header::{CONTENT_TYPE, HeaderValue};

use super::answer::{Problem, json};
use super::gateway::Gateway;
use crate::core::causality::clock::{Clock, Watermark};
use crate::core::causality::range_state::RangeState;
use crate::core::wire::ServingStatus;
use crate::messages::causality::ClientRefusal;

/// The process lives.
pub(super) fn health() -> HttpResponse {
    json(StatusCode::OK, r#"{"status":"up"}"#.to_owned())
}

/// Clients are answered.
pub(super) async fn ready(gateway: &Gateway) -> Result<HttpResponse, Problem> {
    let refusal = match gateway.status().await? {
        ServingStatus::Serving => {
            return Ok(json(StatusCode::OK, r#"{"status":"ready"}"#.to_owned()));
        }
        ServingStatus::Starting => ClientRefusal::Starting,
        ServingStatus::Removed => ClientRefusal::Removed,
        ServingStatus::Stopping => ClientRefusal::Stopping,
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
    let (mut unstable, mut watermark) = (Clock::default(), Watermark::default());
    let kept = |range_state: &&RangeState| range_state.slots.intersects(&report.owned_slots);
    for range_state in report.range_states.iter().filter(kept) {
        watermark.merge(&range_state.coverage.watermark);
        for write in range_state.unstable_writes() {
            unstable.raise(write.writer, write.timestamp);
        }
    }
    let clock = unstable.iter();
    let clock: Vec<String> = clock
        .map(|(stream, timestamp)| format!(r#""{}":{timestamp}"#, stream.label()))
        .collect();
    let watermarks = watermark.iter();
    let watermarks: Vec<String> = watermarks
        .map(|(m, timestamp)| format!(r#""{m}":{timestamp}"#))
        .collect();
    let group = report.writer.map(|stream| stream.range.to_string());
    let sizes = report.summary;
    let directory = gateway.directory();
    let directory = directory.map(|id| format!(r#","directory":"{id}""#));
    let body = format!(
        r#"{{"domain":"{}","clock":{{{}}},"floors":{{{}}},"hash":"{:016x}","keys":{},"tombstones":{},"bytes":{}{}}}"#,
        group.as_deref().unwrap_or("none"),
        clock.join(","),
        watermarks.join(","),
        sizes.hash,
        sizes.keys,
        sizes.tombstones,
        sizes.bytes,
        directory.unwrap_or_default()
    );
    Ok(json(StatusCode::OK, body))
}

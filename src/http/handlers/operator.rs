//! Routes for operators, health probes and tools (contract §5).

use actix_web::http::StatusCode;
use actix_web::http::header::{HeaderName, HeaderValue};
use actix_web::{HttpRequest, HttpResponse};
use bytes::Bytes;
use futures::{StreamExt, stream};
use serde::{Serialize, Serializer};
use serde_json::json;

use crate::core::request::ClientRefusal;
use crate::http::audit;
use crate::http::connection_state::ConnectionState;
use crate::http::error::ApiError;
use crate::http::request::Request;
use crate::http::response::{self, CHUNK_BYTES};
use crate::metrics::as_gauge;
use crate::security::tokens::Grants;
use crate::service::{ServiceError, admin, export};
use crate::status::slot_clocks::SlotClocks;
use crate::time::SystemClock;
use crate::transport::http::DIRECTORY_HEADER;

/// `GET /health`: succeeds whenever the process is running.
pub(in crate::http) async fn health(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let mut response = up();
    // A starting node sends this header to find out whether its data directory is a copy of this
    // node's directory.
    if let Some(asked) = request.http.headers().get(DIRECTORY_HEADER) {
        let is_own = (request.handle().directory_id()).is_some_and(|own| *asked == *own);
        let answer = HeaderValue::from_static(if is_own { "true" } else { "false" });
        let name = HeaderName::from_static(DIRECTORY_HEADER);
        response.headers_mut().insert(name, answer);
    }
    Ok(response)
}

fn up() -> HttpResponse {
    response::json(StatusCode::OK, &json!({ "status": "up" }))
}

/// Answers any request while the node is loading its data directory. The process is alive, so a
/// liveness probe must not restart the node.
pub(in crate::http) fn while_loading(request: &HttpRequest) -> Result<HttpResponse, ApiError> {
    match request.uri().path() {
        "/health" => Ok(up()),
        "/ready" => Err(ApiError::CannotStart(
            "it is loading its data directory".to_owned(),
        )),
        _ => Err(ServiceError::Refused(ClientRefusal::Starting).into()),
    }
}

/// `GET /metrics`: all metrics in the Prometheus text format.
pub(in crate::http) async fn metrics(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    measure(request).await;
    Ok(HttpResponse::Ok()
        .content_type("text/plain; version=0.0.4; charset=utf-8")
        .body(request.handle().metrics_text()))
}

/// Updates the gauges that are computed on demand, just before the metrics are read.
pub(super) async fn measure(request: &Request<'_>) {
    let metrics = request.handle().metrics();
    let shared = request.shared();
    metrics.measure_process().await;
    crate::http::credential_metrics::report(&shared.security, metrics);
    if let Some(connections) = &shared.connections {
        connections.report(metrics);
    }
    for (source, budget) in [
        ("client", &shared.client_bodies),
        ("peer", &shared.peer_bodies),
    ] {
        let gauge = metrics.body_bytes.with_label_values(&[source]);
        gauge.set(as_gauge(budget.used()));
    }
    let unsent = shared.responses.used() + shared.events.used();
    metrics.response_bytes.set(as_gauge(unsent));
}

/// `GET /status`: the state of all members, and an assessment of the cluster's health. If the query
/// string is `reports`, returns each member's raw status report instead, which `causet status`
/// uses.
pub(in crate::http) async fn status(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    measure(request).await;
    let poll = &request.shared().status_poll;
    if request.http.query_string() == "reports" {
        let responses = request.router().reports(poll).await?;
        return Ok(response::json(StatusCode::OK, &*responses));
    }
    let body = request.router().status(poll, &SystemClock).await?;
    Ok(response::json(StatusCode::OK, &body))
}

/// The JSON form of [`admin::ReplicaDigest`].
#[derive(Debug, Serialize)]
struct DigestBody<'a> {
    #[serde(rename = "domain")]
    shard_range: String,
    #[serde(rename = "clock", serialize_with = "as_object")]
    unstable_writes: Vec<(String, u64)>,
    #[serde(rename = "floors", serialize_with = "as_object")]
    watermarks: Vec<(String, u64)>,
    slots: &'a SlotClocks,
    hash: String,
    keys: u64,
    tombstones: u64,
    bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    directory: Option<&'a str>,
}

fn as_object<S: Serializer>(pairs: &[(String, u64)], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(pairs.iter().map(|(name, number)| (name, number)))
}

/// `GET /internal/v1/digest`: a summary of this node's data, for comparing replicas.
pub(in crate::http) async fn digest(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let digest = admin::replica_digest(request.handle()).await?;
    let writes = digest.unstable_writes.iter();
    let writes = writes.map(|(writer, last)| (writer.label().to_string(), last.as_u64()));
    let watermarks = digest.watermark.iter();
    let watermarks = watermarks.map(|(member, mark)| (member.to_string(), mark.as_u64()));
    let body = DigestBody {
        shard_range: digest
            .shard_range
            .map_or_else(|| "none".to_owned(), |it| it.to_string()),
        unstable_writes: writes.collect(),
        watermarks: watermarks.collect(),
        slots: &digest.slot_clocks,
        hash: format!("{:016x}", digest.summary.hash),
        keys: digest.summary.keys,
        tombstones: digest.summary.tombstones,
        bytes: digest.summary.bytes,
        directory: digest.directory_id.as_deref(),
    };
    Ok(response::json(StatusCode::OK, &body))
}

/// `GET /internal/v1/survey`: returns a merged summary of the writes that this node and all
/// reachable members have applied. `causet export` compares the summary with its snapshot to check
/// that no write is missing.
pub(in crate::http) async fn survey(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let survey = request.router().survey().await?;
    Ok(response::json(StatusCode::OK, &survey))
}

/// `GET /internal/v1/export`: a snapshot of this node's keys as JSON lines, for `causet export`. If
/// the query string is `report`, an extra first line tells which writes the snapshot includes.
pub(in crate::http) async fn export(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let start = export::snapshot(request.handle());
    let export = audit::record(request, "start an export".to_owned(), start).await?;
    if let Some(connection) = request.http.conn_data::<ConnectionState>()
        && let Some(permit) = request.handle().permit_pauses()
    {
        connection.allow_pauses(permit);
    }
    let wants_report = request.http.query_string() == "report";
    let head = json!({ "report": export.report, "snapshot": export.is_consistent });
    let report = wants_report.then(|| format!("{head}\n"));
    let snapshot = export.snapshot;
    // The last line holds the key count, so that the reader can detect a truncated export.
    let end = std::iter::once_with(move || {
        drop(export.permit);
        format!("{{\"end\":{}}}\n", export.keys)
    });
    let lines = report.into_iter().chain(snapshot.lines(CHUNK_BYTES));
    let chunks = request.handle().running_exports().add(lines.chain(end));
    // Yield before each chunk. For a fast reader, actix-web would otherwise keep the thread busy
    // building one chunk after another.
    let chunks = stream::iter(while_granted(request, chunks)).then(|chunk| async {
        tokio::task::yield_now().await;
        chunk
    });
    Ok(HttpResponse::Ok()
        .content_type("application/jsonl")
        .streaming(chunks))
}

/// Yields `chunks` while the request's token still has the admin grant, and then an error. The
/// grant is checked for each chunk, because an export can last for hours. The error makes actix-web
/// break the connection off, so that the export cannot seem complete.
fn while_granted<I: Iterator<Item = Result<String, &'static str>>>(
    request: &Request<'_>,
    chunks: I,
) -> impl Iterator<Item = Result<Bytes, &'static str>> + use<I> {
    let caller = request.caller.clone();
    let security = request.shared().security.clone();
    let sender = request.sender_name();
    chunks.map(move |chunk| {
        if caller.refreshed(&security).may(Grants::may_administer) {
            return chunk.map(Bytes::from);
        }
        log::warn!("ended the export to {sender}, because its token was revoked");
        Err("the token was revoked")
    })
}

//! `/redis`: the activity of this node's Redis port, and the operator's steps after a loss. A
//! *site* is a group of nodes, such as a region.

use std::time::Duration;

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use serde_json::{Value, json};

use crate::core::id::Zone;
use crate::core::redis::hot_keys::SAMPLE_MAX_MS;
use crate::core::request::ClientRefusal;
use crate::http::error::ApiError;
use crate::http::request::Request;
use crate::http::{audit, json, response, target};
use crate::service::{ServiceError, site};

/// `GET /redis`: returns a report on the commands and clients that this node's Redis port serves.
pub(in crate::http) async fn activity(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let may_see = |key: &str| request.caller.may(|it| it.may_see(key));
    let port = request.shared().redis.as_ref();
    let sampled = parse_sample(request.http.query_string()).map_err(ApiError::MalformedQuery)?;
    let mut report = Value::Null;
    if let Some(port) = port {
        report = port.report(request.handle().metrics(), &may_see);
        if let Some(duration) = sampled {
            let busy = || ServiceError::from(ClientRefusal::Overloaded);
            let tally = port.sample(duration).await.ok_or_else(busy)?;
            report["hot-keys"] = json!(tally.report(may_see));
        }
    }
    let node = request.handle().topology().own_address;
    let body = json!({ "node": node.to_string(), "redis": report });
    Ok(response::json(StatusCode::OK, &body))
}

/// `PUT /redis/take-over`: lets this node's site take over the Redis queues and global keys of a
/// failed site. The body names the failed site.
pub(in crate::http) async fn take_over(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let lost = parse_site(&request.body).ok_or(ApiError::MalformedSite)?;
    let work = site::take_over(request.shared().site.as_ref(), &lost);
    let own = audit::record(request, format!("take over the queues of {lost}"), work).await?;
    let body = json!({ "result": "taken over", "site": lost, "by": own });
    Ok(response::json(StatusCode::OK, &body))
}

/// `PUT /redis/promote`: makes this node the home of a site that cannot elect one.
pub(in crate::http) async fn promote(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let work = site::promote(request.shared().site.as_ref());
    let action = "promote this node to the home of its site".to_owned();
    let own = audit::record(request, action, work).await?;
    let node = request.handle().topology().own_address;
    let body = json!({ "result": "promoted", "site": own, "home": node });
    Ok(response::json(StatusCode::OK, &body))
}

/// `PUT /redis/resume`: lets this node's site serve its queues and global keys, although it has not
/// heard all other sites since it was down.
pub(in crate::http) async fn resume(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let work = site::resume(request.shared().site.as_ref());
    let action = "stop waiting for the other sites".to_owned();
    let (own, unheard) = audit::record(request, action, work).await?;
    let body = json!({ "result": "resumed", "site": own, "without": unheard });
    Ok(response::json(StatusCode::OK, &body))
}

fn parse_sample(query: &str) -> Result<Option<Duration>, String> {
    let parse = |text: String| match text.trim().parse() {
        Ok(ms @ 1..=SAMPLE_MAX_MS) => Ok(Duration::from_millis(ms)),
        _ => Err(format!(
            "sample-ms must be a number from 1 to {SAMPLE_MAX_MS}"
        )),
    };
    target::parameters(query)?
        .remove("sample-ms")
        .map(parse)
        .transpose()
}

fn parse_site(body: &[u8]) -> Option<Zone> {
    let [site] = json::members(body, ["site"]).ok()?.known;
    serde_json::from_str(site?.get()).ok()
}

//! The readiness probe.

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use serde_json::json;

use crate::core::request::ClientRefusal;
use crate::http::error::ApiError;
use crate::http::request::Request;
use crate::http::response;
use crate::security::tokens::Grants;
use crate::service::{ServiceError, admin, catch_up, site};

/// `GET /ready`: succeeds if the node is currently serving clients. If the query has the parameter
/// `caught-up`, the node must also have caught up with its peers since its start. If the query has
/// `linked`, the node must not be cut off from its peers.
///
/// Only a caller with the monitor grant is told why the node is not ready, because the reason names
/// other members.
pub(in crate::http) async fn ready(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let readiness = admin::check_ready(request.handle()).await;
    if readiness == Err(ServiceError::Refused(ClientRefusal::Starting))
        && request.caller.may(Grants::may_monitor)
        && let Some(reason) = admin::why_not_started(request.handle()).await
    {
        return Err(ApiError::CannotStart(reason));
    }
    readiness?;
    let parameters = || form_urlencoded::parse(request.http.query_string().as_bytes());
    let asks_for = |wanted| parameters().any(|(name, _)| name == wanted);
    if asks_for("caught-up") {
        check_caught_up(request).await?;
    }
    if asks_for("linked") && site::is_cut_off(request.handle(), request.shared().site.as_ref()) {
        return Err(ApiError::CutOff);
    }
    Ok(response::json(
        StatusCode::OK,
        &json!({ "status": "ready" }),
    ))
}

async fn check_caught_up(request: &Request<'_>) -> Result<(), ApiError> {
    let Some(awaited) = catch_up::awaited_members(request.handle()).await? else {
        return Ok(());
    };
    let names: Vec<String> = awaited.iter().map(ToString::to_string).collect();
    let is_shown = !names.is_empty() && request.caller.may(Grants::may_monitor);
    let detail = is_shown.then(|| format!("it is waiting for {}", names.join(", ")));
    Err(ApiError::CatchingUp(detail))
}

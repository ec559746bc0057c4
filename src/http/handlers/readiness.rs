//! The readiness probe.

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use serde_json::json;

use crate::http::error::ApiError;
use crate::http::request::Request;
use crate::http::response;
use crate::security::tokens::Grants;
use crate::service::{ServiceError, admin};

/// `GET /ready`: succeeds if the node is currently serving clients. The reason for a stalled
/// start names other members, so it needs the grant that `GET /view` needs.
pub(in crate::http) async fn ready(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let readiness = admin::check_ready(request.handle()).await;
    if readiness == Err(ServiceError::Starting)
        && request.caller.may(Grants::may_monitor)
        && let Some(reason) = admin::why_not_started(request.handle()).await
    {
        return Err(ApiError::CannotStart(reason));
    }
    readiness?;
    Ok(response::json(
        StatusCode::OK,
        &json!({ "status": "ready" }),
    ))
}

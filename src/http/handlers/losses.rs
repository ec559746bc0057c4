//! `/losses`: the route by which an operator dismisses the nodes' reports of lost writes, and of
//! tombstones that were dropped although an absent member may need them.

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use serde_json::json;

use crate::http::error::ApiError;
use crate::http::request::Request;
use crate::http::{audit, response};

/// `DELETE /losses`: asks all members to dismiss their reports of data loss. The response groups
/// the members' addresses by the outcome of that request.
pub(in crate::http) async fn dismiss(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let action = "dismiss the reports of losses".to_owned();
    let dismissal = audit::record(request, action, request.router().dismiss_losses()).await?;
    Ok(response::json(StatusCode::OK, &json!(dismissal)))
}

//! `/losses`: the route that dismisses the reports of lost data and dropped deletes.

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use serde_json::json;

use crate::http::error::ApiError;
use crate::http::request::Request;
use crate::http::{audit, response};

/// `DELETE /losses`: dismisses the reports at all members, and lists the members by outcome.
pub(in crate::http) async fn dismiss(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let action = "dismiss the reports of losses".to_owned();
    let dismissal = audit::record(request, action, request.router().dismiss_losses()).await?;
    Ok(response::json(StatusCode::OK, &json!(dismissal)))
}

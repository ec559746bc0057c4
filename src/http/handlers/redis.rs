//! `GET /redis`: the commands and clients of this node's Redis port.

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use serde_json::{Value, json};

use crate::http::error::ApiError;
use crate::http::request::Request;
use crate::http::response;

pub(in crate::http) async fn activity(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let may_see = |key: &str| request.caller.may(|it| it.may_see(key));
    let port = request.shared().redis.as_ref();
    let report = port.map_or(Value::Null, |it| {
        it.report(request.handle().metrics(), &may_see)
    });
    let node = request.handle().topology().own_address;
    let body = json!({ "node": node.to_string(), "redis": report });
    Ok(response::json(StatusCode::OK, &body))
}

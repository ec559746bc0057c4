//! `/level`: routes that read or raise the cluster's level, a number that says which kinds of write
//! are in use.

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use serde_json::json;

use crate::core::wire::Level;
use crate::http::error::ApiError;
use crate::http::request::Request;
use crate::http::{audit, json, response};
use crate::service::admin;

/// `GET /level`: returns this node's level, which says which kinds of write are in use.
pub(in crate::http) async fn read(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let level = request.handle().level().await?.number();
    Ok(response::json(StatusCode::OK, &json!({ "level": level })))
}

/// `PUT /level`: raises the cluster to at least the level in the body.
pub(in crate::http) async fn raise(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let wanted = parse(&request.body).ok_or(ApiError::MalformedLevel)?;
    let before = match wanted {
        Level::Plain => request.handle().level().await?,
        Level::Mergeable | Level::Incarnations | Level::Strings | Level::Shares => {
            let action = format!("raise the level to {}", wanted.number());
            audit::record(
                request,
                action,
                admin::raise_level(request.handle(), wanted),
            )
            .await?
        }
    };
    if wanted == Level::Plain && before > wanted {
        return Err(ApiError::LevelNotLowered);
    }
    let result = if before < wanted {
        "raised"
    } else {
        "unchanged"
    };
    let body = json!({ "result": result, "level": before.max(wanted).number() });
    Ok(response::json(StatusCode::OK, &body))
}

fn parse(body: &[u8]) -> Option<Level> {
    let [level] = json::members(body, ["level"]).ok()?.known;
    Level::from_number(level?.get().parse().ok()?)
}

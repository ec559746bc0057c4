//! `GET /usage`: reports the number of keys and bytes for each key prefix, summed over all shards.

use std::ops::Range;

use actix_web::HttpResponse;
use actix_web::http::StatusCode;

use crate::core::accounting::usage::UsageReport;
use crate::core::sharding::placement::{SLOTS, Slot};
use crate::http::error::ApiError;
use crate::http::request::Request;
use crate::http::{response, target};
use crate::service::examination;

pub(in crate::http) async fn usage(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let (prefix, slots) =
        parse_query(request.http.query_string()).map_err(ApiError::MalformedQuery)?;
    // Counting the usage takes memory and the store's time, so only a few of these requests run at
    // once. The others wait here.
    let _turn = request.shared().usage_turns.acquire().await;
    let tally = examination::usage(request.router(), &prefix, slots).await?;
    Ok(response::json(StatusCode::OK, &UsageReport::from(tally)))
}

fn parse_query(query: &str) -> Result<(String, Range<Slot>), String> {
    const PARTS: u16 = UsageReport::PARTS;
    let mut parameters = target::parameters(query)?;
    let prefix = parameters.remove(target::PREFIX).unwrap_or_default();
    let slots = match parameters
        .remove("part")
        .map(|text| text.trim().parse::<u16>())
    {
        None => 0..SLOTS,
        Some(Ok(part @ 1..=PARTS)) => SLOTS / PARTS * (part - 1)..SLOTS / PARTS * part,
        Some(_) => return Err(format!("part must be a number from 1 to {PARTS}")),
    };
    match parameters.keys().next() {
        Some(name) => Err(format!(
            "unknown parameter {name:?}; expected prefix or part"
        )),
        None => Ok((prefix, slots)),
    }
}

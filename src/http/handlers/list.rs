//! `GET /kvs`: the keys of all shards in ascending order, one page at a time.

use std::collections::BTreeMap;

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use serde::Serialize;
use serde_json::value::RawValue;

use crate::core::causality::losses::lost_to_json;
use crate::core::causality::metadata::clock_to_json;
use crate::core::causality::waiver::Waiver;
use crate::core::id::Key;
use crate::core::store::ListQuery;
use crate::core::wire::forward::{InvalidRequest, ListPage};
use crate::http::error::ApiError;
use crate::http::request::{ClientBody, Request};
use crate::http::{response, target};
use crate::service::availability::{self, Served};

/// The number of keys on a page if the query has no `limit`.
const LIMIT_DEFAULT: usize = 100;
const LIMIT_MAX: usize = 1_000;

#[derive(Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
struct ListBody<'a> {
    result: &'static str,
    keys: &'a [Key],
    #[serde(skip_serializing_if = "Option::is_none")]
    values: Option<Vec<&'a RawValue>>,
    after: Option<&'a Key>,
    causal_metadata: &'a RawValue,
    #[serde(skip_serializing_if = "Option::is_none")]
    missing: Option<Box<RawValue>>,
    /// The lost writes that the client depended on, as a range of timestamps for each writer. A
    /// writer appears once, even if several shards have lost its writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    lost: Option<BTreeMap<String, (u64, u64)>>,
}

/// Lists the page of keys that the query string selects.
pub(in crate::http) async fn list(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let body = ClientBody::parse(&request.body).map_err(InvalidRequest::UnreadableBody)?;
    let metadata = request.metadata(&body)?;
    let query = parse_query(request.http.query_string()).map_err(ApiError::MalformedQuery)?;
    let wait_ms = request.preferred_wait_ms();
    let waiver = if request.prefers_available() {
        availability::waiver(request.handle(), &metadata).await?
    } else {
        Waiver::default()
    };
    let served = availability::list(request.router(), (&query, wait_ms), metadata, waiver).await?;
    let metadata = served.response.metadata.to_json();
    let body =
        list_body(&served, query.values, &metadata).expect("values and metadata are valid JSON");
    let mut response = response::json(StatusCode::OK, &body);
    if request.has_metadata_header() {
        response::set_metadata_header(&mut response, &metadata);
    }
    Ok(response)
}

fn list_body<'a>(
    served: &'a Served<ListPage>,
    with_values: bool,
    metadata: &'a str,
) -> serde_json::Result<ListBody<'a>> {
    let (page, missing) = (&served.response, &served.missing);
    let print_missing = || RawValue::from_string(clock_to_json(missing));
    let values = page
        .values
        .iter()
        .map(|value| serde_json::from_str(value.json()));
    let lost = || serde_json::from_str(&lost_to_json(&page.lost.writes, page.lost.base));
    Ok(ListBody {
        result: "listed",
        keys: &page.keys,
        values: with_values.then(|| values.collect()).transpose()?,
        after: page.after.as_ref(),
        causal_metadata: serde_json::from_str(metadata)?,
        missing: (!missing.is_empty()).then(print_missing).transpose()?,
        lost: (!page.lost.is_empty()).then(lost).transpose()?,
    })
}

/// Parses the query string. The error tells the client which parameter is wrong.
fn parse_query(query: &str) -> Result<ListQuery, String> {
    let mut parameters = target::parameters(query)?;
    let mut take = |name| parameters.remove(name);
    let query = ListQuery {
        limit: take("limit").map_or(Ok(LIMIT_DEFAULT), |text| parse_limit(&text))?,
        values: take("values").map_or(Ok(false), |text| target::values_flag(&text))?,
        prefix: take(target::PREFIX).unwrap_or_default(),
        after: take("after").unwrap_or_default(),
    };
    match parameters.keys().next() {
        Some(name) => Err(format!(
            "unknown parameter {name:?}; expected prefix, after, limit or values"
        )),
        None => Ok(query),
    }
}

fn parse_limit(text: &str) -> Result<usize, String> {
    match text.trim().parse() {
        Ok(limit @ 1..=LIMIT_MAX) => Ok(limit),
        _ => Err(format!(
            "limit must be a number from 1 to {LIMIT_MAX}, got {text:?}"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_is_decoded_or_rejected_with_the_reason() {
        let query = parse_query("prefix=caf%C3%A9+1&limit=7&values=TRUE&after=").unwrap();
        assert_eq!((query.prefix.as_str(), query.limit), ("café 1", 7));
        assert!(query.values);
        for (query, reason) in [
            ("limit=0", "limit"),
            ("limit=1001", "1000"),
            ("values=yes", "values"),
            ("prefx=a", "prefx"),
            ("prefix=a&prefix=b", "twice"),
            ("after=%FF", "UTF-8"),
        ] {
            let error = parse_query(query).unwrap_err();
            assert!(error.contains(reason), "{query}: {error}");
        }
    }
}

//! `GET /kvs`: lists the keys of all shards in order, one page at a time, or counts the keys.

use actix_web::HttpResponse;
use actix_web::http::StatusCode;

use crate::core::id::Key;
use crate::core::snapshot::Snapshot;
use crate::core::store::{KeyOrder, ListQuery};
use crate::core::wire::forward::{InvalidRequest, KvsMethod};
use crate::http::error::ApiError;
use crate::http::request::Request;
use crate::http::response::{JsonParts, end_with_causality, push_array, push_string};
use crate::http::target;
use crate::service::conversion;

/// The number of keys on a page if the query has no `limit`.
const LIMIT_DEFAULT: usize = 100;
const LIMIT_MAX: usize = 1_000;

/// The result that a query asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Wanted {
    Page(KeyOrder),
    Count,
}

/// Lists or counts the keys that the query string selects.
pub(in crate::http) async fn list(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let body = request
        .client_body()
        .map_err(InvalidRequest::UnreadableBody)?;
    body.check_names(KvsMethod::Get)?;
    let metadata = request.metadata(body.metadata)?;
    let (query, wanted) =
        parse_query(request.http.query_string()).map_err(ApiError::MalformedQuery)?;
    let context = request.context(metadata).await?;
    let Wanted::Page(order) = wanted else {
        let served = request.router().count(&query, &context).await?;
        let count = &served.response;
        let mut body = format!(r#"{{"result":"counted","count":{}"#, count.count);
        push_after(&mut body, count.after.as_ref());
        request.push_warning(&mut body);
        let metadata = end_with_causality(&mut body, &count.metadata, &served.missing, &count.lost);
        return request.respond(StatusCode::OK, body.into(), &metadata);
    };
    let mut served = request.router().list(&query, order, &context).await?;
    conversion::to_json(served.response.values_mut()).await;
    let page = &served.response;
    let mut body = print(page, query.values);
    request.push_warning(&mut body.text);
    let metadata = end_with_causality(&mut body.text, &page.metadata, &served.missing, &page.lost);
    request.respond(StatusCode::OK, body, &metadata)
}

fn print(page: &Snapshot, with_values: bool) -> JsonParts {
    let mut body = JsonParts::from(r#"{"result":"listed","keys":"#.to_owned());
    push_array(&mut body.text, &page.entries, |text, it| {
        push_string(text, it.key.as_str());
    });
    if with_values {
        body.text.push_str(r#","values":"#);
        let values = page.entries.iter().filter_map(|it| it.value.as_ref());
        push_array(&mut body, values, JsonParts::push_value);
    }
    push_after(&mut body.text, page.after.as_ref());
    let is_snapshot = if page.is_consistent { "true" } else { "false" };
    body.text.extend([r#","snapshot":"#, is_snapshot]);
    body
}

fn push_after(body: &mut String, after: Option<&Key>) {
    body.push_str(r#","after":"#);
    match after {
        Some(key) => push_string(body, key.as_str()),
        None => body.push_str("null"),
    }
}

/// Parses the query string. The error tells the client which parameter is wrong.
fn parse_query(query: &str) -> Result<(ListQuery, Wanted), String> {
    let mut parameters = target::parameters(query)?;
    let mut flag = |name| (parameters.remove(name)).map_or(Ok(false), |it| target::flag(name, &it));
    let values = flag("values")?;
    let is_reversed = flag("reverse")?;
    let is_count = flag("count")?;
    let limit = parameters.remove("limit");
    let wanted = match (is_count, is_reversed) {
        (false, false) => Wanted::Page(KeyOrder::Ascending),
        (false, true) => Wanted::Page(KeyOrder::Descending),
        (true, false) if !values && limit.is_none() => Wanted::Count,
        (true, _) => return Err("count does not go with limit, values or reverse".to_owned()),
    };
    let query = ListQuery {
        limit: limit.map_or(Ok(LIMIT_DEFAULT), |text| parse_limit(&text))?,
        values,
        prefix: parameters.remove(target::PREFIX).unwrap_or_default(),
        after: parameters.remove("after").unwrap_or_default(),
    };
    match parameters.keys().next() {
        Some(name) => Err(format!(
            "unknown parameter {name:?}; expected prefix, after, limit, values, reverse or count"
        )),
        None => Ok((query, wanted)),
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
        let (query, _) = parse_query("prefix=caf%C3%A9+1&limit=7&values=TRUE&after=").unwrap();
        assert_eq!((query.prefix.as_str(), query.limit), ("café 1", 7));
        assert!(query.values);
        for (query, reason) in [
            ("limit=0", "limit"),
            ("limit=1001", "1000"),
            ("values=yes", "values"),
            ("count=true&limit=1", "count"),
            ("prefx=a", "prefx"),
            ("prefix=a&prefix=b", "twice"),
            ("after=%FF", "UTF-8"),
        ] {
            let error = parse_query(query).unwrap_err();
            assert!(error.contains(reason), "{query}: {error}");
        }
    }
}

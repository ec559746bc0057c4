//! `GET /watch`: streams the changes to all keys that start with a given prefix, as server-sent
//! events.

use std::future::ready;
use std::rc::Rc;

use actix_web::HttpResponse;
use actix_web::http::header::CACHE_CONTROL;
use futures::{StreamExt, stream};

use crate::core::watch::{Cursor, MalformedCursor, WatchQuery};
use crate::core::wire::forward::{InvalidRequest, KvsMethod};
use crate::http::connection_state::ConnectionState;
use crate::http::error::ApiError;
use crate::http::request::{LAST_EVENT_ID, Request};
use crate::http::response::events;
use crate::http::target;
use crate::service::WatchRequest;

/// Opens a watch, and streams its events until the watch ends or the token loses its grant.
pub(in crate::http) async fn watch(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let watch_request = parse(request)?;
    let is_granted = grant_check(request, watch_request.query.prefix.clone());
    let permit = Rc::new(request.handle().permit_watch()?);
    let watch = request.router().watch(watch_request).await?;
    // The connection also holds the watch's permit. A client that stops reading keeps its
    // connection open, so it must go on counting against the limit on watchers.
    if let Some(connection) = request.http.conn_data::<ConnectionState>() {
        connection.allow_pauses(permit.clone());
    }
    let updates = stream::unfold((watch, permit), async |(mut watch, permit)| {
        let mut update = watch.next().await?;
        events::print_strings(&mut update).await;
        Some((update, (watch, permit)))
    });
    let budget = request.shared().events.clone();
    let pieces = updates
        .take_while(move |_| ready(is_granted()))
        // If the update does not fit into the memory budget, the watch ends. The client then
        // resumes from its cursor.
        .scan((), move |(), update| {
            ready(events::render_within(update, &budget))
        })
        .flat_map(stream::iter);
    Ok(HttpResponse::Ok()
        .content_type("text/event-stream")
        // Proxies must neither cache, compress nor buffer the stream. nginx needs its own header.
        .insert_header((CACHE_CONTROL, "no-store, no-transform"))
        .insert_header(("x-accel-buffering", "no"))
        .force_close()
        .streaming(pieces.map(Ok::<_, !>)))
}

/// Returns a function that tells whether the request's token may still read `prefix`.
fn grant_check(request: &Request<'_>, prefix: String) -> impl Fn() -> bool + use<> {
    let caller = request.caller.clone();
    let security = request.shared().security.clone();
    let sender = request.sender_name();
    move || {
        let is_granted = caller.refreshed(&security).may(|it| it.may_read(&prefix));
        if !is_granted {
            log::warn!("ended a watch of {sender}, because its token was revoked");
        }
        is_granted
    }
}

fn parse(request: &Request<'_>) -> Result<WatchRequest, ApiError> {
    let body = request
        .client_body()
        .map_err(InvalidRequest::UnreadableBody)?;
    body.check_names(KvsMethod::Get)?;
    let metadata = request.metadata(body.metadata)?;
    let parsed = parse_query(request.http.query_string());
    let (query, parameter) = parsed.map_err(ApiError::MalformedQuery)?;
    // `Last-Event-ID` takes precedence over the `cursor` parameter. A browser reconnects to the
    // same URL, so only the header has the browser's latest cursor.
    let header = request.http.headers().get(LAST_EVENT_ID);
    let header = header.map(|value| value.to_str().map_err(|_| MalformedCursor));
    let texts = [header.transpose()?.unwrap_or_default(), &parameter];
    let cursor = match texts.map(str::trim).into_iter().find(|it| !it.is_empty()) {
        Some(text) => Cursor::decode(text, &query)?,
        None => Cursor::default(),
    };
    Ok(WatchRequest {
        query,
        cursor,
        metadata,
        wait_ms: request.preferred_wait_ms(),
    })
}

/// Returns the query and the text of the cursor. The error tells the client which parameter is
/// wrong.
fn parse_query(query: &str) -> Result<(WatchQuery, String), String> {
    let mut parameters = target::parameters(query)?;
    let mut take = |name| parameters.remove(name);
    let query = WatchQuery {
        prefix: take(target::PREFIX).unwrap_or_default(),
        values: take("values").map_or(Ok(false), |text| target::flag("values", &text))?,
    };
    let cursor = take("cursor").unwrap_or_default();
    match parameters.keys().next() {
        Some(name) => Err(format!(
            "unknown parameter {name:?}; expected prefix, values or cursor"
        )),
        None => Ok((query, cursor)),
    }
}

//! `POST /batch/get` and `POST /batch/write`.
//!
//! The whole body is checked before anything runs: its form, every key, and every grant.

mod body;

use actix_web::HttpResponse;

use self::body::BatchParser;
use crate::core::causality::metadata::read_token;
use crate::core::id::Key;
use crate::core::id::writer::WriteId;
use crate::core::snapshot::Snapshot;
use crate::core::wire::forward::WriteEffect;
use crate::http::error::{ApiError, ErrorBody};
use crate::http::request::Request;
use crate::http::response::{self, push_array, push_string};
use crate::service::ServiceError;

/// Reads the keys in the body as one snapshot.
pub(in crate::http) async fn get(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let (keys, metadata) = BatchParser(request).keys()?;
    let context = request.context(metadata).await?;
    let served = request.router().snapshot(&keys, &context).await?;
    let snapshot = &served.response;
    let mut body = r#"{"results":"#.to_owned();
    push_array(&mut body, &keys, |body, key| push_read(body, key, snapshot));
    let causality = (&snapshot.metadata, &served.missing, &snapshot.lost);
    Ok(response::with_causality(
        body,
        causality,
        request.has_metadata_header(),
    ))
}

/// Executes the writes in the body.
pub(in crate::http) async fn write(request: &Request<'_>) -> Result<HttpResponse, ApiError> {
    let (batch, metadata) = BatchParser(request).writes()?;
    let context = request.context(metadata).await?;
    let served = request.router().write_batch(&batch, context).await?;
    let done = &served.response;
    let has_succeeded = |it: &Result<WriteEffect, _>| it.as_ref().is_ok_and(|it| !it.is_conflict());
    let is_complete = done.results.iter().all(has_succeeded);
    let mut body = format!(r#"{{"complete":{is_complete},"results":"#);
    let results = batch.writes.iter().map(|it| &it.key).zip(&done.results);
    push_array(&mut body, results, |body, (key, result)| {
        push_written(body, key, result);
    });
    response::push_replicas(&mut body, done.replicas, batch.write_concern.replicas);
    let causality = (&done.metadata, &served.missing, &done.lost);
    Ok(response::with_causality(
        body,
        causality,
        request.has_metadata_header(),
    ))
}

fn push_read(body: &mut String, key: &Key, snapshot: &Snapshot) {
    body.push_str(r#"{"key":"#);
    push_string(body, key.as_str());
    let entry = snapshot.get(key);
    match entry.and_then(|it| it.value.as_ref()) {
        Some(value) => body.extend([r#","result":"found","value":"#, value.json()]),
        None => body.push_str(r#","result":"absent""#),
    }
    if let Some(deadline) = entry.and_then(|it| it.deadline) {
        let ttl_ms = deadline.ms().saturating_sub(snapshot.now.ms());
        body.extend([r#","ttl":"#, &response::seconds(ttl_ms)]);
    }
    push_version(body, key, entry.and_then(|it| it.id));
    body.push('}');
}

fn push_written(body: &mut String, key: &Key, result: &Result<WriteEffect, ServiceError>) {
    body.push_str(r#"{"key":"#);
    push_string(body, key.as_str());
    match result {
        Ok(effect) => {
            body.push_str(match effect {
                WriteEffect::Created(_) => r#","status":201"#,
                WriteEffect::Replaced(_) | WriteEffect::Deleted(_) => r#","status":200"#,
                WriteEffect::Absent => r#","status":404"#,
                WriteEffect::Conflict(_) => r#","status":409,"error":"Key has changed""#,
            });
            push_version(body, key, effect.version());
            body.push('}');
        }
        Err(error) => {
            let (status, error) = ErrorBody::of(error.clone());
            let members = serde_json::to_string(&error).expect("an error has only string keys");
            body.extend([r#","status":"#, status.as_str(), ",", &members[1..]]);
        }
    }
}

/// Appends the metadata for `if-unchanged`. It has no clocks, because the response's metadata does.
fn push_version(body: &mut String, key: &Key, id: Option<WriteId>) {
    let (stamp, mut digits) = (
        id.map_or(0, |it| it.timestamp.as_u64()),
        itoa::Buffer::new(),
    );
    body.extend([r#","version":{"stamp":"#, digits.format(stamp)]);
    body.extend([
        r#","read":"#,
        digits.format(read_token(key, id)),
        r#","clocks":{}}"#,
    ]);
}

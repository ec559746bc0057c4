//! `GET /kvs`: the keys of all shards, a page at a time.
//!
//! Each shard has its keys in order. One member of each is asked, and what they answer is merged, up to where the first of them has stopped.

use std::collections::BTreeMap;
use std::time::Duration;

use actix_web::http::StatusCode;
use actix_web::{HttpRequest, HttpResponse};
use bytes::Bytes;
use futures::future::try_join_all;
use percent_encoding::percent_decode_str;
use tokio::time::Instant;

use super::answer::{Problem, json, json_text};
use super::body::ClientBody;
use super::forward::{Forwarder, MAPS_MAX, left_ms, relayed, until_map_after};
use super::gateway::Gateway;
use super::kvs;
use crate::core::causality::metadata::Metadata;
use crate::core::causality::write::Value;
use crate::core::id::Key;
use crate::core::id::writer::ShardRange;
use crate::core::store::ListQuery;
use crate::core::wire::{ForwardResponse, ForwardedOperation, ListPage, ListRequest};
use crate::messages::causality::{ClientOutcome, ClientRefusal, Operation};

/// Keys on a page if nothing is said, and at most.
const LIMIT_DEFAULT: usize = 100;
const LIMIT_MAX: usize = 1_000;

/// A replica that is catching up is asked again after so long, if its client waits.
const AGAIN_MS: u64 = 50;

/// Why there is no page of a shard.
enum Unlisted {
    /// Keys are being dealt anew.
    Moved,
    /// This is what its client is to get.
    Refused(HttpResponse),
}

impl From<Problem> for Unlisted {
    fn from(problem: Problem) -> Self {
        match problem {
            Problem::Refused(ClientRefusal::Moved) => Self::Moved,
            problem => Self::Refused(problem.into_response()),
        }
    }
}

/// Answers a client.
pub(super) async fn answer(
    request: &HttpRequest,
    body: &Bytes,
    forwarder: &Forwarder,
) -> Result<HttpResponse, Problem> {
    let body = ClientBody::parse(body).map_err(|detail| Problem::NotAnObject { detail })?;
    let headers: Vec<Bytes> = kvs::metadata_headers(request);
    let metadata = kvs::metadata_of(&body, &headers)?;
    let wanted = wanted(request.query_string()).map_err(|detail| Problem::BadQuery { detail })?;
    let limits = forwarder.gateway().limits();
    let wait_ms = kvs::preferred_wait(request).unwrap_or(limits.wait_default_ms);
    let until = Instant::now() + Duration::from_millis(wait_ms.min(limits.wait_max_ms));
    for _ in 0..MAPS_MAX {
        let topology = forwarder.gateway().topology();
        let groups = topology.map.shards();
        let groups = groups.filter_map(|shard| ShardRange::new(shard, topology.map.shard_count()));
        let pages = try_join_all(groups.map(|of| {
            let request = ListRequest {
                of,
                wanted: wanted.clone(),
                metadata: metadata.to_json(),
                wait_ms: None,
            };
            page(request, until, forwarder)
        }));
        match pages.await {
            Ok(pages) => return respond(pages, &wanted, !headers.is_empty()),
            Err(Unlisted::Refused(response)) => return Ok(response),
            Err(Unlisted::Moved) => {
                until_map_after(forwarder.gateway(), topology.map.id()).await;
            }
        }
    }
    Err(Problem::CannotForward { unknown: false })
}

/// What a client wants, by its query. In words what is wrong with that.
fn wanted(query: &str) -> Result<ListQuery, String> {
    let mut given = BTreeMap::new();
    for part in query.split('&').filter(|part| !part.is_empty()) {
        let (name, value) = part.split_once('=').unwrap_or((part, ""));
        let value = value.replace('+', " ");
        let value = percent_decode_str(&value).decode_utf8();
        let value = value.map_err(|_| format!("{name} is not valid UTF-8"))?;
        if given.insert(name, value.into_owned()).is_some() {
            return Err(format!("{name} is there twice"));
        }
    }
    let mut take = |name| given.remove(name);
    let limit = match take("limit") {
        None => LIMIT_DEFAULT,
        Some(text) => {
            let limit = text.trim().parse().ok();
            let limit = limit.filter(|limit| (1..=LIMIT_MAX).contains(limit));
            limit.ok_or_else(|| format!("limit is a number from 1 to {LIMIT_MAX}, not {text:?}"))?
        }
    };
    let values = match take("values") {
        None => false,
        Some(text) => match text.trim().to_lowercase().as_str() {
            "true" | "1" | "" => true,
            "false" | "0" => false,
            _ => return Err(format!("values is true or false, not {text:?}")),
        },
    };
    let (prefix, after) = (take("prefix"), take("after"));
    match given.keys().next() {
        Some(name) => Err(format!(
            "{name:?} is none of prefix, after, limit and values"
        )),
        None => Ok(ListQuery {
            prefix: prefix.unwrap_or_default(),
            after: after.unwrap_or_default(),
            limit,
            values,
        }),
    }
}

/// A page of one shard, from here or from another member.
async fn page(
    request: ListRequest,
    until: Instant,
    forwarder: &Forwarder,
) -> Result<ListPage, Unlisted> {
    let gateway = forwarder.gateway();
    loop {
        let topology = gateway.topology();
        let own = topology.owns(request.of.shard());
        let refused = if own {
            let wait_ms = Some(left_ms(until));
            let here = ListRequest {
                wait_ms,
                ..request.clone()
            };
            match serve(&here, gateway).await {
                Err(Problem::Refused(ClientRefusal::Starting)) => {
                    Problem::Refused(ClientRefusal::Starting)
                }
                served => return Ok(served?),
            }
        } else {
            Problem::CannotForward { unknown: false }
        };
        if topology.map.is_sharded() || !own {
            let ask = ForwardedOperation::List(request.clone());
            match forwarder.ask_in_turn(&ask, until).await {
                Ok(ForwardResponse::Listed(page)) => return Ok(page),
                Ok(answer) => return Err(Unlisted::Refused(relayed(answer)?)),
                Err(Problem::CannotForward { .. }) => {}
                Err(problem) => return Err(problem.into()),
            }
        }
        if left_ms(until) < AGAIN_MS {
            return Err(refused.into());
        }
        tokio::time::sleep(Duration::from_millis(AGAIN_MS)).await;
    }
}

/// A page of the shard that this replica keeps.
pub(super) async fn serve(request: &ListRequest, gateway: &Gateway) -> Result<ListPage, Problem> {
    let metadata = Metadata::from_json(&request.metadata);
    let metadata = metadata.map_err(|error| Problem::MalformedMetadata {
        detail: error.to_string(),
    })?;
    let operation = Operation::List {
        query: request.wanted.clone(),
        shard_range: request.of,
    };
    let asked = gateway.client(operation, metadata.clone(), request.wait_ms);
    let answer = asked.await?;
    let lost = kvs::lost_to_json(&answer.admitted, &metadata);
    let metadata = answer.updated_metadata(metadata).to_json();
    match answer.outcome {
        ClientOutcome::Listed(listed) => Ok(ListPage {
            keys: listed.keys,
            values: listed.values,
            after: listed.after,
            metadata,
            lost,
        }),
        ClientOutcome::Refused(refusal) => Err(Problem::Refused(refusal)),
        _ => Err(Problem::Gone),
    }
}

/// One page of those of all shards: its keys, with their values if these are wanted, and where the next one begins.
fn merged(pages: Vec<ListPage>, limit: usize) -> (Vec<(Key, Option<Value>)>, Option<Key>) {
    // Beyond that there may be more in a shard than it has told.
    let mut after = pages.iter().filter_map(|page| page.after.clone()).min();
    let mut keys = Vec::new();
    for page in pages {
        let values = page.values.into_iter().map(Some);
        let values = values.chain(std::iter::repeat(None));
        keys.extend(page.keys.into_iter().zip(values));
    }
    keys.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
    if let Some(after) = &after {
        keys.truncate(keys.partition_point(|(key, _)| key <= after));
    }
    if keys.len() > limit {
        keys.truncate(limit);
        after = keys.last().map(|(key, _)| key.clone());
    }
    (keys, after)
}

fn respond(
    pages: Vec<ListPage>,
    wanted: &ListQuery,
    in_header: bool,
) -> Result<HttpResponse, Problem> {
    let mut metadata = Metadata::default();
    let mut lost = serde_json::Map::new();
    for page in &pages {
        metadata.merge(&Metadata::from_json(&page.metadata).map_err(|_| Problem::Gone)?);
        if !page.lost.is_empty() {
            lost.extend(
                serde_json::from_str::<serde_json::Map<_, _>>(&page.lost)
                    .map_err(|_| Problem::Gone)?,
            );
        }
    }
    let (keys, after) = merged(pages, wanted.limit);
    let values = wanted.values.then(|| {
        let values = keys.iter();
        let values = values.filter_map(|(_, value)| Some(value.as_ref()?.json()));
        format!(r#","values":[{}]"#, values.collect::<Vec<_>>().join(","))
    });
    let values = values.unwrap_or_default();
    let keys: Vec<&str> = keys.iter().map(|(key, _)| key.as_str()).collect();
    let keys = serde_json::to_string(&keys).map_err(|_| Problem::Gone)?;
    let after = after.map_or_else(|| "null".to_owned(), |after| json_text(after.as_str()));
    let metadata = metadata.to_json();
    let lost = Some(lost).filter(|lost| !lost.is_empty());
    let lost = lost.map(|lost| format!(r#","lost":{}"#, serde_json::Value::from(lost)));
    let lost = lost.unwrap_or_default();
    let body = format!(
        r#"{{"result":"listed","keys":{keys}{values},"after":{after},"causal-metadata":{metadata}{lost}}}"#
    );
    let mut response = json(StatusCode::OK, body);
    kvs::set_header(&mut response, &metadata, in_header);
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(keys: &[&str], after: Option<&str>) -> ListPage {
        let key = |text: &str| Key::new(text).unwrap();
        ListPage {
            keys: keys.iter().copied().map(key).collect(),
            values: Vec::new(),
            after: after.map(key),
            metadata: String::new(),
            lost: String::new(),
        }
    }

    fn shown(pages: Vec<ListPage>, limit: usize) -> (String, Option<String>) {
        let (keys, after) = merged(pages, limit);
        let keys = keys.iter().map(|(key, _)| key.as_str());
        (keys.collect(), after.map(|after| after.as_str().to_owned()))
    }

    #[test]
    fn pages_are_merged_up_to_where_the_first_shard_has_stopped() {
        let pages = || vec![page(&["a", "d"], Some("d")), page(&["b", "e"], None)];
        assert_eq!(shown(pages(), 9), ("abd".into(), Some("d".into())));
        assert_eq!(shown(pages(), 2), ("ab".into(), Some("b".into())));
        let whole = vec![page(&["b"], None), page(&["a"], None)];
        assert_eq!(shown(whole, 2), ("ab".into(), None));
    }

    #[test]
    fn a_query_is_understood_or_told_what_is_wrong_with_it() {
        let found = wanted("prefix=caf%C3%A9+1&limit=7&values=TRUE&after=").unwrap();
        assert_eq!((found.prefix.as_str(), found.limit), ("café 1", 7));
        assert!(found.values);
        for (query, told) in [
            ("limit=0", "limit"),
            ("limit=1001", "1000"),
            ("values=yes", "values"),
            ("prefx=a", "prefx"),
            ("prefix=a&prefix=b", "twice"),
            ("after=%FF", "UTF-8"),
        ] {
            let error = wanted(query).unwrap_err();
            assert!(error.contains(told), "{query}: {error}");
        }
    }
}

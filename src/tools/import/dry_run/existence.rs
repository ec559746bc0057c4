//! Finds out which keys exist, for a dry run.

use hyper::Method;
use serde::Deserialize;
use serde_json::json;

use crate::tools::admin::{KeyRequest, RequestError};
use crate::tools::import::destination::Destination;

#[derive(Deserialize)]
struct Body {
    results: Vec<KeyResult>,
}

#[derive(Deserialize)]
struct KeyResult {
    result: String,
}

/// Returns for each key whether it exists. An item is `None` if that key could not be read.
pub(super) async fn of(at: &Destination, keys: &[&str]) -> Vec<Option<bool>> {
    let Destination { client, node, .. } = at;
    let body = json!({ "keys": keys }).to_string();
    match client.send_batch(node, "/batch/get", body, None).await {
        Ok(response) => {
            if let Ok(Body { results }) = serde_json::from_str(&response.body)
                && results.len() == keys.len()
            {
                return results
                    .iter()
                    .map(|it| Some(it.result == "found"))
                    .collect();
            }
        }
        Err(RequestError::Denied(_)) => return vec![None; keys.len()],
        Err(_) => {}
    }
    // The batch has failed, so the keys are read one by one. A batch fails if the values are too
    // large for one response.
    let mut found = Vec::new();
    for key in keys {
        let get = KeyRequest::new(Method::GET, key);
        match client.send_key_request(node, &get).await {
            // A collection that is too large to read gets 413.
            Ok(it) if matches!(it.http.status, 200 | 404 | 413) => {
                found.push(Some(it.http.status != 404));
            }
            Ok(_) => found.push(None),
            Err(_) => break,
        }
    }
    found.resize(keys.len(), None);
    found
}

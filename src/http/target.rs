//! Decodes the path and the query of a request. Authorization and the handlers both use these
//! functions, so they agree on the keys that a request concerns.

use std::collections::BTreeMap;

use actix_web::http::Uri;
use percent_encoding::{PercentDecode, percent_decode_str};

/// The query parameter that limits a list or a watch to the keys that start with its value.
pub(super) const PREFIX: &str = "prefix";

/// Returns the last segment of the path, still percent-encoded. This avoids actix-web's `Path`
/// extractor, which silently replaces invalid UTF-8.
pub(super) fn last_segment(uri: &Uri) -> &str {
    let path = uri.path();
    path.rsplit_once('/').map_or(path, |(_, segment)| segment)
}

/// Returns the decoded bytes of the key in the path.
pub(super) fn key(uri: &Uri) -> PercentDecode<'_> {
    percent_decode_str(last_segment(uri))
}

/// Splits a query string into names and decoded values.
///
/// `form_urlencoded` and actix-web's `Query` are not used because they replace invalid UTF-8 with
/// U+FFFD. A bad `prefix` or `after` would then list the wrong keys instead of getting a 400.
pub(super) fn parameters(query: &str) -> Result<BTreeMap<&str, String>, String> {
    let mut parameters = BTreeMap::new();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let value = value.replace('+', " ");
        let value = percent_decode_str(&value).decode_utf8();
        let value = value.map_err(|_| format!("{name} is not valid UTF-8"))?;
        if parameters.insert(name, value.into_owned()).is_some() {
            return Err(format!("{name} is given twice"));
        }
    }
    Ok(parameters)
}

/// Parses a parameter that is true or false.
pub(super) fn flag(name: &str, text: &str) -> Result<bool, String> {
    match text.trim().to_lowercase().as_str() {
        "true" | "1" | "" => Ok(true),
        "false" | "0" => Ok(false),
        _ => Err(format!("{name} must be true or false, got {text:?}")),
    }
}

//! Helpers that write the JSON text of a merged object or set.

/// Appends `text` as a JSON string to `json`, an object or array that is not closed yet. A comma
/// precedes the string unless the string is the first item.
pub(crate) fn push_string(json: &mut Vec<u8>, text: &str) {
    if json.len() > 1 {
        json.push(b',');
    }
    serde_json::to_writer(json, text).expect("writing to a vector does not fail");
}

pub(crate) fn close(mut json: Vec<u8>, bracket: u8) -> String {
    json.push(bracket);
    String::from_utf8(json).expect("all parts are UTF-8")
}

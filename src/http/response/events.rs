//! Writes the events of a watch as server-sent events (WHATWG HTML, section 9.2).
//!
//! Each event has exactly one `data` line, which holds JSON. JSON escapes the line breaks inside
//! strings, and those between tokens become spaces. No key or value can therefore end the line.

use std::iter::once;

use bytes::Bytes;

use super::chunks::CHUNK_BYTES;
use crate::budget::ResponseBudget;
use crate::core::watch::{KeyChange, KeyState, WatchEvent, WatchUpdate};
use crate::service::conversion;

/// A comment line of the event stream, which tells the client that the watch is alive.
const KEEP_ALIVE: &str = ":\n\n";

/// Converts each value in `update` that is stored as a raw Redis string to JSON. Call this before
/// [`render_within`], which expects only JSON values.
pub(in crate::http) async fn print_strings(update: &mut WatchUpdate) {
    if let WatchEvent::Changes(changes) = &mut update.event {
        let values = changes
            .iter_mut()
            .filter_map(|change| match &mut change.state {
                KeyState::Present(value) => value.as_mut(),
                KeyState::Absent => None,
            });
        conversion::to_json(values).await;
    }
}

/// Like [`render`], but counts the update's large values against `budget` until the returned
/// iterator has yielded all of the text. Returns `None` if the values do not fit into `budget`.
pub(in crate::http) fn render_within(
    update: WatchUpdate,
    budget: &ResponseBudget,
) -> Option<Box<dyn Iterator<Item = Bytes>>> {
    let WatchEvent::Changes(changes) = &update.event else {
        return Some(render(update));
    };
    let values = changes.iter().filter_map(|change| match &change.state {
        KeyState::Present(Some(value)) if value.size() > CHUNK_BYTES => Some(value.clone()),
        _ => None,
    });
    let values: Vec<_> = values.collect();
    if values.is_empty() {
        return Some(render(update));
    }
    let mut held = Some((budget.hold(values.iter().map(AsRef::as_ref))?, values));
    let release = std::iter::from_fn(move || {
        held.take();
        None
    });
    Some(Box::new(render(update).chain(release)))
}

/// Returns the text of an update in pieces. A piece is created only when the connection has room
/// for it, so a slow client holds no copy of a large value.
fn render(update: WatchUpdate) -> Box<dyn Iterator<Item = Bytes>> {
    let WatchUpdate { event, cursor } = update;
    let text = match event {
        WatchEvent::Reset => format!("event: reset\nid: {cursor}\ndata: {{}}\n\n"),
        WatchEvent::Synced { unreachable } => {
            format!("event: synced\nid: {cursor}\ndata: {{\"unreachable\":{unreachable}}}\n\n")
        }
        WatchEvent::Changes(changes) if changes.is_empty() => KEEP_ALIVE.to_owned(),
        WatchEvent::Changes(changes) => {
            let changes = changes.into_iter();
            return Box::new(changes.flat_map(move |change| render_change(change, &cursor)));
        }
    };
    Box::new(once(text.into()))
}

fn render_change(change: KeyChange, cursor: &str) -> impl Iterator<Item = Bytes> + use<> {
    let (name, value) = match change.state {
        KeyState::Present(value) => ("put", value),
        KeyState::Absent => ("delete", None),
    };
    let key = serde_json::Value::from(change.key.as_str());
    let member = value.as_ref().map_or("", |_| r#","value":"#);
    let head = format!("event: {name}\nid: {cursor}\ndata: {{\"key\":{key}{member}");
    let tail = format!(",\"causal-metadata\":{}}}\n\n", change.metadata.to_json());
    let mut rest = value.map_or_default(Bytes::from_owner);
    let mut head = head.into_bytes();
    let mut tail = Some(tail);
    std::iter::from_fn(move || {
        tail.as_ref()?;
        let mut piece = std::mem::take(&mut head);
        let part = rest.len().min(CHUNK_BYTES);
        let on_one_line = |byte| {
            if matches!(byte, b'\n' | b'\r') {
                b' '
            } else {
                byte
            }
        };
        piece.extend(rest.split_to(part).iter().copied().map(on_one_line));
        if let Some(tail) = tail.take_if(|_| rest.is_empty()) {
            piece.extend_from_slice(tail.as_bytes());
        }
        Some(piece.into())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::id::Key;
    use crate::core::metadata::Metadata;
    use crate::core::write::Value;

    fn put(key: &str, value: &str) -> Vec<Bytes> {
        let change = KeyChange {
            key: Key::new(key).unwrap(),
            state: KeyState::Present(Value::new(value)),
            metadata: Metadata::default(),
        };
        let event = WatchEvent::Changes(vec![change]);
        let cursor = "c".to_owned();
        render(WatchUpdate { event, cursor }).collect()
    }

    #[test]
    fn line_breaks_in_keys_and_values_stay_inside_the_data_line() {
        let data =
            r#"{"key":"a\n\nid: x","value":[1,  "\r"],"causal-metadata":{"stamp":0,"clocks":{}}}"#;
        let expected = format!("event: put\nid: c\ndata: {data}\n\n");
        assert_eq!(put("a\n\nid: x", "[1,\r\n\"\\r\"]"), [expected]);
    }

    #[test]
    fn a_large_value_is_written_in_pieces() {
        let value = "7".repeat(2 * CHUNK_BYTES + 1);
        let pieces = put("k", &value);
        assert_eq!(pieces.len(), 3);
        let text = String::from_utf8(pieces.concat()).unwrap();
        assert!(text.contains(&format!(":{value},")) && text.ends_with("}\n\n"));
    }
}

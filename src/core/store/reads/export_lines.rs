//! Prints the keys of a snapshot as the lines of an export (protocol §17).

use std::fmt::Write;
use std::sync::Arc;

use crate::core::accounting::databases::is_redis_key;
use crate::core::crdt::{KeyView, PartRanges, list};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::request::RedisType;
use crate::core::store::layout::slot::SlotData;
use crate::core::write::Value;
use crate::core::write::element::ElementKind;

/// A Redis collection whose cells exceed this size is printed member by member, without merging its
/// whole value first. Lists and streams are always printed that way.
const MERGED_BYTES_MAX: usize = 1 << 20;

/// Returns the export lines of `slots`, in chunks of at least `bytes` bytes. See
/// [`StoreSnapshot::lines`](crate::core::store::StoreSnapshot::lines).
pub(crate) fn chunks(
    slots: Vec<Arc<SlotData>>,
    now: Timestamp,
    bytes: usize,
) -> impl Iterator<Item = String> {
    let mut slots = slots.into_iter();
    let mut long_lines: Vec<LongLine> = Vec::new();
    std::iter::from_fn(move || {
        let mut lines = String::new();
        while lines.len() < bytes {
            if !long_lines.is_empty() {
                long_lines.pop_if(|it| it.advance(&mut lines, bytes));
            } else if let Some(data) = slots.next() {
                long_lines = push_lines(&mut lines, &data, now);
            } else {
                break;
            }
        }
        (!lines.is_empty()).then_some(lines)
    })
}

/// The export line of a large collection, which is printed piece by piece.
struct LongLine {
    key: Key,
    view: KeyView<'static>,
    /// The name of the last field, member or element that was printed; `None` before the line has
    /// begun.
    after: Option<String>,
}

impl LongLine {
    /// Appends further fields, members or elements until `lines` has `bytes` bytes. Returns true
    /// once this key's line is complete.
    fn advance(&mut self, lines: &mut String, bytes: usize) -> bool {
        if let Some(kind) = self.view.kind().element_kind() {
            return self.advance_elements(kind, lines, bytes);
        }
        let is_set = self.view.kind() == RedisType::Set;
        let after = self.after.take();
        if after.is_none() {
            begin_line(lines, &self.key);
            lines.push(if is_set { '[' } else { '{' });
        }
        for (index, part) in self.view.parts_after(after.as_deref()).enumerate() {
            if index > 0 || after.is_some() {
                lines.push(',');
            }
            push_string(lines, &part.label);
            if !is_set {
                lines.push(':');
                push_json(lines, str::from_utf8(&part.json).unwrap_or("null"));
            }
            if lines.len() >= bytes {
                self.after = Some(part.label.into_owned());
                return false;
            }
        }
        lines.push(if is_set { ']' } else { '}' });
        end_line(lines, self.view.until, &[]);
        true
    }

    /// Prints the elements of a list or a stream. The line also names the Redis type, because an
    /// HTTP client could have written the same JSON value.
    fn advance_elements(&mut self, kind: ElementKind, lines: &mut String, bytes: usize) -> bool {
        let after = self.after.take();
        if after.is_none() {
            begin_line(lines, &self.key);
            lines.push_str(&self.view.opening(kind));
        }
        for (index, part) in self.view.parts_after(after.as_deref()).enumerate() {
            list::push_element(
                lines,
                kind,
                &part.label,
                &part.json,
                index == 0 && after.is_none(),
            );
            if lines.len() >= bytes {
                self.after = Some(part.label.into_owned());
                return false;
            }
        }
        let name = RedisType::from(kind).name();
        lines.extend([list::closing(kind), r#","redis-type":""#, name, "\""]);
        end_line(lines, self.view.until, &[]);
        true
    }
}

/// Appends the export lines of a slot's keys to `lines`. Skips the large collections and returns
/// them, so that the caller can print them piece by piece.
fn push_lines(lines: &mut String, data: &SlotData, now: Timestamp) -> Vec<LongLine> {
    for row in data.versions.sorted_rows() {
        let until = row.deadline().unwrap_or(Timestamp::MAX);
        let is_plain = data.cells.get(row.key()).is_none();
        if let Some(value) = row.value().filter(|_| is_plain && now < until) {
            push_line(lines, row.key(), value, until, &[]);
        }
    }
    let mut long_lines = Vec::new();
    for (key, patched) in data.cells.iter() {
        let cells = patched.cells();
        if is_redis_key(key)
            && (cells.cell_bytes(now) > MERGED_BYTES_MAX || cells.element_kind_at(now).is_some())
            && let Some(view) =
                KeyView::of_cells(cells.clone(), now, |it| PartRanges::of(it).into())
            && view.kind() != RedisType::String
        {
            long_lines.push(LongLine {
                key: key.clone(),
                view: view.into_owned(),
                after: None,
            });
        } else if let Some((value, until)) = cells.value_at(now) {
            push_line(lines, key, &value, until, &cells.increments_at(now));
        }
    }
    long_lines
}

/// Prints the line of one key. `ids` lists each of the value's increments that carries a client's
/// `id`, with the increment's amount.
fn push_line(lines: &mut String, key: &Key, value: &Value, until: Timestamp, ids: &[(&str, i128)]) {
    /// Reserve space for the deadline too. Otherwise appending it could double the buffer after a
    /// large value.
    const END_BYTES: usize = 32;
    begin_line(lines, key);
    let value = value.to_json();
    lines.reserve(value.size() + END_BYTES);
    push_json(lines, value.json());
    end_line(lines, until, ids);
}

fn begin_line(lines: &mut String, key: &Key) {
    lines.push_str(r#"{"key":"#);
    push_string(lines, key.as_str());
    lines.push_str(r#","value":"#);
}

fn push_string(lines: &mut String, text: &str) {
    // Writing to a string cannot fail.
    let _ = write!(lines, "{}", serde_json::Value::from(text));
}

/// Appends `json` on one line. Line breaks become spaces, which is safe because in valid JSON they
/// occur only between tokens.
fn push_json(lines: &mut String, json: &str) {
    for (index, part) in json.split(['\n', '\r']).enumerate() {
        if index > 0 {
            lines.push(' ');
        }
        lines.push_str(part);
    }
}

fn end_line(lines: &mut String, until: Timestamp, ids: &[(&str, i128)]) {
    if until < Timestamp::MAX {
        let ms = until.ms();
        let _ = write!(lines, r#","expires":{}.{:03}"#, ms / 1_000, ms % 1_000);
    }
    for (index, (id, amount)) in ids.iter().enumerate() {
        let start = if index == 0 { r#","ids":{"# } else { "," };
        let _ = write!(lines, "{start}{}:{amount}", serde_json::Value::from(*id));
    }
    lines.push_str(if ids.is_empty() { "}\n" } else { "}}\n" });
}

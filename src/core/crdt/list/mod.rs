//! Redis lists and streams. Each element is a cell, and the elements are ordered by their labels
//! (ADR 60).
//!
//! Invariant: the greatest ID that a stream has ever had is the ID of its last entry or of a
//! *mark*, a hidden element that only keeps an ID. Removing the last entry writes a mark. A mark is
//! removed only when a mark with a greater ID is written.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use super::collection::Collection;
use super::parts::ranking::RankedMember;
use crate::core::id::timestamp::Timestamp;
use crate::core::request::Push;
use crate::core::write::Value;
use crate::core::write::element::{ElementKind, ListEnd, MARK, StreamId, is_mark, pushed_labels};
use crate::core::write::patch::Patch;

/// A collection, read as a list or a stream. The key may be absent.
#[derive(Debug, Clone, Copy)]
pub(super) struct Elements<'a>(pub(super) Collection<'a>);

impl<'a> Elements<'a> {
    /// Returns the JSON value of `element`. A long value is not in the rank index, and is looked up
    /// by the element's label.
    pub(super) fn json<'m>(self, element: &'m RankedMember) -> Cow<'m, [u8]>
    where
        'a: 'm,
    {
        match element.text.json() {
            [] => self
                .0
                .find(element.text.label_text())
                .map_or_default(|it| it.json),
            json => json.into(),
        }
    }

    fn label_at(self, end: ListEnd) -> Option<Arc<str>> {
        let ranking = self.0.ranking();
        let last = ranking.len().checked_sub(1)?;
        let ranks: Range<usize> = match end {
            ListEnd::Head => 0..1,
            ListEnd::Tail => last..last + 1,
        };
        let element = ranking.members(ranks).next();
        element.map(|it| it.text.label_text().into())
    }

    fn marks(self) -> impl Iterator<Item = Arc<str>> {
        self.0.after(Some(MARK)).flatten().map(|it| it.label.into())
    }

    /// Returns the label with the greatest ID that the stream has had. The label belongs to the
    /// last entry, or to the hidden mark that keeps the ID of a removed entry.
    pub(super) fn greatest(self) -> Option<Arc<str>> {
        let labels = self.label_at(ListEnd::Tail).into_iter().chain(self.marks());
        labels.max_by_key(|it| StreamId::of_label(it))
    }

    pub(super) fn push(self, push: &Push, now: Timestamp) -> Patch {
        let outermost = self.label_at(push.end);
        let labels = pushed_labels(push.end, outermost.as_deref(), now, push.nonce);
        let values = push.values.iter().cloned().map(Some);
        Patch::Elements(ElementKind::List, labels.zip(values).collect())
    }

    /// Returns the patch that removes the elements with these `labels`, which must be sorted and
    /// distinct.
    pub(super) fn removal(self, kind: ElementKind, labels: Vec<Arc<str>>) -> Patch {
        let ended = labels
            .last()
            .filter(|it| kind == ElementKind::Stream && self.greatest().as_ref() == Some(it))
            .map(|it| StreamId::of_label(it));
        let mut changes: Vec<_> = labels.into_iter().map(|it| (it, None)).collect();
        if let Some(id) = ended {
            changes.extend(self.marks().map(|it| (it, None)));
            changes.push((id.mark_label(), Some(Value::from_trusted("0"))));
        }
        Patch::Elements(kind, changes)
    }

    /// Returns the list or stream as the JSON text that HTTP and exports show.
    pub(super) fn merge(self, kind: ElementKind) -> String {
        let mut json = self.opening(kind);
        let elements = self.0.after(None).flatten();
        for (index, element) in elements.enumerate() {
            push_element(&mut json, kind, &element.label, &element.json, index == 0);
        }
        json + closing(kind)
    }

    /// Returns the JSON text that precedes the first element.
    pub(super) fn opening(self, kind: ElementKind) -> String {
        match kind {
            ElementKind::List => "[".to_owned(),
            ElementKind::Stream => {
                let id = self.greatest().map(|it| StreamId::of_label(&it));
                format!(r#"{{"last-id":"{}","entries":["#, id.unwrap_or_default())
            }
        }
    }
}

/// Appends an element to the JSON text of a list or stream. Skips a mark, the hidden element that
/// keeps the ID of a removed entry.
pub(crate) fn push_element(
    text: &mut String,
    kind: ElementKind,
    label: &str,
    json: &[u8],
    is_first: bool,
) {
    if is_mark(label.as_bytes()) {
        return;
    }
    if !is_first {
        text.push(',');
    }
    let json = str::from_utf8(json).unwrap_or("null");
    match kind {
        ElementKind::List => text.push_str(json),
        ElementKind::Stream => {
            let id = StreamId::of_label(label).to_string();
            text.extend(["[\"", &id, "\",", json, "]"]);
        }
    }
}

/// Returns the text that closes the JSON value of a list or a stream.
pub(crate) fn closing(kind: ElementKind) -> &'static str {
    match kind {
        ElementKind::List => "]",
        ElementKind::Stream => "]}",
    }
}

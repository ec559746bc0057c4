//! Finds single fields and members in the JSON text of a key's last PUT. RENAME and imports write
//! collections by such a PUT.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use crate::core::write::cell::ValueType;
use crate::core::write::patch::token_ranges;
use crate::core::write::score::Score;
use crate::core::write::{Value, boxes};

/// The label and the JSON value of one field or member, from either a cell or the key's version.
#[derive(Debug, Clone)]
pub(crate) struct PartRef<'a, J = &'a [u8]> {
    pub(crate) label: Cow<'a, str>,
    /// The field's JSON value. It is empty for a member of a set.
    pub(crate) json: J,
}

/// A field or member as a reader sees it. The JSON is an owned copy if per-writer increments
/// (shares) had to be added to the stored value.
pub(crate) type MergedPart<'a> = PartRef<'a, Cow<'a, [u8]>>;

impl<J: AsRef<[u8]>> PartRef<'_, J> {
    pub(crate) fn score(&self) -> Option<Score> {
        Score::of_field(self.label.as_bytes(), self.json.as_ref())
    }
}

/// The byte ranges of one part's label and value in a version's JSON text.
#[derive(Debug)]
struct TextRange {
    label: Range<u32>,
    content: Range<u32>,
}

impl TextRange {
    fn part_in<'a>(&self, text: &'a [u8]) -> PartRef<'a> {
        let token = |range: &Range<u32>| &text[range.start as usize..range.end as usize];
        PartRef {
            label: boxes::text(str::from_utf8(token(&self.label)).unwrap_or_default()),
            json: token(&self.content),
        }
    }
}

/// An index of the byte ranges of the parts in a JSON object or array. The index does not keep the
/// JSON text in memory.
#[derive(Debug)]
pub(crate) struct PartRanges {
    /// The ranges, sorted by label. If a label repeats, only its last occurrence is listed.
    ranges: Box<[TextRange]>,
    has_scores: bool,
}

impl PartRanges {
    pub(crate) fn of(value: &Value) -> Self {
        let text = value.json();
        let mut tokens = token_ranges(text)
            .map_while(|it| Some(u32::try_from(it.start).ok()?..u32::try_from(it.end).ok()?));
        let mut parts = Vec::new();
        while let Some(label) = tokens.next() {
            let content = text.starts_with('{').then(|| tokens.next()).flatten();
            let range = TextRange {
                label,
                content: content.unwrap_or_default(),
            };
            parts.push((range.part_in(text.as_bytes()), range));
        }
        parts.reverse();
        parts.sort_by(|one, other| one.0.label.cmp(&other.0.label));
        parts.dedup_by(|earlier, later| earlier.0.label == later.0.label);
        Self {
            has_scores: parts.iter().any(|(part, _)| part.score().is_some()),
            ranges: parts.into_iter().map(|(_, range)| range).collect(),
        }
    }

    pub(crate) fn weight(&self) -> usize {
        size_of_val(&*self.ranges)
    }
}

/// A JSON object or array, with the index of its parts.
#[derive(Debug, Clone)]
pub(crate) struct VersionParts {
    pub(crate) value: Value,
    pub(crate) places: Arc<PartRanges>,
}

impl VersionParts {
    pub(crate) fn value_type(&self) -> ValueType {
        match self.value.as_ref() {
            [b'{', ..] => ValueType::Object,
            _ => ValueType::Set,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.places.ranges.len()
    }

    pub(crate) fn has_scores(&self) -> bool {
        self.places.has_scores
    }

    pub(crate) fn nth(&self, index: usize) -> Option<PartRef<'_>> {
        Some(self.places.ranges.get(index)?.part_in(self.value.as_ref()))
    }

    pub(crate) fn get(&self, label: &str) -> Option<PartRef<'_>> {
        self.nth(self.count_upto(label).checked_sub(1)?)
            .filter(|it| it.label == label)
    }

    pub(crate) fn after<'a>(
        &'a self,
        label: Option<&str>,
    ) -> impl Iterator<Item = PartRef<'a>> + use<'a> {
        (label.map_or(0, |it| self.count_upto(it))..self.len()).filter_map(|it| self.nth(it))
    }

    fn count_upto(&self, label: &str) -> usize {
        let text = self.value.as_ref();
        self.places
            .ranges
            .partition_point(|it| *it.part_in(text).label <= *label)
    }
}

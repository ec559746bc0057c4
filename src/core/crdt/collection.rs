//! Reads single parts of an object, a set, a list or a stream, without merging the key's whole
//! value (ADR 47).
//!
//! Invariant: a `Collection` shows exactly the fields, members or elements that merging the whole
//! value would give.

pub(super) mod json_text;
pub(super) mod version_parts;

use std::borrow::Cow;

use self::version_parts::{MergedPart, PartRef, VersionParts};
use super::parts::LiveParts;
use super::parts::buckets::ExpiryBucket;
use super::parts::ranking::{Ranking, ScoreList};
use super::parts::sum::PartState;
use super::stored::StoredCell;
use super::stored::part_text::PartText;
use crate::core::request::RedisType;
use crate::core::write::cell::{FieldCopy, NameRef, ValueType};
use crate::core::write::incarnation::Incarnation;
use crate::core::write::label;
use crate::core::write::score::Score;

/// A read-only view of a hash, set, sorted set, list or stream: the key's live version (last PUT)
/// and live cells. For an absent key, both `version` and `cells` are `None`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Collection<'a> {
    pub(super) value_type: ValueType,
    pub(super) version: Option<&'a VersionParts>,
    pub(super) cells: Option<LiveParts<'a>>,
}

/// An existing field, member or element: its label as stored, and the state of its cells.
type FoundPart<'a> = (Cow<'a, str>, PartState<'a>);

/// Combines the cells of one field or member with `original`, the same field or member in the key's
/// version. The original counts unless a cell overrides it.
fn with_original<'a>(
    state: PartState<'a>,
    original: impl FnOnce() -> Option<PartRef<'a>>,
) -> Option<FoundPart<'a>> {
    match (!state.overrides_version).then(original).flatten() {
        Some(part) => Some((part.label, state.over(|| Some(part.json)))),
        None => Some((state.cell?.label().into(), state)),
    }
}

fn merged((label, state): FoundPart) -> Option<MergedPart> {
    let json = state.json(label.as_bytes())?;
    Some(PartRef { label, json })
}

impl<'a> Collection<'a> {
    pub(super) fn kind(self) -> RedisType {
        match self.value_type {
            ValueType::Object => {
                let summed = self
                    .cells
                    .and_then(|it| it.tally(|tally| tally.scores.len()));
                let in_cells =
                    summed.unwrap_or_else(|| self.score_lists().map(ScoreList::len).sum());
                match in_cells + self.scores_of_version().count() {
                    scores @ 1.. if scores == self.len() => RedisType::SortedSet,
                    // Concurrent removals can empty a sorted set without deleting its last PUT. The
                    // key is then still a sorted set.
                    0 if self.version.is_some_and(VersionParts::has_scores) && self.len() == 0 => {
                        RedisType::SortedSet
                    }
                    _ => RedisType::Hash,
                }
            }
            ValueType::Set => RedisType::Set,
            ValueType::Elements(kind) => kind.into(),
            ValueType::Counter | ValueType::Other => RedisType::String,
        }
    }

    pub(super) fn len(self) -> usize {
        if self.has_elements() {
            return self.score_lists().map(ScoreList::len).sum();
        }
        let hidden = self.cells.map_or(0, |it| it.parts.hidden().count);
        let in_version = self.version.map_or(0, |it| it.len().saturating_sub(hidden));
        let in_cells: usize = self.buckets().map(|it| it.sums.plain()).sum();
        let fields = self.cells.filter(|_| self.value_type == ValueType::Object);
        let surplus = fields.map_or(0, |it| it.parts.surplus_copies(it.incarnations, it.now));
        let added = fields.and_then(|it| it.tally(|tally| tally.added_fields));
        (in_version + in_cells + added.unwrap_or(0)).saturating_sub(surplus)
    }

    pub(super) fn has_elements(self) -> bool {
        matches!(self.value_type, ValueType::Elements(_))
    }

    /// Returns the name of the member or element with this label.
    fn name_of(self, label: &str) -> NameRef<'_> {
        match self.value_type {
            ValueType::Elements(kind) => NameRef::Element(kind, label.as_bytes()),
            _ => NameRef::Member(label.as_bytes()),
        }
    }

    fn buckets(self) -> impl Iterator<Item = &'a ExpiryBucket> {
        let buckets = self.cells.into_iter().flat_map(LiveParts::buckets);
        buckets.filter(move |it| it.key.value_type == self.value_type)
    }

    /// Returns the field, member or element with this label. The Redis port escapes a leading `$`
    /// in a label, but an HTTP client may have stored it unescaped, so both spellings are tried.
    pub(super) fn find(self, label: &str) -> Option<MergedPart<'a>> {
        merged(self.find_state(label)?)
    }

    /// Like [`Collection::find`], but returns the part's value and its per-writer increments
    /// (shares) separately, and not their sum.
    pub(super) fn find_state(self, label: &str) -> Option<FoundPart<'a>> {
        self.get(label)
            .or_else(|| self.get(&label::with_plain_dollar(label)?))
    }

    fn get(self, label: &str) -> Option<FoundPart<'a>> {
        let state = match self.cells {
            None => PartState::default(),
            Some(live) if self.value_type == ValueType::Object => live.field(label.as_bytes()),
            Some(live) => self.state_of(live.parts.cells().get(self.name_of(label)).into_iter()),
        };
        with_original(state, || self.version?.get(label))
    }

    fn state_of(self, copies: impl Iterator<Item = &'a StoredCell>) -> PartState<'a> {
        PartState::of(copies, |it| {
            self.cells.is_some_and(|live| live.includes(it))
        })
    }

    /// Iterates in order over the fields, members or elements whose labels sort after `label`.
    /// Yields `None` for each removed or expired one that it examines, so that the caller can bound
    /// the work.
    pub(super) fn after(
        self,
        label: Option<&'a str>,
    ) -> impl Iterator<Item = Option<MergedPart<'a>>> {
        let start = match (self.value_type, label) {
            (ValueType::Object, label) => label.map(|it| {
                NameRef::Field(
                    it.as_bytes(),
                    FieldCopy::OfIncarnation(&Incarnation::GREATEST),
                )
            }),
            (_, Some(label)) => Some(self.name_of(label)),
            (ValueType::Elements(_), None) => Some(self.name_of("")),
            // UTF-8 never has the byte 0xff, so this name sorts after all fields and before all
            // members.
            (_, None) => Some(NameRef::Field(&[u8::MAX], FieldCopy::Common)),
        };
        let mut cells = self
            .cells
            .into_iter()
            .flat_map(move |it| it.effective(start, None))
            .take_while(move |it| it.name().value_type() == self.value_type)
            .peekable();
        let mut originals = self
            .version
            .into_iter()
            .flat_map(move |it| it.after(label))
            .peekable();
        std::iter::from_fn(move || {
            let next = cells.peek().map(|&it| it.name().label());
            if let Some(part) =
                originals.next_if(|it| next.is_none_or(|next| it.label.as_bytes() < next))
            {
                return Some(Some(PartRef {
                    label: part.label,
                    json: part.json.into(),
                }));
            }
            let next = next?;
            let original = originals.next_if(|it| it.label.as_bytes() == next);
            let copies = std::iter::from_fn(|| cells.next_if(|it| it.name().label() == next));
            Some(with_original(self.state_of(copies), || original).and_then(merged))
        })
    }

    /// Returns the part at the position that `random` selects, or `None` if no live part is there.
    /// All parts are equally likely.
    pub(super) fn part_at(self, random: usize) -> Option<MergedPart<'a>> {
        let in_cells = self.cells.map_or(0, |it| it.parts.cells().len());
        let place = random.checked_rem(in_cells + self.version.map_or(0, VersionParts::len))?;
        if let Some(index) = place.checked_sub(in_cells) {
            let found = self.get(&self.version?.nth(index)?.label);
            return merged(found.filter(|(_, it)| it.cell.is_none())?);
        }
        let cell = self
            .cells?
            .parts
            .cells()
            .nth(place)
            .filter(|it| !it.is_tombstone())?;
        let is_its_place =
            |(_, state): &FoundPart| state.cell.is_some_and(|it| std::ptr::eq(it, cell));
        merged(self.get(cell.label()).filter(is_its_place)?)
    }

    /// Returns the label of a random cell, which may be a tombstone.
    pub(super) fn label_at(self, random: usize) -> Option<&'a str> {
        let cells = self.cells?.parts.cells();
        Some(cells.nth(random.checked_rem(cells.len())?)?.label())
    }

    /// Returns all members or elements in rank order. The members that are stored in the key's
    /// version are sorted on each call, which is cheap because the Redis port stores only a few
    /// members in a PUT.
    pub(super) fn ranking(self) -> Ranking<'a> {
        let mut originals = ScoreList::default();
        for (score, label) in self.scores_of_version() {
            originals.insert(score, PartText::new(&label, &[]));
        }
        let mut lists = match self
            .cells
            .filter(|_| !self.has_elements())
            .and_then(|it| it.tally(|tally| tally.scores.clone()))
        {
            Some(summed) => vec![Cow::Owned(summed)],
            None => self.score_lists().map(Cow::Borrowed).collect(),
        };
        lists.push(Cow::Owned(originals));
        lists.retain(|it| it.len() > 0);
        Ranking(lists)
    }

    fn score_lists(self) -> impl Iterator<Item = &'a ScoreList> {
        self.buckets().filter_map(|it| it.scores.as_deref())
    }

    fn scores_of_version(self) -> impl Iterator<Item = (Score, Cow<'a, str>)> {
        let version = self.version.filter(|it| it.has_scores());
        let parts = version.into_iter().flat_map(|it| it.after(None));
        parts.filter_map(move |part| {
            let label = part.label.as_bytes();
            let state = self.cells.map_or_default(|it| it.field(label));
            let shown = (!state.overrides_version).then(|| state.over(|| Some(part.json)))?;
            Some((shown.score(label)?, part.label))
        })
    }
}

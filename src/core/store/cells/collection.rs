//! Reads single parts of an object or a set, without merging its value (ADR 47).
//!
//! Invariant: a collection has exactly the parts of the merged value.

use std::borrow::Cow;

use super::groups::Group;
use super::live::LiveParts;
use super::part_text::PartText;
use super::ranking::{Ranking, ScoreList};
use super::stored::StoredCell;
use super::version_parts::{PartRef, VersionParts};
use crate::core::request::RedisType;
use crate::core::write::cell::{NameRef, ValueType};
use crate::core::write::label;
use crate::core::write::life::Life;
use crate::core::write::score::Score;

/// The live version of a key and its cells. An absent key has neither.
#[derive(Debug, Clone, Copy)]
pub(super) struct Collection<'a> {
    pub(super) value_type: ValueType,
    pub(super) version: Option<&'a VersionParts>,
    pub(super) cells: Option<LiveParts<'a>>,
}

impl<'a> Collection<'a> {
    pub(super) fn kind(self) -> RedisType {
        match self.value_type {
            ValueType::Object => {
                let in_cells: usize = self.score_lists().map(ScoreList::len).sum();
                match in_cells + self.scores_of_version().count() {
                    scores @ 1.. if scores == self.len() => RedisType::SortedSet,
                    _ => RedisType::Hash,
                }
            }
            ValueType::Set => RedisType::Set,
            ValueType::Counter | ValueType::Other => RedisType::String,
        }
    }

    pub(super) fn len(self) -> usize {
        let hidden = self.cells.map_or(0, |it| it.parts.hidden().count);
        let in_version = self.version.map_or(0, |it| it.len().saturating_sub(hidden));
        let in_cells: usize = self.groups().map(|it| it.sums.count).sum();
        let fields = self.cells.filter(|_| self.value_type == ValueType::Object);
        let surplus = fields.map_or(0, |it| it.parts.surplus_copies(it.lives, it.now));
        (in_version + in_cells).saturating_sub(surplus)
    }

    fn groups(self) -> impl Iterator<Item = &'a Group> {
        let groups = self.cells.into_iter().flat_map(LiveParts::groups);
        groups.filter(move |it| it.key.value_type == self.value_type)
    }

    /// Returns the part that the port means by `label`. An HTTP client may have spelled it
    /// differently.
    pub(super) fn find(self, label: &str) -> Option<PartRef<'a>> {
        self.get(label)
            .or_else(|| self.get(&label::with_plain_dollar(label)?))
    }

    fn get(self, label: &str) -> Option<PartRef<'a>> {
        let original = || self.version?.get(label);
        let Some(live) = self.cells else {
            return original();
        };
        if self.value_type == ValueType::Object {
            self.choose(live.copies_of(label.as_bytes()), original)
        } else {
            self.choose(
                live.parts
                    .cells()
                    .get(NameRef::Member(label.as_bytes()))
                    .into_iter(),
                original,
            )
        }
    }

    /// Returns the latest live one of a label's cells, or else the version's part unless one of
    /// them hides it.
    fn choose(
        self,
        copies: impl Iterator<Item = &'a StoredCell>,
        original: impl FnOnce() -> Option<PartRef<'a>>,
    ) -> Option<PartRef<'a>> {
        let mut is_hidden = false;
        let latest = copies
            .inspect(|it| is_hidden |= !matches!(it.name(), NameRef::Field(_, Some(_))))
            .filter(|it| self.cells.is_some_and(|live| live.includes(it)))
            .max_by_key(|it| it.id());
        match latest {
            Some(cell) => Some(PartRef {
                label: cell.label().into(),
                json: cell.json(),
            }),
            None if is_hidden => None,
            None => original(),
        }
    }

    /// Iterates in order over the labels beyond `label`. Yields `None` for one without a live part,
    /// so that the caller can bound its work.
    pub(super) fn after(self, label: Option<&'a str>) -> impl Iterator<Item = Option<PartRef<'a>>> {
        let start = match (self.value_type, label.map(str::as_bytes)) {
            (ValueType::Object, label) => label.map(|it| NameRef::Field(it, Some(&Life::GREATEST))),
            (_, Some(label)) => Some(NameRef::Member(label)),
            // No label has this byte, so all fields sort before it.
            (_, None) => Some(NameRef::Field(&[u8::MAX], None)),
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
                return Some(Some(part));
            }
            let next = next?;
            let original = originals.next_if(|it| it.label.as_bytes() == next);
            let copies = std::iter::from_fn(|| cells.next_if(|it| it.name().label() == next));
            Some(self.choose(copies, || original))
        })
    }

    /// Returns the member of a set at a random place, which may have none. All members are equally
    /// likely.
    pub(super) fn member_at(self, random: usize) -> Option<Cow<'a, str>> {
        let in_cells = self.cells.map_or(0, |it| it.parts.cells().len());
        let place = random.checked_rem(in_cells + self.version.map_or(0, VersionParts::len))?;
        if let Some(index) = place.checked_sub(in_cells) {
            let label = self.version?.nth(index)?.label;
            return (!self.has_cell(NameRef::Member(label.as_bytes()))).then_some(label);
        }
        let live = self.cells?;
        let cell = live.parts.cells().nth(place)?;
        (cell.is_member() && live.includes(cell)).then(|| cell.label().into())
    }

    fn has_cell(self, name: NameRef<'_>) -> bool {
        self.cells
            .is_some_and(|it| it.parts.cells().get(name).is_some())
    }

    /// Sorts the members of the version, of which the port writes only a few.
    pub(super) fn ranking(self) -> Ranking<'a> {
        let mut originals = ScoreList::default();
        for (score, part) in self.scores_of_version() {
            originals.insert(score, PartText::new(&part.label, part.json));
        }
        let lists = self
            .score_lists()
            .map(Cow::Borrowed)
            .chain([Cow::Owned(originals)]);
        Ranking(lists.filter(|it| it.len() > 0).collect())
    }

    fn score_lists(self) -> impl Iterator<Item = &'a ScoreList> {
        self.groups().filter_map(|it| it.scores.as_deref())
    }

    fn scores_of_version(self) -> impl Iterator<Item = (Score, PartRef<'a>)> {
        let version = self.version.filter(|it| it.has_scores());
        let parts = version.into_iter().flat_map(|it| it.after(None));
        parts
            .filter(move |it| !self.has_cell(NameRef::Field(it.label.as_bytes(), None)))
            .filter_map(|it| Some((it.score()?, it)))
    }
}

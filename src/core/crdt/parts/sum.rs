//! Adds the live shares of a field or a string to the stored value of that field or string
//! (protocol §22).
//!
//! A *share* is one writer's running total of increments. If a concurrent write has stored a value
//! that is not a number, the shares are ignored.

use std::borrow::Cow;

use crate::core::crdt::stored::StoredCell;
use crate::core::write::boxes;
use crate::core::write::cell::{FieldCopy, NameRef};
use crate::core::write::decimal::{Decimal, NUMBER_BYTES_MAX};
use crate::core::write::score::{Score, has_marker};

/// The sum of a stored number and its shares, the per-writer totals of increments.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Sum {
    Exact(Decimal),
    /// A floating-point sum, for a value that does not fit into a [`Decimal`].
    Rounded(Score),
}

impl Sum {
    /// Adds `shares` to `value`. Returns `None` unless `value` is a number.
    pub(crate) fn of(value: &[u8], shares: Decimal, is_score: bool) -> Option<Self> {
        let parse = if is_score {
            Decimal::parse_score
        } else {
            Decimal::parse
        };
        if let Some(number) = parse(value) {
            return Some(Self::Exact(number.plus(shares)));
        }
        let number: f64 = str::from_utf8(value).ok()?.parse().ok()?;
        let sum = Score::try_from(number + shares.to_double()).ok()?;
        (is_score || number.is_finite()).then_some(Self::Rounded(sum))
    }

    pub(crate) fn exact(self) -> Option<Decimal> {
        match self {
            Self::Exact(number) => Some(number),
            Self::Rounded(_) => None,
        }
    }

    pub(crate) fn text(self) -> String {
        match self {
            Self::Exact(number) => number.to_string(),
            Self::Rounded(number) => number.get().to_string(),
        }
    }

    fn score(self) -> Option<Score> {
        match self {
            Self::Exact(number) => number.to_double().try_into().ok(),
            Self::Rounded(score) => Some(score),
        }
    }
}

/// Returns the sum of the shares (per-writer increments) among `cells`, or `None` if there is no
/// share.
pub(crate) fn total_of<'a>(cells: impl Iterator<Item = &'a StoredCell>) -> Option<Decimal> {
    cells
        .filter_map(|it| it.share()?.amount)
        .reduce(Decimal::plus)
}

/// The combined state of all cells of one field or member, as a reader sees them.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PartState<'a> {
    /// One of the live cells; `None` if there is none.
    pub(crate) cell: Option<&'a StoredCell>,
    /// The JSON value from the latest live cell, or else from the key's version.
    pub(crate) value: Option<&'a [u8]>,
    /// The sum of the live shares (per-writer increments).
    pub(crate) shares: Option<Decimal>,
    /// True if a cell overrides the field or member of this name in the key's last PUT.
    pub(crate) overrides_version: bool,
}

impl<'a> PartState<'a> {
    pub(crate) fn of(
        copies: impl Iterator<Item = &'a StoredCell>,
        is_live: impl Fn(&StoredCell) -> bool,
    ) -> Self {
        let mut state = Self::default();
        let mut latest = None;
        for cell in copies {
            state.overrides_version |= matches!(
                cell.name(),
                NameRef::Field(_, FieldCopy::Common) | NameRef::Member(_)
            );
            if !is_live(cell) {
                continue;
            }
            state.cell = Some(cell);
            if let Some(amount) = cell.share().and_then(|it| it.amount) {
                state.shares = Some(amount.plus(state.shares.unwrap_or_default()));
            } else if latest < Some(cell.id()) {
                latest = Some(cell.id());
                state.value = Some(cell.json());
                state.overrides_version = true;
            }
        }
        state
    }

    /// Falls back to the value in the key's last PUT, unless a cell overrides that value. The
    /// callback `original` returns the JSON of this field or member in the PUT.
    pub(crate) fn over(mut self, original: impl FnOnce() -> Option<&'a [u8]>) -> Self {
        if !self.overrides_version {
            self.value = original();
        }
        self
    }

    pub(super) fn exists(self) -> bool {
        self.value.is_some() || self.shares.is_some()
    }

    /// Returns the JSON that readers get, unless the field or member is absent.
    pub(crate) fn json(self, label: &[u8]) -> Option<Cow<'a, [u8]>> {
        let summed = self.shares.and_then(|_| {
            if has_marker(label) {
                Some(self.score(label)?.to_value().as_ref().to_vec())
            } else {
                Some(["\"", &self.sum(label)?.text(), "\""].concat().into_bytes())
            }
        });
        summed.map(Cow::Owned).or(self.value.map(Cow::Borrowed))
    }

    /// Returns the score including its shares, or `None` unless the part is a member of a sorted
    /// set.
    pub(crate) fn score(self, label: &[u8]) -> Option<Score> {
        let own = self.value.and_then(|it| Score::of_field(label, it));
        if self.shares.is_some() && has_marker(label) && own.is_some() == self.value.is_some() {
            return self.sum(label)?.score();
        }
        own
    }

    /// Returns the field's value plus its shares, where a missing value counts as zero. Returns
    /// `None` if the value is not a number.
    pub(crate) fn sum(self, label: &[u8]) -> Option<Sum> {
        let shares = self.shares.unwrap_or_default();
        match self.value {
            None => Some(Sum::Exact(shares)),
            Some(_) => Sum::of(self.text()?.as_bytes(), shares, has_marker(label)),
        }
    }

    /// Returns the value as Redis clients see it, if that text is short enough to be a number.
    pub(crate) fn text(self) -> Option<Cow<'a, str>> {
        let json = self.value.filter(|it| it.len() <= NUMBER_BYTES_MAX)?;
        str::from_utf8(json).ok().map(boxes::text)
    }
}

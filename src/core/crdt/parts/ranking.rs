//! The order of a sorted set: by score, and then by member. The elements of lists and streams all
//! have the same score, so they sort by label.
//!
//! Each bucket of cells has a [`ScoreList`] of its own, so no `ScoreList` has to change when an
//! incarnation expires. A [`Ranking`] reads the score lists of the live buckets as one sorted list.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Range;

use crate::core::crdt::sequence::Sequence;
use crate::core::crdt::stored::part_text::PartText;
use crate::core::request::{MemberRange, RangeBound};
use crate::core::write::label;
use crate::core::write::score::Score;

/// A member of a sorted set, or an element of a list or a stream, with its score.
#[derive(Debug, Clone)]
pub(crate) struct RankedMember {
    score: Score,
    /// The label and the JSON value. The JSON is left out for a long element, and for a score that
    /// is a sum of per-writer increments.
    pub(crate) text: PartText,
}

impl RankedMember {
    pub(crate) fn json(&self) -> Cow<'_, [u8]> {
        match self.text.json() {
            [] => self.score.to_value().as_ref().to_vec().into(),
            json => json.into(),
        }
    }

    fn precedes(&self, score: Score, member: &[u8]) -> bool {
        let order = self.score.cmp(&score);
        order
            .then_with(|| label::compare(self.text.label(), member))
            .is_lt()
    }
}

/// The members of a sorted set, ordered by score and then by name.
#[derive(Debug, Clone, Default)]
pub(crate) struct ScoreList(Sequence<RankedMember>);

impl ScoreList {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Inserts a member. If the list already has an entry for that member, the caller must then
    /// remove the old entry. If both entries have the same score, the new entry is placed after the
    /// old one.
    pub(crate) fn insert(&mut self, score: Score, text: PartText) {
        let new = RankedMember { score, text };
        let index = self
            .0
            .partition_point(|it| !new.precedes(it.score, it.text.label()));
        self.0.insert(index, new, &());
    }

    /// Removes a member that the list must have.
    pub(crate) fn remove(&mut self, score: Score, member: &[u8]) {
        self.0.remove(self.rank(score, member), &());
    }

    /// Adds the members of `other`. Takes time in proportion to the shorter list.
    pub(super) fn absorb(&mut self, mut other: Self) {
        if other.len() > self.len() {
            std::mem::swap(self, &mut other);
        }
        for member in other.0.iter() {
            self.insert(member.score, member.text.clone());
        }
    }

    fn rank(&self, score: Score, member: &[u8]) -> usize {
        self.0.partition_point(|it| it.precedes(score, member))
    }
}

/// Several score lists, read as one sorted list. No member may be in two of the lists.
#[derive(Debug)]
pub(crate) struct Ranking<'a>(pub(crate) Vec<Cow<'a, ScoreList>>);

impl Ranking<'_> {
    pub(crate) fn len(&self) -> usize {
        self.0.iter().map(|it| it.len()).sum()
    }

    /// Returns the number of members that sort before `member` with this `score`.
    pub(crate) fn rank(&self, score: Score, member: &[u8]) -> usize {
        self.0.iter().map(|it| it.rank(score, member)).sum()
    }

    pub(crate) fn ranks(&self, range: &MemberRange) -> Range<usize> {
        let [start, end] = match range {
            MemberRange::Ranks(first, last) => {
                let len = i64::try_from(self.len()).unwrap_or(i64::MAX);
                let from_start = |rank: i64| if rank < 0 { rank + len } else { rank };
                [from_start(*first), from_start(*last).saturating_add(1)]
                    .map(|it| usize::try_from(it.min(len)).unwrap_or(0))
            }
            MemberRange::Scores(start, end) => {
                [start, end].map(|edge| self.rank_at(edge, |it, score| it.score.cmp(score)))
            }
            MemberRange::Labels(start, end) => [start, end].map(|edge| {
                self.rank_at(edge, |it, member| {
                    label::compare(it.text.label(), member.as_bytes())
                })
            }),
        };
        start..end.max(start)
    }

    fn rank_at<T>(
        &self,
        edge: &RangeBound<T>,
        compare: impl Fn(&RankedMember, &T) -> Ordering,
    ) -> usize {
        let is_before = |member: &RankedMember| match edge {
            RangeBound::Start => false,
            RangeBound::Before(bound) => compare(member, bound).is_lt(),
            RangeBound::After(bound) => compare(member, bound).is_le(),
            RangeBound::End => true,
        };
        self.0
            .iter()
            .map(|it| it.0.partition_point(is_before))
            .sum()
    }

    /// Iterates in order over the members with these ranks.
    pub(crate) fn members(&self, ranks: Range<usize>) -> impl Iterator<Item = &RankedMember> {
        let is_skipped = |it: &RankedMember| self.rank(it.score, it.text.label()) < ranks.start;
        let mut positions = match &self.0[..] {
            [_] => vec![ranks.start],
            lists => lists
                .iter()
                .map(|it| it.0.partition_point(is_skipped))
                .collect(),
        };
        ranks.map_while(move |_| {
            let lists = self.0.iter().zip(&mut positions);
            let heads =
                lists.filter_map(|(list, position)| Some((list.0.get(*position)?, position)));
            let (member, position) = heads.reduce(|one, other| {
                if one.0.precedes(other.0.score, other.0.text.label()) {
                    one
                } else {
                    other
                }
            })?;
            *position += 1;
            Some(member)
        })
    }
}

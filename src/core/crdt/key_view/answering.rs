//! Encodes the answer to one query about a Redis key, within a budget of work and bytes.

use std::collections::BTreeSet;
use std::ops::Range;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::core::crdt::collection::Collection;
use crate::core::crdt::collection::version_parts::MergedPart;
use crate::core::crdt::list::Elements;
use crate::core::crdt::parts::ranking::Ranking;
use crate::core::crdt::parts::sum::PartState;
use crate::core::request::{
    AnswerHead, AnswerPart, AnswerWriter, ElementSearch, Extent, KeyQuery, PARTS_PER_STEP,
    RedisType,
};
use crate::core::write::Value;

/// A scan ignores its page limit and returns the whole collection if the collection has at most
/// this many parts. Redis does the same by default.
const UNPAGED_PARTS_MAX: usize = 512;

/// The number of random positions that sampling probes for each requested member, before it falls
/// back to listing all members.
const DRAWS_PER_MEMBER: usize = 64;

/// Limits the work of answering queries: the parts that may still be examined, and the bytes that
/// may still be written.
#[derive(Debug)]
pub(crate) struct AnswerBudget {
    parts: usize,
    bytes: usize,
    /// The number of parts examined so far.
    pub(crate) spent: usize,
}

impl AnswerBudget {
    /// Returns the budget for answers that the store computes itself. It is small, so that other
    /// requests do not wait long.
    pub(crate) fn of_step() -> Self {
        Self {
            parts: 2 * PARTS_PER_STEP,
            bytes: 1 << 20,
            spent: 0,
        }
    }

    /// Returns the budget for one answer that is computed outside the store. This budget limits
    /// only the bytes.
    pub(super) fn of_response(bytes: usize) -> Self {
        Self {
            parts: usize::MAX,
            bytes,
            spent: 0,
        }
    }

    fn examine(&mut self, parts: usize) -> Result<(), Extent> {
        self.parts = self.parts.checked_sub(parts).ok_or(Extent::Cut)?;
        self.spent += parts;
        Ok(())
    }

    /// Deducts one part with this many `bytes` from the budget. The last part may exceed the
    /// budget, so that even a very large part can be returned.
    fn write(&mut self, bytes: usize) -> Result<(), Extent> {
        let left = self
            .bytes
            .checked_sub(AnswerPart::FRAMING_BYTES)
            .ok_or(Extent::Cut)?;
        self.bytes = left.saturating_sub(bytes);
        Ok(())
    }
}

/// The state for writing the answer to one query. A method returns `Err` to end the answer early,
/// with the reason.
#[derive(Debug)]
pub(crate) struct Answering<'a, 'w> {
    pub(crate) collection: Collection<'a>,
    pub(crate) string: Option<&'a Value>,
    pub(super) head: AnswerHead,
    pub(crate) writer: &'w mut AnswerWriter,
    pub(super) budget: &'w mut AnswerBudget,
}

impl<'a> Answering<'a, '_> {
    pub(super) fn run(mut self, query: &'a KeyQuery) -> Extent {
        self.writer.begin();
        self.head.extent = self.fill(query).err().unwrap_or(Extent::Complete);
        self.writer.end(self.head);
        self.head.extent
    }

    fn fill(&mut self, query: &'a KeyQuery) -> Result<(), Extent> {
        let collection = self.collection;
        match query {
            KeyQuery::String => self.push("", self.string.map_or(&[], Value::as_ref))?,
            KeyQuery::Named {
                labels,
                has_contents,
            } => {
                self.budget.examine(labels.len())?;
                for label in labels {
                    match collection.find(label) {
                        Some(part) if *has_contents => self.push("", &part.json)?,
                        Some(part) => self.push("", self.count_of(label, &part.json))?,
                        None => self.writer.push(None),
                    }
                }
            }
            KeyQuery::Page {
                after,
                limit,
                has_contents,
            } => self.page(after.as_deref(), *limit, *has_contents)?,
            KeyQuery::Sample { .. } if self.head.kind != RedisType::Set => {}
            KeyQuery::Sample {
                seed,
                count,
                may_repeat,
            }
            | KeyQuery::PartSample {
                seed,
                count,
                may_repeat,
            } => self.sample(*seed, *count, *may_repeat)?,
            KeyQuery::Rank(label) => {
                let score = collection.find(label).and_then(|it| it.score());
                self.head.number = score.map(|it| collection.ranking().rank(it, label.as_bytes()));
            }
            KeyQuery::Count(range) => {
                self.head.number = Some(collection.ranking().ranks(range).len());
            }
            KeyQuery::Range {
                range,
                is_reversed,
                offset,
                limit,
            } => {
                let ranking = collection.ranking();
                let all = ranking.ranks(range);
                let skipped = all.len().min(*offset);
                let count = (all.len() - skipped).min(*limit);
                let first = if *is_reversed {
                    all.end - skipped - count
                } else {
                    all.start + skipped
                };
                self.range(&ranking, first..first + count, *is_reversed)?;
            }
            KeyQuery::Find(search) if self.head.kind == RedisType::List => self.find(search)?,
            KeyQuery::GreatestId if self.head.kind == RedisType::Stream => {
                self.push(&Elements(collection).greatest().unwrap_or_default(), &[])?;
            }
            KeyQuery::Outline | KeyQuery::Memory | KeyQuery::Find(_) | KeyQuery::GreatestId => {}
        }
        Ok(())
    }

    /// Tells an import how increments have made a field or a score, whose value is `json`. Returns
    /// that value if it was never set, and `null` if it has been counted from a zero that was set.
    /// The result is empty in any other case.
    fn count_of<'j>(&self, label: &str, json: &'j [u8]) -> &'j [u8] {
        let state = self.collection.find_state(label).map(|(_, it)| it);
        match state.filter(|it| it.shares.is_some()).map(PartState::text) {
            Some(None) if state.is_some_and(|it| it.value.is_none()) => json,
            Some(Some(start)) if start == "0" => b"null",
            _ => &[],
        }
    }

    fn push(&mut self, label: &str, content: &[u8]) -> Result<(), Extent> {
        self.budget.write(label.len() + content.len())?;
        self.writer.push(Some(AnswerPart { label, content }));
        Ok(())
    }

    fn page(
        &mut self,
        after: Option<&'a str>,
        mut limit: usize,
        has_contents: bool,
    ) -> Result<(), Extent> {
        if self.head.len <= UNPAGED_PARTS_MAX {
            limit = usize::MAX;
        }
        for part in self.collection.after(after) {
            self.budget.examine(1)?;
            if let Some(part) = part {
                limit = limit.checked_sub(1).ok_or(Extent::PageFull)?;
                self.push(&part.label, if has_contents { &part.json } else { &[] })?;
            }
        }
        Ok(())
    }

    fn range(
        &mut self,
        ranking: &Ranking,
        ranks: Range<usize>,
        is_reversed: bool,
    ) -> Result<(), Extent> {
        self.budget.examine(ranks.len())?;
        let mut members: Vec<_> = ranking.members(ranks).collect();
        if is_reversed {
            members.reverse();
        }
        members.iter().try_for_each(|it| {
            let json = if self.collection.has_elements() {
                Elements(self.collection).json(it)
            } else {
                it.json()
            };
            self.push(it.text.label_text(), &json)
        })
    }

    fn find(&mut self, search: &ElementSearch) -> Result<(), Extent> {
        let elements = Elements(self.collection);
        let ranking = self.collection.ranking();
        let len = ranking.len();
        let mut matches = 0;
        for distance in 0..len.min(search.length_max) {
            self.budget.examine(1)?;
            let index = if search.is_reversed {
                len - 1 - distance
            } else {
                distance
            };
            let element = ranking.members(index..index + 1).next();
            let Some(element) = element.filter(|it| *elements.json(it) == *search.value.as_ref())
            else {
                continue;
            };
            matches += 1;
            if matches > search.offset {
                self.push(element.text.label_text(), index.to_string().as_bytes())?;
            }
            if matches == search.offset.saturating_add(search.limit) {
                break;
            }
        }
        Ok(())
    }

    fn sample(&mut self, seed: u64, count: usize, may_repeat: bool) -> Result<(), Extent> {
        let len = self.head.len;
        if len == 0 {
            return Ok(());
        }
        let count = if may_repeat { count } else { count.min(len) };
        if count > self.budget.bytes / AnswerPart::FRAMING_BYTES {
            return Err(Extent::Cut);
        }
        self.budget.examine(count)?;
        if let Some(parts) = self.draw(seed, count, may_repeat) {
            return parts
                .iter()
                .try_for_each(|it| self.push(&it.label, &it.json));
        }
        let mut parts = Vec::new();
        for part in self.collection.after(None) {
            self.budget.examine(1)?;
            parts.extend(part);
        }
        for random in random_numbers(seed).take(count) {
            let index = random.checked_rem(parts.len()).ok_or(Extent::Complete)?;
            self.push(&parts[index].label, &parts[index].json)?;
            if !may_repeat {
                parts.swap_remove(index);
            }
        }
        Ok(())
    }

    /// Samples `count` parts of a large collection by probing random positions. The probes fail if
    /// nearly all positions hold tombstones, for example after many SPOPs while an outage delays
    /// garbage collection. The method then takes the parts that follow a random cell. Returns
    /// `None` if the caller must list all parts instead.
    fn draw(&self, seed: u64, count: usize, may_repeat: bool) -> Option<Vec<MergedPart<'a>>> {
        if count > self.head.len / 4 {
            return None;
        }
        let collection = self.collection;
        let places = random_numbers(seed).take(count * DRAWS_PER_MEMBER);
        let start = random_numbers(seed)
            .next()
            .and_then(|it| collection.label_at(it));
        let starts = [start, None]
            .into_iter()
            .filter(|_| self.head.len > UNPAGED_PARTS_MAX);
        let neighbours = starts.flat_map(|it| collection.after(it).take(count + PARTS_PER_STEP));
        let mut drawn = BTreeSet::new();
        let parts: Vec<_> = places
            .map(|it| collection.part_at(it))
            .chain(neighbours)
            .flatten()
            .filter(|it| may_repeat || drawn.insert(it.label.clone()))
            .take(count)
            .collect();
        (parts.len() == count).then_some(parts)
    }
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "any bits of a hash are random"
)]
fn random_numbers(seed: u64) -> impl Iterator<Item = usize> {
    (0..u64::MAX).map(move |it| xxh3_64_with_seed(&it.to_le_bytes(), seed) as usize)
}

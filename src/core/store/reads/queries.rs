//! Answers the queries through which Redis commands read a key (ADR 47).
//!
//! An answer takes the place of the value in the key's state, so the query's client depends on the
//! same writes as after a GET. If an answer exceeds the budget of one step, the caller gets a
//! snapshot of the key and finishes the query itself.

use std::borrow::Cow;
use std::sync::Arc;

use crate::core::crdt::{AnswerBudget, Detail, KeyCells, KeyView};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::request::{KeyOutcome, KeyQuery, KeyResult};
use crate::core::store::layout::contents::Contents;
use crate::core::write::patch::WHOLE_BYTES_MAX;
use crate::core::write::{Value, Version};

/// The work of adding one field, member or element to an answer. The unit is the work of scanning
/// one entry.
const SCANS_PER_PART: usize = 8;

/// A Redis query whose answer is too large to compute on the store's thread. This type holds a
/// snapshot of the key, so any thread can finish the query.
#[derive(Debug)]
pub struct LongQuery {
    state: Version,
    view: KeyView<'static>,
    query: Arc<KeyQuery>,
}

impl LongQuery {
    /// Computes the query's answer, in time proportional to the answer's size.
    pub fn finish(self) -> KeyResult {
        self.finish_up_to(WHOLE_BYTES_MAX)
    }

    /// Like [`LongQuery::finish`], but cuts the answer after `bytes_max` bytes. A paged query keeps
    /// the usual limit instead, because its client can ask for the next page.
    pub fn finish_up_to(self, bytes_max: usize) -> KeyResult {
        let answer = match *self.query {
            KeyQuery::Page { .. } => self.view.answer(&self.query),
            _ => self.view.answer_up_to(&self.query, bytes_max),
        };
        found(self.state, answer)
    }
}

fn found(mut state: Version, answer: Value) -> KeyResult {
    state.content.replace_value(answer);
    KeyResult {
        outcome: KeyOutcome::Found,
        state: Some(state.into()),
    }
}

/// A key's state without its merged value, and the cells from which queries can be answered.
#[derive(Debug)]
pub(crate) struct Outline<'a> {
    pub(crate) state: Version,
    /// The key's cells; `None` if `state` already has the whole value.
    pub(crate) cells: Option<Cow<'a, KeyCells>>,
}

impl<'a> Outline<'a> {
    /// Reads `key`, or returns `None` if the store has nothing under it. If the key has a value,
    /// marks the key as recently used, which protects it from eviction.
    pub(crate) fn read(contents: &'a Contents, key: &Key, now: Timestamp) -> Option<Self> {
        let patched = contents
            .patched(key)
            .filter(|it| it.as_lone_string().is_none());
        let cells = patched.map(|it| contents.cells_of(it));
        let state = match &cells {
            Some(cells) => contents.merged(key, cells, cells.newest()?, now, Detail::Outline),
            None => contents.read(key, now, Detail::Value)?,
        };
        contents.note_read(key, &state, now);
        Some(Self { state, cells })
    }

    /// Returns the key's state, with the answers to `queries` in place of the key's value. Returns
    /// `None` if the answers exceed `budget`.
    pub(crate) fn answer(
        mut self,
        contents: &Contents,
        key: &Key,
        queries: &[KeyQuery],
        now: Timestamp,
        budget: &mut AnswerBudget,
    ) -> Option<Version> {
        if let Some(view) = self.take_view(contents, key, queries, now) {
            self.state
                .content
                .replace_value(metered_answers(contents, &view, queries, budget)?);
        }
        Some(self.state)
    }

    fn take_view(
        &mut self,
        contents: &Contents,
        key: &Key,
        queries: &[KeyQuery],
        now: Timestamp,
    ) -> Option<KeyView<'a>> {
        let mut view = if let Some(cells) = self.cells.take() {
            contents.view_of(key, cells, now)?
        } else {
            let until = self.state.absent_from().unwrap_or(Timestamp::MAX);
            let index = |value: &Value| contents.part_spans(key, Some(self.state.id), value);
            KeyView::of_version(self.state.value_at(now)?, until, now, index)
        };
        if queries.iter().any(|it| matches!(it, KeyQuery::Memory)) {
            view.memory = usize::try_from(contents.bytes_of(key)).unwrap_or(usize::MAX);
        }
        Some(view)
    }
}

fn metered_answers(
    contents: &Contents,
    view: &KeyView,
    queries: &[KeyQuery],
    budget: &mut AnswerBudget,
) -> Option<Value> {
    let answers = view.answers_within(queries, budget);
    contents
        .meter
        .count_scan(SCANS_PER_PART * std::mem::take(&mut budget.spent));
    // Count only an eighth of the bytes: the meter prices a byte as if it were parsed, and copying
    // is far quicker.
    contents
        .meter
        .count_bytes(answers.as_ref().map_or(0, Value::size) / 8);
    answers
}

/// Answers a Redis query about one key. See
/// [`Store::query_key`](crate::core::store::Store::query_key).
pub(crate) fn query_key(
    contents: &Contents,
    key: &Key,
    query: Arc<KeyQuery>,
    now: Timestamp,
) -> Result<KeyResult, Box<LongQuery>> {
    let absent = |state| {
        Ok(KeyResult {
            outcome: KeyOutcome::Absent,
            state,
        })
    };
    let Some(mut outline) = Outline::read(contents, key, now) else {
        return absent(None);
    };
    let queries = std::slice::from_ref(&*query);
    let Some(view) = outline.take_view(contents, key, queries, now) else {
        return absent(Some(outline.state.into()));
    };
    match metered_answers(contents, &view, queries, &mut AnswerBudget::of_step()) {
        Some(answer) => Ok(found(outline.state, answer)),
        None => Err(Box::new(LongQuery {
            state: outline.state,
            view: view.into_owned(),
            query,
        })),
    }
}

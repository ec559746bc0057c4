//! The commands for sorted sets, and their ranges.

use std::sync::Arc;

use super::call::Call;
use super::context::{Context, WriteProgress};
use super::ops::edits;
use super::ops::parts::NamedPart;
use super::ops::queries::{KeyFact, Query, ReplyForm, Shown};
use crate::core::request::RedisType::{self, SortedSet};
use crate::core::request::{Edge, Edit, KeyQuery, MemberRange, PARTS_PER_STEP, ScoreOptions};
use crate::core::write::boxes::integer;
use crate::core::write::score::Score;
use crate::redis::keyspace::stored;
use crate::redis::resp::doubles;
use crate::redis::resp::error::{CommandError, CommandResult, NOT_AN_INTEGER, SYNTAX};
use crate::redis::resp::output::Aggregate;
use crate::redis::resp::request::is_word;

/// The meaning of a range's two arguments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RangeBy {
    Rank,
    Score,
    Name,
}

impl RangeBy {
    /// Parses the arguments after the key. A reversed range names its upper end first.
    pub(crate) fn parse(self, call: Call, is_reversed: bool) -> CommandResult<MemberRange> {
        let [low, high] = if is_reversed { [3, 2] } else { [2, 3] }.map(|it| call.argument(it));
        match self {
            Self::Rank => {
                let rank = |text| {
                    integer(text)
                        .map(|it| if is_reversed { -1 - it } else { it })
                        .ok_or(NOT_AN_INTEGER)
                };
                Ok(MemberRange::Ranks(rank(low)?, rank(high)?))
            }
            Self::Score => match (score_edge(low, true), score_edge(high, false)) {
                (Some(start), Some(end)) => Ok(MemberRange::Scores(start, end)),
                _ => Err(CommandError::invalid("min or max is not a float")),
            },
            Self::Name => match (name_edge(low, true), name_edge(high, false)) {
                (Some(start), Some(end)) => Ok(MemberRange::Labels(start, end)),
                _ => Err(CommandError::invalid(
                    "min or max not valid string range item",
                )),
            },
        }
    }
}

fn edge<T>(bound: T, is_before: bool) -> Edge<T> {
    if is_before {
        Edge::Before(bound)
    } else {
        Edge::After(bound)
    }
}

fn score_edge(text: &[u8], is_start: bool) -> Option<Edge<Score>> {
    Some(match text {
        [b'(', rest @ ..] => edge(doubles::parse_bound(rest)?, !is_start),
        _ => edge(doubles::parse_bound(text)?, is_start),
    })
}

fn name_edge(text: &[u8], is_start: bool) -> Option<Edge<Arc<str>>> {
    match text {
        b"-" => Some(Edge::Start),
        b"+" => Some(Edge::End),
        [b'[', name @ ..] => Some(edge(stored::label(SortedSet, name), is_start)),
        [b'(', name @ ..] => Some(edge(stored::label(SortedSet, name), !is_start)),
        _ => None,
    }
}

pub(crate) fn rank(call: Call, is_reversed: bool) -> Query {
    Query {
        request: KeyQuery::Rank(stored::label(SortedSet, call.argument(2))),
        reply: ReplyForm::Fact(KeyFact::Rank { is_reversed }),
    }
}

pub(crate) fn count(call: Call, by: RangeBy) -> CommandResult<Query> {
    Ok(Query {
        request: KeyQuery::Count(by.parse(call, false)?),
        reply: ReplyForm::Fact(KeyFact::RangeLength),
    })
}

/// ZRANGE if `by` is `None`, and otherwise one of its older forms.
pub(crate) fn range(
    call: Call,
    mut by: Option<RangeBy>,
    mut is_reversed: bool,
) -> CommandResult<Query> {
    let may_reverse = by.is_none();
    let mut has_scores = false;
    let mut offset = 0;
    let mut limit = -1;
    let mut options = call.request.arguments(4);
    while let Some(option) = options.next() {
        if is_word(option, "WITHSCORES") {
            has_scores = true;
        } else if is_word(option, "LIMIT") && options.len() >= 2 {
            offset = options.next().and_then(integer).ok_or(NOT_AN_INTEGER)?;
            limit = options.next().and_then(integer).ok_or(NOT_AN_INTEGER)?;
        } else if is_word(option, "REV") && may_reverse && !is_reversed {
            is_reversed = true;
        } else if is_word(option, "BYSCORE") && by.is_none() {
            by = Some(RangeBy::Score);
        } else if is_word(option, "BYLEX") && by.is_none() {
            by = Some(RangeBy::Name);
        } else {
            return Err(SYNTAX);
        }
    }
    let by = by.unwrap_or(RangeBy::Rank);
    match by {
        RangeBy::Rank if limit != -1 => {
            return Err(CommandError::invalid(
                "syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
            ));
        }
        RangeBy::Name if has_scores => {
            return Err(CommandError::invalid(
                "syntax error, WITHSCORES not supported in combination with BYLEX",
            ));
        }
        RangeBy::Rank => offset = 0,
        RangeBy::Score | RangeBy::Name => {}
    }
    let [offset, limit] = [offset, limit].map(|it| usize::try_from(it).unwrap_or(usize::MAX));
    Ok(Query {
        request: KeyQuery::Range {
            range: by.parse(call, is_reversed)?,
            is_reversed,
            offset,
            limit,
        },
        reply: if has_scores {
            ReplyForm::Parts(SortedSet, Shown::Both, Aggregate::Pairs)
        } else {
            ReplyForm::Parts(SortedSet, Shown::Name, Aggregate::Array)
        },
    })
}

/// ZREMRANGEBYRANK, BYSCORE and BYLEX.
pub(crate) async fn remove_range(
    context: &mut Context<'_>,
    call: Call<'_>,
    by: RangeBy,
) -> CommandResult {
    let mut rest = Some(by.parse(call, false)?);
    let mut progress = WriteProgress::default();
    while let Some(range) = rest {
        let outcome =
            edits::write(context, call.key(), Edit::RemoveRange(range.clone()), false).await;
        let outcome = outcome.map_err(|it| progress.explain(it))?;
        progress.record(outcome);
        rest = range
            .after_removal(outcome.count())
            .filter(|_| outcome.count() as usize == PARTS_PER_STEP);
    }
    context.out.integer(progress.count);
    Ok(())
}

pub(crate) async fn zincrby(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let amount = doubles::parse(call.argument(2))
        .ok_or(CommandError::invalid("value is not a valid float"))?;
    let member = NamedPart::new(call.key(), RedisType::SortedSet, call.argument(3));
    let old = member.read(context, true, stored::score).await?;
    let sum = Score::try_from(old.map_or(0.0, Score::get) + amount.get())
        .map_err(|_| CommandError::invalid("resulting score is not a number (NaN)"))?;
    // For a new member, Redis repeats the amount, even with the sign of a zero.
    let echo = doubles::parse_bound(call.argument(2)).filter(|_| old.is_none());
    // The reply comes first, because a command that finds no room for it starts again.
    context.out.score(echo.unwrap_or(sum))?;
    let edit = Edit::SetScores(vec![(member.label, sum)], ScoreOptions::default());
    edits::write_after_read(context, call.key(), edit, old.is_some()).await
}

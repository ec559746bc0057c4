//! The commands for sorted sets, and their ranges.

pub(super) mod combinations;

use std::sync::Arc;

use super::blocking;
use super::call::Call;
use super::context::{Context, WriteProgress};
use super::ops::queries::{KeyFact, Query, ReplyForm, Shown};
use super::ops::{answers, edits, pops, results};
use super::sets::reserve_member;
use crate::core::request::RedisType::SortedSet;
use crate::core::request::{
    Answer, Edit, KeyQuery, MemberRange, PARTS_PER_STEP, RangeBound, ScoreOptions,
};
use crate::core::write::boxes::integer;
use crate::core::write::score::Score;
use crate::redis::keyspace::stored;
use crate::redis::resp::doubles;
use crate::redis::resp::error::{CommandError, CommandResult, NOT_AN_INTEGER, SYNTAX};
use crate::redis::resp::output::Aggregate;
use crate::redis::resp::request::{ARGUMENT_WEIGHT, is_word};

/// How the two bounds of a sorted-set range are interpreted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RangeBy {
    Rank,
    Score,
    Name,
}

impl RangeBy {
    /// Parses the arguments after the keys. A reversed range names its upper end first.
    pub(crate) fn parse(self, call: Call, is_reversed: bool) -> CommandResult<MemberRange> {
        let [low, high] =
            if is_reversed { [2, 1] } else { [1, 2] }.map(|it| call.argument(call.keys.len() + it));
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

fn edge<T>(bound: T, is_before: bool) -> RangeBound<T> {
    if is_before {
        RangeBound::Before(bound)
    } else {
        RangeBound::After(bound)
    }
}

fn score_edge(text: &[u8], is_start: bool) -> Option<RangeBound<Score>> {
    Some(match text {
        [b'(', rest @ ..] => edge(doubles::parse_bound(rest)?, !is_start),
        _ => edge(doubles::parse_bound(text)?, is_start),
    })
}

fn name_edge(text: &[u8], is_start: bool) -> Option<RangeBound<Arc<str>>> {
    match text {
        b"-" => Some(RangeBound::Start),
        b"+" => Some(RangeBound::End),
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

/// Parses a range command into a query. `by` is `None` for ZRANGE and ZRANGESTORE, whose options
/// choose the kind of range. It is `Some` for an older command such as ZRANGEBYSCORE, whose name
/// fixes the kind.
pub(crate) fn range(
    call: Call,
    mut by: Option<RangeBy>,
    mut is_reversed: bool,
) -> CommandResult<Query> {
    let may_reverse = by.is_none();
    let mut has_scores = false;
    let mut offset = 0;
    let mut limit = -1;
    let mut options = call.request.arguments(call.keys.len() + 3);
    while let Some(option) = options.next() {
        if is_word(option, "WITHSCORES") && call.keys.len() == 1 {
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

/// ZREMRANGEBYRANK, ZREMRANGEBYSCORE and ZREMRANGEBYLEX.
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

pub(crate) async fn store_range(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let answer = answers::one(context, &call.keys[1], range(call, None, false)?.request).await?;
    answers::check_type(answer.as_ref(), SortedSet)?;
    let room = context.working_memory();
    let mut members = Vec::new();
    for part in answer.iter().flat_map(Answer::parts).flatten() {
        reserve_member(&room, ARGUMENT_WEIGHT + part.label.len())?;
        members.push((part.label.into(), stored::score(part)?));
        context.pace.spend(part.label.len()).await;
    }
    store(context, call, &members).await
}

async fn store(
    context: &mut Context<'_>,
    call: Call<'_>,
    members: &[(Arc<str>, Score)],
) -> CommandResult {
    results::store(
        context,
        call,
        members.len(),
        |it| &members[it].0,
        |piece| Edit::SetScores(members[piece].to_vec(), ScoreOptions::default()),
    )
    .await
}

/// ZPOPMIN and ZPOPMAX.
pub(crate) async fn pop(
    context: &mut Context<'_>,
    call: Call<'_>,
    is_highest: bool,
) -> CommandResult {
    let count = pops::optional_count(call)?;
    let answer = answers::one(
        context,
        call.key(),
        pops::extremes(count.unwrap_or(1), is_highest),
    )
    .await?;
    let reply = match (count, &answer) {
        (None, Some(_)) => ReplyForm::Part(SortedSet, Shown::Pair),
        _ => ReplyForm::Parts(SortedSet, Shown::Both, Aggregate::Pairs),
    };
    reply.write(context, answer.as_ref()).await?;
    pops::remove(context, call.key(), answer).await
}

/// BZPOPMIN and BZPOPMAX.
pub(crate) async fn blocking_pop(
    context: &mut Context<'_>,
    call: Call<'_>,
    is_highest: bool,
) -> CommandResult {
    blocking::seconds(call.argument(call.request.count() - 1))?;
    let reply = ReplyForm::Part(SortedSet, Shown::Both);
    pops::first_of(context, call, 1, pops::extremes(1, is_highest), reply, 3).await
}

/// ZMPOP and BZMPOP.
pub(crate) async fn zmpop(
    context: &mut Context<'_>,
    call: Call<'_>,
    has_timeout: bool,
) -> CommandResult {
    let index = 1 + usize::from(has_timeout);
    let (is_highest, count) = pops::end_and_count(call, index, ["MIN", "MAX"])?;
    has_timeout
        .then(|| blocking::seconds(call.argument(1)))
        .transpose()?;
    let reply = ReplyForm::Parts(SortedSet, Shown::Pair, Aggregate::Array);
    pops::first_of(
        context,
        call,
        index + 1,
        pops::extremes(count, is_highest),
        reply,
        2,
    )
    .await
}

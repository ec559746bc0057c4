//! Parses the ranges and options of the commands for sorted sets.

use std::sync::Arc;

use super::questions::{KeyFact, Question, ReplyForm, Shown};
use crate::core::request::RedisType::SortedSet;
use crate::core::request::{Edge, KeyQuery, MemberRange, ScoreOptions};
use crate::core::write::boxes::integer;
use crate::core::write::score::Score;
use crate::redis::call::Call;
use crate::redis::error::{CommandError, CommandResult, NOT_AN_INTEGER, SYNTAX};
use crate::redis::output::Aggregate;
use crate::redis::request::is_word;
use crate::redis::{doubles, refusals, stored};

/// The meaning of a range's two arguments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::redis) enum RangeBy {
    Rank,
    Score,
    Name,
}

impl RangeBy {
    /// Parses the arguments after the key. A reversed range names its upper end first.
    pub(super) fn parse(self, call: Call, is_reversed: bool) -> CommandResult<MemberRange> {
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

pub(in crate::redis) fn rank(call: Call, is_reversed: bool) -> Question {
    Question {
        query: KeyQuery::Rank(stored::label(SortedSet, call.argument(2))),
        reply: ReplyForm::Fact(KeyFact::Rank { is_reversed }),
    }
}

pub(in crate::redis) fn count(call: Call, by: RangeBy) -> CommandResult<Question> {
    Ok(Question {
        query: KeyQuery::Count(by.parse(call, false)?),
        reply: ReplyForm::Fact(KeyFact::RangeLength),
    })
}

/// ZRANGE if `by` is `None`, and otherwise one of its older forms.
pub(in crate::redis) fn range(
    call: Call,
    mut by: Option<RangeBy>,
    mut is_reversed: bool,
) -> CommandResult<Question> {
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
    Ok(Question {
        query: KeyQuery::Range {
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

/// Returns the options of ZADD, and the index of its first score.
pub(super) fn score_options(call: Call) -> CommandResult<(ScoreOptions, usize)> {
    const NAMES: [&str; 6] = ["NX", "XX", "GT", "LT", "CH", "INCR"];
    let mut given = [false; NAMES.len()];
    let mut first = 2;
    let arguments = call.request.arguments(first);
    for index in arguments.map_while(|it| NAMES.iter().position(|name| is_word(it, name))) {
        given[index] = true;
        first += 1;
    }
    let [nx, xx, gt, lt, counts_changes, increments] = given;
    let rest = call.request.count() - first;
    if rest == 0 || !rest.is_multiple_of(2) {
        Err(SYNTAX)
    } else if nx && xx {
        Err(CommandError::invalid(
            "XX and NX options at the same time are not compatible",
        ))
    } else if nx && (gt || lt) || gt && lt {
        Err(CommandError::invalid(
            "GT, LT, and/or NX options at the same time are not compatible",
        ))
    } else if increments && rest > 2 {
        Err(CommandError::invalid(
            "INCR option supports a single increment-element pair",
        ))
    } else if increments {
        let reason = refusals::find(b"ZINCRBY").1;
        Err(CommandError::unsupported(format!("with INCR, {reason}")))
    } else {
        let options = ScoreOptions {
            must_exist: (nx || xx).then_some(xx),
            must_rise: (gt || lt).then_some(gt),
            counts_changes,
        };
        Ok((options, first))
    }
}

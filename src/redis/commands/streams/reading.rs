//! The commands that read the entries of streams.

use super::{ask, greatest_id, id_range, parse_id};
use crate::core::request::KeyQuery;
use crate::core::write::boxes::integer;
use crate::core::write::element::StreamId;
use crate::redis::commands::call::Call;
use crate::redis::commands::context::Context;
use crate::redis::commands::ops::queries::{Query, ReplyForm, write_entries};
use crate::redis::resp::error::{
    CommandError, CommandResult, NEGATIVE_TIMEOUT, NOT_AN_INTEGER, SYNTAX,
};
use crate::redis::resp::output::Aggregate;
use crate::redis::resp::request::{Request, is_word};

fn entries(first: StreamId, last: StreamId, is_reversed: bool, limit: usize) -> KeyQuery {
    KeyQuery::Range {
        range: id_range(first, last),
        is_reversed,
        offset: 0,
        limit,
    }
}

/// Parses one end of a range of stream IDs, and returns it as an inclusive bound.
fn parse_bound(text: &[u8], is_start: bool) -> CommandResult<StreamId> {
    let default_sequence = if is_start { 0 } else { u64::MAX };
    match text {
        b"-" => Ok(StreamId::ZERO),
        b"+" => Ok(StreamId::MAX),
        [b'(', id @ ..] => {
            let id = parse_id(id, default_sequence)?;
            let (inner, name) = if is_start {
                (id.next(), "start")
            } else {
                (id.previous(), "end")
            };
            inner
                .ok_or_else(|| CommandError::invalid(format!("invalid {name} ID for the interval")))
        }
        _ => parse_id(text, default_sequence),
    }
}

/// XRANGE and XREVRANGE.
pub(crate) fn xrange(call: Call, is_reversed: bool) -> CommandResult<Query> {
    let [start, end] = if is_reversed { [3, 2] } else { [2, 3] };
    let first = parse_bound(call.argument(start), true)?;
    let last = parse_bound(call.argument(end), false)?;
    let mut limit = usize::MAX;
    let mut indexes = 4..call.request.count();
    while let Some(option) = indexes.next().map(|it| call.argument(it)) {
        let index = indexes
            .next()
            .filter(|_| is_word(option, "COUNT"))
            .ok_or(SYNTAX)?;
        limit = call.integer(index)?.try_into().unwrap_or(0);
    }
    Ok(Query {
        request: entries(first, last, is_reversed, limit),
        reply: ReplyForm::Entries {
            is_void: limit == 0,
        },
    })
}

/// The options of XREAD.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadOptions {
    pub(crate) block_ms: Option<u64>,
    limit: usize,
    /// The indexes of the first key, and of the first ID.
    keys_at: usize,
    ids_at: usize,
}

impl ReadOptions {
    pub(crate) fn parse(request: &Request) -> CommandResult<Self> {
        let mut block_ms = None;
        let mut limit = usize::MAX;
        for index in (1..request.count()).step_by(2) {
            let option = request.argument(index);
            let rest = request.count() - index - 1;
            let number = || integer(request.argument(index + 1));
            if rest > 0 && is_word(option, "BLOCK") {
                let ms = number().ok_or(CommandError::invalid(
                    "timeout is not an integer or out of range",
                ))?;
                block_ms = Some(ms.try_into().map_err(|_| NEGATIVE_TIMEOUT)?);
            } else if rest > 0 && is_word(option, "COUNT") {
                let count = usize::try_from(number().ok_or(NOT_AN_INTEGER)?);
                limit = count.ok().filter(|it| *it > 0).unwrap_or(usize::MAX);
            } else if rest == 0 || !is_word(option, "STREAMS") {
                break;
            } else if rest.is_multiple_of(2) {
                let keys_at = index + 1;
                return Ok(Self {
                    block_ms,
                    limit,
                    keys_at,
                    ids_at: keys_at + rest / 2,
                });
            } else {
                return Err(CommandError::invalid(
                    "Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.",
                ));
            }
        }
        Err(SYNTAX)
    }

    /// Iterates over the IDs after which the streams are read. `None` stands for `$`, the stream's
    /// greatest ID.
    pub(crate) fn ids(
        self,
        request: &Request,
    ) -> impl Iterator<Item = CommandResult<Option<StreamId>>> {
        request.arguments(self.ids_at).map(|text| match text {
            b"$" => Ok(None),
            b">" => Err(CommandError::invalid(
                "The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
            )),
            _ => parse_id(text, 0).map(Some),
        })
    }
}

/// XREAD. If it finds nothing and may block, it replies with a status that lists the IDs after
/// which it waits. The connection intercepts that status reply, so the client never sees it.
pub(crate) async fn xread(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let options = ReadOptions::parse(call.request)?;
    let names = call.request.arguments(options.keys_at);
    let start = context.out.mark();
    let mut awaited = Vec::new();
    let mut count = 0;
    for ((key, name), id) in call.keys.iter().zip(names).zip(options.ids(call.request)) {
        let greatest = greatest_id(context, key).await?.unwrap_or_default();
        let id = id?.unwrap_or(greatest);
        awaited.push(id.to_string());
        let Some(first) = id.next().filter(|_| id < greatest) else {
            continue;
        };
        let answer = ask(
            context,
            key,
            entries(first, StreamId::MAX, false, options.limit),
        )
        .await?;
        if answer.as_ref().is_some_and(|it| it.size() > 0) {
            if !context.out.is_resp3 {
                context.out.begin(Aggregate::Array, 2);
            }
            context.out.bulk(name)?;
            write_entries(context, answer.as_ref()).await?;
            count += 1;
        }
    }
    match count {
        0 if call.may_wait && options.block_ms.is_some() => context.out.status(&awaited.join(" ")),
        0 => context.out.null_array(),
        _ if context.out.is_resp3 => context.out.enclose(start, Aggregate::Map, count),
        _ => context.out.enclose(start, Aggregate::Array, count),
    }
    Ok(())
}

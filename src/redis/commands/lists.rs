//! The commands for lists (ADR 60).
//!
//! Each element has a label, which gives the element's position. For a push, the key's owner
//! chooses the labels. Every other write first finds its elements by a query, and then names them
//! by their labels. Such a write is a *decision*, which only one node may run.

use std::sync::Arc;

use super::blocking;
use super::call::Call;
use super::context::{Context, WriteProgress};
use super::hazards;
use super::ops::queries::{Query, ReplyForm, Shown};
use super::ops::{answers, edits, pops};
use crate::core::id::Key;
use crate::core::request::RedisType::List;
use crate::core::request::{
    Answer, AnswerPart, ClientWrite, Edit, ElementSearch, KeyOutcome, KeyQuery, MemberRange, Push,
};
use crate::core::write::Value;
use crate::core::write::boxes::integer;
use crate::core::write::element::{ElementKind, ListEnd, label_between};
use crate::redis::keyspace::stored;
use crate::redis::random;
use crate::redis::resp::error::{CommandError, CommandResult, DAMAGED, SYNTAX};
use crate::redis::resp::output::Aggregate;
use crate::redis::resp::request::{Request, is_word};

const ENDS: [(&str, ListEnd); 2] = [("LEFT", ListEnd::Head), ("RIGHT", ListEnd::Tail)];
const ONE: ReplyForm = ReplyForm::Part(List, Shown::Content);
const SEVERAL: ReplyForm = ReplyForm::Parts(List, Shown::Content, Aggregate::Array);

/// The bytes to reserve for a push's reply in advance, because the reply must not fail after the
/// write.
const NUMBER_BYTES: usize = 32;

fn stored_value(context: &Context, call: Call, index: usize) -> CommandResult<Value> {
    stored::encode_field(call.argument(index), context.port.limits.body_max_bytes)
}

/// Sends a query to a list. Returns `None` if the key is absent.
async fn ask(
    context: &mut Context<'_>,
    key: &Key,
    query: KeyQuery,
) -> CommandResult<Option<Answer>> {
    let answer = answers::one(context, key, query).await?;
    answers::check_type(answer.as_ref(), List)?;
    Ok(answer)
}

fn between(first: i64, last: i64) -> KeyQuery {
    KeyQuery::Range {
        range: MemberRange::Ranks(first, last),
        is_reversed: false,
        offset: 0,
        limit: usize::MAX,
    }
}

fn outermost(count: usize, end: ListEnd) -> KeyQuery {
    pops::extremes(count, end == ListEnd::Tail)
}

fn first_part(answer: &Answer) -> Option<AnswerPart<'_>> {
    answer.parts().next()?
}

/// True if a push may need several writes.
pub(crate) fn is_large_push(request: &Request, limit: usize) -> bool {
    request.count() > edits::PIECE_PARTS + 2 || edits::may_need_pieces(request, limit)
}

fn new_elements(end: ListEnd, values: Vec<Value>) -> Edit {
    Edit::Push(Push {
        end,
        values,
        nonce: random::any(),
        is_move: false,
    })
}

/// Returns the single write for LPUSH or RPUSH, or `None` if the push may need several.
pub(super) fn to_write(call: Call, end: ListEnd, limit: usize) -> Option<ClientWrite> {
    if is_large_push(call.request, limit) {
        return None;
    }
    let encode = |bytes| stored::encode_field(bytes, limit).ok();
    let values = call
        .request
        .arguments(2)
        .map(encode)
        .collect::<Option<_>>()?;
    Some(ClientWrite::edit(
        call.key().clone(),
        new_elements(end, values),
    ))
}

/// Runs LPUSH or RPUSH. If `must_exist` is true, it runs LPUSHX or RPUSHX, which create no list.
pub(crate) async fn push(
    context: &mut Context<'_>,
    call: Call<'_>,
    end: ListEnd,
    must_exist: bool,
) -> CommandResult {
    let limit = context.port.limits.body_max_bytes;
    let mut values = Vec::with_capacity(call.request.count() - 2);
    for index in 2..call.request.count() {
        values.push(stored_value(context, call, index)?);
        context.pace.spend(call.argument(index).len()).await;
    }
    context.out.reserve(NUMBER_BYTES)?;
    let mut progress = WriteProgress::default();
    let mut length = 0;
    for piece in edits::pieces(values.len(), |it| values[it].size(), limit) {
        if piece.len() < values.len() {
            context.pin_time().await?;
        }
        // In an evictable key, each write after the first requires that the key exists. If the key
        // is evicted in between, the remaining writes thus do not create a partial list.
        let must_exist =
            must_exist || piece.start > 0 && context.port.evictable.contains(call.key());
        let push = new_elements(end, values[piece].to_vec());
        let outcome = edits::write(context, call.key(), push, must_exist).await;
        let outcome = outcome.map_err(|it| progress.explain(it))?;
        progress.record(outcome);
        length = outcome.count();
    }
    context.out.integer(length);
    Ok(())
}

/// LPOP and RPOP.
pub(crate) async fn pop(context: &mut Context<'_>, call: Call<'_>, end: ListEnd) -> CommandResult {
    if call.request.count() > 3 {
        return Err(CommandError::arity(call.name));
    }
    let count = pops::optional_count(call)?;
    let answer = ask(context, call.key(), outermost(count.unwrap_or(1), end)).await?;
    match (count, &answer) {
        (None, _) => ONE.write(context, answer.as_ref()).await?,
        (Some(_), Some(_)) => SEVERAL.write(context, answer.as_ref()).await?,
        (Some(_), None) => context.out.null_array(),
    }
    pops::remove(context, call.key(), answer).await
}

/// BLPOP and BRPOP.
pub(crate) async fn blocking_pop(
    context: &mut Context<'_>,
    call: Call<'_>,
    end: ListEnd,
) -> CommandResult {
    blocking::seconds(call.argument(call.request.count() - 1))?;
    pops::first_of(context, call, 1, outermost(1, end), ONE, 2).await
}

/// LMPOP and BLMPOP.
pub(crate) async fn lmpop(
    context: &mut Context<'_>,
    call: Call<'_>,
    has_timeout: bool,
) -> CommandResult {
    let index = 1 + usize::from(has_timeout);
    let (is_tail, count) = pops::end_and_count(call, index, ENDS.map(|it| it.0))?;
    has_timeout
        .then(|| blocking::seconds(call.argument(1)))
        .transpose()?;
    pops::first_of(
        context,
        call,
        index + 1,
        pops::extremes(count, is_tail),
        SEVERAL,
        2,
    )
    .await
}

/// LMOVE and BLMOVE.
pub(crate) async fn lmove(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let (from, to) = call
        .choice(3, &ENDS)
        .zip(call.choice(4, &ENDS))
        .ok_or(SYNTAX)?;
    call.request
        .arguments(5)
        .try_for_each(|it| blocking::seconds(it).map(drop))?;
    transfer(context, call, from, to).await
}

/// RPOPLPUSH and BRPOPLPUSH.
pub(crate) async fn rpoplpush(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    call.request
        .arguments(3)
        .try_for_each(|it| blocking::seconds(it).map(drop))?;
    transfer(context, call, ListEnd::Tail, ListEnd::Head).await
}

/// Moves an element between lists. The element is added to the target before it is removed from the
/// source, so a crash between two shards duplicates a job rather than losing it.
async fn transfer(
    context: &mut Context<'_>,
    call: Call<'_>,
    from: ListEnd,
    to: ListEnd,
) -> CommandResult {
    let answer = ask(context, call.key(), outermost(1, from)).await?;
    ONE.write(context, answer.as_ref()).await?;
    let Some(element) = answer.as_ref().and_then(first_part) else {
        return Ok(());
    };
    let values = vec![stored::part_value(element)?];
    let push = Push {
        end: to,
        values,
        nonce: random::any(),
        is_move: true,
    };
    edits::write(context, &call.keys[1], Edit::Push(push), false).await?;
    pops::remove(context, call.key(), answer)
        .await
        .map_err(CommandError::after_some_writes)
}

pub(crate) fn lrange(call: Call) -> CommandResult<Query> {
    Ok(Query {
        request: between(call.integer(2)?, call.integer(3)?),
        reply: SEVERAL,
    })
}

/// Reads the list element whose index is given by argument 2. As in Redis, an invalid index is an
/// error only if the list exists.
async fn indexed(context: &mut Context<'_>, call: Call<'_>) -> CommandResult<Option<Answer>> {
    match element_query(call) {
        Ok(query) => ask(context, call.key(), query.request).await,
        Err(error) => {
            let outline = ask(context, call.key(), KeyQuery::Outline).await?;
            outline.map_or(Ok(None), |_| Err(error))
        }
    }
}

/// Returns the query of a LINDEX whose index is valid.
pub(crate) fn element_query(call: Call) -> CommandResult<Query> {
    let index = call.integer(2)?;
    Ok(Query {
        request: between(index, index),
        reply: ONE,
    })
}

pub(crate) async fn lindex(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let answer = indexed(context, call).await?;
    ONE.write(context, answer.as_ref()).await
}

pub(crate) async fn lset(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let answer = indexed(context, call)
        .await?
        .ok_or(CommandError::invalid("no such key"))?;
    let element = first_part(&answer).ok_or(CommandError::invalid("index out of range"))?;
    set_element(context, call, element.label.into()).await?;
    context.out.ok();
    Ok(())
}

/// Stores the command's last argument as the list element at the position `label`. The command is
/// retried if the list has gone since the list was read.
async fn set_element(context: &mut Context<'_>, call: Call<'_>, label: Arc<str>) -> CommandResult {
    let value = stored_value(context, call, call.request.count() - 1)?;
    let edit = Edit::SetElements(ElementKind::List, vec![(label, value)]);
    match edits::write(context, call.key(), edit, true).await? {
        KeyOutcome::Absent => Err(CommandError::Changed),
        _ => Ok(()),
    }
}

/// Builds a search for the first list element that equals the command's argument at `index`.
fn search_for(context: &Context, call: Call, index: usize) -> CommandResult<ElementSearch> {
    Ok(ElementSearch {
        value: stored_value(context, call, index)?,
        is_reversed: false,
        offset: 0,
        limit: 1,
        length_max: usize::MAX,
    })
}

fn index_of(found: AnswerPart) -> CommandResult<i64> {
    integer(found.content).ok_or(DAMAGED)
}

/// Converts a count in which zero means no limit.
fn limit_of(number: u64) -> usize {
    usize::try_from(number)
        .ok()
        .filter(|it| *it > 0)
        .unwrap_or(usize::MAX)
}

pub(crate) async fn linsert(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let is_after = call
        .choice(2, &[("BEFORE", false), ("AFTER", true)])
        .ok_or(SYNTAX)?;
    let search = search_for(context, call, 3)?;
    let Some(answer) = ask(context, call.key(), KeyQuery::Find(search)).await? else {
        context.out.integer(0);
        return Ok(());
    };
    let Some(pivot) = first_part(&answer) else {
        context.out.integer(-1);
        return Ok(());
    };
    let other = match index_of(pivot)? + if is_after { 1 } else { -1 } {
        -1 => None,
        index => ask(context, call.key(), between(index, index)).await?,
    };
    let other = other.as_ref().and_then(first_part).map(|it| it.label);
    let (lower, upper) = if is_after {
        (Some(pivot.label), other)
    } else {
        (other, Some(pivot.label))
    };
    // The neighbours are out of order if another site's element has arrived between the two
    // queries. The command is then retried.
    if lower
        .zip(upper)
        .is_some_and(|(lower, upper)| lower >= upper)
    {
        return Err(CommandError::Changed);
    }
    set_element(context, call, label_between(lower, upper, random::any())).await?;
    context.out.integer(answer.head.len + 1);
    Ok(())
}

pub(crate) async fn lpos(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let mut search = search_for(context, call, 2)?;
    let mut has_count = false;
    let mut indexes = 3..call.request.count();
    while let Some(option) = indexes.next().map(|it| call.argument(it)) {
        let index = indexes.next().ok_or(SYNTAX)?;
        if is_word(option, "RANK") {
            let rank = match call.integer(index)? {
                i64::MIN => return Err(CommandError::out_of_range(-i64::MAX, i64::MAX)),
                0 => {
                    return Err(CommandError::invalid(
                        "RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use \
                     negative to start from the end of the list",
                    ));
                }
                rank => rank,
            };
            search.is_reversed = rank < 0;
            search.offset = limit_of(rank.unsigned_abs()) - 1;
        } else if is_word(option, "COUNT") {
            has_count = true;
            search.limit = limit_of(call.count(index, 0, "COUNT can't be negative")? as u64);
        } else if is_word(option, "MAXLEN") {
            search.length_max = limit_of(call.count(index, 0, "MAXLEN can't be negative")? as u64);
        } else {
            return Err(SYNTAX);
        }
    }
    let answer = ask(context, call.key(), KeyQuery::Find(search)).await?;
    let found = || answer.iter().flat_map(Answer::parts).flatten();
    match found().count() {
        count if has_count => {
            context.out.reserve(count * NUMBER_BYTES)?;
            context.out.begin(Aggregate::Array, count);
        }
        0 => context.out.null(),
        _ => {}
    }
    for element in found() {
        context.out.integer(index_of(element)?);
        context.pace.spend(0).await;
    }
    Ok(())
}

/// True if LREM may remove more elements than one write takes.
pub(crate) fn removes_many(request: &Request, _: usize) -> bool {
    integer(request.argument(2)).is_some_and(|it| limit_of(it.unsigned_abs()) > edits::PIECE_PARTS)
}

pub(crate) async fn lrem(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let count = call.integer(2)?;
    let search = ElementSearch {
        is_reversed: count < 0,
        limit: limit_of(count.unsigned_abs()),
        ..search_for(context, call, 3)?
    };
    let answer = ask(context, call.key(), KeyQuery::Find(search)).await?;
    context
        .out
        .integer(answer.as_ref().map_or(0, |it| it.parts().count()));
    pops::remove(context, call.key(), answer).await
}

pub(crate) async fn ltrim(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let bounds = [call.integer(2)?, call.integer(3)?];
    let len = ask(context, call.key(), KeyQuery::Outline)
        .await?
        .map_or(0, |it| it.head.len);
    Box::pin(hazards::inspect_trim(context, call.key(), bounds, len)).await;
    let signed_len = i64::try_from(len).unwrap_or(i64::MAX);
    let [first, last] = bounds.map(|it| if it < 0 { it + signed_len } else { it });
    let [start, end] =
        [first, last.saturating_add(1)].map(|it| usize::try_from(it).map_or(0, |it| it.min(len)));
    let mut progress = WriteProgress::default();
    for (is_last, count) in [(true, len - end.max(start)), (false, start)] {
        pops::trim(
            context,
            call.key(),
            ElementKind::List,
            is_last,
            count,
            &mut progress,
        )
        .await?;
    }
    context.out.ok();
    Ok(())
}

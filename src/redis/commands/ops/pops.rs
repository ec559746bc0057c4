//! Removes the members or elements that a pop has read. If two nodes run commands for the same key,
//! as in different sites, both can pop the same member or element.

use std::sync::Arc;

use super::queries::ReplyForm;
use super::{answers, edits};
use crate::core::id::Key;
use crate::core::request::batch::BATCH_MAX;
use crate::core::request::{Answer, Edit, KeyQuery, MemberRange, PARTS_PER_STEP, RedisType};
use crate::core::write::element::ElementKind;
use crate::redis::commands::call::Call;
use crate::redis::commands::context::{Context, WriteProgress};
use crate::redis::resp::error::{CommandResult, SYNTAX};
use crate::redis::resp::output::Aggregate;
use crate::redis::resp::request::{Request, is_word};

/// A pop with at least this many keys finds the existing ones by one batched read. With fewer keys,
/// separate reads are cheaper.
const SHARED_READS_MIN: usize = 4;

/// Parses the number of members that may follow the key.
pub(crate) fn optional_count(call: Call) -> CommandResult<Option<usize>> {
    match call.request.count() {
        2 => Ok(None),
        3 => call
            .count(2, 0, "value is out of range, must be positive")
            .map(Some),
        _ => Err(SYNTAX),
    }
}

/// True if a pop has a count argument, and may thus need several writes.
pub(crate) fn has_count(request: &Request, _: usize) -> bool {
    request.count() > 2
}

/// Parses the arguments of LMPOP or ZMPOP, beginning with the number of keys at `index`. `ends` has
/// the keywords for the two ends, such as LEFT and RIGHT. Returns whether the command pops from
/// `ends[1]`, and the value of COUNT, which defaults to 1.
pub(crate) fn end_and_count(
    call: Call,
    index: usize,
    ends: [&str; 2],
) -> CommandResult<(bool, usize)> {
    let end = call
        .count(index, 1, "numkeys should be greater than 0")?
        .saturating_add(index + 1);
    let is_last = call
        .choice(end, &[(ends[0], false), (ends[1], true)])
        .ok_or(SYNTAX)?;
    let mut count = None;
    let mut indexes = end + 1..call.request.count();
    while let Some(option) = indexes.next().map(|it| call.argument(it)) {
        let index = indexes
            .next()
            .filter(|_| count.is_none() && is_word(option, "COUNT"))
            .ok_or(SYNTAX)?;
        count = Some(call.count(index, 1, "count should be greater than 0")?);
    }
    Ok((is_last, count.unwrap_or(1)))
}

/// Returns the query for the first `count` members or elements of a key, or for the last `count` if
/// `is_last` is true.
pub(crate) fn extremes(count: usize, is_last: bool) -> KeyQuery {
    KeyQuery::Range {
        range: MemberRange::Ranks(0, -1),
        is_reversed: is_last,
        offset: 0,
        limit: count,
    }
}

/// Pops from the first of the command's keys that exists. The key names begin at argument `index`.
/// The reply is an array of `length` items: the key's name, followed by the items of `reply`.
pub(crate) async fn first_of(
    context: &mut Context<'_>,
    call: Call<'_>,
    index: usize,
    query: KeyQuery,
    reply: ReplyForm,
    length: usize,
) -> CommandResult {
    let mut may_exist = Vec::new();
    let keys = call.keys.iter().zip(call.request.arguments(index));
    for (place, (key, name)) in keys.enumerate() {
        if place == 1 && call.keys.len() >= SHARED_READS_MIN {
            may_exist = Box::pin(find_keys(context, call)).await?;
        }
        if may_exist.get(place) != Some(&false)
            && let answer @ Some(_) = answers::one(context, key, query.clone()).await?
        {
            context.out.begin(Aggregate::Array, length);
            context.out.bulk(name)?;
            reply.write(context, answer.as_ref()).await?;
            return remove(context, key, answer).await;
        }
    }
    context.out.null_array();
    Ok(())
}

/// Returns for each of the command's keys whether it exists. A job worker may name a hundred
/// queues, most of them empty.
async fn find_keys(context: &mut Context<'_>, call: Call<'_>) -> CommandResult<Vec<bool>> {
    let node = context.store.handle();
    let topology = node.topology();
    let is_own = |key| topology.owns(topology.map.shard_of(key));
    let blocks = call.may_wait && call.name.starts_with('B');
    if !(blocks && call.keys.iter().all(is_own)) {
        let outlines = answers::each(context, call.keys, &KeyQuery::Outline).await?;
        return Ok(outlines.iter().map(Option::is_some).collect());
    }
    // A lookup in the local store suffices, because the read of the first key has already waited
    // for the client's causal dependencies. If a repair later brings an element to another key,
    // that wakes the blocked command.
    let mut found = Vec::with_capacity(call.keys.len());
    for keys in call.keys.chunks(BATCH_MAX) {
        found.extend(node.find_keys(keys.to_vec()).await?);
    }
    Ok(found)
}

/// Removes the given number of first or last elements, and adds them to `progress`.
pub(crate) async fn trim(
    context: &mut Context<'_>,
    key: &Key,
    kind: ElementKind,
    is_last: bool,
    count: usize,
    progress: &mut WriteProgress,
) -> CommandResult {
    for done in (0..count).step_by(edits::PIECE_PARTS) {
        let piece = i64::try_from(edits::PIECE_PARTS.min(count - done)).unwrap_or(0);
        let range = if is_last {
            MemberRange::Ranks(-piece, -1)
        } else {
            MemberRange::Ranks(0, piece - 1)
        };
        let outcome = edits::write(context, key, Edit::RemoveElements(kind, range), false).await;
        progress.record(outcome.map_err(|it| progress.explain(it))?);
    }
    Ok(())
}

/// Removes from `key` the members or elements that `answer` lists. The caller must write the reply
/// to the client first, because a command that finds no memory for its reply is retried.
pub(crate) async fn remove(
    context: &mut Context<'_>,
    key: &Key,
    answer: Option<Answer>,
) -> CommandResult {
    let Some(answer) = answer else {
        return Ok(());
    };
    remove_all(
        context,
        key,
        answer.head.kind,
        answer.parts().flatten().map(|it| it.label),
    )
    .await
}

pub(crate) async fn remove_all(
    context: &mut Context<'_>,
    key: &Key,
    kind: RedisType,
    labels: impl Iterator<Item = &str>,
) -> CommandResult {
    let mut progress = WriteProgress::default();
    let mut parts = labels.peekable();
    while parts.peek().is_some() {
        let labels: Vec<Arc<str>> = parts.by_ref().take(PARTS_PER_STEP).map(Arc::from).collect();
        for piece in edits::pieces(
            labels.len(),
            |it| labels[it].len(),
            context.port.limits.body_max_bytes / 4,
        ) {
            let edit = Edit::Remove(kind, labels[piece].to_vec());
            let outcome = edits::write(context, key, edit, false).await;
            progress.record(outcome.map_err(|it| progress.explain(it))?);
        }
    }
    Ok(())
}

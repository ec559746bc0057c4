//! The commands that change a stream (ADR 60). All of them run on the one node that is responsible
//! for the stream, so that the stream's IDs stay unique and ordered.

pub(super) mod reading;

use super::call::Call;
use super::context::{Context, WriteProgress};
use super::ops::{answers, edits, pops};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::request::RedisType::Stream;
use crate::core::request::{Answer, Edit, KeyQuery, MemberRange, RangeBound};
use crate::core::write::element::{ElementKind, StreamId};
use crate::redis::keyspace::stored;
use crate::redis::random;
use crate::redis::resp::error::{CommandError, CommandResult, SYNTAX};
use crate::redis::resp::request::{Request, is_word};
use crate::time::{SystemClock, WallClock};

/// The most entries that an approximate trim removes, unless it has a LIMIT.
const APPROXIMATE_LIMIT: usize = 10_000;

fn invalid_id() -> CommandError {
    CommandError::invalid("Invalid stream ID specified as stream command argument")
}

fn parse_id(text: &[u8], default_sequence: u64) -> CommandResult<StreamId> {
    StreamId::parse(text, default_sequence).ok_or_else(invalid_id)
}

/// Sends a query to a stream. Returns `None` if the key is absent.
async fn ask(
    context: &mut Context<'_>,
    key: &Key,
    query: KeyQuery,
) -> CommandResult<Option<Answer>> {
    let answer = answers::one(context, key, query).await?;
    answers::check_type(answer.as_ref(), Stream)?;
    Ok(answer)
}

/// Returns the greatest ID that the stream has had, or `None` if the key is absent.
async fn greatest_id(context: &mut Context<'_>, key: &Key) -> CommandResult<Option<StreamId>> {
    let answer = ask(context, key, KeyQuery::GreatestId).await?;
    Ok(answer.and_then(|it| Some(StreamId::of_label(it.parts().next()??.label))))
}

/// Returns the entries from `first` to `last`.
fn id_range(first: StreamId, last: StreamId) -> MemberRange {
    MemberRange::Labels(
        RangeBound::Before(first.start()),
        RangeBound::Before(last.end()),
    )
}

#[derive(Debug, Clone, Copy)]
enum Threshold {
    MaxLength(usize),
    MinId(StreamId),
}

/// The options that XADD and XTRIM share.
#[derive(Debug, Default)]
struct Trimming {
    threshold: Option<Threshold>,
    /// True if the command has the option `~`. The trim still uses the exact threshold, which Redis
    /// permits, but removes a limited number of entries.
    is_approximate: bool,
    /// The option LIMIT, in which zero means no limit.
    limit: Option<usize>,
}

impl Trimming {
    /// Parses the trimming option at argument `index`, and returns the index of the argument after
    /// the option. Returns `None` if that argument is no trimming option.
    fn take(&mut self, call: Call, index: usize) -> CommandResult<Option<usize>> {
        let option = call.argument(index);
        let rest = call.request.count() - index - 1;
        let count = |index, name| {
            let number = usize::try_from(call.integer(index)?);
            number.map_err(|_| CommandError::invalid(format!("The {name} argument must be >= 0.")))
        };
        if rest > 0 && is_word(option, "LIMIT") {
            self.limit = Some(count(index + 1, "LIMIT")?);
            return Ok(Some(index + 2));
        }
        let Some(is_length) = call
            .choice(index, &[("MAXLEN", true), ("MINID", false)])
            .filter(|_| rest > 0)
        else {
            return Ok(None);
        };
        if self.threshold.is_some() {
            return Err(CommandError::invalid(
                "syntax error, MAXLEN and MINID options at the same time are not compatible",
            ));
        }
        let sign = call
            .choice(index + 1, &[("~", true), ("=", false)])
            .filter(|_| rest > 1);
        let value = index + 1 + usize::from(sign.is_some());
        self.is_approximate = sign == Some(true);
        self.threshold = Some(if is_length {
            Threshold::MaxLength(count(value, "MAXLEN")?)
        } else {
            Threshold::MinId(parse_id(call.argument(value), 0)?)
        });
        Ok(Some(value + 1))
    }

    fn check(&self, needs_threshold: bool) -> CommandResult {
        let defect = match (self.threshold, self.limit) {
            (None, Some(1..)) => "LIMIT cannot be used without specifying a trimming strategy",
            (None, _) if needs_threshold => "XTRIM must be called with a trimming strategy",
            (_, Some(_)) if !self.is_approximate => {
                "LIMIT cannot be used without the special ~ option"
            }
            _ => return Ok(()),
        };
        Err(CommandError::invalid(format!("syntax error, {defect}")))
    }

    /// Removes the oldest entries, and returns their number.
    async fn apply(&self, context: &mut Context<'_>, key: &Key) -> CommandResult<u64> {
        let excess = match self.threshold {
            None => None,
            Some(Threshold::MaxLength(length)) => ask(context, key, KeyQuery::Outline)
                .await?
                .map(|it| it.head.len.saturating_sub(length)),
            Some(Threshold::MinId(id)) => {
                let older = MemberRange::Labels(RangeBound::Start, RangeBound::Before(id.start()));
                ask(context, key, KeyQuery::Count(older))
                    .await?
                    .and_then(|it| it.head.number)
            }
        };
        let limit = match self.limit {
            None if self.is_approximate => APPROXIMATE_LIMIT,
            None | Some(0) => usize::MAX,
            Some(limit) => limit,
        };
        let mut progress = WriteProgress::default();
        let count = excess.unwrap_or(0).min(limit);
        pops::trim(
            context,
            key,
            ElementKind::Stream,
            false,
            count,
            &mut progress,
        )
        .await?;
        Ok(progress.count)
    }
}

/// The ID that XADD asks for.
#[derive(Debug, Clone, Copy)]
enum NewId {
    Automatic,
    InMillisecond(u64),
    Exact(StreamId),
}

impl NewId {
    fn parse(text: &[u8]) -> CommandResult<Self> {
        match text {
            b"*" => Ok(Self::Automatic),
            [ms @ .., b'-', b'*'] if !ms.contains(&b'-') => {
                Ok(Self::InMillisecond(parse_id(ms, 0)?.ms))
            }
            _ => parse_id(text, 0).map(Self::Exact),
        }
    }

    fn after(self, greatest: StreamId, now_ms: u64) -> CommandResult<StreamId> {
        let next = greatest.next().ok_or(CommandError::invalid(
            "The stream has exhausted the last possible ID, unable to add more items",
        ))?;
        let first_in = |ms| StreamId { ms, sequence: 0 };
        match self {
            Self::Automatic => Ok(next.max(first_in(now_ms))),
            Self::InMillisecond(ms) if ms >= next.ms => Ok(next.max(first_in(ms))),
            Self::Exact(id) if id >= next => Ok(id),
            Self::InMillisecond(_) | Self::Exact(_) => Err(CommandError::invalid(
                "The ID specified in XADD is equal or smaller than the target stream top item",
            )),
        }
    }
}

/// True if XADD has options, and may thus remove entries too.
pub(crate) fn has_options(request: &Request, _: usize) -> bool {
    request
        .argument(2)
        .first()
        .is_some_and(u8::is_ascii_alphabetic)
}

pub(crate) async fn xadd(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let mut trimming = Trimming::default();
    let mut must_exist = false;
    let mut index = 2;
    let mut wanted = None;
    while wanted.is_none() && index < call.request.count() {
        if let Some(next) = trimming.take(call, index)? {
            index = next;
            continue;
        }
        match call.argument(index) {
            word if is_word(word, "NOMKSTREAM") => must_exist = true,
            id => wanted = Some(NewId::parse(id)?),
        }
        index += 1;
    }
    trimming.check(false)?;
    let fields = call.request.arguments(index);
    let wanted = wanted.filter(|_| fields.len() > 0 && fields.len().is_multiple_of(2));
    let wanted = wanted.ok_or_else(|| CommandError::arity(call.name))?;
    if matches!(wanted, NewId::Exact(StreamId::ZERO)) {
        return Err(CommandError::invalid(
            "The ID specified in XADD must be greater than 0-0",
        ));
    }
    let value = stored::encode_entry(fields, context.port.limits.body_max_bytes)?;
    let greatest = greatest_id(context, call.key()).await?;
    if must_exist && greatest.is_none() {
        context.out.null();
        return Ok(());
    }
    let now_ms = context
        .caller
        .local_time()
        .map_or_else(|| SystemClock.now_ms(), Timestamp::ms);
    let id = wanted.after(greatest.unwrap_or_default(), now_ms)?;
    context.out.bulk(id.to_string())?;
    let edit = Edit::SetElements(
        ElementKind::Stream,
        vec![(id.entry_label(random::any()), value)],
    );
    edits::write(context, call.key(), edit, false).await?;
    trimming
        .apply(context, call.key())
        .await
        .map(drop)
        .map_err(CommandError::after_some_writes)
}

pub(crate) async fn xtrim(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let mut trimming = Trimming::default();
    let mut index = 2;
    while index < call.request.count() {
        index = trimming.take(call, index)?.ok_or(SYNTAX)?;
    }
    trimming.check(true)?;
    let count = trimming.apply(context, call.key()).await?;
    context.out.integer(count);
    Ok(())
}

pub(crate) async fn xdel(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let mut progress = WriteProgress::default();
    if ask(context, call.key(), KeyQuery::Outline).await?.is_some() {
        let ids: CommandResult<Vec<_>> = call
            .request
            .arguments(2)
            .map(|it| parse_id(it, 0))
            .collect();
        for id in ids? {
            let edit = Edit::RemoveElements(ElementKind::Stream, id_range(id, id));
            let outcome = edits::write(context, call.key(), edit, false).await;
            progress.record(outcome.map_err(|it| progress.explain(it))?);
        }
    }
    context.out.integer(progress.count);
    Ok(())
}

//! The commands that make one query, and build the client's reply from the owner's answer alone. In
//! a pipeline, these commands can share a snapshot.

use bytes::Bytes;

use super::{answers, whole_read};
use crate::core::id::Key;
use crate::core::replica::TimePin;
use crate::core::request::{Answer, AnswerHead, AnswerPart, Extent, KeyQuery, RedisType};
use crate::core::write::Value;
use crate::core::write::element::StreamId;
use crate::redis::commands::call::Call;
use crate::redis::commands::context::Context;
use crate::redis::keyspace::stored;
use crate::redis::random;
use crate::redis::resp::error::{CommandError, CommandResult, DAMAGED, SYNTAX};
use crate::redis::resp::output::{Aggregate, Output};
use crate::redis::resp::request::is_word;

/// A parsed read command: the query for the key's owner, and the form of the reply to the client.
#[derive(Debug)]
pub(crate) struct Query {
    pub(crate) request: KeyQuery,
    pub(crate) reply: ReplyForm,
}

/// How the answer of a key's owner is turned into the reply to the client. A form that names a type
/// fails for a key of another type.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ReplyForm {
    Fact(KeyFact),
    String,
    /// The reply is a single field or member, which may be missing.
    Part(RedisType, Shown),
    /// The reply has one item for each requested field or member, even a missing one. The number
    /// says how many were requested.
    Named(RedisType, Shown, usize),
    /// The reply to the client lists every field or member that the key's owner has returned.
    Parts(RedisType, Shown, Aggregate),
    /// The reply lists the entries of a stream. If the command has asked for none (`is_void`), an
    /// existing stream gives null.
    Entries {
        is_void: bool,
    },
}

/// A fact about a key that a command can report without reading any of the key's fields or members.
#[derive(Debug, Clone, Copy)]
pub(crate) enum KeyFact {
    Exists,
    Type,
    /// The remaining time to live. Here and in `Deadline`, the number is the milliseconds in one
    /// unit of the reply: 1,000 for seconds.
    TimeLeft(u64),
    Deadline(u64),
    Memory,
    Length(RedisType),
    RangeLength,
    Rank {
        is_reversed: bool,
    },
}

/// The details that a reply shows of each field or member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shown {
    Presence,
    Name,
    /// The value of a field, or a score.
    Content,
    ContentLength,
    Both,
    /// The name and the content, as a nested array of two items.
    Pair,
}

impl Shown {
    pub(crate) fn has_contents(self) -> bool {
        !matches!(self, Self::Presence | Self::Name)
    }
}

impl Query {
    pub(crate) const GET: Self = Self {
        request: KeyQuery::String,
        reply: ReplyForm::String,
    };

    pub(crate) fn about(fact: KeyFact) -> Self {
        Self {
            request: KeyQuery::Outline,
            reply: ReplyForm::Fact(fact),
        }
    }

    /// Returns the query for one field or member, as for HGET and SISMEMBER.
    pub(crate) fn for_part(call: Call, kind: RedisType, shown: Shown) -> Self {
        Self {
            reply: ReplyForm::Part(kind, shown),
            ..Self::for_parts(call, kind, shown)
        }
    }

    /// Returns the query for several named fields or members, as for HMGET, SMISMEMBER and ZMSCORE.
    pub(crate) fn for_parts(call: Call, kind: RedisType, shown: Shown) -> Self {
        let names = call.request.arguments(2);
        Self {
            reply: ReplyForm::Named(kind, shown, names.len()),
            request: KeyQuery::Named {
                labels: names.map(|it| stored::label(kind, it)).collect(),
                has_contents: shown.has_contents(),
            },
        }
    }

    /// Returns the query for a whole collection, as for HGETALL, HKEYS, HVALS and SMEMBERS.
    pub(crate) fn for_all(kind: RedisType, shown: Shown) -> Self {
        let aggregate = match (kind, shown) {
            (RedisType::Set, _) => Aggregate::Set,
            (_, Shown::Both) => Aggregate::Map,
            _ => Aggregate::Array,
        };
        Self {
            request: KeyQuery::Page {
                after: None,
                limit: usize::MAX,
                has_contents: shown.has_contents(),
            },
            reply: ReplyForm::Parts(kind, shown, aggregate),
        }
    }

    /// Returns the query for SRANDMEMBER, HRANDFIELD or ZRANDMEMBER. `option` is the command's
    /// keyword that asks for values or scores, if the command has such a keyword.
    pub(crate) fn for_sample(
        call: Call,
        kind: RedisType,
        option: Option<&str>,
    ) -> CommandResult<Self> {
        let count = match call.request.count() {
            2 => 1,
            4.. if option.is_none() => return Err(SYNTAX),
            _ => call.integer(2)?,
        };
        let magnitude = count
            .checked_abs()
            .ok_or_else(|| CommandError::out_of_range(-i64::MAX, i64::MAX))?;
        let reply = match call.request.count() {
            2 => ReplyForm::Part(kind, Shown::Name),
            3 => ReplyForm::Parts(kind, Shown::Name, Aggregate::Array),
            4 if option.is_some_and(|it| is_word(call.argument(3), it)) => {
                magnitude
                    .checked_mul(2)
                    .ok_or(CommandError::invalid("value is out of range"))?;
                ReplyForm::Parts(kind, Shown::Both, Aggregate::Pairs)
            }
            _ => return Err(SYNTAX),
        };
        let seed = random::any();
        let may_repeat = count < 0;
        let count = usize::try_from(magnitude).unwrap_or(usize::MAX);
        let request = match kind {
            RedisType::Set => KeyQuery::Sample {
                seed,
                count,
                may_repeat,
            },
            _ => KeyQuery::PartSample {
                seed,
                count,
                may_repeat,
            },
        };
        Ok(Self { request, reply })
    }

    pub(crate) async fn ask(self, context: &mut Context<'_>, key: &Key) -> CommandResult {
        let is_paged = matches!(self.request, KeyQuery::Page { .. });
        let answer = answers::one(context, key, self.request).await?;
        match (answer, self.reply) {
            (Some(first), ReplyForm::Parts(kind, shown, aggregate))
                if is_paged && first.head.extent == Extent::Cut =>
            {
                let start = context.out.mark();
                let count = Box::pin(write_pages(context, key, first, kind, shown)).await?;
                context.out.enclose(start, aggregate, count);
                Ok(())
            }
            (answer, reply) => reply.write(context, answer.as_ref()).await,
        }
    }
}

impl ReplyForm {
    /// Writes the reply to the client. `answer` comes from the key's owner, and is `None` if the
    /// key is absent.
    pub(crate) async fn write(
        self,
        context: &mut Context<'_>,
        answer: Option<&Answer>,
    ) -> CommandResult {
        if let Some(kind) = self.kind() {
            answers::check_type(answer, kind)?;
        }
        if answer.is_some_and(|it| it.head.extent == Extent::Cut) {
            return Err(whole_read::too_large(context));
        }
        let mut parts = answer.into_iter().flat_map(Answer::parts);
        match self {
            Self::Fact(fact @ KeyFact::Deadline(_)) if let Some(answer) = answer => {
                // Clients compare a deadline with their own clocks, which lack this node's lead.
                context.pin_time().await?;
                let lead_ms = context.caller.pin.as_ref().map_or(0, TimePin::lead_ms);
                let head = AnswerHead {
                    deadline_ms: answer.head.deadline_ms.map(|it| it.saturating_sub(lead_ms)),
                    ..answer.head
                };
                fact.write(&mut context.out, Some(head));
            }
            Self::Fact(fact) => fact.write(&mut context.out, answer.map(|it| it.head)),
            Self::String => {
                let value = |it: AnswerPart| {
                    Value::validated_within(&Bytes::new(), it.content).ok_or(DAMAGED)
                };
                let value = parts.next().flatten().map(value).transpose()?;
                context.reply_with(value.as_ref()).await?;
            }
            Self::Part(kind, shown) => {
                write_part(&mut context.out, parts.next().flatten(), kind, shown)?;
            }
            Self::Named(kind, shown, count) => {
                context.out.begin(Aggregate::Array, count);
                let all = parts.chain(std::iter::repeat(None)).take(count);
                write_parts(context, all, kind, shown).await?;
            }
            Self::Entries { is_void: true } if answer.is_some() => context.out.null_array(),
            Self::Entries { .. } => write_entries(context, answer).await?,
            Self::Parts(kind, shown, aggregate) => {
                let shown = if aggregate == Aggregate::Pairs && context.out.is_resp3 {
                    Shown::Pair
                } else {
                    shown
                };
                let start = context.out.mark();
                let count = write_parts(context, parts, kind, shown).await?;
                context.out.enclose(start, aggregate, count);
            }
        }
        Ok(())
    }

    fn kind(self) -> Option<RedisType> {
        match self {
            Self::String => Some(RedisType::String),
            Self::Part(kind, _)
            | Self::Named(kind, ..)
            | Self::Parts(kind, ..)
            | Self::Fact(KeyFact::Length(kind)) => Some(kind),
            Self::Fact(KeyFact::RangeLength | KeyFact::Rank { .. }) => Some(RedisType::SortedSet),
            Self::Entries { .. } => Some(RedisType::Stream),
            Self::Fact(_) => None,
        }
    }
}

impl KeyFact {
    fn write(self, out: &mut Output, head: Option<AnswerHead>) {
        let len = head.map_or(0, |it| it.len);
        match (self, head.and_then(|it| it.number)) {
            (Self::Exists, _) => out.flag(head.is_some()),
            (Self::Type, _) => out.status(head.map_or("none", |it| it.kind.name())),
            (Self::TimeLeft(_) | Self::Deadline(_), _) if head.is_none() => out.integer(-2),
            (Self::TimeLeft(unit), _) => write_time(out, head.and_then(|it| it.ttl_ms), unit),
            (Self::Deadline(unit), _) => write_time(out, head.and_then(|it| it.deadline_ms), unit),
            (Self::Length(_), _) => out.integer(len),
            (Self::RangeLength, number) => out.integer(number.unwrap_or(0)),
            (Self::Rank { is_reversed: true }, Some(rank)) => {
                out.integer(len.saturating_sub(rank + 1));
            }
            (Self::Rank { .. } | Self::Memory, Some(number)) => out.integer(number),
            (Self::Rank { .. } | Self::Memory, None) => out.null(),
        }
    }
}

fn write_time(out: &mut Output, ms: Option<u64>, unit_ms: u64) {
    match ms {
        Some(ms) => out.integer((ms + unit_ms / 2) / unit_ms),
        None => out.integer(-1),
    }
}

/// Writes a large collection to the reply page by page, beginning with `page`. Returns the number
/// of fields or members written.
async fn write_pages(
    context: &mut Context<'_>,
    key: &Key,
    mut page: Answer,
    kind: RedisType,
    shown: Shown,
) -> CommandResult<usize> {
    let mut count = 0;
    loop {
        answers::check_type(Some(&page), kind)?;
        count += write_parts(context, page.parts(), kind, shown).await?;
        let after @ Some(_) = answers::next_page(&page) else {
            return Ok(count);
        };
        drop(page);
        let query = KeyQuery::Page {
            after,
            limit: usize::MAX,
            has_contents: shown.has_contents(),
        };
        page = answers::one(context, key, query)
            .await?
            .ok_or(CommandError::Changed)?;
    }
}

/// Writes the entries of a stream, each with its ID and its fields.
pub(crate) async fn write_entries(
    context: &mut Context<'_>,
    answer: Option<&Answer>,
) -> CommandResult {
    let start = context.out.mark();
    let mut count = 0;
    for entry in answer.into_iter().flat_map(Answer::parts).flatten() {
        let out = &mut context.out;
        out.begin(Aggregate::Array, 2);
        out.bulk(StreamId::of_label(entry.label).to_string())?;
        let fields: Vec<_> =
            stored::entry_fields(str::from_utf8(entry.content).unwrap_or_default()).collect();
        out.begin(Aggregate::Array, fields.len());
        fields.into_iter().try_for_each(|it| out.bulk(it))?;
        context.pace.spend(entry.content.len()).await;
        count += 1;
    }
    context.out.enclose(start, Aggregate::Array, count);
    Ok(())
}

async fn write_parts(
    context: &mut Context<'_>,
    parts: impl Iterator<Item = Option<AnswerPart<'_>>>,
    kind: RedisType,
    shown: Shown,
) -> CommandResult<usize> {
    let mut count = 0;
    for part in parts {
        count += 1;
        write_part(&mut context.out, part, kind, shown)?;
        context
            .pace
            .spend(part.map_or(0, |it| it.label.len() + it.content.len()))
            .await;
    }
    Ok(count)
}

fn write_part(
    out: &mut Output,
    part: Option<AnswerPart>,
    kind: RedisType,
    shown: Shown,
) -> CommandResult {
    let has_scores = kind == RedisType::SortedSet;
    match (shown, part) {
        (Shown::Presence, _) => out.flag(part.is_some()),
        (Shown::ContentLength, _) => out.integer(part.map_or(0, |it| stored::content(it).len())),
        (_, None) => out.null(),
        (Shown::Name, Some(part)) => out.bulk(stored::name(kind, part.label))?,
        (Shown::Content, Some(part)) if has_scores => out.score(stored::score(part)?)?,
        (Shown::Content, Some(part)) => out.bulk(stored::content(part))?,
        (Shown::Both | Shown::Pair, _) => {
            if shown == Shown::Pair {
                out.begin(Aggregate::Array, 2);
            }

            write_part(out, part, kind, Shown::Name)?;
            write_part(out, part, kind, Shown::Content)?;
        }
    }
    Ok(())
}

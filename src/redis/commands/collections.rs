//! The commands for hashes and sets. A *part* is a field or a member.
//!
//! Each command reads its key whole, because its reply depends on the parts that exist. Changes are
//! patches, so concurrent ones merge.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::core::id::Key;
use crate::core::request::ClientWrite;
use crate::core::write::boxes::escape_bytes;
use crate::core::write::patch::{PARTS_MAX, Patch};
use crate::core::write::{Value, Write};
use crate::redis::call::{Call, Context, deletion};
use crate::redis::error::{CommandError, CommandResult};
use crate::redis::glob::Pattern;
use crate::redis::input::FREE_WEIGHT;
use crate::redis::names::{escape, escape_field};
use crate::redis::output::Aggregate;
use crate::redis::stored::{self, RedisType, StoredPart};

/// The texts of each part that a reply has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::redis) enum Shown {
    Names,
    Contents,
    Both,
}

/// The parts that a command names, as far as they exist.
#[derive(Debug)]
struct Lookup<'n, 'a> {
    parts: BTreeMap<&'n [u8], Option<StoredPart<'a>>>,
    /// The number of the key's other parts.
    others: usize,
}

impl<'n, 'a> Lookup<'n, 'a> {
    async fn new(
        context: &mut Context<'_>,
        value: Option<&'a Value>,
        names: impl Iterator<Item = &'n [u8]>,
    ) -> Self {
        let mut parts = BTreeMap::new();
        for name in names {
            context.pace.spend(name.len()).await;
            parts.insert(name, None);
        }
        let mut others = 0;
        for part in value.into_iter().flat_map(stored::parts) {
            context.pace.spend(part.size()).await;
            match parts.get_mut(&*part.name()) {
                Some(place) => *place = Some(part),
                None => others += 1,
            }
        }
        Self { parts, others }
    }

    fn absent(&self) -> usize {
        self.parts.values().filter(|part| part.is_none()).count()
    }
}

pub(super) async fn read(
    context: &mut Context<'_>,
    key: &Key,
    wanted: RedisType,
) -> CommandResult<Option<Value>> {
    match context.read(key).await?.value {
        Some(value) if RedisType::of(&value) != wanted => Err(CommandError::WrongType),
        value => Ok(value),
    }
}

/// Writes the parts whose names match, and returns their number.
pub(super) async fn write_parts(
    context: &mut Context<'_>,
    value: Option<&Value>,
    pattern: &Pattern,
    shown: Shown,
) -> CommandResult<usize> {
    let mut count = 0;
    for part in value.into_iter().flat_map(stored::parts) {
        let name = part.name();
        let comparison = pattern.compare(&name)?;
        if comparison.is_match {
            count += 1;
            if shown != Shown::Contents {
                context.out.bulk(&name)?;
            }
            if shown != Shown::Names {
                context.out.bulk(part.content())?;
            }
        }
        context.pace.spend(part.size() + comparison.steps).await;
    }
    Ok(count)
}

/// HGETALL, HKEYS, HVALS and SMEMBERS.
pub(in crate::redis) async fn all(
    context: &mut Context<'_>,
    call: Call<'_>,
    kind: RedisType,
    shown: Shown,
) -> CommandResult {
    let value = read(context, call.key(), kind).await?;
    let start = context.out.mark();
    let count = write_parts(context, value.as_ref(), &Pattern::any(), shown).await?;
    let aggregate = match (kind, shown) {
        (RedisType::Set, _) => Aggregate::Set,
        (_, Shown::Both) => Aggregate::Map,
        _ => Aggregate::Array,
    };
    context.out.enclose(start, aggregate, count);
    Ok(())
}

/// HLEN and SCARD.
pub(in crate::redis) async fn count(
    context: &mut Context<'_>,
    call: Call<'_>,
    kind: RedisType,
) -> CommandResult {
    let value = read(context, call.key(), kind).await?;
    let lookup = Lookup::new(context, value.as_ref(), std::iter::empty()).await;
    context.out.integer(lookup.others);
    Ok(())
}

/// HEXISTS and SISMEMBER.
pub(in crate::redis) async fn contains(
    context: &mut Context<'_>,
    call: Call<'_>,
    kind: RedisType,
) -> CommandResult {
    let value = read(context, call.key(), kind).await?;
    let lookup = Lookup::new(context, value.as_ref(), call.request.arguments(2)).await;
    for name in call.request.arguments(2) {
        context.pace.spend(name.len()).await;
        context.out.flag(lookup.parts[name].is_some());
    }
    Ok(())
}

pub(in crate::redis) async fn smismember(
    context: &mut Context<'_>,
    call: Call<'_>,
) -> CommandResult {
    context
        .out
        .begin(Aggregate::Array, call.request.count() - 2);
    contains(context, call, RedisType::Set).await
}

pub(in crate::redis) async fn hget(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let value = read(context, call.key(), RedisType::Hash).await?;
    let lookup = Lookup::new(context, value.as_ref(), call.request.arguments(2)).await;
    for name in call.request.arguments(2) {
        let field = lookup.parts[name];
        context.pace.spend(field.map_or(0, StoredPart::size)).await;
        context.out.bulk_or_null(field.map(StoredPart::content))?;
    }
    Ok(())
}

pub(in crate::redis) async fn hmget(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    context
        .out
        .begin(Aggregate::Array, call.request.count() - 2);
    hget(context, call).await
}

pub(in crate::redis) async fn hset(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let added = set_fields(context, call).await?;
    context.out.integer(added);
    Ok(())
}

pub(in crate::redis) async fn hmset(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    set_fields(context, call).await?;
    context.out.ok();
    Ok(())
}

/// Returns the number of new fields.
async fn set_fields(context: &mut Context<'_>, call: Call<'_>) -> CommandResult<usize> {
    if !call.request.count().is_multiple_of(2) {
        return Err(CommandError::arity(call.name));
    }
    let names = || call.request.arguments(2).step_by(2);
    let mut size = PatchSize::new(context, names().len())?;
    let value = read(context, call.key(), RedisType::Hash).await?;
    let lookup = Lookup::new(context, value.as_ref(), names()).await;
    let mut fields = BTreeMap::new();
    for (name, bytes) in names().zip(call.request.arguments(3).step_by(2)) {
        let label = lookup.parts[name].map_or_else(|| escape_field(name), StoredPart::label);
        let field = stored::encode_field(bytes, size.limit)?;
        size.add(&label, field.size())?;
        fields.insert(Arc::from(label), Some(field));
        context.pace.spend(bytes.len()).await;
    }
    let mut write = ClientWrite::patch(
        call.key().clone(),
        Patch::Fields(fields.into_iter().collect()),
    );
    // A hash may be a session, of which no part must outlast a concurrent logout.
    write.options.if_exists = value.is_some();
    write_patch(context, write).await?;
    Ok(lookup.absent())
}

pub(in crate::redis) async fn sadd(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let mut size = PatchSize::new(context, call.request.count() - 2)?;
    let value = read(context, call.key(), RedisType::Set).await?;
    let lookup = Lookup::new(context, value.as_ref(), call.request.arguments(2)).await;
    // A member that exists is written too, so that it outlasts an earlier removal elsewhere.
    let mut members = Vec::new();
    for (name, part) in &lookup.parts {
        let label = part.map_or_else(|| escape(name), StoredPart::label);
        size.add(&label, 0)?;
        members.push((Arc::from(label), true));
        context.pace.spend(name.len()).await;
    }
    write_patch(
        context,
        ClientWrite::patch(call.key().clone(), Patch::Members(members)),
    )
    .await?;
    context.out.integer(lookup.absent());
    Ok(())
}

/// HDEL and SREM.
pub(in crate::redis) async fn remove(
    context: &mut Context<'_>,
    call: Call<'_>,
    kind: RedisType,
) -> CommandResult {
    PatchSize::new(context, call.request.count() - 2)?;
    let value = read(context, call.key(), kind).await?;
    let lookup = Lookup::new(context, value.as_ref(), call.request.arguments(2)).await;
    let labels = lookup
        .parts
        .values()
        .flatten()
        .map(|part| Arc::from(part.label()));
    let patch = match kind {
        RedisType::Hash => Patch::Fields(labels.map(|it| (it, None)).collect()),
        _ => Patch::Members(labels.map(|it| (it, false)).collect()),
    };
    let removed = patch.cell_count();
    if removed > 0 {
        write_patch(context, ClientWrite::patch(call.key().clone(), patch)).await?;
        if lookup.others == 0 {
            match delete_if_empty(context, call.key()).await {
                // Both errors mean that the key has new parts.
                Ok(()) | Err(CommandError::Changed | CommandError::NoRoom) => {}
                Err(error) => return Err(error.after_some_writes()),
            }
        }
    }
    context.out.integer(removed);
    Ok(())
}

/// A key that patches have created ends with its last part, but one from RENAME or an import stays.
async fn delete_if_empty(context: &mut Context<'_>, key: &Key) -> CommandResult {
    let state = context.read(key).await?;
    if state
        .value
        .is_some_and(|it| matches!(it.as_ref(), b"{}" | b"[]"))
    {
        let mut write = deletion(key);
        write.if_unchanged = Some(state.token);
        context.write(write).await?;
    }
    Ok(())
}

/// Makes a patch, with memory for its cells on their way to the store.
async fn write_patch(context: &mut Context<'_>, write: ClientWrite) -> CommandResult {
    let cells = write.change.as_patch().map_or(0, |it| it.cell_count());
    let room = context.port.bodies.reservation();
    let weight = (cells * Write::CELL_WEIGHT).saturating_sub(FREE_WEIGHT);
    room.resize(weight.min(room.limit() / 2))
        .map_err(|_| CommandError::NoRoom)?;
    context.write(write).await.map(drop)
}

/// Keeps a patch within the limits that it would have as an HTTP request.
#[derive(Debug)]
struct PatchSize {
    bytes: usize,
    limit: usize,
}

impl PatchSize {
    fn new(context: &Context, parts: usize) -> CommandResult<Self> {
        if parts > PARTS_MAX {
            return Err(CommandError::unsupported(format!(
                "a command changes at most {PARTS_MAX} fields or members"
            )));
        }
        Ok(Self {
            bytes: 0,
            limit: context.port.limits.body_max_bytes,
        })
    }

    fn add(&mut self, label: &str, content_bytes: usize) -> CommandResult {
        self.bytes += label.len() + escape_bytes(label) + content_bytes;
        if self.bytes > self.limit {
            return Err(CommandError::too_large(self.limit));
        }
        Ok(())
    }
}

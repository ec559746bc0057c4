//! SET and its variants, and the choice of the write that each becomes.
//!
//! A session store saves with SET on every page view. As a PUT, such a save would undo a logout
//! that it has not seen. Saving an existing box is therefore a touch or an `if-exists` patch.

use std::collections::BTreeMap;

use super::lifetime::{Lifetime, TimeOption, TimeUnit};
use crate::core::id::Key;
use crate::core::request::{Change, ClientWrite, Expire};
use crate::core::write::Value;
use crate::core::write::patch::{KEY_BYTES_MAX, Patch};
use crate::redis::call::{Call, Context, KeyState, WriteProgress, deletion};
use crate::redis::error::{CommandError, CommandResult, SYNTAX};
use crate::redis::port::Port;
use crate::redis::request::{integer, is_word};
use crate::redis::stored;

/// The largest field that a patch can put into a box. A larger one takes a PUT.
const PATCHED_MAX_BYTES: usize = KEY_BYTES_MAX - 1_024;

/// The request to store a string.
#[derive(Debug, Clone, Copy)]
struct Assignment<'a> {
    key: &'a Key,
    bytes: &'a [u8],
    /// `None` keeps the key's deadline.
    lifetime: Option<Lifetime>,
    /// XX is `Some(true)`, and NX `Some(false)`.
    must_exist: Option<bool>,
    replies_with_old: bool,
}

impl<'a> Assignment<'a> {
    fn plain(key: &'a Key, bytes: &'a [u8]) -> Self {
        Self {
            key,
            bytes,
            lifetime: Some(Lifetime::Unlimited),
            must_exist: None,
            replies_with_old: false,
        }
    }

    fn of_set(call: Call<'a>) -> CommandResult<Self> {
        let mut assignment = Self::plain(call.key(), call.argument(2));
        let mut time = TimeOption::default();
        let mut options = call.request.arguments(3);
        while let Some(option) = options.next() {
            if is_word(option, "NX") && assignment.must_exist != Some(true) {
                assignment.must_exist = Some(false);
            } else if is_word(option, "XX") && assignment.must_exist != Some(false) {
                assignment.must_exist = Some(true);
            } else if is_word(option, "GET") {
                assignment.replies_with_old = true;
            } else if is_word(option, "KEEPTTL") {
                assignment.lifetime = None;
            } else {
                time.set(option, options.next())?;
            }
        }
        if time.is_given() && assignment.lifetime.is_none() {
            return Err(SYNTAX);
        }
        assignment.lifetime = time.parse(call)?.or(assignment.lifetime);
        Ok(assignment)
    }

    /// True if the result depends on the key's state.
    fn is_conditional(self) -> bool {
        self.must_exist.is_some() || self.replies_with_old || self.lifetime.is_none()
    }

    /// True if an existing key may stay. In a cache, the latest SET must win, so it is always a PUT.
    fn keeps_key(self, lifetime: Lifetime, port: &Port) -> bool {
        matches!(lifetime, Lifetime::Millis(_)) && !port.evictable.contains(self.key)
    }

    /// Returns false if NX or XX has prevented the write.
    async fn run(self, context: &mut Context<'_>) -> CommandResult<bool> {
        let port = context.port;
        if self.lifetime.is_none() {
            context.pin_time().await?;
        }
        let mut state = KeyState::default();
        if self.is_conditional() || self.lifetime.is_some_and(|it| self.keeps_key(it, port)) {
            state = context.read(self.key).await?;
        }
        if self.replies_with_old {
            context
                .out
                .bulk_or_null(state.value.as_ref().map(stored::string).transpose()?)?;
        }
        if self
            .must_exist
            .is_some_and(|it| it != state.value.is_some())
        {
            return Ok(false);
        }
        let mut write = self.write_over(&state, port)?;
        write.if_unchanged = self.is_conditional().then_some(state.token);
        drop(state);
        match context.write(write).await {
            // Another replica has replaced the box since it was read.
            Err(CommandError::WrongType) => Err(CommandError::Changed),
            result => result.map(|_| true),
        }
    }

    fn write_over(self, state: &KeyState, port: &Port) -> CommandResult<ClientWrite> {
        let lifetime = self.lifetime.unwrap_or(Lifetime::left(state.ttl_ms));
        let limit = port.limits.body_max_bytes;
        if lifetime == Lifetime::Over {
            return Ok(deletion(self.key));
        }
        if let Some(old) = state
            .value
            .as_ref()
            .filter(|_| self.keeps_key(lifetime, port))
            && let Some(write) = self.write_into(old, lifetime, limit)
        {
            return Ok(write);
        }
        let ttl_ms = lifetime.ttl_ms();
        let change = match integer(self.bytes) {
            Some(amount) if self.must_exist == Some(false) => {
                Change::Patch(Patch::initial(amount).into())
            }
            _ => Change::Put(stored::encode_string(self.bytes, ttl_ms.is_some(), limit)?),
        };
        Ok(ClientWrite {
            ttl_ms,
            ..ClientWrite::new(self.key.clone(), change)
        })
    }

    /// Returns `None` if only a PUT can turn `old` into these bytes.
    fn write_into(self, old: &Value, lifetime: Lifetime, limit: usize) -> Option<ClientWrite> {
        let Some(field) = stored::box_field(old) else {
            return (stored::string(old).ok()? == self.bytes).then(|| lifetime.write_for(self.key));
        };
        if integer(self.bytes).is_some() {
            return None;
        }
        let part = stored::parts(old).next()?;
        if part.content() == self.bytes {
            return Some(lifetime.write_for(self.key));
        }
        let room = limit
            .min(PATCHED_MAX_BYTES)
            .checked_sub(old.size() - part.size() + field.len() + 2)?;
        let content = stored::encode_field(self.bytes, room).ok()?;
        let patch = Patch::Fields(vec![(field.into(), Some(content))]);
        let mut write = ClientWrite::patch(self.key.clone(), patch);
        write.options.if_exists = true;
        write.options.expire = self.lifetime.and_then(Lifetime::ttl_ms).map(Expire::After);
        Some(write)
    }
}

pub(in crate::redis) async fn set(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let assignment = Assignment::of_set(call)?;
    match assignment.run(context).await? {
        _ if assignment.replies_with_old => {}
        true => context.out.ok(),
        false => context.out.null(),
    }
    Ok(())
}

pub(in crate::redis) async fn setex(
    context: &mut Context<'_>,
    call: Call<'_>,
    unit: TimeUnit,
) -> CommandResult {
    let mut assignment = Assignment::plain(call.key(), call.argument(3));
    assignment.lifetime = Some(unit.parse(call.argument(2), call)?);
    assignment.run(context).await?;
    context.out.ok();
    Ok(())
}

pub(in crate::redis) async fn setnx(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let mut assignment = Assignment::plain(call.key(), call.argument(2));
    assignment.must_exist = Some(false);
    let is_written = assignment.run(context).await?;
    context.out.flag(is_written);
    Ok(())
}

pub(in crate::redis) async fn getset(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let mut assignment = Assignment::plain(call.key(), call.argument(2));
    assignment.replies_with_old = true;
    assignment.run(context).await.map(drop)
}

pub(in crate::redis) async fn mset(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    if call.request.count().is_multiple_of(2) {
        return Err(CommandError::arity(call.name));
    }
    let limit = context.port.limits.body_max_bytes;
    let mut size = 0;
    let mut values = BTreeMap::new();
    for (key, bytes) in call.keys.iter().zip(call.request.arguments(2).step_by(2)) {
        context.pace.spend(bytes.len()).await;
        let value = stored::encode_string(bytes, false, limit)?;
        size += value.size();
        if size > limit {
            return Err(CommandError::too_large(limit));
        }
        values.insert(key, value);
    }
    let writes = values
        .into_iter()
        .map(|(key, value)| ClientWrite::put(key.clone(), value));
    context
        .write_all(writes, &mut WriteProgress::default())
        .await?;
    context.out.ok();
    Ok(())
}

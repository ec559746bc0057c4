//! The writes of strings at level 3, where nodes of 0.4.0 must be able to store them (ADR 42).
//!
//! A string with a deadline lies in a box, so that a save can be a touch or an `if-exists` patch,
//! neither of which undoes a concurrent logout. Each PUT names the box's field at random, and only
//! the first field counts, so a patch of an earlier box stays invisible.

use super::assignment::Assignment;
use super::lifetime::Lifetime;
use crate::core::request::{ClientWrite, Expire};
use crate::core::write::Value;
use crate::core::write::boxes::{JsonForm, box_field, integer};
use crate::core::write::patch::{KEY_BYTES_MAX, Patch};
use crate::redis::call::{Context, KeyState, deletion};
use crate::redis::error::{CommandError, CommandResult};
use crate::redis::port::Port;
use crate::redis::stored;

/// The largest field that a patch can put into a box. A larger one takes a PUT.
const PATCHED_MAX_BYTES: usize = KEY_BYTES_MAX - 1_024;

/// Returns the value that a PUT of this string stores, if it has at most `limit` bytes.
pub(super) fn encode_string(
    bytes: &[u8],
    has_deadline: bool,
    limit: usize,
) -> CommandResult<Value> {
    if let Some(number) = Value::of_integer(bytes) {
        return Ok(number);
    }
    let number: u32 = rand::random_range(10_000_000..100_000_000);
    let field = ["$", itoa::Buffer::new().format(number)].concat();
    stored::within(JsonForm::of_string(bytes, has_deadline, &field), limit).map(JsonForm::to_value)
}

impl Assignment<'_> {
    /// True if the result depends on the key's state.
    fn is_conditional(self) -> bool {
        self.must_exist.is_some() || self.replies_with_old || self.lifetime.is_none()
    }

    /// True if an existing key may stay. In a cache, the latest SET must win, so it is always a
    /// PUT.
    fn keeps_key(self, lifetime: Lifetime, port: &Port) -> bool {
        matches!(lifetime, Lifetime::Millis(_)) && !port.evictable.contains(self.key)
    }

    /// Returns false if NX or XX has prevented the write.
    pub(super) async fn run_at_level_3(self, context: &mut Context<'_>) -> CommandResult<bool> {
        let port = context.port;
        if self.lifetime.is_none() {
            context.pin_time().await?;
        }
        let mut state = KeyState::default();
        if self.is_conditional() || self.lifetime.is_some_and(|it| self.keeps_key(it, port)) {
            state = context.read(self.key).await?;
        }
        if self.replies_with_old {
            context.reply_with(state.value.as_ref()).await?;
        }
        if !self.is_allowed(&state) {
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
        if let Some(write) = self.initial_value() {
            return Ok(write);
        }
        let value = encode_string(self.bytes, ttl_ms.is_some(), limit)?;
        Ok(ClientWrite {
            ttl_ms,
            ..ClientWrite::put(self.key.clone(), value)
        })
    }

    /// Returns `None` if only a PUT can turn `old` into these bytes.
    fn write_into(self, old: &Value, lifetime: Lifetime, limit: usize) -> Option<ClientWrite> {
        let Some(field) = box_field(old) else {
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

//! The fallback for a cluster at feature level 3, where a key's owner may still run release 0.4.0
//! (ADR 42).
//!
//! Such an owner supports no queries or edits, so the Redis port reads the whole value, and
//! evaluates the query or edit itself.
//!
//! A string with a deadline is stored in a *box*, a JSON object with one field. A later SET can
//! then be a change of the TTL or an `if-exists` patch. Unlike a PUT, neither undoes a concurrent
//! delete, such as a logout. Each PUT gives the box's field a random name, and readers use only the
//! first field, so a patch that was meant for an earlier box stays invisible.

use std::fmt::NumBuffer;

use rand::RngExt;

use super::assignment::Assignment;
use super::lifetime::Lifetime;
use crate::core::crdt::KeyView;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::request::{ClientWrite, Edit, Expire, KeyOutcome, KeyQuery};
use crate::core::write::Value;
use crate::core::write::boxes::{JsonForm, box_field, decode, integer};
use crate::core::write::patch::{KEY_BYTES_MAX, Patch, object_fields};
use crate::redis::commands::context::{Context, KeyState, deletion};
use crate::redis::keyspace::stored;
use crate::redis::random;
use crate::redis::resp::error::{CommandError, CommandResult};
use crate::redis::state::PortState;
use crate::service::conversion;
use crate::time::{SystemClock, WallClock};

/// The largest string that a patch can write into a box (the one-field JSON object that holds a
/// string with a TTL). A larger string needs a PUT.
const PATCHED_MAX_BYTES: usize = KEY_BYTES_MAX - 1_024;

/// A collection of up to this size is parsed on the current thread, which takes about a
/// millisecond. A larger one is parsed on another thread.
const PARSED_INLINE_MAX_BYTES: usize = 64 << 10;

/// Returns the value that a PUT of this string stores, if that value has at most `limit` bytes.
pub(crate) fn encode_string(
    bytes: &[u8],
    has_deadline: bool,
    limit: usize,
) -> CommandResult<Value> {
    if let Some(number) = Value::of_integer(bytes) {
        return Ok(number);
    }
    let number: u32 = random::with(|it| it.random_range(10_000_000..100_000_000));
    let field = ["$", number.format_into(&mut NumBuffer::new())].concat();
    stored::within(JsonForm::of_string(bytes, has_deadline, &field), limit).map(JsonForm::to_value)
}

impl Assignment<'_> {
    /// True if the result depends on the key's state.
    fn is_conditional(self) -> bool {
        self.must_exist.is_some() || self.replies_with_old || self.lifetime.is_none()
    }

    /// True if the SET may update an existing key in place. In a cache, the latest SET must win, so
    /// a SET there is always a PUT.
    fn keeps_key(self, lifetime: Lifetime, port: &PortState) -> bool {
        matches!(lifetime, Lifetime::Millis(_)) && !port.roles.is_evictable(self.key)
    }

    /// Executes the SET. Returns false if NX or XX has prevented the write.
    pub(crate) async fn run_at_level_3(self, context: &mut Context<'_>) -> CommandResult<bool> {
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
            // Since this command's read, a concurrent write has replaced the JSON object that held
            // the string. The command is therefore retried.
            Err(CommandError::WrongType) => Err(CommandError::Changed),
            result => result.map(|_| true),
        }
    }

    fn write_over(self, state: &KeyState, port: &PortState) -> CommandResult<ClientWrite> {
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

    /// Returns a write that updates the existing string `old` in place: a change of its TTL, or a
    /// patch. Returns `None` if only a PUT can store the new bytes.
    fn write_into(self, old: &Value, lifetime: Lifetime, limit: usize) -> Option<ClientWrite> {
        let Some(field) = box_field(old) else {
            return (stored::string(old).ok()? == self.bytes).then(|| lifetime.write_for(self.key));
        };
        if integer(self.bytes).is_some() {
            return None;
        }
        let (_, content) = object_fields(old.json())?.into_iter().next()?;
        if decode(content.get()) == self.bytes {
            return Some(lifetime.write_for(self.key));
        }
        let room = limit
            .min(PATCHED_MAX_BYTES)
            .checked_sub(old.size() - content.get().len())?;
        let content = stored::encode_field(self.bytes, room).ok()?;
        let patch = Patch::Fields(vec![(field.into(), Some(content))]);
        let mut write = ClientWrite::patch(self.key.clone(), patch);
        write.options.if_exists = true;
        write.options.expire = self.lifetime.and_then(Lifetime::ttl_ms).map(Expire::After);
        Some(write)
    }
}

/// Answers `query` from the key's whole value. Returns the encoded answer, or `None` if the key is
/// absent.
pub(crate) async fn query(
    context: &mut Context<'_>,
    key: &Key,
    query: KeyQuery,
) -> CommandResult<Option<Value>> {
    // The time is frozen, because a read returns only the remaining TTL. Adding the TTL to the
    // frozen time gives the exact deadline.
    if query == KeyQuery::Outline {
        context.pin_time().await?;
    }
    let state = context.read(key).await?;
    let now = context
        .caller
        .as_of()
        .unwrap_or_else(|| Timestamp::from_ms(SystemClock.now_ms()));
    let deadline = state.ttl_ms.map(|it| Timestamp::from_ms(now.ms() + it));
    with_view(state.value, deadline, now, move |view| {
        Some(view?.answer(&query))
    })
    .await
}

/// Like [`query`], but answers one query for each of `keys` from one snapshot. Returns `None` if
/// the values are too large for a snapshot.
pub(crate) async fn query_together(
    context: &mut Context<'_>,
    keys: &[Key],
    queries: Vec<KeyQuery>,
) -> CommandResult<Option<Vec<Option<Value>>>> {
    let Some(snapshot) = context.snapshot(keys).await? else {
        return Ok(None);
    };
    let mut answers = Vec::with_capacity(keys.len());
    for (key, query) in keys.iter().zip(queries) {
        let entry = snapshot.get(key);
        let value = entry.and_then(|it| it.value.clone());
        context
            .pace
            .spend(value.as_ref().map_or(0, Value::size))
            .await;
        let answer = with_view(
            value,
            entry.and_then(|it| it.deadline),
            snapshot.now,
            move |view| Some(view?.answer(&query)),
        );
        answers.push(answer.await?);
    }
    Ok(Some(answers))
}

/// Makes the write for `edit`. The command must hold the key's lock exclusively.
pub(crate) async fn edit(
    context: &mut Context<'_>,
    key: &Key,
    edit: Edit,
) -> CommandResult<KeyOutcome> {
    if matches!(edit, Edit::SetScores(..)) {
        return Err(CommandError::unsupported(
            "sorted sets need level 4; run `causet level 4` once all nodes are upgraded",
        ));
    }
    let state = context.read(key).await?;
    let own_key = key.clone();
    let resolve =
        move |view: Option<&KeyView>| KeyView::resolve(view, &own_key, &edit, Timestamp::ZERO);
    let resolved = match with_view(state.value, None, Timestamp::ZERO, resolve).await? {
        Ok(resolved) => resolved,
        Err(KeyOutcome::Rejected(error)) => return Err(error.into()),
        Err(unchanged) => return Ok(unchanged),
    };
    context.write(resolved.patch).await?;
    if resolved.leaves_empty_version {
        match delete_if_empty(context, key).await {
            // Both errors mean that the key has gained new members, so the key must not be deleted.
            Ok(()) | Err(CommandError::Changed | CommandError::NoRoom) => {}
            Err(error) => return Err(error.after_some_writes()),
        }
    }
    Ok(KeyOutcome::Edited(resolved.count))
}

/// Deletes `key` if it has no fields or members left. A key that patches have created disappears
/// with its last member, but a key from RENAME or an import would remain as an empty collection.
/// The value does not show how the key was created, so the delete is needed in both cases.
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

/// Parses a value for `work`, on another thread if it is a large collection.
async fn with_view<T: Send + 'static>(
    value: Option<Value>,
    deadline: Option<Timestamp>,
    now: Timestamp,
    work: impl FnOnce(Option<&KeyView>) -> T + Send + 'static,
) -> CommandResult<T> {
    let is_large = value
        .as_ref()
        .is_some_and(|it| it.size() > PARSED_INLINE_MAX_BYTES && !it.is_string());
    let until = deadline.unwrap_or(Timestamp::MAX);
    let run = move || work(value.map(|it| KeyView::of(&it, until, now)).as_ref());
    Ok(if is_large {
        conversion::off_thread(run).await?
    } else {
        run()
    })
}

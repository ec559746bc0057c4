//! A string that a command reads, and may then write back whole. Across sites, the last write wins.

use crate::core::id::Key;
use crate::core::request::ClientWrite;
use crate::core::write::Value;
use crate::redis::commands::context::Context;
use crate::redis::keyspace::stored;
use crate::redis::resp::error::{CommandError, CommandResult};
use crate::service::conversion;
use std::ops::Range;

/// The size limit of a string in Redis, 512 MiB.
pub(crate) const REDIS_BYTES_MAX: usize = 512 << 20;

#[derive(Debug)]
pub(crate) struct StringEdit<'a> {
    key: &'a Key,
    pub(crate) exists: bool,
    /// The string's content; empty if the key is absent.
    pub(crate) bytes: Vec<u8>,
    has_deadline: bool,
    token: u64,
}

/// Decompresses a value, and accounts for its memory.
pub(crate) async fn expanded(context: &mut Context<'_>, mut value: Value) -> CommandResult<Value> {
    context.hold(value.expanded_size()).await?;
    conversion::convert(vec![&mut value], Value::expanded).await;
    Ok(value)
}

/// Calls `read` with the bytes of a string, or with `None` if the key is absent.
pub(crate) async fn inspect<T>(
    context: &mut Context<'_>,
    key: &Key,
    read: impl FnOnce(Option<&[u8]>) -> CommandResult<T>,
) -> CommandResult<T> {
    match context.read(key).await?.value {
        Some(value) => read(Some(&stored::string(&expanded(context, value).await?)?)),
        None => read(None),
    }
}

/// Returns the indexes from `first` to `last` within `length`. Negative positions count from the
/// end.
pub(crate) fn range_of(length: usize, first: i64, last: i64) -> Range<usize> {
    let index = |offset: i64| {
        let distance = usize::try_from(offset.unsigned_abs()).unwrap_or(usize::MAX);
        if offset < 0 {
            length.saturating_sub(distance)
        } else {
            distance
        }
    };
    let end = index(last).saturating_add(1).min(length);
    index(first).min(end)..end
}

impl<'a> StringEdit<'a> {
    pub(crate) async fn read(context: &mut Context<'_>, key: &'a Key) -> CommandResult<Self> {
        let state = context.read(key).await?;
        let exists = state.value.is_some();
        let bytes = match state.value {
            Some(value) => stored::string(&expanded(context, value).await?)?.into_owned(),
            None => Vec::new(),
        };
        Ok(Self {
            key,
            exists,
            bytes,
            has_deadline: state.ttl_ms.is_some(),
            token: state.token,
        })
    }

    /// Pads the string with zero bytes up to `length`. A length beyond the size limit fails before
    /// anything is allocated.
    pub(crate) fn pad(&mut self, context: &mut Context, length: usize) -> CommandResult {
        let limit = context.port.limits.body_max_bytes;
        let length = length.max(self.bytes.len());
        if length > REDIS_BYTES_MAX {
            return Err(CommandError::invalid(
                "string exceeds maximum allowed size (proto-max-bulk-len)",
            ));
        } else if length > limit {
            return Err(CommandError::too_large(limit));
        }
        // Twice the length is reserved, because writing the string back makes a second copy of its
        // bytes.
        context.out.pin(2 * length)?;
        self.bytes.reserve_exact(length - self.bytes.len());
        self.bytes.resize(length, 0);
        Ok(())
    }

    /// Saves the bytes, and keeps the key's deadline. If the key has changed since the read, the
    /// command is retried.
    pub(crate) async fn write(self, context: &mut Context<'_>) -> CommandResult {
        let value = stored::encode_string(
            &self.bytes,
            self.has_deadline,
            context.port.limits.body_max_bytes,
        )
        .await?;
        drop(self.bytes);
        let mut write = ClientWrite::save(self.key.clone(), value, None);
        write.if_unchanged = Some(self.token);
        context.write(write).await.map(drop)
    }
}

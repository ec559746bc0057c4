//! A string that commands read, and may then write back whole. Across sites, the last write wins.

use std::ops::Range;

use bytes::Bytes;

use crate::core::id::Key;
use crate::core::request::ClientWrite;
use crate::core::write::Value;
use crate::redis::commands::context::Context;
use crate::redis::keyspace::stored;
use crate::redis::resp::error::{CommandError, CommandResult};
use crate::redis::resp::output::Output;
use crate::service::conversion;

/// The size limit of a string in Redis, 512 MiB.
pub(crate) const REDIS_BYTES_MAX: usize = 512 << 20;

/// A parsed command that reads or changes a string, and writes its reply. If it fails, the string
/// is unchanged.
pub(crate) type StringStep<'a> =
    Box<dyn FnOnce(&mut StringEdit, &mut Output) -> CommandResult + 'a>;

#[derive(Debug)]
pub(crate) struct StringEdit<'a> {
    key: &'a Key,
    /// True if the key existed when it was read.
    pub(crate) exists: bool,
    /// The content that was read, until it is changed. Empty if the key is absent.
    original: Bytes,
    changed: Option<Vec<u8>>,
    bytes_max: usize,
    has_deadline: bool,
    token: u64,
}

/// Decompresses a value, and accounts for its memory.
async fn expanded(context: &mut Context<'_>, mut value: Value) -> CommandResult<Value> {
    context.hold(value.expanded_size()).await?;
    conversion::convert(vec![&mut value], Value::expanded).await;
    Ok(value)
}

/// Executes one command on the string at `key`.
pub(crate) async fn run(
    context: &mut Context<'_>,
    key: &Key,
    step: StringStep<'_>,
) -> CommandResult {
    let mut string = StringEdit::read(context, key).await?;
    step(&mut string, &mut context.out)?;
    string.save(context).await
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
        let original = match state.value {
            Some(value) => stored::shared_string(&expanded(context, value).await?)?,
            None => Bytes::new(),
        };
        Ok(Self {
            key,
            exists,
            original,
            changed: None,
            bytes_max: context.port.limits.body_max_bytes,
            has_deadline: state.ttl_ms.is_some(),
            token: state.token,
        })
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        self.changed.as_deref().unwrap_or(&self.original)
    }

    /// Pads the string with zero bytes up to `length`, and returns it for a change. A length beyond
    /// the size limit fails before anything is allocated.
    pub(crate) fn change(&mut self, length: usize, out: &mut Output) -> CommandResult<&mut [u8]> {
        let length = length.max(self.bytes().len());
        if length > REDIS_BYTES_MAX {
            return Err(CommandError::invalid(
                "string exceeds maximum allowed size (proto-max-bulk-len)",
            ));
        } else if length > self.bytes_max {
            return Err(CommandError::too_large(self.bytes_max));
        }
        // Twice the length is reserved, because writing the string back makes a second copy of its
        // bytes.
        out.pin(2 * length)?;
        let original = std::mem::take(&mut self.original);
        let bytes = self.changed.get_or_insert_with(|| original.into());
        bytes.reserve_exact(length - bytes.len());
        bytes.resize(length, 0);
        Ok(bytes)
    }

    pub(crate) fn replace(&mut self, bytes: Vec<u8>) {
        self.changed = Some(bytes);
    }

    /// Writes the string if it was changed, and keeps the key's deadline. If the key has had
    /// another write since the read, the command is retried.
    pub(crate) async fn save(self, context: &mut Context<'_>) -> CommandResult {
        let Some(bytes) = self.changed else {
            return Ok(());
        };
        let value = stored::encode_string(&bytes, self.has_deadline, self.bytes_max).await?;
        drop(bytes);
        let mut write = ClientWrite::save(self.key.clone(), value, None);
        write.if_unchanged = Some(self.token);
        context.write(write).await.map(drop)
    }
}

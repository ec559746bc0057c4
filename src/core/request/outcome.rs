//! The outcome of a request for one key.

use std::sync::Arc;

use crate::core::write::Version;
use crate::core::write::decimal::Decimal;
use crate::core::write::patch::PatchError;

/// The result of one key's read or write, once an owner has executed the request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyOutcome {
    /// A GET found a value.
    Found,
    /// A GET found no value, or a write found nothing to change. Nothing was written.
    Absent,
    /// A PUT wrote a key that did not exist.
    Created,
    /// A PUT overwrote an existing key.
    Replaced,
    /// A DELETE removed an existing key.
    Deleted,
    /// A forced DELETE found no value, and still wrote a tombstone.
    DeletedAbsent,
    /// A patch, or a change of the key's deadline (a touch), was written.
    Patched {
        /// True if the key did not exist before, and exists afterwards.
        is_created: bool,
    },
    /// An edit of a Redis collection was written. The number is the count for the Redis reply, such
    /// as the number of new fields.
    Edited(u32),
    /// A Redis [increment](super::Addition) was written. The number is the value after the
    /// increment.
    Added(Decimal),
    /// The key has changed since the client read it. Nothing was written.
    Conflict,
    /// The patch is for another type of value, or would overflow a counter or exceed the key's size
    /// limit. Nothing was written.
    Rejected(PatchError),
}

impl KeyOutcome {
    /// True if the request wrote or deleted the key.
    pub fn is_write(self) -> bool {
        match self {
            Self::Created
            | Self::Replaced
            | Self::Deleted
            | Self::DeletedAbsent
            | Self::Edited(_)
            | Self::Added(_)
            | Self::Patched { .. } => true,
            Self::Found | Self::Absent | Self::Conflict | Self::Rejected(_) => false,
        }
    }

    /// Returns the integer for the Redis reply: an edit's count, 1 for a successful deletion, patch
    /// or touch, and otherwise 0.
    pub fn count(self) -> u32 {
        match self {
            Self::Edited(count) => count,
            other => matches!(other, Self::Deleted | Self::Patched { .. }).into(),
        }
    }

    /// True if the write was refused because of the key's state. Such an outcome ends an ordered
    /// batch.
    pub fn is_conflict(self) -> bool {
        matches!(self, Self::Conflict | Self::Rejected(_))
    }
}

/// The store's result for one key: the outcome, and the version that the client has observed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyResult {
    /// The result of the read, the check or the write.
    pub outcome: KeyOutcome,
    /// The state that the client has read or written, and now depends on. The state may be a
    /// tombstone or an expired value. After a patch, the state has the patch's write ID, and
    /// includes a value only if the key is a counter. `None` if the store has nothing under the
    /// key.
    pub state: Option<Arc<Version>>,
}

//! A client's PUT, PATCH or DELETE.

use std::sync::Arc;

use crate::core::id::Key;
use crate::core::write::Value;
use crate::core::write::patch::Patch;

/// A write that a client has requested, with all its options. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientWrite {
    /// The key to write.
    pub key: Key,
    /// The change to make to the key.
    pub change: Change,
    /// The time to live in milliseconds, of a PUT's value or of a key that a patch creates. `None`
    /// if it never expires.
    pub ttl_ms: Option<u64>,
    /// Makes the write conditional: the key must still have this
    /// [read token](crate::core::metadata::read_token). `None` writes unconditionally.
    pub if_unchanged: Option<u64>,
}

/// The kind of a [`ClientWrite`], with its content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Replaces the key's value.
    Put(Value),
    /// Removes the key, if it exists.
    Delete,
    /// Changes a part of the key's value.
    Patch(Arc<Patch>),
}

impl ClientWrite {
    /// Returns a write without options.
    pub fn new(key: Key, change: Change) -> Self {
        Self {
            key,
            change,
            ttl_ms: None,
            if_unchanged: None,
        }
    }

    /// Returns an unconditional PUT of a value that never expires.
    pub fn put(key: Key, value: Value) -> Self {
        Self::new(key, Change::Put(value))
    }

    /// Returns an unconditional DELETE.
    pub fn delete(key: Key) -> Self {
        Self::new(key, Change::Delete)
    }

    /// Returns an unconditional PATCH. A key that it creates never expires.
    pub fn patch(key: Key, patch: impl Into<Arc<Patch>>) -> Self {
        Self::new(key, Change::Patch(patch.into()))
    }

    /// True if the write depends on the state of its key, so that the store must check it first.
    pub fn needs_check(&self) -> bool {
        self.if_unchanged.is_some() || !matches!(self.change, Change::Put(_))
    }

    /// True if the write may run without the dependencies that `Prefer: available` waives. A
    /// condition would be compared with an outdated version.
    pub fn may_waive(&self) -> bool {
        self.if_unchanged.is_none()
    }

    /// Returns the bytes that the write adds, or `None` if it only removes.
    pub fn added_bytes(&self) -> Option<usize> {
        match &self.change {
            Change::Put(value) => Some(value.size()),
            Change::Delete => None,
            Change::Patch(patch) => (!patch.only_removes()).then(|| patch.bytes()),
        }
    }
}

impl Change {
    /// Returns the patch, if this change is one.
    pub fn as_patch(&self) -> Option<&Arc<Patch>> {
        match self {
            Self::Patch(patch) => Some(patch),
            Self::Put(_) | Self::Delete => None,
        }
    }

    /// True for the only change whose response has the key's new value.
    pub fn is_increment(&self) -> bool {
        self.as_patch().is_some_and(|patch| patch.is_increment())
    }
}

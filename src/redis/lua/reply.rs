//! The reply to a script's call, on its way to the script.

/// The type of a value in a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ItemKind {
    /// Its text is an `i64` in the machine's byte order.
    Integer,
    /// The null of RESP 3. RESP 2 has `NullString` and `NullArray` instead.
    Null,
    NullString,
    NullArray,
    String,
    Status,
    Error,
    /// Its text has the digits that a client would get.
    Double,
    Verbatim,
    Array,
    Push,
    Set,
    /// Its length counts pairs.
    Map,
}

/// One value of a reply. It has no padding, because a reply counts towards its script's memory.
#[derive(Debug, Clone, Copy)]
#[repr(C, packed)]
pub(crate) struct ReplyItem {
    pub(super) kind: ItemKind,
    /// The bytes of a text, or the number of an aggregate's values, which follow it.
    pub(super) length: u32,
}

impl ReplyItem {
    pub(crate) fn new(kind: ItemKind, length: usize) -> Self {
        // No script has the memory for a longer reply.
        let length = length.try_into().unwrap_or(u32::MAX);
        Self { kind, length }
    }
}

/// A flat reply, which takes two allocations whatever its size.
#[derive(Debug, Default)]
pub(crate) struct CallReply {
    pub(crate) items: Vec<ReplyItem>,
    /// The texts of all items, in order.
    pub(crate) texts: Vec<u8>,
}

impl CallReply {
    pub(super) fn size(&self) -> usize {
        size_of_val(&self.items[..]) + self.texts.len()
    }
}

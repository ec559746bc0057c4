//! The reply to a script's call, on its way to the script.

/// The type of a value in a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ItemKind {
    /// An integer. Its bytes in `CallReply::texts` are an `i64` in native byte order.
    Integer,
    /// The null of RESP 3. RESP 2 has `NullString` and `NullArray` instead.
    Null,
    NullString,
    NullArray,
    String,
    Status,
    Error,
    /// A double. Its bytes in `CallReply::texts` are the digits that a client would get.
    Double,
    Verbatim,
    Array,
    Push,
    Set,
    /// A map. The item's `length` is the number of key-value pairs.
    Map,
}

/// The header of one value in a reply. The struct is packed, because a reply counts against the
/// memory of the script that receives it.
#[derive(Debug, Clone, Copy)]
#[repr(C, packed)]
pub(crate) struct ReplyItem {
    pub(super) kind: ItemKind,
    /// For a scalar, the number of bytes. For an aggregate such as an array, the number of
    /// elements. The elements' items follow this item.
    pub(super) length: u32,
}

impl ReplyItem {
    pub(crate) fn new(kind: ItemKind, length: usize) -> Self {
        // Saturating is safe, because no script has the memory for a reply that long.
        let length = length.try_into().unwrap_or(u32::MAX);
        Self { kind, length }
    }
}

/// A command's reply to a script. Nested values are flattened, so a reply of any size takes two
/// allocations.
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

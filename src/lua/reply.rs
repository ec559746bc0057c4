//! The reply to a script's call, on its way to the script's thread.

/// One value of a reply. A text has its length here, and an aggregate the number of its values,
/// which follow it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReplyItem {
    Integer(i64),
    /// RESP 2 has the next two in its place.
    Null,
    NullString,
    NullArray,
    String(usize),
    Status(usize),
    Error(usize),
    /// Its text has the digits that a client would get.
    Double(usize),
    Verbatim(usize),
    Array(usize),
    Push(usize),
    Set(usize),
    /// Counts pairs.
    Map(usize),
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

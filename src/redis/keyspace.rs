//! The stored form of Redis' keys and values, and the patterns and cursors that find them.

pub(crate) mod cursors;
pub(crate) mod glob;
pub(crate) mod names;
pub(crate) mod portable;
pub(crate) mod stored;

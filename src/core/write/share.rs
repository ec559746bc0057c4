//! Shares: the cells by which the increments of a field, a score or a fraction add up (ADR 58).
//!
//! A share is the total that one writer has added to one field in one incarnation. Its name does
//! not include its first write, so a field that is counted and reset in turns reuses its cells.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::decimal::Decimal;
use super::incarnation::Incarnation;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{WriteId, Writer};

/// Tells the shares of one field apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ShareName {
    /// The incarnation in which the share counts.
    pub incarnation: Incarnation,
    /// The writer that has begun it.
    pub author: ShareAuthor,
}

impl ShareName {
    /// Sorts before the name of every share.
    pub(crate) const LEAST: Self = Self {
        incarnation: Incarnation::LEAST,
        author: ShareAuthor([0; 8]),
    };
}

/// A hash of a writer, with which no name of a cell grows. Only that writer computes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ShareAuthor([u8; 8]);

impl ShareAuthor {
    /// A writer that may not continue the shares which began by `ended_upto` needs other names.
    pub fn new(writer: Writer, ended_upto: Timestamp) -> Self {
        let bytes = postcard::to_stdvec(&(writer, ended_upto)).unwrap_or_default();
        Self(xxh3_64(&bytes).to_le_bytes())
    }
}

/// The content of a share, or of its tombstone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    /// The first increment, which dates the cell.
    pub first: WriteId,
    /// `None` once a write of the field has ended the share.
    pub amount: Option<Decimal>,
}

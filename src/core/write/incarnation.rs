//! Incarnations: the parts of a key that share one deadline (protocol §22).
//!
//! A PUT begins an incarnation, and so does a patch that creates its key. Every later cell names
//! the incarnation that it has joined. A touch moves the deadline of an incarnation by writing its
//! *TTL override*, a cell that is named after the incarnation. The touch therefore also extends the
//! incarnation's concurrent patches, and cannot extend the value of a concurrent PUT.

use serde::{Deserialize, Serialize};

use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, WriteId};

/// Identifies an incarnation: the parts of a key that stem from one creation of the key, and share
/// one deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Incarnation {
    /// The timestamp of the write that began the incarnation. For cells without an
    /// [`IncarnationTag`], this field holds the cells' deadline instead.
    timestamp: Timestamp,
    /// The generation of the writer that began the incarnation. For cells without a tag, the
    /// generation is [`Generation::UNKNOWN`].
    generation: Generation,
}

impl Incarnation {
    /// Sorts before every incarnation that a cell can have.
    pub(crate) const LEAST: Self = Self {
        timestamp: Timestamp::ZERO,
        generation: Generation::UNKNOWN,
    };

    /// No incarnation sorts after this one.
    pub(crate) const GREATEST: Self = Self {
        timestamp: Timestamp::MAX,
        generation: Generation::UNKNOWN,
    };

    /// Returns the incarnation of a PUT, or of a patch that creates its key.
    pub fn begun_by(id: WriteId) -> Self {
        Self {
            timestamp: id.timestamp,
            generation: id.writer.generation,
        }
    }

    /// Returns the timestamp of the write that began the incarnation. Returns zero for cells
    /// without an [`IncarnationTag`], which count as older than all others.
    pub fn began(self) -> Timestamp {
        if self.generation == Generation::UNKNOWN {
            Timestamp::ZERO
        } else {
            self.timestamp
        }
    }

    /// Returns the incarnation of the cells that have this deadline and no [`IncarnationTag`].
    pub fn ending_at(deadline: Option<Timestamp>) -> Self {
        Self {
            timestamp: deadline.unwrap_or(Timestamp::MAX),
            generation: Generation::UNKNOWN,
        }
    }
}

/// Records what a patch with the condition `if-exists` found as proof that its key existed. This
/// record decides whether the patch's cells expire with the key's last PUT or DELETE.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub enum Basis {
    /// The patch had no `if-exists`. Such a patch may create the key.
    #[default]
    Nothing,
    /// The patch found the value of a PUT.
    Version,
    /// The patch found no PUT's value, but did find a cell with this first write ID.
    Patch(Box<WriteId>),
}

impl Basis {
    /// True if a cell with this basis must not outlive the key's version (its last PUT or DELETE).
    /// `version` is `None` if the key has no version.
    pub fn binds_to(&self, version: Option<WriteId>) -> bool {
        match self {
            Self::Nothing => false,
            Self::Version => true,
            Self::Patch(first) => version > Some(**first),
        }
    }
}

/// Records the incarnation to which a cell belongs. Cells from storage format 3 have no tag.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IncarnationTag {
    /// The incarnation that the cell's patch has joined or begun.
    pub incarnation: Incarnation,
    /// The evidence that the key existed, if the patch had `if-exists`.
    pub basis: Basis,
}

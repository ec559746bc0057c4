//! Lives: the parts of a key that share one deadline (protocol §22).
//!
//! A PUT begins a life, and so does a patch that creates its key. Every later cell names the life
//! that it has joined. A touch moves the deadline of a life by writing its *lease*, a cell that is
//! named after the life. The touch therefore also extends the life's concurrent patches, and
//! cannot extend the value of a concurrent PUT.

use serde::{Deserialize, Serialize};

use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, WriteId};

/// The name of a life.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Life {
    /// The timestamp of the write that began the life, or else the deadline of its cells.
    timestamp: Timestamp,
    /// The generation of that write's writer, or else [`Generation::UNKNOWN`].
    generation: Generation,
}

impl Life {
    /// Sorts before every life that a cell can have.
    pub(crate) const LEAST: Self = Self {
        timestamp: Timestamp::ZERO,
        generation: Generation::UNKNOWN,
    };

    /// No life sorts after this one.
    pub(crate) const GREATEST: Self = Self {
        timestamp: Timestamp::MAX,
        generation: Generation::UNKNOWN,
    };

    /// Returns the life of a PUT, or of a patch that creates its key.
    pub fn begun_by(id: WriteId) -> Self {
        Self {
            timestamp: id.timestamp,
            generation: id.writer.generation,
        }
    }

    /// Returns the timestamp of the write that began the life, or zero if the cells are older than
    /// all lives with a [`LifeTag`].
    pub fn began(self) -> Timestamp {
        if self.generation == Generation::UNKNOWN {
            Timestamp::ZERO
        } else {
            self.timestamp
        }
    }

    /// Returns the life of the cells that have this deadline and no [`LifeTag`].
    pub fn ending_at(deadline: Option<Timestamp>) -> Self {
        Self {
            timestamp: deadline.unwrap_or(Timestamp::MAX),
            generation: Generation::UNKNOWN,
        }
    }
}

/// The part of a key on whose existence a cell depends.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub enum Basis {
    /// The patch had no `if-exists`. It may create the key.
    #[default]
    Nothing,
    /// The patch found the value of a PUT.
    Version,
    /// The patch found no such value, but a cell with this first write ID.
    Patch(Box<WriteId>),
}

impl Basis {
    /// True if the cell may live only as long as the key's version. `version` is `None` if the key
    /// has none.
    pub fn binds_to(&self, version: Option<WriteId>) -> bool {
        match self {
            Self::Nothing => false,
            Self::Version => true,
            Self::Patch(first) => version > Some(**first),
        }
    }
}

/// Ties a cell to a life. Cells from below level 3 have none.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LifeTag {
    /// The life that the cell's patch has joined or begun.
    pub life: Life,
    /// The part that the patch required.
    pub basis: Basis,
}

//! The compact encoding of a push (a batch of writes).
//!
//! All writes of a push have the same writer, and all cells of a write have the same write ID. This
//! encoding sends the writer once for each push, and omits the write IDs of cells. That saves much
//! space, because a write ID is longer than a typical cell, such as a member of a set.

use std::sync::Arc;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer, ser};

use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{WriteId, Writer};
use crate::core::wire::WriteBatch;
use crate::core::write::cell::{Cell, CellChange, CellContent, CellName};
use crate::core::write::incarnation::IncarnationTag;
use crate::core::write::{Content, Dependencies, Version, Write};

/// The wire form of a [`Write`], without its writer. The type parameters let a sender borrow the
/// fields that a receiver owns.
#[derive(Serialize, Deserialize)]
struct WriteShape<K, D, C> {
    key: K,
    timestamp: Timestamp,
    base: Timestamp,
    /// The clock entries of the write's dependencies. In an entry, `None` stands for the writer of
    /// the batch.
    entries: D,
    content: C,
}

/// The wire form of a write's [`Content`]: the cells of a patch, or any other content unchanged.
#[derive(Serialize, Deserialize)]
enum ContentShape<W, C> {
    Whole(W),
    Cells(C),
}

/// The wire form of a [`CellChange`], without its write ID.
#[derive(Serialize, Deserialize)]
struct CellShape<N, C, T> {
    is_continued: bool,
    name: N,
    deadline: Option<Timestamp>,
    content: C,
    tag: T,
}

type ReceivedCell = CellShape<CellName, CellContent, Option<IncarnationTag>>;
type ReceivedWrite =
    WriteShape<Key, Vec<(Option<Writer>, Timestamp)>, ContentShape<Content, Vec<ReceivedCell>>>;

/// Wraps a function that returns an iterator. Serializes the iterator's items as a sequence,
/// without collecting them first.
struct SerializedIter<F>(F);

impl<F: Fn() -> I, I: Iterator<Item: Serialize>> Serialize for SerializedIter<F> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0())
    }
}

/// Encodes a [`CellChange`] as a [`CellShape`].
struct SentCell<'a>(&'a CellChange);

impl Serialize for SentCell<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let cell = self.0.cell();
        let cell = cell.ok_or_else(|| ser::Error::custom("only a repair lists cells"))?;
        let shape = CellShape {
            is_continued: matches!(self.0, CellChange::Continue(_)),
            name: &cell.name,
            deadline: cell.deadline,
            content: &cell.content,
            tag: &cell.tag,
        };
        shape.serialize(serializer)
    }
}

/// Encodes a batch, which must be [valid](WriteBatch::validate).
pub(super) fn serialize<S: Serializer>(
    batch: &WriteBatch,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let writes = SerializedIter(|| batch.writes.iter().map(shape_of));
    (batch.writer, batch.previous_timestamp, writes).serialize(serializer)
}

fn shape_of(write: &Write) -> impl Serialize {
    let Version { id, deps, content } = &*write.version;
    let entry = |(writer, timestamp)| ((writer != id.writer).then_some(writer), timestamp);
    WriteShape {
        key: &write.key,
        timestamp: id.timestamp,
        base: deps.base,
        entries: SerializedIter(move || deps.clock.iter().map(entry)),
        content: match content {
            Content::Patch(changes) => {
                ContentShape::Cells(SerializedIter(|| changes.iter().map(SentCell)))
            }
            whole => ContentShape::Whole(whole),
        },
    }
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<WriteBatch, D::Error> {
    let (writer, previous_timestamp, shapes) =
        <(Writer, Timestamp, Vec<ReceivedWrite>)>::deserialize(deserializer)?;
    let mut restored = Vec::with_capacity(shapes.len());
    for shape in shapes {
        restored.push(write_of(shape, writer)?);
    }
    Ok(WriteBatch {
        writer,
        previous_timestamp,
        writes: restored,
        continued: Vec::new(),
    })
}

fn write_of<E: Error>(shape: ReceivedWrite, writer: Writer) -> Result<Write, E> {
    let id = WriteId {
        timestamp: shape.timestamp,
        writer,
    };
    let entries = shape.entries.into_iter();
    let entries: Vec<_> = entries
        .map(|(other, upto)| (other.unwrap_or(writer), upto))
        .collect();
    let deps = Arc::new(Dependencies {
        base: shape.base,
        clock: entries.try_into().map_err(E::custom)?,
    });
    let content = match shape.content {
        ContentShape::Whole(content) => content,
        ContentShape::Cells(cells) => {
            Content::Patch(cells.into_iter().map(|it| change_of(it, id)).collect())
        }
    };
    Ok(Write {
        key: shape.key,
        version: Arc::new(Version { id, deps, content }),
    })
}

fn change_of(shape: ReceivedCell, id: WriteId) -> CellChange {
    let cell = Arc::new(Cell {
        name: shape.name,
        id,
        deadline: shape.deadline,
        content: shape.content,
        tag: shape.tag,
    });
    if shape.is_continued {
        CellChange::Continue(cell)
    } else {
        CellChange::Set(cell)
    }
}

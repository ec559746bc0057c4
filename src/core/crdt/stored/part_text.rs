//! The label and the short value of a field or member, in at most one allocation.
//!
//! Most texts leave four bytes of their space unused. These bytes hold the *offset*: the
//! milliseconds by which the cell's deadline is later than the deadline in the cell's template (the
//! metadata that similar cells share).

use triomphe::Arc;

use crate::core::accounting::weights;

/// The most bytes of text that are stored inline. A [`PartText`] then takes three machine words.
const INLINE_BYTES: usize = 21;
/// The index of the last four inline bytes. They hold the cell's deadline offset, unless the text
/// is long enough to need them.
const OFFSET_START: usize = INLINE_BYTES - size_of::<u32>();

/// A label, followed by the JSON of a field's value. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) enum PartText {
    Inline {
        label_end: u8,
        end: u8,
        bytes: [u8; INLINE_BYTES],
    },
    Shared {
        json_length: u16,
        offset_ms: u32,
        bytes: Arc<[u8]>,
    },
    /// There is no compact text, because the cell is stored whole with its name and content.
    Unused,
}

impl PartText {
    /// Returns the text for `label` and `json`, with a deadline offset of zero. `json` must be
    /// shorter than 64 KiB.
    #[expect(clippy::cast_possible_truncation, reason = "an inline text is short")]
    pub(crate) fn new(label: &str, json: &[u8]) -> Self {
        let label = label.as_bytes();
        let end = label.len() + json.len();
        if end > INLINE_BYTES {
            return Self::Shared {
                json_length: u16::try_from(json.len()).expect("only short values are copied"),
                offset_ms: 0,
                bytes: [label, json].concat().as_slice().into(),
            };
        }
        let mut bytes = [0; INLINE_BYTES];
        bytes[..label.len()].copy_from_slice(label);
        bytes[label.len()..end].copy_from_slice(json);
        Self::Inline {
            label_end: label.len() as u8,
            end: end as u8,
            bytes,
        }
    }

    /// Stores the deadline offset (the low 32 bits of the deadline's milliseconds), if the text has
    /// room for the offset. Otherwise the offset stays zero.
    pub(super) fn with_offset(mut self, ms: u32) -> Self {
        match &mut self {
            Self::Inline { end, bytes, .. } if usize::from(*end) <= OFFSET_START => {
                bytes[OFFSET_START..].copy_from_slice(&ms.to_ne_bytes());
            }
            Self::Shared { offset_ms, .. } => *offset_ms = ms,
            Self::Inline { .. } | Self::Unused => {}
        }
        self
    }

    pub(super) fn offset_ms(&self) -> u32 {
        match self {
            Self::Inline { end, bytes, .. } if usize::from(*end) <= OFFSET_START => {
                bytes.last_chunk().copied().map_or(0, u32::from_ne_bytes)
            }
            Self::Shared { offset_ms, .. } => *offset_ms,
            Self::Inline { .. } | Self::Unused => 0,
        }
    }

    #[inline]
    pub(crate) fn label(&self) -> &[u8] {
        match self {
            Self::Inline {
                label_end, bytes, ..
            } => &bytes[..usize::from(*label_end)],
            Self::Shared {
                json_length, bytes, ..
            } => &bytes[..bytes.len() - usize::from(*json_length)],
            Self::Unused => &[],
        }
    }

    pub(crate) fn label_text(&self) -> &str {
        str::from_utf8(self.label()).expect("the bytes are from a str")
    }

    pub(crate) fn json(&self) -> &[u8] {
        match self {
            Self::Inline {
                label_end,
                end,
                bytes,
            } => &bytes[usize::from(*label_end)..usize::from(*end)],
            Self::Shared {
                json_length, bytes, ..
            } => &bytes[bytes.len() - usize::from(*json_length)..],
            Self::Unused => &[],
        }
    }

    /// Returns the heap memory of the text, which is zero for an inline text.
    pub(crate) fn weight(&self) -> usize {
        match self {
            Self::Shared { bytes, .. } => weights::allocation(bytes.len()),
            Self::Inline { .. } | Self::Unused => 0,
        }
    }
}

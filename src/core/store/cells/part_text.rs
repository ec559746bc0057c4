//! The label and the short value of a field or member, in at most one allocation.

use triomphe::Arc;

use crate::core::store::weights;

/// With this many bytes, a [`PartText`] takes three words.
const INLINE_BYTES: usize = 21;

/// A label, followed by the JSON of a field's value. Cheap to clone.
#[derive(Debug, Clone)]
pub(super) enum PartText {
    Inline {
        label_end: u8,
        end: u8,
        bytes: [u8; INLINE_BYTES],
    },
    Shared {
        label_end: u32,
        bytes: Arc<[u8]>,
    },
    /// The cell holds its own name and content.
    Unused,
}

impl PartText {
    #[expect(clippy::cast_possible_truncation, reason = "no request has 4 GiB")]
    pub(super) fn new(label: &str, json: &[u8]) -> Self {
        let label = label.as_bytes();
        let end = label.len() + json.len();
        if end > INLINE_BYTES {
            return Self::Shared {
                label_end: label.len() as u32,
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

    #[inline]
    pub(super) fn label(&self) -> &[u8] {
        match self {
            Self::Inline {
                label_end, bytes, ..
            } => &bytes[..usize::from(*label_end)],
            Self::Shared { label_end, bytes } => &bytes[..*label_end as usize],
            Self::Unused => &[],
        }
    }

    pub(super) fn label_text(&self) -> &str {
        str::from_utf8(self.label()).expect("the bytes are from a str")
    }

    pub(super) fn json(&self) -> &[u8] {
        match self {
            Self::Inline {
                label_end,
                end,
                bytes,
            } => &bytes[usize::from(*label_end)..usize::from(*end)],
            Self::Shared { label_end, bytes } => &bytes[*label_end as usize..],
            Self::Unused => &[],
        }
    }

    /// Returns the memory of the allocation.
    pub(super) fn weight(&self) -> usize {
        match self {
            Self::Shared { bytes, .. } => weights::allocation(bytes.len()),
            Self::Inline { .. } | Self::Unused => 0,
        }
    }
}

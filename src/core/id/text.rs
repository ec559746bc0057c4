//! The string type of keys, which stores short texts inline, without an allocation.

use triomphe::Arc;

/// The length in bytes of the longest text that is stored without an allocation. This value makes a
/// [`CompactText`] 24 bytes large.
pub(crate) const INLINE_BYTES: usize = 22;

/// A UTF-8 string that is cheap to clone, and is stored inline if it is short. The length decides
/// the variant, so equal strings have equal fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum CompactText {
    /// A short text: its length, and its bytes padded with zeros.
    Inline(u8, [u8; INLINE_BYTES]),
    /// A longer text, in a `triomphe` `Arc`. The standard `Arc` would add a count of weak
    /// references to each allocation.
    Shared(Arc<str>),
}

impl From<&str> for CompactText {
    fn from(text: &str) -> Self {
        match u8::try_from(text.len()) {
            Ok(length) if text.len() <= INLINE_BYTES => {
                let mut bytes = [0; INLINE_BYTES];
                bytes[..text.len()].copy_from_slice(text.as_bytes());
                Self::Inline(length, bytes)
            }
            _ => Self::Shared(text.into()),
        }
    }
}

impl CompactText {
    pub(crate) fn as_str(&self) -> &str {
        match self {
            Self::Inline(..) => str::from_utf8(self.as_bytes()).expect("the bytes are from a str"),
            Self::Shared(text) => text,
        }
    }

    /// Returns the UTF-8 bytes. This is faster than [`CompactText::as_str`].
    #[inline]
    pub(crate) fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Inline(length, bytes) => &bytes[..usize::from(*length)],
            Self::Shared(text) => text.as_bytes(),
        }
    }
}

//! The reasons for which a key cannot take a patch.

use std::fmt;

/// The reason why a replica has rejected a patch. A retry would not change it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Rejection {
    /// The key's value is not the integer, object or array of strings that the patch needs.
    WrongType,
    /// The increment would take the counter beyond 64 bits.
    Overflow,
    /// The key would exceed 8 MiB.
    KeyFull,
    /// The key does not exist, and the patch has `if_exists`.
    KeyAbsent,
}

impl Rejection {
    /// Recognizes the `error` of a response. That of an absent key is left out, because it also
    /// answers requests that have succeeded.
    pub(crate) fn from_error(error: &str) -> Option<Self> {
        let all = [Self::WrongType, Self::Overflow, Self::KeyFull];
        all.into_iter().find(|it| it.error() == error)
    }

    pub(crate) fn status(self) -> u16 {
        match self {
            Self::WrongType | Self::Overflow => 409,
            Self::KeyFull => 507,
            Self::KeyAbsent => 404,
        }
    }

    fn error(self) -> &'static str {
        match self {
            Self::WrongType => "Key has another type",
            Self::Overflow => "Counter would overflow",
            Self::KeyFull => "Key is full",
            Self::KeyAbsent => "Key does not exist",
        }
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.error())
    }
}

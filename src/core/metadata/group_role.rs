//! The part that a write has in a transaction, a script or a command of several writes.

/// Tells the gate which refusals a write is spared, so that its group does not end halfway
/// (protocol §29). The numbers are part of protocol 12.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum GroupRole {
    /// The write is judged by itself.
    #[default]
    Alone = 0,
    /// The write is only judged, and not made. If it would succeed, its outcome is `Edited` with
    /// the bytes that it would add.
    Trial = 1,
    /// The first write of a group whose room has been judged. It may use the reserve.
    Admitted = 2,
    /// A later write. It may use the reserve, and no pause of the process refuses it.
    InSteps = 3,
    /// A later write within a span. It also passes a lack of memory, which the span bounds.
    InSpan = 4,
}

impl GroupRole {
    pub(super) fn from_number(number: u64) -> Option<Self> {
        [
            Self::Alone,
            Self::Trial,
            Self::Admitted,
            Self::InSteps,
            Self::InSpan,
        ]
        .into_iter()
        .find(|it| *it as u64 == number)
    }

    /// True if the write may take a full store beyond its limit.
    pub fn may_use_reserve(self) -> bool {
        self >= Self::Admitted
    }

    /// True if the write's group has made others.
    pub fn continues_group(self) -> bool {
        self >= Self::InSteps
    }
}
